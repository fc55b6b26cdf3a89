//! Redis clients leave a node that fails, is cut off or stops: by Sentinel, by a closed connection, or by `MOVING`.

use crate::{
    members::processes::{Processes, serve},
    security::tls::{dial, trusting},
    support::{
        certificates::Authority,
        child::{Process, run},
        cluster::{PATIENCE, TestCluster, ask, connect, eventually},
        ports::{free, free_addresses},
        raw::{Raw, http_get},
    },
};
use shoal_node::config::{Endpoint, ListenAddresses};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
};
use tempfile::TempDir;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    time::timeout,
};

/// Three processes with Sentinel ports. Database 0 has a single slot.
struct Watched {
    listen: [ListenAddresses; 3],
    sentinel: [SocketAddr; 3],
    standalone: [SocketAddr; 3],
    directory: TempDir,
    running: Vec<Process>,
}

impl Watched {
    /// Node 0 gets `first_flags`.
    async fn start(first_flags: &[&str]) -> Self {
        let mut nodes = Self {
            listen: [(); 3].map(|()| free_addresses()),
            sentinel: [(); 3].map(|()| free()),
            standalone: [(); 3].map(|()| free()),
            directory: tempfile::tempdir().unwrap(),
            running: Vec::new(),
        };
        nodes.running =
            [first_flags, &[], &[]].iter().zip(0..).map(|(flags, i)| nodes.serve(i, flags)).collect();
        for i in 0..3 {
            let knows_both = async || {
                let answer = reply(nodes.sentinel[i], "SENTINEL SENTINELS mymaster").await;
                answer.starts_with("*2\r\n") && nodes.health(i, "quorum").await == 200
            };
            eventually("each sentinel knows the others", knows_both).await;
        }
        nodes
    }

    fn serve(&self, i: usize, flags: &[&str]) -> Process {
        let mut command = serve(&self.listen, self.listen[i], &self.directory.path().join(i.to_string()));
        command.args(["--vnodes=16", "--single-slot-databases=0", "--request-timeout=30s"]).args(flags);
        command.args([
            format!("--sentinel={}", self.sentinel[i]),
            format!("--standalone={}", self.standalone[i]),
        ]);
        Process::start(format!("node {i}"), &mut command)
    }

    async fn health(&self, i: usize, check: &str) -> u16 {
        http_get(self.listen[i].http, &format!("/health/{check}")).await.0
    }

    /// The owners of database 0, its leader first.
    async fn owners(&self) -> Vec<usize> {
        let slot: u16 = ask(&connect(self.listen[0].resp).await, "CLUSTER KEYSLOT k").await.unwrap();
        let mut keys = (0..).map(|number: u32| number.to_string());
        let key = keys.find(|key| shoal_membership::ring::slot(key.as_bytes()) == slot).unwrap();
        crate::support::cluster::owners(&self.listen, &key).await
    }

    async fn until_named(&self, by: usize, node: usize) {
        let end = format!("\r\n{}\r\n", self.standalone[node].port());
        let question = "SENTINEL GET-MASTER-ADDR-BY-NAME cache";
        let is_named = async || reply(self.sentinel[by], question).await.ends_with(&end);
        eventually(&format!("sentinel {by} names node {node}"), is_named).await;
    }

    /// A connection to sentinel `by` that follows all events.
    async fn subscribe(&self, by: usize) -> Raw {
        let mut subscriber = Raw::connect(self.sentinel[by]).await;
        subscriber.send(b"SUBSCRIBE +switch-master\r\nPSUBSCRIBE [-+]sdown\r\n").await;
        subscriber.until(":2").await;
        subscriber
    }

    /// Subscribes at sentinel `by` as Lettuce does.
    async fn hear_everything(&self, by: usize) -> Raw {
        let mut subscriber = Raw::connect(self.sentinel[by]).await;
        subscriber.send(b"PSUBSCRIBE *\r\n").await;
        subscriber.until(":1").await;
        subscriber
    }

    fn switch(&self, name: &str, from: usize, to: usize) -> String {
        format!("{name} 127.0.0.1 {} 127.0.0.1 {}", self.standalone[from].port(), self.standalone[to].port())
    }
}

/// The whole reply to `line` on a new connection; empty if the node takes none.
async fn reply(address: SocketAddr, line: &str) -> String {
    let mut text = String::new();
    if let Ok(mut stream) = TcpStream::connect(address).await
        && stream.write_all(format!("{line}\r\nQUIT\r\n").as_bytes()).await.is_ok()
    {
        let _ = timeout(PATIENCE, stream.read_to_string(&mut text)).await.expect("not closed");
    }
    text.strip_suffix("+OK\r\n").unwrap_or(&text).to_owned()
}

/// A connection that the node has taken in.
async fn served(address: SocketAddr) -> Raw {
    let mut client = Raw::connect(address).await;
    assert_eq!(client.ask(&[b"PING"]).await, "+PONG");
    client
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sentinel_names_the_leader_and_announces_death_silence_and_stops() {
    let mut nodes = Watched::start(&[]).await;
    let [leader, second, third] = nodes.owners().await[..] else { panic!() };
    for by in 0..3 {
        nodes.until_named(by, leader).await;
    }
    assert_eq!(reply(nodes.standalone[leader], "SET k v").await, "+OK\r\n");

    let mut subscriber = nodes.subscribe(third).await;
    nodes.running[leader].kill();
    // The listed names, and the one that was asked for.
    for name in ["mymaster", "db0", "cache"] {
        subscriber.until(&nodes.switch(name, leader, second)).await;
        subscriber.until("+sdown").await;
    }
    nodes.until_named(second, second).await;
    assert_eq!(reply(nodes.standalone[second], "GET k").await, "$1\r\nv\r\n");

    nodes.running[leader] = nodes.serve(leader, &[]);
    subscriber.until(&nodes.switch("mymaster", second, leader)).await;
    eventually("it is ready", async || nodes.health(leader, "ready").await == 200).await;

    nodes.running[leader].signal("STOP");
    subscriber.until(&nodes.switch("mymaster", leader, second)).await;
    nodes.running[leader].signal("CONT");
    nodes.until_named(leader, leader).await;

    // Only a node that still serves can tell its own subscribers.
    let (mut own, _client) = (nodes.subscribe(leader).await, served(nodes.standalone[leader]).await);
    nodes.running[leader].signal("TERM");
    own.until(&nodes.switch("mymaster", leader, second)).await;
    assert!(nodes.running[leader].ended().await.success());
    nodes.until_named(third, second).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_that_rely_on_events_follow_an_ordinary_database() {
    const QUESTION: &str = "SENTINEL GET-MASTER-ADDR-BY-NAME db3";
    let mut nodes = Watched::start(&[]).await;
    let named = async |nodes: &Watched, by: usize| {
        let answer = reply(nodes.sentinel[by], QUESTION).await;
        nodes.standalone.iter().position(|it| answer.ends_with(&format!("\n{}\r\n", it.port())))
    };
    // Ordinary databases share their master, and nobody asks for db2.
    let (mut master, mut heir) = (0, 0);
    eventually("all name one master", async || {
        let all = [named(&nodes, 0).await, named(&nodes, 1).await, named(&nodes, 2).await];
        master = all[0].unwrap_or_default();
        all == [Some(master); 3]
    })
    .await;
    let other = (master + 1) % 3;
    let mut early = nodes.subscribe(other).await;
    nodes.running[master].kill();
    eventually("another is named", async || {
        heir = named(&nodes, other).await.unwrap_or(master);
        heir != master
    })
    .await;
    early.until(&nodes.switch("db2", master, heir)).await;
    nodes.hear_everything(other).await.until(&nodes.switch("db2", master, heir)).await;
    let heard = reply(nodes.sentinel[other], "CLIENT SETINFO lib-name rueidis\r\nPSUBSCRIBE *").await;
    assert!(heard.contains("db3") && !heard.contains("db15"), "rueidis buffers only 16 events: {heard}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_status_warns_of_stackexchange_redis_while_it_uses_a_port_that_sentinel_names() {
    let nodes = Watched::start(&[]).await;
    let greeted = async |address, library: &str| {
        let mut client = Raw::connect(address).await;
        assert_eq!(client.ask(&[b"CLIENT", b"SETINFO", b"lib-name", library.as_bytes()]).await, "+OK");
        client
    };
    let warns_of = async |expected: &[usize]| {
        let status =
            run(&["status", "--json", "--node", &nodes.listen[0].grpc.to_string()], b"").await.json();
        let (verdict, causes) =
            (&status["diagnosis"]["verdict"], status["diagnosis"]["causes"].as_array().unwrap());
        let warnings = causes.iter().filter(|cause| cause["kind"] == "unsafe_client");
        let named =
            warnings.flat_map(|cause| cause["nodes"].as_array().unwrap()).map(|it| it.as_str().unwrap());
        verdict == "OK" && named.eq(expected.iter().map(|i| nodes.listen[*i].gossip.to_string()))
    };
    let _safe =
        [greeted(nodes.listen[2].resp, "SE.Redis").await, greeted(nodes.standalone[0], "redis-py").await];
    let client = greeted(nodes.standalone[1], "SE.Redis-DC").await;
    eventually("another node warns of it", async || warns_of(&[1]).await).await;
    drop(client);
    eventually("the warning ends", async || warns_of(&[]).await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cut_off_node_closes_the_connections_from_sentinel_and_serves_new_plain_ones() {
    let nodes = Watched::start(&[]).await;
    let mut python = Raw::connect(nodes.sentinel[0]).await;
    assert_eq!(python.ask(&[b"CLIENT", b"SETINFO", b"LIB-NAME", b"redis-py"]).await, "+OK");
    let sent_away = [served(nodes.standalone[0]).await, served(nodes.sentinel[0]).await];
    nodes.running[1..].iter().for_each(|node| node.signal("STOP"));
    for mut client in sent_away {
        assert_eq!(client.rest().await, "");
    }
    for port in [nodes.standalone[0], nodes.sentinel[0]] {
        assert_eq!(reply(port, "PING").await, "");
    }
    assert_eq!(python.ask(&[b"SENTINEL", b"MASTERS"]).await, "*0");
    let mut plain = served(nodes.listen[0].resp).await;
    assert_eq!(plain.ask(&[b"CL", b"ONE", b"SET", b"k", b"v"]).await, "+OK");
    assert_eq!((nodes.health(0, "ready").await, nodes.health(0, "quorum").await), (200, 503));

    nodes.running[1].signal("CONT");
    eventually("it takes clients again", async || reply(nodes.standalone[0], "PING").await == "+PONG\r\n")
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_setting_has_a_cut_off_node_close_all_connections_and_not_be_ready() {
    let mut nodes = Watched::start(&["--close-when-cut-off"]).await;
    let mut plain = served(nodes.listen[0].resp).await;
    nodes.running[1..].iter_mut().for_each(Process::kill);
    assert_eq!(plain.rest().await, "");
    assert_eq!(reply(nodes.listen[0].resp, "PING").await, "");
    let (status, body) = http_get(nodes.listen[0].http, "/health/ready").await;
    assert!(status == 503 && body.contains("is cut off: it reaches 1 of 3 members"), "{status} {body}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_settings_a_stop_pushes_moving_and_a_last_survivor_fails_only_the_quorum_check() {
    let mut nodes = Processes::start_with(3, 0, ["--vnodes=16"]);
    let addresses = nodes.listen.clone();
    for listen in &addresses {
        eventually("it has a quorum", async || http_get(listen.http, "/health/quorum").await.0 == 200).await;
    }
    let sees_another = async || {
        http_get(addresses[0].http, "/metrics").await.1.contains("\nshoal_keys_without_quorum_ratio 0.0\n")
    };
    eventually("node 0 knows that another is ready", sees_another).await;

    let mut silent = served(addresses[0].resp).await;
    let refusal = silent.ask(&[b"CLIENT", b"MAINT_NOTIFICATIONS", b"ON"]).await;
    assert!(refusal.starts_with("-ERR notifications need RESP3"), "{refusal}");
    let mut asking = Raw::connect(addresses[0].resp).await;
    asking.send(b"HELLO 3\r\nCLIENT MAINT_NOTIFICATIONS ON moving-endpoint-type internal-ip\r\n").await;
    asking.until("+OK").await;
    let mut routing = Raw::connect(addresses[0].resp).await;
    routing.send(b"HELLO 3 SETNAME cluster_client\r\nCLIENT MAINT_NOTIFICATIONS ON moving-endpoint-type internal-ip\r\n").await;
    routing.until("+OK").await;
    let mut old = Raw::connect(addresses[0].resp).await;
    old.send(
        b"HELLO 3\r\nCLIENT MAINT_NOTIFICATIONS ON moving-endpoint-type internal-ip\r\nCLUSTER SLOTS\r\n",
    )
    .await;
    old.send(b"CLIENT SETINFO LIB-NAME go-redis\r\nCLIENT SETINFO LIB-VER 9.21.0\r\nPING\r\n").await;
    old.until("+PONG").await;
    nodes.running[0].signal("TERM");
    let pushed = asking.rest().await;
    let lines: Vec<&str> = pushed.lines().skip_while(|line| *line != "MOVING").collect();
    let ["MOVING", _, ":15", _, target] = lines[..] else { panic!("{pushed}") };
    assert!(addresses[1..].iter().any(|listen| listen.resp.to_string() == target), "{target}");
    assert_eq!([silent.rest().await, routing.rest().await, old.rest().await], [""; 3]);
    assert!(nodes.running[0].ended().await.success());

    nodes.running[1].kill();
    let alone = (503, r#"{"quorum":false,"reason":"this node reaches 1 of 3 members"}"#.to_owned());
    eventually("it has no quorum", async || http_get(addresses[2].http, "/health/quorum").await == alone)
        .await;
    eventually("it is ready", async || http_get(addresses[2].http, "/health/ready").await.0 == 200).await;
    assert_eq!(reply(addresses[2].resp, "SET k v").await, "+OK\r\n");
}

/// One node in this process, with the addresses of its Sentinel and its standalone port.
async fn single(change: impl Fn(&mut shoal_node::config::NodeConfig)) -> (TestCluster, [SocketAddr; 2]) {
    let (mut cluster, ports) = (TestCluster::prepare(1, change), [free(), free()]);
    let failover = &mut cluster.nodes[0].options.failover;
    [failover.sentinel, failover.standalone] = ports.map(|it| Some(Endpoint::new(it, it.to_string())));
    cluster.start_node(0).await;
    cluster.wait_known().await;
    (cluster, ports)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_standalone_port_denies_the_cluster_that_the_other_port_describes() {
    let (cluster, [_, standalone]) = single(|_| ()).await;
    for (line, alone, clustered) in [
        ("INFO", "redis_mode:standalone", "redis_mode:cluster"),
        ("INFO", "cluster_enabled:0", "cluster_enabled:1"),
        ("INFO", &format!("tcp_port:{}", standalone.port()), &format!("tcp_port:{}", cluster.resp(0).port())),
        ("HELLO 3", "standalone", "cluster"),
        ("ROLE", "master", "master"),
        ("CONFIG GET cluster-enabled", "no", "yes"),
        ("CLUSTER NODES", "-ERR This instance has cluster support disabled", "myself,master"),
        ("CLUSTER KEYSLOT a", "-ERR This instance has cluster support disabled", ":15495"),
        ("SELECT 1\r\nMSET a 1 b 2\r\nEXISTS a b", ":2", ":2"),
    ] {
        for (port, expected) in [(standalone, alone), (cluster.resp(0), clustered)] {
            let answer = reply(port, line).await;
            assert!(answer.contains(expected), "{line}: {answer}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_sentinel_port_describes_masters_serves_no_data_and_changes_nothing() {
    let (cluster, [sentinel, standalone]) = single(|_| ()).await;
    assert_eq!(reply(cluster.resp(0), "SET k secret").await, "+OK\r\n");
    eventually("it has a master", async || reply(sentinel, "SENTINEL MASTERS").await.starts_with("*17"))
        .await;
    let client = connect(sentinel).await;
    let masters: Vec<BTreeMap<String, String>> = ask(&client, "sentinel masters").await.unwrap();
    assert_eq!([0, 1, 16].map(|at| &*masters[at]["name"]), ["mymaster", "db0", "db15"]);
    let ports = BTreeSet::from_iter(masters.iter().map(|master| master["port"].parse().unwrap()));
    assert_eq!(ports, [standalone.port()].into());
    let fields: Vec<String> = ask(&client, "SENTINEL MASTER other").await.unwrap();
    assert_eq!([0, 2, 4, 6, 8, 9].map(|at| &*fields[at]), ["name", "ip", "port", "runid", "flags", "master"]);

    let many: String = (0..65).map(|number| format!("SUBSCRIBE {number}\r\n")).collect();
    for (line, expected) in [
        ("ROLE", "*2\r\n$8\r\nsentinel\r\n"),
        ("INFO", "redis_mode:sentinel"),
        ("INFO sentinel", "\r\n# Sentinel\r\n"),
        ("SUBSCRIBE", "-ERR wrong number of arguments"),
        ("HELLO 3\r\nSENTINEL MASTER db1", "%11\r\n$4\r\nname\r\n$3\r\ndb1"),
        ("COMMAND LIST", "\r\nsentinel\r\n"),
        ("COMMAND INFO role get", "*2\r\n*6\r\n$4\r\nrole\r\n:1\r\n*0\r\n:0\r\n:0\r\n:0\r\n*-1\r\n"),
        ("CLIENT SETNAME me\r\nCLIENT INFO", " name=me sub=0 psub=0 resp=2 "),
        ("CLIENT LIST", "-ERR this port needs no password"),
        ("ACL USERS", "-ERR this port needs no password"),
        ("SENTINEL REPLICAS mymaster", "*0\r\n"),
        ("SENTINEL CKQUORUM mymaster", "+OK this node reaches 1 of 1 members"),
        (
            "SUBSCRIBE a\r\nPING\r\nUNSUBSCRIBE\r\nPING",
            "pong\r\n$0\r\n\r\n*3\r\n$11\r\nunsubscribe\r\n$1\r\na\r\n:0\r\n+PONG",
        ),
        (&many, ":64\r\n-ERR this port takes 64 subscriptions"),
        (&format!("SENTINEL MASTER {}", "x".repeat(129)), "-ERR No such master"),
    ] {
        let answer = reply(sentinel, line).await;
        assert!(answer.contains(expected), "{line}: {answer}");
    }
    for line in [
        "GET k",
        "FLUSHALL",
        "CL ONE DEL k",
        "PUBLISH +switch-master x",
        "CONFIG SET maxclients 1",
        "CLIENT KILL TYPE normal",
        "SENTINEL FAILOVER mymaster",
        "SENTINEL SET mymaster quorum 1",
        "SENTINEL",
    ] {
        let answer = reply(sentinel, line).await;
        assert!(answer.starts_with("-ERR") && answer.lines().count() == 1, "{line}: {answer}");
    }
    let mut greedy = Raw::connect(sentinel).await;
    greedy.send(b"*2\r\n$4\r\nECHO\r\n$1000000\r\n").await;
    assert!(greedy.rest().await.starts_with("-ERR Protocol error"));
    assert_eq!(reply(cluster.resp(0), "GET k").await, "$6\r\nsecret\r\n");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_ports_speak_tls_and_sentinel_checks_a_password_only_if_it_gets_one() {
    use shoal_node::auth::{Credential, Credentials, DEFAULT_USER, Digest, Scope};
    const PASSWORD: &str = "of-at-least-16-bytes";
    let authority = Authority::new("ours");
    let (_cluster, [sentinel, standalone]) = single(|config| {
        config.tls = authority.tls();
        let credential = Credential::new(DEFAULT_USER, Scope::Write, Digest::of(PASSWORD.as_bytes()));
        config.credentials = Credentials::new(vec![credential]).unwrap();
    })
    .await;
    for (port, lines, expected) in [
        (sentinel, "SENTINEL REPLICAS mymaster".to_owned(), "*0"),
        (sentinel, format!("AUTH {PASSWORD}\r\nPING"), "+OK\r\n+PONG"),
        (sentinel, format!("HELLO 3 AUTH default {PASSWORD}"), "%6"),
        (sentinel, "AUTH wrong".into(), "-WRONGPASS"),
        (sentinel, "HELLO 3 AUTH nobody wrong".into(), "-WRONGPASS"),
        (standalone, "GET k".into(), "-NOAUTH"),
        (standalone, format!("AUTH {PASSWORD}\r\nGET k"), "+OK\r\n$-1"),
    ] {
        let (mut stream, mut answer) = (dial(port, trusting(&authority)).await.unwrap(), String::new());
        stream.write_all(format!("{lines}\r\nQUIT\r\n").as_bytes()).await.unwrap();
        stream.flush().await.unwrap();
        timeout(PATIENCE, stream.read_to_string(&mut answer)).await.expect("not closed").unwrap();
        assert!(answer.starts_with(expected), "{lines}: {answer}");
    }
    assert!(!reply(sentinel, "PING").await.contains("PONG"), "it speaks nothing but TLS");
}

mod upgrades {
    use super::*;
    use crate::upgrades::previous;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "needs node/tests/released/previous.sh"]
    async fn nodes_of_the_last_release_count_for_the_majority_and_are_never_named() {
        let (sentinel, standalone) = (free(), free());
        let mut nodes = Processes::start_by(&previous(), 3, 0, ["--vnodes=16"]);
        nodes.all_ready().await;
        nodes.running[0].kill();
        let mut command = serve(&nodes.listen, nodes.listen[0], &nodes.state_dir(0));
        command.args([format!("--sentinel={sentinel}"), format!("--standalone={standalone}")]);
        nodes.running[0] = Process::start("upgraded", command.arg("--vnodes=16"));
        nodes.ready(0).await;
        // Only once the dead one has been missed for long enough does the count show that the other one is heard.
        nodes.running[1].kill();
        let two = "+OK this node reaches 2 of 3 members\r\n";
        eventually("it hears one", async || reply(sentinel, "SENTINEL CKQUORUM mymaster").await == two).await;
        let named = reply(sentinel, "SENTINEL GET-MASTER-ADDR-BY-NAME mymaster").await;
        assert!(named.ends_with(&format!("\r\n{}\r\n", standalone.port())), "{named}");
    }
}
