//! Real processes on machines of their own are killed, frozen and cut off while clients work. What clients saw is judged
//! as it is in the simulation.
//!
//! The machines are three network namespaces. They need `ip`, `bridge` and the right to make a namespace. A seed repeats a run
//! roughly:
//!
//! ```text
//! SHOAL_CHAOS_SEED=7 cargo test -p shoal-node --test it -- chaos --ignored --nocapture
//! ```

mod transfers;

use crate::{
    members::processes::serve,
    support::{
        child::{self, Process},
        cluster::{at, connect, eventually},
        hosts::{Hosts, in_own_network},
        raw::http_get,
    },
};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::IndexedRandom as _};
use shoal_membership::{Clock as _, env::SystemClock};
use shoal_node::config::ListenAddresses;
use shoal_proto::types::{Consistency, UnixMillis};
use shoal_sim::{
    calls,
    content::{KeyId, WriteId},
    evidence::Evidence,
    history::{Action, Answer, History, Operation, SimTime, keeps_session},
    invariants::SEEN_BY_CLIENTS,
    options::{Options, Profile},
    scenario,
    session::{Call, Session},
    snapshot::Snapshot,
};
use std::{
    net::SocketAddr,
    sync::{Arc, Mutex},
    time::Duration,
};
use tempfile::TempDir;
use tokio::{sync::watch, task::JoinSet, time::Instant};

const NODES: usize = 3;
const CLIENTS: u16 = 6;
/// How often something breaks, and for how long.
const FAULTS: usize = 8;
const BROKEN: std::ops::Range<u64> = 200..1_800;
const WHOLE: std::ops::Range<u64> = 500..1_500;
/// Calls take as long as they take on a busy machine.
const CALL_TIMEOUT: Duration = Duration::from_secs(3);

/// What breaks.
#[derive(Debug, Clone, Copy)]
enum Fault {
    /// A process dies and is started again, without its memory.
    Kill(usize),
    /// A process stands still.
    Freeze(usize),
    /// A machine reaches nobody.
    CutOff(usize),
    /// Two nodes do not reach each other; the third reaches both.
    Estrange([usize; 2]),
    /// No node reaches another; clients reach all.
    EstrangeAll,
}

struct Cluster {
    hosts: Hosts,
    state: TempDir,
    nodes: Vec<Process>,
}

impl Cluster {
    async fn start() -> Self {
        let mut cluster =
            Self { hosts: Hosts::start(NODES), state: tempfile::tempdir().unwrap(), nodes: Vec::new() };
        for i in 0..NODES {
            let node = cluster.serve(i);
            cluster.nodes.push(node);
        }
        cluster.all_ready().await;
        cluster
    }

    fn serve(&self, i: usize) -> Process {
        let listen = listen();
        let mut command = serve(&listen, listen[i], &self.state.path().join(i.to_string()));
        command.args(["--insecure-bind", "--threads=8"]);
        Process::start(format!("node {i}"), &mut self.hosts.on(i, &command))
    }

    async fn all_ready(&self) {
        for node in listen() {
            eventually("the node is ready", async || http_get(node.http, "/health/ready").await.0 == 200)
                .await;
        }
    }

    /// Breaks something for a while and mends it.
    async fn suffer(&mut self, fault: Fault, broken: Duration) {
        let hosts = &self.hosts;
        match fault {
            Fault::Kill(i) => self.nodes[i].kill(),
            Fault::Freeze(i) => self.nodes[i].signal("STOP"),
            Fault::CutOff(i) => hosts.connect(i, false),
            Fault::Estrange(two) => hosts.estrange(&two, true),
            Fault::EstrangeAll => hosts.estrange(&[0, 1, 2], true),
        }
        tokio::time::sleep(broken).await;
        match fault {
            Fault::Kill(i) => self.nodes[i] = self.serve(i),
            Fault::Freeze(i) => self.nodes[i].signal("CONT"),
            Fault::CutOff(i) => hosts.connect(i, true),
            Fault::Estrange(two) => hosts.estrange(&two, false),
            Fault::EstrangeAll => hosts.estrange(&[0, 1, 2], false),
        }
    }
}

/// Where the nodes listen, each on the default ports of its machine.
fn listen() -> Vec<ListenAddresses> {
    let at = |i: usize| {
        let frontend = |port| SocketAddr::from((Hosts::address(i), port));
        let (resp, http, grpc, gossip) = (frontend(7379), frontend(7380), frontend(7381), frontend(7382));
        ListenAddresses { resp, http, grpc, gossip, memcached: None }
    };
    (0..NODES).map(at).collect()
}

fn grpc(i: usize) -> String {
    listen()[i].grpc.to_string()
}

fn draw_fault(rng: &mut StdRng) -> Fault {
    let node = rng.random_range(0..NODES);
    *[
        Fault::Kill(node),
        Fault::Freeze(node),
        Fault::CutOff(node),
        Fault::Estrange([node, (node + 1) % NODES]),
        Fault::EstrangeAll,
    ]
    .choose(rng)
    .unwrap()
}

/// What clients share.
struct World {
    options: Options,
    began: Instant,
    operations: Mutex<Vec<Operation>>,
}

impl World {
    fn now(&self) -> SimTime {
        SimTime(0).plus(self.began.elapsed())
    }
}

/// Calls until it is told to stop, through one node after another.
async fn work(world: Arc<World>, client: u16, stop: watch::Receiver<bool>) {
    let mut rng = world.options.stream(&format!("client {client}"));
    let seen = keeps_session(client).then(shoal_client::Session::default);
    let (mut session, mut sequence) = (None::<Session>, 0);
    while !*stop.borrow() {
        tokio::time::sleep(Duration::from_millis(rng.random_range(0..20))).await;
        let open = match session.take() {
            Some(open) => open,
            None => {
                let node = rng.random_range(0..NODES);
                match Session::open(node, grpc(node), CALL_TIMEOUT).await {
                    Ok(open) => open.seeing(seen.as_ref()),
                    Err(_) => continue,
                }
            }
        };
        sequence += 1;
        let scenario::Call { key, action, level, bytes } =
            calls::draw(&world.options, world.began.elapsed(), &mut rng);
        let call = Call { action, write: WriteId { client, sequence, key }, size: bytes, level };
        let operation = perform(&world, &open, &call).await;
        if operation.reached().is_some() {
            session = Some(open);
        }
    }
}

async fn perform(world: &World, session: &Session, call: &Call) -> Operation {
    let WriteId { client, sequence, key } = call.write;
    let (action, via, start) = (call.action, session.node, world.now());
    let level = world.options.level_on(key, action, call.level);
    let answer = session.call(&Call { level, ..*call }).await;
    let end = world.now();
    let operation = Operation { client, sequence, via, key, action, level, start, end, answer };
    world.operations.lock().unwrap().push(operation.clone());
    operation
}

/// Reads every key at ALL through every node, which brings its owners together; and they agree.
async fn converge(world: &World) {
    for key in (0..world.options.keys).map(KeyId) {
        for node in 0..NODES {
            eventually("a key can be read at ALL", async || {
                let Ok(session) = Session::open(node, grpc(node), CALL_TIMEOUT).await else { return false };
                let write = WriteId { client: CLIENTS, sequence: 0, key };
                let call = Call { action: Action::Read, write, size: 0, level: Consistency::All };
                perform(world, &session, &call).await.reached().is_some()
            })
            .await;
        }
        eventually("the owners of a key agree", async || {
            let explained =
                child::run(&["explain", &key.to_string(), "--json", "--node", &grpc(0)], b"").await;
            explained.code == Some(0) && explained.json()["agreed"] == true
        })
        .await;
    }
}

#[test]
#[ignore = "needs network namespaces"]
fn processes_that_die_freeze_and_lose_each_other_keep_their_promises() {
    if !in_own_network("members::chaos::processes_that_die_freeze_and_lose_each_other_keep_their_promises") {
        return;
    }
    let seed = std::env::var("SHOAL_CHAOS_SEED").map_or(1, |seed| seed.parse().unwrap());
    // The clients' machine is this thread's network: they run on no other.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(chaos(seed));
}

/// Long enough for transports to let more than a request's time pass before they try again.
const CUT: Duration = Duration::from_millis(1_700);

#[test]
#[ignore = "needs network namespaces"]
fn nodes_that_have_lost_each_other_serve_as_soon_as_the_network_is_whole() {
    if !in_own_network(
        "members::chaos::nodes_that_have_lost_each_other_serve_as_soon_as_the_network_is_whole",
    ) {
        return;
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let mut cluster = Cluster::start().await;
        let get = || at(Consistency::Quorum, "GET").arg("key").to_owned();
        let mut waiting = JoinSet::new();
        for node in listen() {
            let mut client = connect(node.resp).await;
            eventually("it is served at QUORUM", async || {
                get().query_async::<Option<String>>(&mut client).await.is_ok()
            })
            .await;
            // What is asked meanwhile is what streams get stuck with.
            waiting.spawn(async move {
                loop {
                    drop(get().query_async::<Option<String>>(&mut client).await);
                }
            });
        }
        cluster.suffer(Fault::EstrangeAll, CUT).await;
        waiting.abort_all();
        let asked = listen().into_iter().map(|node| async move {
            // A cut of this length may close the connections that were idle.
            let client = &mut connect(node.resp).await;
            let read = get().query_async::<Option<String>>(client).await;
            let set = at(Consistency::Quorum, "SET").arg("key").arg("value").to_owned();
            (read, set.query_async::<String>(client).await)
        });
        for (read, written) in futures::future::join_all(asked).await {
            read.unwrap();
            assert_eq!(written.unwrap(), "OK");
        }
    });
}

async fn chaos(seed: u64) {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut options = Options::draw(seed, Profile::Ci);
    // A flush ends what the others are about.
    options.mix.flushes = 0;
    let mut cluster = Cluster::start().await;
    let epoch = SystemClock::default().wall();
    let world = Arc::new(World { options, began: Instant::now(), operations: Mutex::default() });
    let (stop, stopped) = watch::channel(false);
    let mut clients = JoinSet::new();
    (0..CLIENTS).for_each(|client| {
        clients.spawn(work(world.clone(), client, stopped.clone()));
    });
    for _ in 0..FAULTS {
        let fault = draw_fault(&mut rng);
        let broken = Duration::from_millis(rng.random_range(BROKEN));
        eprintln!("{} s: {fault:?} for {} ms", world.now(), broken.as_millis());
        cluster.suffer(fault, broken).await;
        // No more than one memory may be lost at a time.
        cluster.all_ready().await;
        tokio::time::sleep(Duration::from_millis(rng.random_range(WHOLE))).await;
    }
    stop.send_replace(true);
    clients.join_all().await;
    converge(&world).await;
    judge(&world, epoch);
}

fn judge(world: &World, epoch: UnixMillis) {
    let operations = std::mem::take(&mut *world.operations.lock().unwrap());
    let acknowledged = operations.iter().filter(|operation| operation.reached().is_some()).count();
    let hits = operations.iter().filter(|operation| matches!(operation.answer, Answer::Hit { .. })).count();
    eprintln!("{} calls, {acknowledged} answered, {hits} hits", operations.len());
    assert!(acknowledged * 2 > operations.len() && hits > 100, "too little was done to prove anything");
    let history = History {
        replicas: NODES,
        epoch,
        clock_bound: Options::CLOCK_BOUND,
        call_timeout: CALL_TIMEOUT,
        operations,
    };
    let converged = Snapshot { at: world.now(), ..Snapshot::default() };
    let evidence = Evidence {
        history,
        incidents: Vec::new(),
        changes: Vec::new(),
        tenures: Vec::new(),
        peaks: Default::default(),
        evicts: false,
        at_heal: Snapshot::default(),
        converged,
    };
    let broken: Vec<String> = SEEN_BY_CLIENTS
        .iter()
        .flat_map(|judge| judge(&evidence))
        .map(|violation| violation.to_string())
        .collect();
    assert!(broken.is_empty(), "{}", broken.join("\n"));
}
