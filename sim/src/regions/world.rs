//! Takes the steps of a plan on real nodes.

use super::{
    Call, KEYS, Look, Plan, SETTLED_MS, Step,
    promises::{self, Promises},
};
use crate::{
    cluster::{Cluster, set_weather, until},
    fault::{self, How, Quirk::SlowOwner},
    journal::Journal,
    options::Options,
    run::{Outcome, simulate},
    scripts::calm,
    skew::Skew,
};
use madsim::{net::NetSim, runtime::Handle};
use shoal_membership::hooks::{self, Quirk};
use shoal_node::{
    RunningNode,
    coordinator::{Coordinator, Expiry, GetReply, RequestOptions},
    limits,
};
use shoal_proto::types::{Consistency, Entry, Key, NamedKey, Program, Tag, Value};
use std::{sync::Arc, time::Duration};
use tokio::{
    task::JoinHandle,
    time::{Instant, sleep},
};

const NAMES: [&str; 3] = ["eu", "us", "ap"];
const SMALL_MEMORY: u64 = 512 << 10;
/// How long nodes may take to become ready, and regions to compare everything.
const LIMIT: Duration = Duration::from_secs(60);
/// How far tags may be ahead of a region's time.
const CLOCKS_APART: Duration = Duration::from_secs(2);
/// More than a quarter of the timeout.
const STALL: How = How::Slow(Duration::from_millis(150));
const QUIRKS: [&str; 3] = ["copies lost", "late copies", "slow region"];

struct World {
    plan: Plan,
    clusters: Vec<Arc<Cluster>>,
    journal: Journal,
    promises: Promises,
    rejoining: Option<JoinHandle<()>>,
    calls: u64,
    answered: u64,
}

/// Makes the run of `plan` with the seed of `drawn`. See [`run_scenario`](crate::run_scenario) for `prepare`.
#[must_use]
pub fn run(plan: Plan, drawn: Options, prepare: impl FnOnce()) -> Outcome {
    let (settle_step, gossip_interval) = (Duration::from_secs(1), Duration::from_secs(1));
    let old_nodes = drawn.old_nodes.clone();
    let options =
        Options { nodes: plan.nodes, old_nodes, vnodes: 4, settle_step, gossip_interval, ..calm(drawn) };
    simulate(options.seed, prepare, async {
        let mut world = World::boot(plan, &options);
        world.play().await;
        world.report(options)
    })
}

impl World {
    fn boot(plan: Plan, options: &Options) -> Self {
        let journal = Journal::new();
        set_weather(options.weather);
        let clusters = plan.regions.iter().enumerate().map(|(number, region)| {
            let skews = vec![Skew { offset_ms: region.ahead_ms, drift_ppm: 0 }; plan.nodes];
            let memory = if region.is_small { SMALL_MEMORY } else { 16 * SMALL_MEMORY };
            let options = Options { skews, memory, ..options.clone() };
            Arc::new(Cluster::boot_region(&options, journal.epoch(), &NAMES[..plan.regions.len()], number))
        });
        Self {
            clusters: clusters.collect(),
            plan,
            journal,
            promises: Promises::default(),
            rejoining: None,
            calls: 0,
            answered: 0,
        }
    }

    async fn play(&mut self) {
        let regions = 0..self.clusters.len();
        self.await_comparisons(|_| true).await;
        let heal = regions.clone().map(|region| (region, Step::Mend));
        for (region, step) in self.plan.steps.clone().into_iter().chain(heal) {
            self.journal.trace(&format!("{} {step:?}", NAMES[region]));
            self.take(region, step).await;
        }
        self.await_rejoin().await;
        let healed = Instant::now();
        self.await_comparisons(|behind| behind + CLOCKS_APART < healed.elapsed()).await;
        for key in 0..KEYS {
            let copies = self.copies(key);
            self.promises.converged(&self.plan, key, &copies);
            for region in regions.clone() {
                self.call(region, Call::Get, key).await;
            }
        }
        self.check_counts();
    }

    async fn take(&mut self, region: usize, step: Step) {
        let (cluster, regions) = (self.clusters[region].clone(), self.clusters.len());
        let arm = |quirk: usize, how| hooks::arm(QUIRKS[quirk], NAMES[region], how);
        match step {
            Step::Call(Call::Look(look), key) => self.look(region, look, key).await,
            Step::Call(call, key) => self.call(region, call, key).await,
            Step::Flush => self.flush(region).await,
            Step::Flood | Step::Purge => self.overfill(region, step).await,
            Step::CutOneWay => self.set_line(region, (region + 1) % regions, true),
            Step::Cut | Step::Mend => {
                QUIRKS.iter().for_each(|quirk| hooks::disarm(quirk, NAMES[region]));
                for other in (0..regions).filter(|other| *other != region) {
                    self.set_line(region, other, step == Step::Cut);
                    self.set_line(other, region, step == Step::Cut);
                }
            }
            Step::LoseCopies(percent) => arm(0, Quirk::Percent(percent)),
            Step::DelayCopies(millis) => arm(1, Quirk::Slow(Duration::from_millis(millis))),
            Step::DelayAnswers(millis) => arm(2, Quirk::Slow(Duration::from_millis(millis))),
            Step::Kill(node) => cluster.apply(fault::Step::Kill(node)),
            Step::Stop(node) => _ = cluster.stop(node).await,
            Step::Wipe => {
                (0..cluster.size()).for_each(|node| cluster.apply(fault::Step::Kill(node)));
                self.promises.wiped(region);
            }
            Step::Stall(node) => cluster.apply(fault::Step::Misbehave { node, quirk: SlowOwner, how: STALL }),
            Step::Start => {
                (0..cluster.size())
                    .for_each(|node| cluster.apply(fault::Step::Behave { node, quirk: SlowOwner }));
                let down = (0..cluster.size()).filter(|node| !cluster.up().contains(node));
                down.for_each(|node| cluster.apply(fault::Step::Start(node)));
                if !cluster.await_ready(LIMIT).await {
                    self.promises.object("recovery", format!("region {region} is not ready"));
                }
            }
            Step::Rejoin(node) => {
                self.await_rejoin().await;
                self.rejoining = Some(tokio::spawn(async move {
                    cluster.change_members(None, Some(node)).await;
                    cluster.change_members(Some(node), None).await;
                }));
            }
            Step::Wait(millis) => sleep(Duration::from_millis(millis)).await,
        }
    }

    /// Runs `work` on the next node of a region; `None` if all are down.
    async fn at<T: Send + 'static, F>(
        &mut self,
        region: usize,
        work: impl FnOnce(Arc<Coordinator>) -> F,
    ) -> Option<T>
    where
        F: Future<Output = Option<T>> + Send + 'static,
    {
        let up = self.clusters[region].up();
        let (machine, node) = self.clusters[region].machine(up[(self.calls as usize).checked_rem(up.len())?]);
        let answer =
            Handle::current().get_node(machine)?.spawn(work(node?.coordinator())).await.ok().flatten();
        self.calls += 1;
        self.answered += u64::from(answer.is_some());
        answer
    }

    async fn call(&mut self, region: usize, call: Call, key: usize) {
        let (number, name) = (self.calls, key_of(&key.to_string()));
        let reply = self.at(region, |node| send(node, call, name, number)).await;
        self.journal.trace(&format!(
            "{:?}",
            reply.as_ref().map(|it| (it.outcome.tag, it.outcome.revision, it.value.is_some()))
        ));
        let tag =
            reply.as_ref().and_then(|reply| reply.outcome.tag).filter(|_| !matches!(call, Call::Expire(_)));
        match call {
            Call::Get => {
                reply.iter().for_each(|it| self.promises.read(region, key, it.value.as_ref(), &it.outcome))
            }
            _ => self.promises.wrote(number, region, self.clusters.len(), (call, key), tag),
        }
    }

    async fn look(&mut self, region: usize, look: Look, key: usize) {
        let name = key_of(&key.to_string());
        self.at(region, |node| run_program(node, look, name.clone())).await;
        let nodes = self.nodes().into_iter().filter(|(other, _)| *other == region);
        let held = nodes.flat_map(|(_, node)| node.dump()).filter(|(other, _)| *other == name);
        self.promises.looked(region, key, held.map(|(_, entry)| entry));
    }

    async fn flush(&mut self, region: usize) {
        let (number, regions) = (self.calls, self.clusters.len());
        let flush = |node: Arc<Coordinator>| async move {
            Some(
                node.operations()
                    .keyspaces
                    .flush(&Default::default(), false, &RequestOptions::default())
                    .await
                    .ok()?
                    .tag,
            )
        };
        let tag: Option<Tag> = self.at(region, flush).await;
        (0..KEYS).for_each(|key| self.promises.wrote(number, region, regions, (Call::Delete, key), tag));
    }

    async fn overfill(&mut self, region: usize, step: Step) {
        self.promises.has_forgotten |= step == Step::Purge;
        for number in 0..40 {
            let write = |node: Arc<Coordinator>| async move {
                let options = at_level(Consistency::Quorum);
                if step == Step::Purge {
                    return node.delete(key_of(&format!("{number:1000}")), &options).await.ok().map(drop);
                }
                let (key, value) = (key_of(&format!("filler {number}")), Value::new(vec![0; 16 << 10]).ok()?);
                node.set(key, value, Expiry::Never, &options).await.ok().map(drop)
            };
            self.at(region, write).await;
            self.promises.writes += 1;
        }
        // Unsettled tombstones stay beyond their room. Those that only another region needs do not.
        sleep(Duration::from_millis(SETTLED_MS)).await;
        for (region, node) in self.nodes() {
            let stats = node.local().store.stats();
            if (stats.marker_bytes + stats.ghost_bytes) as f64
                > stats.max_bytes as f64 * limits::TOMBSTONE_SHARE
            {
                self.promises.object(
                    "tombstones are bounded",
                    format!("region {region} holds {} bytes", stats.marker_bytes),
                );
            }
        }
    }

    fn set_line(&self, from: usize, to: usize, is_cut: bool) {
        let machines =
            |region: usize| (0..self.plan.nodes).map(move |node| self.clusters[region].machine(node).0);
        for (from, to) in machines(from).flat_map(|from| machines(to).map(move |to| (from, to))) {
            if is_cut {
                NetSim::current().clog_link(from, to)
            } else {
                NetSim::current().unclog_link(from, to)
            }
        }
    }

    /// The nodes that run, each with its region.
    fn nodes(&self) -> Vec<(usize, Arc<RunningNode>)> {
        let of = |region: usize| {
            (0..self.plan.nodes)
                .filter_map(move |node| Some((region, self.clusters[region].machine(node).1?)))
        };
        (0..self.clusters.len()).flat_map(of).collect()
    }

    /// The value of a key on each of its owners.
    fn copies(&self, key: usize) -> Vec<(usize, Option<Entry>)> {
        let key = key_of(&key.to_string());
        let owners = self.nodes().into_iter().filter(|(_, node)| node.coordinator().hears_of(&key).is_some());
        let value = |node: &RunningNode| {
            node.dump().into_iter().find(|(other, entry)| *other == key && entry.value().is_some())
        };
        owners.map(|(region, node)| (region, value(&node).map(|(_, entry)| entry))).collect()
    }

    async fn await_rejoin(&mut self) {
        if let Some(rejoining) = self.rejoining.take() {
            _ = rejoining.await;
        }
    }

    /// Waits until all links are up, and no node is further behind than `is_recent` allows.
    async fn await_comparisons(&mut self, is_recent: impl Fn(Duration) -> bool) {
        let links = || self.nodes().into_iter().flat_map(|(_, node)| node.info().regions());
        let is_done = || {
            self.clusters.iter().all(|cluster| cluster.unready().is_empty())
                && links().all(|link| link.problem.is_none() && link.behind.is_some_and(&is_recent))
        };
        if !until(LIMIT, is_done).await {
            let what = format!("after {LIMIT:?}: {:?}", links().collect::<Vec<_>>());
            self.promises.object("regions converge", what);
        }
    }

    fn check_counts(&mut self) {
        let metrics: String = self.nodes().iter().map(|(_, node)| node.info().metrics_text()).collect();
        let lines = metrics.lines().filter(|line| line.starts_with("shoal_region_copies"));
        let copies: u64 = lines.filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok()).sum();
        let needed = self.promises.writes * (self.clusters.len() as u64 - 1);
        if 10 * copies > 11 * needed {
            self.promises
                .object("a write crosses once", format!("{copies} copies where {needed} are needed"));
        }
        if 4 * self.answered < 3 * self.calls {
            self.promises
                .object("service", format!("{} of {} calls were answered", self.answered, self.calls));
        }
    }

    fn report(self, options: Options) -> Outcome {
        let mut outcome = Outcome::judged(options, &self.journal, self.promises.violations);
        (outcome.report.operations, outcome.report.checked) = (self.calls, promises::COUNT);
        outcome
    }
}

/// `None` if the call failed, and for an atomic operation, which tells no version.
async fn send(node: Arc<Coordinator>, call: Call, key: Key, number: u64) -> Option<GetReply> {
    let options =
        at_level(if call == Call::SetEverywhere { Consistency::EachQuorum } else { Consistency::Quorum });
    let outcome = match call {
        Call::Get => return node.get(key, &options).await.ok(),
        Call::Set | Call::SetEverywhere => {
            node.set(key, Value::new(number.to_string()).ok()?, Expiry::Never, &options).await.ok()?.outcome
        }
        Call::Delete => node.delete(key, &options).await.ok()?.outcome,
        Call::Expire(millis) => {
            node.expire(key, Expiry::After(Duration::from_millis(millis)), &options).await.ok()?.outcome
        }
        Call::Append => {
            _ = node.perform(Arc::new(Program::on(key, "APPEND", ["+".into()])), None, &options).await;
            return None;
        }
        Call::Look(_) => return None,
    };
    Some(GetReply { value: None, outcome })
}

/// `None` if the call failed.
async fn run_program(node: Arc<Coordinator>, look: Look, key: Key) -> Option<()> {
    let line = match look {
        Look::Transaction => "SHOAL.EXEC 0 2 GET key 2 TTL key",
        Look::Watch => "SHOAL.WATCH key",
        Look::Query => "STRLEN key",
        Look::FailedDeletion => "DELIFEQ key never",
        Look::FailedPop => "LPOP key",
    };
    let (keys, arguments) = (vec![NamedKey { name: "key".into(), key }], line.split(' ').map(Into::into));
    let (program, options) =
        (Arc::new(Program { keys, arguments: arguments.collect() }), at_level(Consistency::Quorum));
    match look {
        Look::Query => node.query(program, &options).await.ok().map(drop),
        _ => node.perform(program, None, &options).await.ok().map(drop),
    }
}

fn at_level(level: Consistency) -> RequestOptions {
    RequestOptions { consistency: Some(level), ..RequestOptions::default() }
}

/// Keys that differ in one digit would share a vnode, so a hash comes first.
fn key_of(name: &str) -> Key {
    Key::new(format!("{:x} {name}", xxhash_rust::xxh3::xxh3_64(name.as_bytes()))).expect("is short")
}
