//! The keys of a run, and the Redis clients that call on them at QUORUM.

use super::{honesty::Failed, world::World};
use crate::{
    full::{
        clients::answer,
        plan::pick,
        promises::{Call, Expected},
    },
    invariants::Violation,
    workload::resp::{Connections, Endpoint, Failure, Timeout},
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
/// A violation shows so many calls.
const TIMELINE: usize = 12;

struct Key {
    name: String,
    holds: Holds,
    timeline: Vec<String>,
}

enum Holds {
    Value(Expected),
    /// A counter, with the last number that it gave. Every call increments it.
    Count(i64),
}

/// Clients with keys of their own.
pub(super) struct Clients<'a> {
    world: &'a World,
    redis: Connections,
    rng: StdRng,
    keys: Vec<Key>,
    /// Every value is written once.
    values: u64,
}

impl<'a> Clients<'a> {
    pub(super) fn new(world: &'a World, name: &str, keys: usize) -> Self {
        let mut rng = world.plan.options.stream(name);
        let keys = (0..keys).map(|index| Key::new(index, &mut rng)).collect();
        Self { world, redis: Connections::default(), rng, keys, values: 0 }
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
        self.send(node, &lines).await;
    }

    /// Reads every key through each node.
    pub(super) async fn audit(&mut self) {
        for node in self.world.running() {
            let mut keys = Vec::from_iter(0..self.keys.len());
            for _ in 0..ATTEMPTS {
                keys = self.call(keys.iter().map(|key| (*key, Call::Read)).collect(), &[node], false).await;
                if keys.is_empty() {
                    break;
                }
                sleep(Duration::from_secs(1)).await;
            }
            if let Some(key) = keys.first() {
                self.world.object(self.keys[*key].violation("progress", "calls fail with all nodes back"));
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

    /// Makes the calls at once, in a pipeline for each node. Returns the keys of those that have failed.
    async fn call(&mut self, calls: Vec<(usize, Call)>, nodes: &[usize], is_promised: bool) -> Vec<usize> {
        let mut pipelines: BTreeMap<usize, Vec<(usize, Call)>> = BTreeMap::new();
        for call in calls.into_iter().filter(|_| !nodes.is_empty()) {
            pipelines.entry(pick(&mut self.rng, nodes)).or_default().push(call);
        }
        let sent = pipelines.iter().map(|(via, calls)| self.pipeline(*via, calls, is_promised));
        let (outputs, mut failed) = (join_all(sent).await, Vec::new());
        for ((key, call), (line, output)) in pipelines.into_values().flatten().zip(outputs.concat()) {
            failed.extend(output.is_err().then_some(key));
            let key = &mut self.keys[key];
            key.timeline.push(line);
            match key.judge(call, &output) {
                Err(violation) if !self.world.is_forfeited(&key.name) => self.world.object(violation),
                _ => {}
            }
        }
        sleep(PAUSE).await;
        failed
    }

    /// Returns each reply with its line for the timeline.
    async fn pipeline(
        &self,
        via: usize,
        calls: &[(usize, Call)],
        is_promised: bool,
    ) -> Vec<(String, Result<Output, Failure>)> {
        let world = self.world;
        let lines = Vec::from_iter(calls.iter().map(|(key, call)| self.keys[*key].line(*call)));
        let has_quorum = || is_promised || world.quorum_problem(via).is_none();
        let (began, had_quorum) = (world.journal.now(), has_quorum());
        let outputs = self.send(via, &lines).await;
        let told = lines.iter().zip(outputs).map(|(line, output)| {
            let what = format!("machine {via}: {line} -> {output:?}");
            world.journal.trace(&what);
            let failed = || Failed { began, had_quorum: [had_quorum, has_quorum()], what: &what };
            world.note_call(output.is_err().then(failed));
            (format!("{began} {what}"), output)
        });
        told.collect()
    }

    async fn send(&self, via: usize, lines: &[String]) -> Vec<Result<Output, Failure>> {
        let endpoint = Endpoint::with(self.world.cluster.resp_address(via), "CL QUORUM");
        self.redis.pipeline(endpoint, lines, Timeout::Each(3 * self.world.plan.options.request_timeout)).await
    }
}

impl Key {
    fn new(index: usize, rng: &mut StdRng) -> Self {
        let holds = if index % 4 == 3 { Holds::Count(0) } else { Holds::Value(Expected::new(true)) };
        Self { name: format!("key:{:08x}", rng.random::<u32>()), holds, timeline: Vec::new() }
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

    fn judge(&mut self, call: Call, output: &Result<Output, Failure>) -> Result<(), Violation> {
        let broken = match (&mut self.holds, output) {
            (Holds::Value(expected), _) => expected.judge(call, &answer(output)).err(),
            (Holds::Count(last), Ok(Output::Integer(number))) => {
                (*number <= std::mem::replace(last, *number)).then_some(("counters", *number as u64))
            }
            (Holds::Count(_), _) => None,
        };
        broken.map_or(Ok(()), |(promise, value)| Err(self.violation(promise, &format!("value {value}"))))
    }

    fn violation(&self, promise: &str, what: &str) -> Violation {
        let timeline = self.timeline[self.timeline.len().saturating_sub(TIMELINE)..].to_vec();
        Violation { timeline, ..Violation::new(promise, format!("{}: {what}", self.name)) }
    }
}
