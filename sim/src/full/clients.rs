//! The keys of a run, and the Redis clients that call on them.

use super::{
    plan::{Plan, Work, pick},
    promises::{Answer, Call, Expected},
};
use crate::{
    cluster::Cluster,
    invariants::{Violation, availability::Share},
    journal::Journal,
    timeline::Entry,
    workload::resp::{Connections, Endpoint, Failure, Timeout, entry},
};
use futures::future::join_all;
use rand::{RngExt as _, rngs::StdRng};
use shoal_proto::types::{self, Output};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::time::sleep;
use xxhash_rust::xxh3::xxh3_64;

/// The database that has a single slot.
pub(super) const SINGLE_SLOT: u8 = 1;
/// Few large values and long keys fill a node at little cost.
const FILLER_BYTES: usize = 16 << 10;
const LONG_KEY_BYTES: usize = 3_000;
/// So many jobs of so many bytes make a long collection.
const BACKLOG: (usize, usize) = (9, 8_000);
/// Between two calls on a key. Clocks differ by less, so the later write wins.
const PAUSE: Duration = Duration::from_millis(100);
/// How often a healthy cluster is asked, a second apart, until it must have answered.
const ATTEMPTS: usize = 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Queue,
    Session,
    /// A string with an expiry beyond the run.
    Page,
    Set,
    Hash,
}

struct Key {
    name: String,
    kind: Kind,
    database: u8,
    expected: Expected,
}

/// A call on the key of this index, whose element has so many bytes.
type Request = (usize, Call, usize);

/// Which calls of a batch are made. All are drawn in any case, so that later draws stay the same in a shrunk run.
#[derive(Clone, Copy)]
enum Steps {
    /// Each call is a step of its own.
    Each,
    /// All are made, or none.
    Together(bool),
}

/// Clients with keys of their own.
pub(super) struct Clients {
    name: &'static str,
    plan: Arc<Plan>,
    cluster: Arc<Cluster>,
    journal: Arc<Journal>,
    redis: Connections,
    rng: StdRng,
    keys: Vec<Key>,
    /// So many keys are called on again and again. The fillers follow them.
    lasting: usize,
    numbers: u64,
    /// Where the policy spares keys, `OOM` is an answer to a call that adds something.
    pub(super) answered: Share,
    pub(super) violations: Vec<Violation>,
}

impl Clients {
    pub(super) fn new(
        name: &'static str,
        lasting: usize,
        plan: Arc<Plan>,
        cluster: Arc<Cluster>,
        journal: Arc<Journal>,
    ) -> Self {
        let (rng, (redis, keys, numbers, answered, violations)) =
            (plan.options.stream(name), Default::default());
        let mut clients =
            Self { name, plan, cluster, journal, redis, rng, keys, lasting, numbers, answered, violations };
        let kinds = [Kind::Queue, Kind::Session, Kind::Page, Kind::Set, Kind::Hash];
        for kind in kinds.into_iter().cycle().take(lasting) {
            let database = pick(&mut clients.rng, &[0, 0, SINGLE_SLOT]);
            clients.add_key(kind, database);
        }
        clients
    }

    /// Does `work` through some of `nodes`.
    pub(super) async fn work(&mut self, work: Work, nodes: &[usize]) {
        let via = pick(&mut self.rng, nodes);
        // Work that only fills memory is one step.
        let is_bulk = !matches!(work, Work::Populate | Work::Calls(_));
        let is_made = is_bulk && self.journal.steps.fault("load").await;
        if is_made {
            self.journal.begin_fault("load", &format!("load {work:?}"));
        }
        match work {
            Work::Populate => {
                let requests = (0..self.lasting).map(|key| (key, self.write(key), 0)).collect();
                self.call(requests, nodes, Steps::Each).await;
            }
            Work::Calls(percent) => {
                let keys = 0..self.lasting;
                let draw = |key| self.rng.random_ratio(percent, 100).then(|| (key, self.draw_call(key), 0));
                let requests = keys.filter_map(draw).collect();
                self.call(requests, nodes, Steps::Each).await;
            }
            Work::Backlog => {
                let requests = (0..BACKLOG.0).map(|_| (0, self.write(0), BACKLOG.1)).collect();
                self.call(requests, &[via], Steps::Together(is_made)).await;
            }
            Work::Store(percent) => self.fill(Kind::Session, percent, via, is_made).await,
            Work::Cache(percent) => self.fill(Kind::Page, percent, via, is_made).await,
            Work::Favour(node) => {
                let ordinary = self.keys[..self.lasting].iter().filter(|key| key.database == 0);
                let reads = ordinary.map(|key| key.line((Call::Read, 0), &mut self.rng)).collect();
                if is_made {
                    self.send_unjudged(node, "CL ONE", reads).await;
                }
            }
            Work::Recall => {
                for key in
                    Vec::from_iter((0..self.lasting).filter(|key| is_made && self.keys[*key].database == 0))
                {
                    let line = self.keys[key].line((Call::Read, 0), &mut self.rng);
                    let (entry, output) = self.send(via, "CL ONE", vec![line]).await.remove(0);
                    self.journal.record(entry);
                    if answer(&output) != Answer::Done(self.keys[key].expected.stored()) {
                        self.object("popular keys stay", key, None, &format!("{output:?}"));
                    }
                }
            }
            Work::Purge(percent) | Work::Churn(percent) => {
                let lines = (0..self.count(percent, LONG_KEY_BYTES)).map(|_| {
                    let key = padded(self.rng.random(), LONG_KEY_BYTES);
                    if work == Work::Purge(percent) {
                        format!("DEL {key}")
                    } else {
                        format!("SET {key} 1 PX 50")
                    }
                });
                let lines = lines.collect();
                if is_made {
                    self.send_unjudged(via, "CL QUORUM", lines).await;
                }
                sleep(PAUSE).await;
            }
        }
        if is_made {
            self.journal.end_faults("load");
        }
    }

    /// Reads the lasting keys through each node, and the fillers that must be there through any.
    pub(super) async fn audit(&mut self, nodes: &[usize]) {
        for node in nodes {
            self.insist((0..self.lasting).collect(), |_, _| Call::Read, &[*node]).await;
        }
        self.insist(self.spared_fillers(), |_, _| Call::Read, nodes).await;
    }

    /// Full nodes must take deletions, and writes after them.
    pub(super) async fn drain(&mut self, nodes: &[usize]) {
        self.insist([vec![0], self.spared_fillers()].concat(), |_, _| Call::Delete, nodes).await;
        self.insist((0..self.lasting.min(5)).collect(), Self::write, nodes).await;
    }

    /// The lasting keys of the first database that the policy may evict.
    pub(super) fn evictable(&self) -> Vec<types::Key> {
        let keys = self.keys[..self.lasting]
            .iter()
            .filter(|key| key.database == 0 && !self.plan.spares(key.kind == Kind::Page));
        keys.filter_map(|key| types::Key::new(key.name.clone()).ok()).collect()
    }

    fn spared_fillers(&self) -> Vec<usize> {
        (self.lasting..self.keys.len())
            .filter(|key| self.plan.spares(self.keys[*key].kind == Kind::Page))
            .collect()
    }

    async fn insist(&mut self, mut keys: Vec<usize>, call: fn(&mut Self, usize) -> Call, nodes: &[usize]) {
        for _ in 0..ATTEMPTS {
            let requests = keys.iter().map(|key| (*key, call(self, *key), 0)).collect();
            keys = self.call(requests, nodes, Steps::Together(true)).await;
            if keys.is_empty() {
                return;
            }
            sleep(Duration::from_secs(1)).await;
        }
        self.object("service", keys[0], None, "calls fail with all nodes back");
    }

    async fn fill(&mut self, kind: Kind, percent: u64, via: usize, is_made: bool) {
        let database = pick(&mut self.rng, &[0, 0, 0, SINGLE_SLOT]);
        let requests = (0..self.count(percent, FILLER_BYTES)).map(|_| {
            let key = self.add_key(kind, database);
            (key, self.write(key), FILLER_BYTES)
        });
        for some in requests.collect::<Vec<_>>().chunks(8) {
            self.call(some.to_vec(), &[via], Steps::Together(is_made)).await;
        }
    }

    /// How many entries of this size take so much of the cluster's memory.
    fn count(&self, percent: u64, bytes: usize) -> usize {
        let options = &self.plan.options;
        (options.memory * percent / 100) as usize * self.plan.founders / options.replicas / bytes
    }

    fn add_key(&mut self, kind: Kind, database: u8) -> usize {
        // Keys that differ in one digit would share a vnode.
        let name = format!("{}:{kind:?}:{}", self.name, self.keys.len());
        let name = format!("{name}:{:04x}", xxh3_64(name.as_bytes()) as u16);
        let expected = Expected::new(self.plan.spares(kind == Kind::Page));
        self.keys.push(Key { name, kind, database, expected });
        self.keys.len() - 1
    }

    fn write(&mut self, key: usize) -> Call {
        self.numbers += 1;
        match self.keys[key].kind {
            Kind::Session | Kind::Page => Call::Set(self.numbers),
            Kind::Queue | Kind::Set | Kind::Hash => Call::Add(self.numbers),
        }
    }

    fn draw_call(&mut self, key: usize) -> Call {
        match (self.rng.random_range(0..10), self.write(key)) {
            (0 | 1, _) => Call::Read,
            (2, _) | (3, Call::Set(_)) => Call::Delete,
            (3..7, Call::Set(value)) => Call::Replace(value),
            (3..7, _) if self.keys[key].kind == Kind::Queue => Call::Pop,
            (3..7, write) => self.keys[key].expected.stored().pop().map_or(write, Call::Remove),
            (_, write) => write,
        }
    }

    /// Makes the calls at once, in a pipeline for each node and database. Returns the keys of those that have failed.
    async fn call(&mut self, requests: Vec<Request>, nodes: &[usize], steps: Steps) -> Vec<usize> {
        let mut pipelines: BTreeMap<(usize, u8), Vec<_>> = BTreeMap::new();
        for (index, call, bytes) in requests {
            let key = &self.keys[index];
            let line = key.line((call, bytes), &mut self.rng);
            let via = pick(&mut self.rng, nodes);
            let via = match steps {
                Steps::Each => self.journal.steps.call_among(self.name, &key.name, via, nodes).await,
                Steps::Together(is_made) => is_made.then_some(via),
            };
            if let Some(via) = via {
                pipelines.entry((via, key.database)).or_default().push((index, call, line));
            }
        }
        let sent = pipelines.iter().map(|((via, database), calls)| {
            let setup = if *database == SINGLE_SLOT { "SELECT 1" } else { "CL QUORUM" };
            self.send(*via, setup, calls.iter().map(|(.., line)| line.clone()).collect())
        });
        let (outputs, mut failed) = (join_all(sent).await, Vec::new());
        for (calls, replies) in pipelines.into_values().zip(outputs) {
            for ((key, call, _), (entry, output)) in calls.into_iter().zip(replies) {
                if !self.judge(key, call, entry, &output) {
                    failed.push(key);
                }
            }
        }
        sleep(PAUSE).await;
        failed
    }

    /// Returns whether the call has succeeded.
    fn judge(&mut self, key: usize, call: Call, entry: Entry, output: &Result<Output, Failure>) -> bool {
        let (answer, error) = (answer(output), output.as_ref().err().map_or("", |failure| &failure.error));
        let has_succeeded = matches!(answer, Answer::Done(_) | Answer::Missing);
        let adds = matches!(call, Call::Set(_) | Call::Replace(_) | Call::Add(_));
        self.answered.whole += 1;
        self.answered.part +=
            u64::from(has_succeeded || (error.starts_with("OOM") && adds && self.plan.spares(false)));
        self.journal.record(Entry { values: self.keys[key].expected.touched(call, &answer), ..entry });
        if let Err((promise, element)) = self.keys[key].expected.judge(call, &answer) {
            self.object(promise, key, Some(element), &format!("element {element}"));
        }
        has_succeeded
    }

    fn object(&mut self, promise: &str, key: usize, element: Option<u64>, what: &str) {
        let Key { name, database, .. } = &self.keys[key];
        let what = format!("{name} in database {database} under {}: {what}", self.plan.policy.name());
        self.violations.push(self.journal.blame(Violation::new(promise, what), name, element));
    }

    async fn send_unjudged(&self, via: usize, setup: &str, lines: Vec<String>) {
        self.send(via, setup, lines).await.into_iter().for_each(|(entry, _)| self.journal.record(entry));
    }

    /// Returns each reply with its entry for the timeline.
    async fn send(
        &self,
        via: usize,
        setup: &str,
        lines: Vec<String>,
    ) -> Vec<(Entry, Result<Output, Failure>)> {
        let (from, timeout) = (self.journal.now(), Timeout::Each(3 * self.plan.options.request_timeout));
        let replies =
            self.redis.pipeline(Endpoint::with(self.cluster.resp_address(via), setup), &lines, timeout).await;
        lines
            .iter()
            .zip(replies)
            .map(|(line, reply)| (entry(via, line, from..self.journal.now(), &reply), reply))
            .collect()
    }
}

impl Key {
    fn line(&self, (call, bytes): (Call, usize), rng: &mut StdRng) -> String {
        let (name, expiry) = (&self.name, if self.kind == Kind::Page { " EX 3600" } else { "" });
        match (call, self.kind) {
            (Call::Read, Kind::Queue) => format!("LRANGE {name} 0 -1"),
            (Call::Read, Kind::Set) => format!("SMEMBERS {name}"),
            (Call::Read, Kind::Hash) => format!("HKEYS {name}"),
            (Call::Read, _) => format!("GET {name}"),
            (Call::Set(value), _) => format!("SET {name} {}{expiry}", padded(value, bytes)),
            (Call::Replace(value), _) => format!("SET {name} {value} XX{expiry}"),
            (Call::Add(member), Kind::Set) => format!("SADD {name} {member}"),
            (Call::Add(field), Kind::Hash) => format!("HSET {name} {field} 1"),
            (Call::Add(job), _) => format!("RPUSH {name} {}", padded(job, bytes)),
            (Call::Remove(member), Kind::Set) => format!("SREM {name} {member}"),
            (Call::Remove(field), _) => format!("HDEL {name} {field}"),
            (Call::Pop, _) => format!("LPOP {name}"),
            (Call::Delete, _) if rng.random_ratio(1, 4) => format!("PEXPIRE {name} 1"),
            (Call::Delete, _) => format!("DEL {name}"),
        }
    }
}

fn padded(number: u64, bytes: usize) -> String {
    format!("{number}{}", ".".repeat(bytes))
}

pub(crate) fn answer(output: &Result<Output, Failure>) -> Answer {
    match output {
        Err(Failure { maybe: true, .. }) => Answer::InDoubt,
        Err(_) => Answer::Refused,
        Ok(Output::Nil | Output::Integer(0)) => Answer::Missing,
        Ok(Output::Array(items)) => Answer::Done(items.iter().filter_map(element).collect()),
        Ok(single) => Answer::Done(element(single).into_iter().collect()),
    }
}

/// A damaged element gives 0, which nobody has written.
fn element(output: &Output) -> Option<u64> {
    let Output::Bulk(bytes) = output else { return None };
    Some(String::from_utf8_lossy(bytes.split(|byte| *byte == b'.').next()?).parse().unwrap_or(0))
}
