//! TLS on every frontend: who is let in, who is not, and what changes while nodes run.

use crate::support::{
    certificates::{Authority, LOOPBACK, Signed},
    child::{self, Process},
    cluster::{PATIENCE, TestCluster, eventually, patient},
};
use shoal_client::{CallOptions, Client, ClientConfig, ClientError, Consistency, Key, TlsConfig, Value};
use shoal_node::tls::{Client as Credentials, Connector, Pem, Stream, Tls, fault};
use std::{net::SocketAddr, process::Command, sync::Arc};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    time::timeout,
};

const FRONTENDS: [&str; 3] = ["resp", "http", "grpc"];

/// Three nodes, each with a certificate of its own.
async fn secured(authority: &Authority) -> TestCluster {
    TestCluster::start_with(3, |config| config.tls = authority.tls()).await
}

fn frontends(cluster: &TestCluster, node: usize) -> [SocketAddr; 3] {
    let listen = cluster.nodes[node].config.listen;
    [listen.resp, listen.http, listen.grpc]
}

fn failures(cluster: &TestCluster, node: usize, frontend: &str, reason: &str) -> u64 {
    cluster.metric(
        node,
        &format!("shoal_tls_handshakes_failed_total{{door=\"{frontend}\",reason=\"{reason}\"}}"),
    )
}

async fn client(grpc: SocketAddr, tls: Option<TlsConfig>) -> Result<Client, ClientError> {
    Client::connect(&[grpc.to_string()], ClientConfig { tls, ..patient() }).await
}

/// A connection to a frontend, over TLS.
pub(crate) async fn dial(address: SocketAddr, credentials: Credentials) -> Result<Stream<TcpStream>, String> {
    let connector = Connector::new(&credentials).unwrap();
    let stream = TcpStream::connect(address).await.unwrap();
    let shaken = timeout(PATIENCE, connector.connect(&address.to_string(), stream)).await.expect("no answer");
    shaken.map_err(|error| fault(&error).unwrap_or_else(|| error.to_string()))
}

pub(crate) fn trusting(authority: &Authority) -> Credentials {
    Credentials { ca: authority.pem().into(), identity: None, name: None }
}

async fn ping(stream: &mut Stream<TcpStream>) -> std::io::Result<String> {
    stream.write_all(b"PING\r\n").await?;
    let mut reply = [0; 7];
    timeout(PATIENCE, stream.read_exact(&mut reply)).await.expect("no answer")?;
    Ok(String::from_utf8_lossy(&reply).into_owned())
}

/// What is left to read, until the other side closes or resets.
async fn rest(mut stream: TcpStream) -> Vec<u8> {
    let mut rest = Vec::new();
    let _ = timeout(PATIENCE, stream.read_to_end(&mut rest)).await.expect("not closed");
    rest
}

/// Runs a tool that must succeed, and returns what it printed.
async fn tool(name: &str, arguments: &[&str]) -> String {
    let mut process = Process::start(name, Command::new(name).args(arguments));
    assert!(process.ended().await.success(), "{name}: {}", process.stderr());
    process.stdout()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs curl, and Redis or Valkey"]
async fn redis_cli_and_curl_are_served_over_tls() {
    let (authority, directory) = (Authority::new("ours"), tempfile::tempdir().unwrap());
    let ca = authority.write(directory.path()).display().to_string();
    let cluster = secured(&authority).await;
    let [resp, http, _] = frontends(&cluster, 0);

    let port = resp.port().to_string();
    let arguments = ["-h", "127.0.0.1", "-p", &port, "--tls", "--cacert", &ca, "CL", "ALL", "SET", "k", "v"];
    assert_eq!(tool(&crate::protocols::redis_tools::find("redis-cli"), &arguments).await, "OK\n");
    let url = format!("https://{http}/cache/over-http");
    let bytes = "content-type: application/octet-stream";
    tool("curl", &["-sS", "--fail", "--cacert", &ca, "-X", "PUT", "-H", bytes, "--data-binary", "v", &url])
        .await;
    let read = ["-sS", "--cacert", &ca, "-H", "accept: application/octet-stream", &url];
    assert_eq!(tool("curl", &read).await, "v");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_frontend_serves_clients_that_speak_tls() {
    let (authority, directory) = (Authority::new("ours"), tempfile::tempdir().unwrap());
    let ca = authority.write(directory.path()).display().to_string();
    let cluster = secured(&authority).await;
    let [resp, http, grpc] = frontends(&cluster, 0).map(|address| address.to_string());

    let ours = client(cluster.nodes[1].config.listen.grpc, Some(authority.trusted())).await.unwrap();
    let ours = ours.with_consistency(Consistency::All);
    let (key, options) = (Key::new("ours").unwrap(), CallOptions::default());
    ours.set(key.clone(), Value::new("v").unwrap(), None, &options).await.unwrap();
    assert_eq!(ours.get(key, &options).await.unwrap().value, Some(Value::new("v").unwrap()));

    let said = child::run(&["get", "ours", "--node", &grpc, "--tls-ca", &ca], b"").await;
    assert_eq!((said.code, said.text()), (Some(0), "v"), "{}", said.stderr);
    for (frontend, node) in [("resp", &resp), ("rest", &http), ("grpc", &grpc)] {
        let arguments = [
            "bench",
            "--json",
            "--door",
            frontend,
            "--node",
            node,
            "--tls-ca",
            &ca,
            "--requests",
            "200",
            "--keys",
            "50",
            "--preload",
        ];
        let said = child::run(&arguments, b"").await;
        assert_eq!(said.code, Some(0), "{frontend}: {}", said.stderr);
        assert_eq!(said.json()["errors"], serde_json::json!({}), "{frontend}");
    }
    for frontend in FRONTENDS {
        assert!(
            cluster.metric(0, &format!("shoal_tls_handshakes_total{{door=\"{frontend}\"}}")) > 0,
            "{frontend}"
        );
    }
    let expires = cluster.metric(0, "shoal_tls_certificate_expires_at_seconds");
    assert_eq!(expires, cluster.nodes[0].config.tls.as_ref().unwrap().expires_at());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn plain_bytes_are_answered_by_no_frontend() {
    let authority = Authority::new("ours");
    let cluster = secured(&authority).await;
    for (frontend, address) in FRONTENDS.into_iter().zip(frontends(&cluster, 0)) {
        let before = failures(&cluster, 0, frontend, "not_tls");
        for bytes in [
            b"*1\r\n$4\r\nPING\r\n".as_slice(),
            b"PING\r\n",
            b"GET /health/live HTTP/1.1\r\nhost: a\r\n\r\n",
            b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0",
            &[0; 64],
            &[0xff; 20_000],
        ] {
            let mut stream = TcpStream::connect(address).await.unwrap();
            let _ = stream.write_all(bytes).await;
            let answer = rest(stream).await;
            // At most the alert with which TLS says that it did not understand.
            assert!(answer.is_empty() || (answer[0] == 21 && answer.len() == 7), "{frontend}: {answer:?}");
        }
        eventually("all are counted", async || failures(&cluster, 0, frontend, "not_tls") == before + 6)
            .await;
    }
    assert!(cluster.info(0).is_ready());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_cannot_be_trusted_is_told_apart_by_clients() {
    let (ours, other) = (Authority::new("ours"), Authority::new("other"));
    let directory = tempfile::tempdir().unwrap();
    let theirs = other.write(directory.path()).display().to_string();
    let certificates = [ours.sign(LOOPBACK), ours.sign(&["elsewhere.example"]), ours.sign_expired(LOOPBACK)];
    let cluster = TestCluster::prepare(3, |_| ());
    let mut nodes = Vec::new();
    for (node, signed) in cluster.nodes.iter().zip(certificates) {
        let mut config = node.config.clone();
        config.tls = Some(Arc::new(Tls::new(&ours.node_with(signed)).unwrap()));
        nodes.push(crate::support::cluster::start(config, node.state.clone()).await.unwrap());
    }
    let grpc = |node: usize| cluster.nodes[node].config.listen.grpc;
    for (node, tls, expected) in [
        (0, Some(other.trusted()), "UnknownIssuer"),
        (1, Some(ours.trusted()), "certificate not valid for name"),
        (2, Some(ours.trusted()), "expired"),
        (0, None, "speaks TLS"),
    ] {
        let error = client(grpc(node), tls).await.map(drop).unwrap_err().to_string();
        assert!(error.contains(expected), "{expected}: {error}");
    }
    let named = TlsConfig { server_name: Some("elsewhere.example".into()), ..ours.trusted() };
    assert!(client(grpc(1), Some(named)).await.is_ok());
    let plain = TestCluster::start(1).await;
    let error = client(plain.nodes[0].config.listen.grpc, Some(ours.trusted()))
        .await
        .map(drop)
        .unwrap_err()
        .to_string();
    assert!(error.contains("the node does not speak TLS"), "{error}");

    let node = grpc(0).to_string();
    let said = child::run(&["status", "--node", &node], b"").await;
    assert_eq!(said.code, Some(2));
    assert!(said.stderr.contains("does the node speak TLS? then give --tls-ca"), "{}", said.stderr);
    let said = child::run(&["health", "--http", &cluster.http(0).to_string()], b"").await;
    assert!(said.code == Some(1) && said.stderr.contains("then give --tls-ca"), "{}", said.stderr);
    let said = child::run(&["status", "--node", &node, "--tls-ca", &theirs], b"").await;
    assert!(said.stderr.contains("not signed by"), "{}", said.stderr);
    let resp = cluster.nodes[0].config.listen.resp.to_string();
    for (arguments, expected) in [
        (vec!["bench", "--node", &resp, "--tls-ca", &theirs], "not signed by the CA"),
        (vec!["bench", "--node", &resp, "--tls-ca", "/nowhere/ca.pem"], "cannot read /nowhere/ca.pem"),
        (vec!["status", "--tls-name", "n"], "need --tls-ca"),
    ] {
        let said = child::run(&arguments, b"").await;
        assert!(said.code == Some(2) && said.stderr.contains(expected), "{arguments:?}: {}", said.stderr);
    }
    for address in frontends(&cluster, 0) {
        assert!(dial(address, trusting(&other)).await.unwrap_err().contains("not signed by the CA"));
        assert!(dial(address, trusting(&ours)).await.is_ok());
    }
    for node in nodes {
        node.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn where_clients_must_show_certificates_nobody_comes_in_without() {
    let (nodes, clients, others) =
        (Authority::new("nodes"), Authority::new("clients"), Authority::new("others"));
    // Peers show the certificates that they have.
    let both = format!("{}{}", nodes.pem(), clients.pem());
    let cluster = TestCluster::start_with(3, |config| {
        let pem = Pem { client_ca: Some(both.clone().into()), ..nodes.node() };
        config.tls = Some(Arc::new(Tls::new(&pem).unwrap()));
    })
    .await;
    let shows = |Signed { certificate, key }| Some((certificate.into_bytes(), key.into_bytes()));
    let listen = cluster.nodes[0].config.listen;
    for (frontend, address) in FRONTENDS.into_iter().zip(frontends(&cluster, 0)) {
        let before = failures(&cluster, 0, frontend, "client_certificate");
        for identity in [None, shows(others.sign(LOOPBACK)), shows(clients.sign_expired(LOOPBACK))] {
            let credentials = Credentials { identity, ..trusting(&nodes) };
            // In TLS 1.3 a client has shaken hands before it is refused.
            if let Ok(mut stream) = dial(address, credentials).await {
                assert!(ping(&mut stream).await.is_err(), "{frontend}");
            }
        }
        eventually("all are counted", async || {
            failures(&cluster, 0, frontend, "client_certificate") == before + 3
        })
        .await;
    }
    let identity = shows(clients.sign(&["client"]));
    let mut known =
        dial(listen.resp, Credentials { identity: identity.clone(), ..trusting(&nodes) }).await.unwrap();
    assert_eq!(ping(&mut known).await.unwrap(), "+PONG\r\n");
    assert!(client(listen.grpc, Some(TlsConfig { identity, ..nodes.trusted() })).await.is_ok());
    let error = client(listen.grpc, Some(nodes.trusted())).await.map(drop).unwrap_err().to_string();
    assert!(error.contains("asks for a certificate of the client"), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_connections_see_the_new_certificate_and_old_ones_live_on() {
    let (before, after) = (Authority::new("before"), Authority::new("after"));
    let cluster = secured(&before).await;
    let tls = cluster.nodes[0].config.tls.clone().unwrap();
    let mut old = dial(cluster.resp(0), trusting(&before)).await.unwrap();
    let renewed = after.node();
    assert!(tls.replace(&renewed).unwrap());
    assert!(!tls.replace(&renewed).unwrap(), "the same is no news");
    for address in frontends(&cluster, 0) {
        assert!(dial(address, trusting(&before)).await.is_err());
        assert!(dial(address, trusting(&after)).await.is_ok());
    }
    assert_eq!(ping(&mut old).await.unwrap(), "+PONG\r\n");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_connection_ends_when_the_ca_of_its_client_is_removed() {
    let (ours, theirs) = (Authority::new("ours"), Authority::new("theirs"));
    let pem = Pem { client_ca: Some((ours.pem() + &theirs.pem()).into()), ..ours.node() };
    let tls = Arc::new(Tls::new(&pem).unwrap());
    let cluster = TestCluster::start_with(1, |config| config.tls = Some(tls.clone())).await;
    let connect = async |authority: &Authority| {
        let Signed { certificate, key } = authority.sign(&["client"]);
        let identity = Some((certificate.into(), key.into()));
        let mut client = dial(cluster.resp(0), Credentials { identity, ..trusting(&ours) }).await.unwrap();
        assert_eq!(ping(&mut client).await.unwrap(), "+PONG\r\n");
        client
    };
    let (mut kept, mut removed) = (connect(&ours).await, connect(&theirs).await);
    removed.write_all(b"BLPOP jobs 0\r\n").await.unwrap();
    eventually("it waits", async || cluster.metric(0, "shoal_resp_blocked_clients") == 1).await;
    assert!(tls.replace(&Pem { client_ca: Some(ours.pem().into()), ..pem }).unwrap());
    assert_eq!(timeout(PATIENCE, removed.read(&mut [0])).await.expect("not closed").unwrap(), 0);
    assert_eq!(ping(&mut kept).await.unwrap(), "+PONG\r\n");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn silence_and_garbage_take_no_place_from_others() {
    let authority = Authority::new("ours");
    let cluster = TestCluster::start_with(1, |config| config.tls = authority.tls()).await;
    let most = shoal_node::limits::HANDSHAKES;
    for (frontend, address) in FRONTENDS.into_iter().zip(frontends(&cluster, 0)) {
        let mut silent = Vec::new();
        for _ in 0..most + 50 {
            let mut stream = TcpStream::connect(address).await.unwrap();
            // The beginning of a handshake.
            stream.write_all(&[22, 3, 1]).await.unwrap();
            silent.push(stream);
        }
        eventually("the oldest made room", async || failures(&cluster, 0, frontend, "crowded") >= 50).await;
        assert!(dial(address, trusting(&authority)).await.is_ok(), "{frontend}");
        // Without doing anything they are gone in time.
        eventually("the others ran out of time", async || {
            failures(&cluster, 0, frontend, "crowded") + failures(&cluster, 0, frontend, "timeout")
                >= most as u64 + 50
        })
        .await;
        for stream in silent {
            assert!(rest(stream).await.is_empty());
        }
    }
}
