//! Redis clients that produce, consume, block, publish and subscribe.

use super::{
    World,
    resp::{self, Connections, Failure, Timeout},
};
use crate::{
    judges::{
        Event::Queue,
        queues::{Event, LISTS, STREAM},
        service::PROMPT,
    },
    plan::pick,
    timeline::Entry,
};
use futures::future::{join, join_all, join5};
use rand::{RngExt as _, rngs::StdRng};
use shoal_membership::hooks::sometimes;
use shoal_proto::types::Output;
use std::{sync::Arc, time::Duration};
use tokio::time::sleep;

/// The longest pause of a client between two calls.
const THINK_MS: u64 = 160;
/// Longer than any pause of a node. A client that gave up earlier could drop a job that has arrived.
const PATIENCE: Duration = Duration::from_secs(30);
/// Within this time jobs have returned, and nodes know each other's subscribers again.
pub(crate) const AFTERMATH: Duration = Duration::from_secs(6);
/// The key under which the timeline shows both lists, because a pop names both.
const JOBS: &str = "jobs";
const CHANNEL: &str = "news";

/// A client that stays with one node until a call fails.
struct Client<'a> {
    world: &'a World,
    name: &'a str,
    rng: StdRng,
    redis: Connections,
    node: usize,
    /// Differs for each of its connections.
    connection: u64,
}

pub(super) async fn create_group(world: &World) {
    let mut client = Client::new(world, "creator");
    while client
        .call("XGROUP CREATE events group 0 MKSTREAM", Event::Other)
        .await
        .is_err_and(|it| !it.error.starts_with("BUSYGROUP"))
    {
        sleep(PROMPT).await;
    }
}

pub(super) async fn run(world: Arc<World>) {
    let client = |name| Client::new(&world, name);
    let work = async {
        let consumers = join_all(["consumer-0", "consumer-1"].map(|name| client(name).consume()));
        let poppers = join_all(["popper-0", "popper-1"].map(|name| {
            client(name).repeat(JOBS, Event::Popped, |_, _| format!("BLPOP {} 0.7", LISTS.join(" ")))
        }));
        let producer = client("producer")
            .repeat(STREAM, Event::Added, |_, entry| format!("XADD events * number {entry}"));
        let pusher = client("pusher")
            .repeat(JOBS, Event::Pushed, |_, job| format!("RPUSH {} {job}", LISTS[job as usize % 2]));
        let publisher =
            client("publisher").repeat(CHANNEL, Event::Other, |from, it| format!("PUBLISH news {from}-{it}"));
        join5(consumers, poppers, producer, pusher, publisher).await;
        world.await_audit().await;
        sleep(AFTERMATH).await;
        drop(client("auditor").audit().await);
    };
    tokio::select! {
        biased;
        _ = join_all((0..world.cluster.size()).map(|node| subscribe(&world, node))) => {}
        () = Box::pin(work) => {}
    }
}

/// Pushes a job and pops it. Then `fault` strikes its node, before anybody knows that the job has arrived.
pub(crate) async fn pop_before(world: &World, fault: impl AsyncFnOnce(usize)) {
    let mut client = Client::new(world, "popper");
    drop(client.call(&format!("RPUSH {} {}", LISTS[0], world.number()), Event::Pushed).await);
    let first = client.call(&format!("BLPOP {} 1", LISTS[0]), Event::Popped).await.ok();
    fault(client.node).await;
    if first.is_some() && client.call(&format!("BLPOP {} 6", LISTS[0]), Event::Popped).await.ok() == first {
        sometimes("job redelivered");
    }
}

/// Subscribes at one node, and again whenever that connection ends.
async fn subscribe(world: &World, node: usize) {
    let mut connections = 0;
    loop {
        while world.cluster.nodes().contains(&node)
            && let Ok(mut connection) = resp::open((node, "SUBSCRIBE news")).await
        {
            let subscription = world.number();
            while let Ok(Output::Array(parts)) = resp::read(&mut connection).await {
                let text = parts.last().map(text).unwrap_or_default();
                let numbers =
                    text.split_once('-').and_then(|(from, it)| from.parse().ok().zip(it.parse().ok()));
                let (from, message) = numbers.expect("a message arrives as it was sent");
                let (row, what) = (format!("subscriber {node}"), format!("message {text} at node {node}"));
                let entry = world.journal.sighting(&row, Some(CHANNEL.into()), &what);
                world
                    .journal
                    .add(Entry { values: vec![message], ..entry }, Queue(Event::Heard(subscription, from)));
                (0..connections.min(1)).for_each(|_| sometimes("subscriber connected again"));
            }
            connections += 1;
        }
        sleep(PROMPT).await;
    }
}

impl<'a> Client<'a> {
    fn new(world: &'a World, name: &'a str) -> Self {
        let mut rng = world.options.stream(name);
        let node = pick(&mut rng, &world.cluster.nodes());
        Self { world, name, rng, redis: Connections::default(), node, connection: world.number() }
    }

    fn connect(&mut self, node: usize) {
        (self.node, self.redis, self.connection) = (node, Connections::default(), self.world.number());
    }

    /// Waits for its next step. Returns false if the clients are done.
    async fn next_turn(&mut self, key: &str) -> bool {
        let (world, steps) = (self.world, &self.world.journal.steps);
        // A shrunk run has the time of each step instead.
        if !steps.is_shrunk() {
            sleep(Duration::from_millis(self.rng.random_range(0..THINK_MS)) + world.options.think).await;
        }
        while world.options.clients > 0 && world.goes_on(self.name) {
            let Some((node, _)) = world.turn(self.name, Some(self.node), &mut self.rng).await else {
                continue;
            };
            steps.name_key(key);
            if node != self.node {
                self.connect(node);
            }
            return true;
        }
        false
    }

    /// `line` makes a command from the number of the connection, and a new number.
    async fn repeat(mut self, key: &str, event: Event, line: fn(u64, u64) -> String) {
        while self.next_turn(key).await {
            drop(self.call(&line(self.connection, self.world.number()), event).await);
        }
    }

    /// Leaves some entries unacknowledged, and claims those of others.
    async fn consume(mut self) {
        while self.next_turn(STREAM).await {
            let (line, event) = match self.rng.random_ratio(1, 8) {
                true => (format!("XAUTOCLAIM events group {} 1000 0 COUNT 5", self.name), Event::Other),
                false => (
                    format!("XREADGROUP GROUP group {} COUNT 3 BLOCK 700 STREAMS events >", self.name),
                    Event::Delivered,
                ),
            };
            for (id, entry) in entries(self.call(&line, event).await.ok()) {
                if event == Event::Other {
                    sometimes("pending entry claimed");
                }
                if self.rng.random_ratio(4, 5) {
                    drop(self.call(&format!("XACK events group {id}"), Event::Acknowledged(entry)).await);
                }
            }
        }
    }

    /// Reads all that is left. In a healthy cluster, a push wakes a client of any node at once, and a message reaches the subscribers of all.
    async fn audit(mut self) -> Result<(), Failure> {
        let (world, nodes) = (self.world, self.world.cluster.nodes());
        if world.forfeited(Some(STREAM)).is_none() {
            self.call("CL QUORUM XRANGE events - +", Event::Listed).await?;
            self.call("XREADGROUP GROUP group audit STREAMS events >", Event::Delivered).await?;
            self.call("XAUTOCLAIM events group audit 0 0 COUNT 10000", Event::Pending).await?;
        }
        for (list, event) in LISTS.into_iter().zip([Event::Popped, Event::Drained]) {
            self.call(&format!("LPOP {list} 10000"), event).await?;
        }
        for (&node, &next) in nodes.iter().zip(nodes.iter().cycle().skip(1)) {
            let ([mut blocked, mut other], message) =
                ([node, next].map(|node| Self { node, ..Self::new(world, "bell") }), world.number());
            let ring = async {
                sleep(PROMPT).await;
                let publish = format!("PUBLISH news {}-{message}", other.connection);
                other.call(&publish, Event::Announced(nodes.len())).await?;
                other.call(&format!("RPUSH bell {message}"), Event::Rung).await
            };
            drop(join(blocked.call("BLPOP bell 5", Event::Woken), ring).await);
            sleep(PROMPT).await;
        }
        Ok(())
    }

    async fn call(&mut self, line: &str, event: Event) -> Result<Output, Failure> {
        let (World { journal, cluster, .. }, timeout) = (self.world, Timeout::Total(PATIENCE));
        let (entry, answer) =
            self.redis.timed(journal, (self.node, ""), &[line.into()], timeout).await.remove(0);
        let key = [STREAM, CHANNEL, "bell"].into_iter().find(|key| line.contains(key)).unwrap_or(JOBS);
        let sends = ["XADD", "RPUSH", "PUBLISH"].iter().any(|command| line.starts_with(command));
        let sent = line.rsplit([' ', '-']).next().filter(|_| sends).and_then(|number| number.parse().ok());
        let values = answer.iter().flat_map(numbers).chain(sent).collect();
        journal.add(Entry { key: Some(key.to_owned()), values, ..entry }, Queue(event));
        if answer.is_err() {
            let node = pick(&mut self.rng, &cluster.nodes());
            self.connect(node);
        }
        answer
    }
}

/// All words of an answer.
pub(crate) fn text(output: &Output) -> String {
    match output {
        Output::Bulk(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        Output::Array(items) => Vec::from_iter(items.iter().map(text)).join(" "),
        other => format!("{other:?}"),
    }
}

fn numbers(output: &Output) -> Vec<u64> {
    text(output).split(' ').filter_map(|word| word.parse().ok()).collect()
}

/// The ids and the numbers of the entries in an answer.
fn entries(output: Option<Output>) -> Vec<(String, u64)> {
    let text = output.as_ref().map(text).unwrap_or_default();
    let words = Vec::from_iter(text.split(' '));
    let entries = words.windows(3).filter(|entry| entry[1] == "number");
    entries.filter_map(|entry| Some((entry[0].to_owned(), entry[2].parse().ok()?))).collect()
}
