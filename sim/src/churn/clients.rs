//! The keys of a run, and the Redis clients that call on them at QUORUM.

use super::{honesty::Failed, world::World};
use crate::{
    full::{
        clients::answer,
        plan::pick,
        promises::{Broken, Call, Expected},
    },
    invariants::Violation,
    timeline::Entry,
    workload::resp::{Connections, Endpoint, Failure, Timeout, entry},
};
use futures::future::join_all;
use rand::{RngExt as _, rngs::StdRng};
use shoal_proto::types::Output;
use std::{collections::BTreeMap, time::Duration};
use tokio::time::sleep;

/// Between two calls on a key. Clocks differ by less, so the later write wins.
const PAUSE: Duration = Duration::from_millis(100);
/// How often an audit asks, a second apart, until it must have an answer.
const ATTEMPTS: usize = 10;

struct Key {
    name: String,
    holds: Holds,
}

enum Holds {
    Value(Expected),
    /// A counter, with the last number that it gave. Every call increments it.
    Count(i64),
}

/// For each node, the calls to it with the indices of their keys.
type Pipelines = BTreeMap<usize, Vec<(usize, Call)>>;

/// Clients with keys of their own.
pub(super) struct Clients<'a> {
    world: &'a World,
    name: &'static str,
    /// The name under which they take the steps of this episode.
    actor: String,
    redis: Connections,
    rng: StdRng,
    keys: Vec<Key>,
    /// Every value is written once.
    values: u64,
}

impl<'a> Clients<'a> {
    pub(super) fn new(world: &'a World, name: &'static str, keys: usize) -> Self {
        let mut rng = world.plan.options.stream(name);
        let keys = (0..keys).map(|index| Key::new(index, &mut rng)).collect();
        Self { world, name, actor: name.to_owned(), redis: Connections::default(), rng, keys, values: 0 }
    }

    /// Makes the calls of this episode the same, whatever came before it.
    pub(super) fn begin_episode(&mut self, number: usize) {
        self.actor = format!("{}-{number}", self.name);
        self.rng = self.world.plan.options.stream(&self.actor);
    }

    /// Writes every key.
    pub(super) async fn populate(&mut self) {
        let calls = (0..self.keys.len()).map(|key| (key, self.write())).collect();
        self.call(calls, &self.world.running(), false).await;
    }

    /// Calls on so many percent of the keys through some of `nodes`. The other keys keep what a fault did to them.
    pub(super) async fn work(&mut self, percent: u32, nodes: &[usize]) {
        let calls = self.draw(percent);
        self.call(calls, nodes, false).await;
    }

    /// Calls on every key through nodes whose quorum was promised, whatever their checks say now.
    pub(super) async fn work_as_promised(&mut self, nodes: &[usize]) {
        let calls = self.draw(100);
        self.call(calls, nodes, true).await;
    }

    /// Writes other values to the keys through a node of another cluster. Nobody may ever read them.
    pub(super) async fn write_astray(&self, node: usize) {
        let lines = Vec::from_iter(self.keys.iter().map(|key| format!("SET {} 0", key.name)));
        self.world
            .journal
            .note(&format!("a client of the other cluster sets all keys to 0 through machine {node}"));
        self.send(node, &lines).await;
    }

    /// Reads every key through each node.
    pub(super) async fn audit(&mut self) {
        for node in self.world.running() {
            let mut keys = Vec::from_iter(0..self.keys.len());
            for _ in 0..ATTEMPTS {
                keys = self
                    .send_all([(node, keys.iter().map(|key| (*key, Call::Read)).collect())].into(), false)
                    .await;
                if keys.is_empty() {
                    break;
                }
                sleep(Duration::from_secs(1)).await;
            }
            if let Some(key) = keys.first() {
                self.object(*key, "progress", None, "calls fail with all nodes back");
            }
        }
    }

    /// Takes new keys in the place of those that may have lost something.
    pub(super) fn replace_forfeited(&mut self) {
        for (index, key) in self.keys.iter_mut().enumerate() {
            if self.world.is_forfeited(&key.name) {
                *key = Key::new(index, &mut self.rng);
            }
        }
    }

    fn write(&mut self) -> Call {
        self.values += 1;
        Call::Set(self.values)
    }

    fn draw(&mut self, percent: u32) -> Vec<(usize, Call)> {
        let keys = 0..self.keys.len();
        let draw = |key| {
            let calls = [self.write(), Call::Delete, Call::Read];
            self.rng.random_ratio(percent, 100).then(|| (key, pick(&mut self.rng, &calls)))
        };
        keys.filter_map(draw).collect()
    }

    /// Makes the calls at once, in a pipeline for each node. Each is a step.
    async fn call(&mut self, calls: Vec<(usize, Call)>, nodes: &[usize], is_promised: bool) {
        let mut pipelines = Pipelines::new();
        for (key, call) in calls.into_iter().filter(|_| !nodes.is_empty()) {
            let (name, drawn) = (&self.keys[key].name, pick(&mut self.rng, nodes));
            let via = self.world.journal.steps.call_among(&self.actor, name, drawn, nodes).await;
            // While a shrunk run has waited for this call, a node of another cluster may have taken the machine.
            if let Some(via) = via.filter(|via| !self.world.is_stranger(*via)) {
                pipelines.entry(via).or_default().push((key, call));
            }
        }
        self.send_all(pipelines, is_promised).await;
    }

    /// Sends the pipelines, and judges their replies. Returns the keys of the calls that have failed.
    async fn send_all(&mut self, pipelines: Pipelines, is_promised: bool) -> Vec<usize> {
        let sent = pipelines.iter().map(|(via, calls)| self.pipeline(*via, calls, is_promised));
        let (outputs, mut failed) = (join_all(sent).await, Vec::new());
        for ((key, call), output) in pipelines.into_values().flatten().zip(outputs.concat()) {
            failed.extend(output.is_err().then_some(key));
            if let Some((promise, value)) = self.keys[key].judge(call, &output)
                && !self.world.is_forfeited(&self.keys[key].name)
            {
                self.object(key, promise, Some(value), &format!("value {value}"));
            }
        }
        sleep(PAUSE).await;
        failed
    }

    fn object(&self, key: usize, promise: &str, value: Option<u64>, what: &str) {
        let name = &self.keys[key].name;
        self.world.object(self.world.journal.blame(
            Violation::new(promise, format!("{name}: {what}")),
            name,
            value,
        ));
    }

    async fn pipeline(
        &self,
        via: usize,
        calls: &[(usize, Call)],
        is_promised: bool,
    ) -> Vec<Result<Output, Failure>> {
        let world = self.world;
        let lines = Vec::from_iter(calls.iter().map(|(key, call)| self.keys[*key].line(*call)));
        let has_quorum = || is_promised || world.quorum_problem(via).is_none();
        let (began, had_quorum) = (world.journal.now(), has_quorum());
        let outputs = self.send(via, &lines).await;
        for (((key, call), line), output) in calls.iter().zip(&lines).zip(&outputs) {
            let entry = entry(via, line, began..world.journal.now(), output);
            let failed = || Failed { began, had_quorum: [had_quorum, has_quorum()], what: &entry.text };
            world.note_call(output.is_err().then(failed));
            world.journal.record(Entry { values: self.keys[*key].touched(*call, output), ..entry });
        }
        outputs
    }

    async fn send(&self, via: usize, lines: &[String]) -> Vec<Result<Output, Failure>> {
        let endpoint = Endpoint::with(self.world.cluster.resp_address(via), "CL QUORUM");
        self.redis.pipeline(endpoint, lines, Timeout::Each(3 * self.world.plan.options.request_timeout)).await
    }
}

impl Key {
    fn new(index: usize, rng: &mut StdRng) -> Self {
        let holds = if index % 4 == 3 { Holds::Count(0) } else { Holds::Value(Expected::new(true)) };
        Self { name: format!("key:{:08x}", rng.random::<u32>()), holds }
    }

    fn line(&self, call: Call) -> String {
        let name = &self.name;
        match (&self.holds, call) {
            (Holds::Count(_), _) => format!("INCR {name}"),
            (_, Call::Set(value)) => format!("SET {name} {value}"),
            (_, Call::Delete) => format!("DEL {name}"),
            _ => format!("GET {name}"),
        }
    }

    /// The values that a call writes, removes or shows.
    fn touched(&self, call: Call, output: &Result<Output, Failure>) -> Vec<u64> {
        match (&self.holds, output) {
            (Holds::Value(expected), _) => expected.touched(call, &answer(output)),
            (Holds::Count(_), Ok(Output::Integer(number))) => vec![*number as u64],
            (Holds::Count(_), _) => Vec::new(),
        }
    }

    fn judge(&mut self, call: Call, output: &Result<Output, Failure>) -> Option<Broken> {
        match (&mut self.holds, output) {
            (Holds::Value(expected), _) => expected.judge(call, &answer(output)).err(),
            (Holds::Count(last), Ok(Output::Integer(number))) => {
                (*number <= std::mem::replace(last, *number)).then_some(("counters", *number as u64))
            }
            (Holds::Count(_), _) => None,
        }
    }
}
