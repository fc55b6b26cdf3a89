//! Takes the steps of a plan on real nodes.

use super::{
    Call, KEYS, Plan, SETTLED_MS, Step,
    calls::{self, Reply, Sent, key_of, label},
    promises::{self, Promises},
};
use crate::{
    cluster::{Cluster, set_weather, until},
    driver::{self, Ended, Outcome, Role, Verdict},
    fault::{self, How, Quirk::SlowOwner},
    journal::{Journal, Request},
    options::Options,
    scripts::calm,
    skew::Skew,
    timeline::{self, Fate},
    watch::Watch,
};
use madsim::{net::NetSim, runtime::Handle};
use shoal_membership::hooks::{self, Quirk};
use shoal_node::{RunningNode, coordinator::Coordinator, limits};
use shoal_proto::types::{Entry, Tag};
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
    journal: Arc<Journal>,
    promises: Promises,
    rejoining: Option<JoinHandle<()>>,
    calls: u64,
    answered: u64,
}

/// Makes the run of `plan` with the seed of `drawn`. See [`run_scenario`](crate::run_scenario) for `prepare`.
#[must_use]
pub fn run(plan: Plan, drawn: Options, prepare: impl FnOnce()) -> Outcome {
    drive(plan, drawn, prepare).outcome
}

pub(crate) fn drive(plan: Plan, drawn: Options, prepare: impl FnOnce()) -> Ended {
    let (settle_step, gossip_interval) = (Duration::from_secs(1), Duration::from_secs(1));
    let old_nodes = drawn.old_nodes.clone();
    let options =
        Options { nodes: plan.nodes, old_nodes, vnodes: 4, settle_step, gossip_interval, ..calm(drawn) };
    driver::run(options.clone(), prepare, async |journal| {
        let mut world = World::boot(plan, &options, journal.clone());
        Watch::health(world.clusters.clone(), journal);
        Box::pin(world.play()).await;
        Verdict { violations: world.promises.violations, checked: promises::COUNT, ..Verdict::default() }
    })
}

fn role(step: Step) -> Role {
    match step {
        Step::Call(_, key) => Role::Call(label(key)),
        Step::Mend | Step::Start | Step::Wait(_) => Role::Fixed,
        _ => Role::Fault,
    }
}

impl World {
    fn boot(plan: Plan, options: &Options, journal: Arc<Journal>) -> Self {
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
            promises: Promises::new(journal.clone()),
            journal,
            rejoining: None,
            calls: 0,
            answered: 0,
        }
    }

    async fn play(&mut self) {
        let regions = 0..self.clusters.len();
        self.await_comparisons(|_| true).await;
        let heal = regions.clone().map(|region| (region, Step::Mend));
        let plan = self.plan.steps.clone().into_iter().chain(heal).map(|item| (role(item.1), item));
        let journal = self.journal.clone();
        let take = async |(region, step)| {
            self.take(region, step).await;
            Ok(())
        };
        // The promises collect the violations.
        drop(driver::follow(&journal, plan, take).await);
        self.await_rejoin().await;
        journal.note("all faults have ended; the remaining calls are the final checks");
        let healed = Instant::now();
        self.await_comparisons(|behind| behind + CLOCKS_APART < healed.elapsed()).await;
        for key in 0..KEYS {
            let copies = self.copies(key);
            for region in regions.clone() {
                self.call(region, Call::Get, key).await;
            }
            self.promises.converged(&self.plan, key, &copies);
        }
        self.check_counts();
    }

    async fn take(&mut self, region: usize, step: Step) {
        let (cluster, regions) = (self.clusters[region].clone(), self.clusters.len());
        let arm = |quirk: usize, how| hooks::arm(QUIRKS[quirk], NAMES[region], how);
        self.show_fault(region, step);
        match step {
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
                let journal = self.journal.clone();
                journal.begin_fault(
                    "rejoin",
                    &format!("node {} leaves and joins again", region * self.plan.nodes + node),
                );
                self.rejoining = Some(tokio::spawn(async move {
                    cluster.change_members(None, Some(node)).await;
                    cluster.change_members(Some(node), None).await;
                    journal.end_faults("rejoin");
                }));
            }
            Step::Wait(millis) => sleep(Duration::from_millis(millis)).await,
        }
    }

    /// Begins and ends the faults of a step in the timeline, except cuts, which end line by line.
    fn show_fault(&self, region: usize, step: Step) {
        let (name, first) = (NAMES[region], region * self.plan.nodes);
        let [lost, late, slow, nodes] =
            [QUIRKS[0], QUIRKS[1], QUIRKS[2], "nodes"].map(|part| format!("{name} {part}"));
        let (subject, what) = match step {
            Step::LoseCopies(percent) => (lost, format!("loses {percent} % of the copies")),
            Step::DelayCopies(millis) => (late, format!("copies take {millis} ms")),
            Step::DelayAnswers(millis) => (slow, format!("comparisons take {millis} ms")),
            Step::Kill(node) => (nodes, format!("node {} is killed", first + node)),
            Step::Stop(node) => (nodes, format!("node {} is stopped", first + node)),
            Step::Stall(node) => (nodes, format!("node {} stalls", first + node)),
            Step::Wipe => (nodes, "all nodes are killed".to_owned()),
            Step::Cut | Step::Mend => {
                return [lost, late, slow].iter().for_each(|it| self.journal.end_faults(it));
            }
            Step::Start => return self.journal.end_faults(&nodes),
            _ => return,
        };
        if matches!(step, Step::LoseCopies(_) | Step::DelayCopies(_) | Step::DelayAnswers(_)) {
            // It takes the place of an earlier one.
            self.journal.end_faults(&subject);
        }
        self.journal.begin_fault(&subject, &format!("{name}: {what}"));
    }

    /// The number of the next call. It chooses the node, so calls that shrinking has left out count too.
    fn turn(&self) -> u64 {
        self.calls + self.journal.steps.omitted_calls()
    }

    /// Makes a call on the next node of a region, and records it as `text`. Returns `None` if it fails, or all nodes are down.
    async fn at<F>(
        &mut self,
        region: usize,
        key: Option<String>,
        writes: bool,
        text: &str,
        work: impl FnOnce(Arc<Coordinator>) -> F,
    ) -> Option<Reply>
    where
        F: Future<Output = Sent> + Send + 'static,
    {
        let up = self.clusters[region].up();
        let via = up[(self.turn() as usize).checked_rem(up.len())?];
        let (machine, node) = self.clusters[region].machine(via);
        let text = format!("region {region} via node {}: {text}", region * self.plan.nodes + via);
        let request = Request { row: NAMES[region].to_owned(), from: self.journal.now(), key, writes, text };
        let sent = Handle::current().get_node(machine)?.spawn(work(node?.coordinator())).await.ok()?;
        self.calls += 1;
        self.answered += u64::from(sent.is_ok());
        let now = self.journal.now();
        self.journal.record(match &sent {
            Ok(Reply { text, tag, .. }) => timeline::Entry {
                values: Vec::from_iter(tag.map(Tag::to_bits)),
                ..request.answered(now, text, Fate::Done)
            },
            Err(error) => request.answered(now, &error.to_string(), calls::fate(error)),
        });
        sent.ok()
    }

    async fn call(&mut self, region: usize, call: Call, key: usize) {
        let (number, name) = (self.turn(), key_of(&key.to_string()));
        let value = if matches!(call, Call::Set | Call::SetEverywhere) {
            format!(" \"{number}\"")
        } else {
            String::new()
        };
        let (text, writes) =
            (format!("{call:?} {}{value}", label(key)), !matches!(call, Call::Get | Call::Look(_)));
        let send = |node| calls::send(node, call, name.clone(), number.to_string().into());
        let reply = self.at(region, Some(label(key)), writes, &text, send).await;
        match call {
            Call::Get => {
                if let Some(found) = reply.and_then(|reply| reply.found) {
                    self.promises.read(region, key, found.value.as_ref(), &found.outcome);
                }
            }
            Call::Look(_) => {
                let nodes = self.nodes().into_iter().filter(|(other, _)| *other == region);
                let held = nodes.flat_map(|(_, node)| node.dump()).filter(|(other, _)| *other == name);
                self.promises.looked(region, key, held.map(|(_, entry)| entry));
            }
            _ => {
                let tag = reply.and_then(|reply| reply.tag).filter(|_| !matches!(call, Call::Expire(_)));
                self.promises.wrote(number, region, self.clusters.len(), (call, key), tag);
            }
        }
    }

    async fn flush(&mut self, region: usize) {
        let (number, regions) = (self.turn(), self.clusters.len());
        let tag = self.at(region, None, true, "Flush", calls::flush).await.and_then(|reply| reply.tag);
        (0..KEYS).for_each(|key| self.promises.wrote(number, region, regions, (Call::Delete, key), tag));
    }

    async fn overfill(&mut self, region: usize, step: Step) {
        self.promises.has_forgotten |= step == Step::Purge;
        for number in 0..40 {
            let (call, key) = match step {
                Step::Purge => (Call::Delete, key_of(&format!("{number:1000}"))),
                _ => (Call::Set, key_of(&format!("filler {number}"))),
            };
            let send = |node| calls::send(node, call, key, vec![0; 16 << 10]);
            self.at(region, Some("fillers".to_owned()), true, &format!("{call:?} filler {number}"), send)
                .await;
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
        let fault = format!("no packet gets from {} to {}", NAMES[from], NAMES[to]);
        if is_cut {
            self.journal.begin_fault(&fault, &fault)
        } else {
            self.journal.end_faults(&fault)
        }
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
        if 4 * (self.calls - self.answered) > self.turn() {
            self.promises
                .object("service", format!("{} of {} calls were answered", self.answered, self.calls));
        }
    }
}
