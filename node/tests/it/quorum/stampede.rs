//! Many processes miss one key, and many keys are missing at once. `benches/stampede.sh` runs this at full size.

use crate::{
    quorum::leases::Leased,
    support::{
        cluster::{PATIENCE, TestCluster, ask, connect, eventually, patient},
        raw::Raw,
    },
};
use futures::future::join_all;
use redis::aio::MultiplexedConnection;
use shoal_client::{CallOptions, Client, Key, Source, Value};
use std::{
    env,
    io::{BufRead as _, BufReader, Write as _, stdin},
    net::SocketAddr,
    process::{Child, Command, Stdio},
    sync::atomic::{AtomicUsize, Ordering::SeqCst},
    time::Duration,
};
use tokio::time::{Instant, sleep};

/// Processes, clients in each, and the RESP, gRPC and memcached address of every node. Without it the test starts its own nodes.
const SETUP: &str = "SHOAL_STAMPEDE";
/// The number of a process of the crowd.
const PROCESS: &str = "SHOAL_STAMPEDE_PROCESS";
const LOAD: Duration = Duration::from_millis(500);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_crowd_spares_the_source() {
    let cluster;
    let setup = if let Ok(setup) = env::var(SETUP) {
        setup
    } else {
        cluster = TestCluster::start_with(3, |config| config.request_timeout = PATIENCE).await;
        let nodes = cluster.nodes.iter().map(|node| &node.config.listen);
        nodes
            .fold("3 10".into(), |all, at| format!("{all} {} {} {}", at.resp, at.grpc, at.memcached.unwrap()))
    };
    let words: Vec<&str> = setup.split_whitespace().collect();
    let [processes, clients] = [0, 1].map(|at| words[at].parse::<usize>().unwrap());
    let addresses: Vec<SocketAddr> = words[2..].iter().map(|word| word.parse().unwrap()).collect();
    let nodes = addresses.as_chunks().0;
    if let Ok(number) = env::var(PROCESS) {
        return follow(nodes[number.parse::<usize>().unwrap() % nodes.len()], clients).await;
    }
    lead(&setup, processes);
    cold_source(nodes, processes * clients).await;
}

/// Has all processes miss a key at once, in one protocol after the other.
fn lead(setup: &str, processes: usize) {
    let start = |number: usize| {
        let mut command = Command::new(env::current_exe().unwrap());
        command.args(["stampede::", "--nocapture"]).env(SETUP, setup).env(PROCESS, number.to_string());
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap()
    };
    let mut crowd: Vec<Child> = (0..processes).map(start).collect();
    let loads = |child: &mut Child| {
        let mut lines = BufReader::new(child.stderr.as_mut().unwrap()).lines().map(Result::unwrap);
        let line = lines.next().unwrap();
        line.parse::<usize>().unwrap_or_else(|_| panic!("{line} {:?}", lines.collect::<Vec<_>>()))
    };
    // Each reports once it is connected.
    assert_eq!(crowd.iter_mut().map(loads).sum::<usize>(), 0);
    for protocol in ["Rust", "RESP", "memcached"] {
        let began = Instant::now();
        crowd.iter_mut().for_each(|child| writeln!(child.stdin.as_mut().unwrap(), "{protocol}").unwrap());
        let loads: usize = crowd.iter_mut().map(loads).sum();
        println!(
            "{protocol}: {loads} load of {LOAD:?}, all answered within {} ms",
            began.elapsed().as_millis()
        );
        assert_eq!(loads, 1, "{protocol}");
    }
    assert!(crowd.iter_mut().all(|child| child.wait().unwrap().success()));
}

/// One process of the crowd. It reports how many of its clients have loaded.
async fn follow([resp, grpc, memcached]: [SocketAddr; 3], clients: usize) {
    let rust = Client::connect(&[grpc.to_string()], patient()).await.unwrap();
    let resp = join_all((0..clients).map(|_| connect(resp))).await;
    let mut memcached = join_all((0..clients).map(|_| Raw::connect(memcached))).await;
    eprintln!("0");
    for protocol in stdin().lines() {
        let loaded = match &*protocol.unwrap() {
            "Rust" => join_all((0..clients).map(|_| by_rust(&rust))).await,
            "RESP" => join_all(resp.iter().map(by_resp)).await,
            _ => join_all(memcached.iter_mut().map(by_memcached)).await,
        };
        eprintln!("{}", loaded.into_iter().filter(|loaded| *loaded).count());
    }
}

async fn by_rust(client: &Client) -> bool {
    let load = || async {
        sleep(LOAD).await;
        Value::new("row")
    };
    let loaded =
        client.get_or_load(Key::new("rust").unwrap(), None, &CallOptions::default(), load).await.unwrap();
    assert_eq!(loaded.value.as_bytes(), b"row");
    matches!(loaded.source, Source::Loader(_))
}

async fn by_resp(node: &MultiplexedConnection) -> bool {
    let (value, token, ..): Leased = ask(node, "SHOAL.LEASE resp FOR 60000 WAIT 60000").await.unwrap();
    if let Some(token) = token {
        sleep(LOAD).await;
        assert_eq!(ask(node, &format!("SHOAL.FILL resp {token} row")).await, Ok(1));
    } else {
        assert_eq!(value.unwrap(), "row");
    }
    token.is_some()
}

async fn by_memcached(node: &mut Raw) -> bool {
    loop {
        node.send(b"mg memcached v c N60\r\n").await;
        let (head, value) = (node.line().await, node.line().await);
        if let Some(token) = head.strip_prefix("VA 0 c").and_then(|rest| rest.strip_suffix(" W")) {
            sleep(LOAD).await;
            node.send(format!("ms memcached 3 C{token}\r\nrow\r\n").as_bytes()).await;
            assert_eq!(node.line().await, "HD");
            return true;
        }
        if !head.ends_with(" Z") {
            assert_eq!(value, "row");
            return false;
        }
        sleep(LOAD / 10).await;
    }
}

/// Each caller reads a key of its own, from a cold start and through a flush.
async fn cold_source(nodes: &[[SocketAddr; 3]], callers: usize) {
    static LOADING: AtomicUsize = AtomicUsize::new(0);
    static PEAK: AtomicUsize = AtomicUsize::new(0);
    static LOADS: AtomicUsize = AtomicUsize::new(0);
    let (bound, mut clients) = ((callers / 50).max(2), Vec::new());
    for [resp, grpc, _] in nodes {
        ask::<()>(&connect(*resp).await, &format!("CONFIG SET source_loads {bound}")).await.unwrap();
        clients.push(Client::connect(&[grpc.to_string()], patient()).await.unwrap());
    }
    let load = || async {
        PEAK.fetch_max(LOADING.fetch_add(1, SeqCst) + 1, SeqCst);
        sleep(LOAD / 5).await;
        LOADING.fetch_sub(1, SeqCst);
        LOADS.fetch_add(1, SeqCst);
        Value::new("row")
    };
    let read = async |n: usize| {
        let key = Key::new(format!("row {n}")).unwrap();
        clients[n % clients.len()].get_or_load(key, None, &CallOptions::default(), load).await.unwrap()
    };
    tokio::join!(join_all((0..callers).map(&read)), async {
        eventually("half of the rows are loaded", async || LOADS.load(SeqCst) >= callers / 2).await;
        ask::<()>(&connect(nodes[0][0]).await, "FLUSHALL").await.unwrap();
        join_all((0..callers).map(&read)).await;
    });
    println!("source_loads {bound} on {} nodes: {LOADS:?} loads, at most {PEAK:?} at once", nodes.len());
    assert!(PEAK.load(SeqCst) <= bound * nodes.len());
}
