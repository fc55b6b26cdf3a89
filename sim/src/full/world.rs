//! Takes the steps of a plan on real nodes, as faults and as their operator.

mod fleet;

use super::{
    clients::{Clients, SINGLE_SLOT},
    plan::{Outage, Plan, Step, Work},
};
use crate::{
    cluster::{Cluster, UNREACHABLE, set_weather, until},
    driver::{self, Ended, Outcome, Verdict},
    fault::{self, How, Quirk::SlowOwner, Weather},
    invariants::{Violation, availability::Share},
    journal::Journal,
    options::Options,
    watch::Watch,
    workload::resp::{Connections, Endpoint},
};
use futures::future::{join, join_all};
use parking_lot::Mutex;
use shoal_membership::hooks::{self, Quirk};
use shoal_node::{StartOptions, admin::ClusterStatus, coordinator::RequestOptions, limits::MIN_MEMORY_BYTES};
use shoal_proto::types::{Database, Key, NodeId, Phase};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::time::{Instant, sleep};

/// Nothing returns, spared keys stay, orderly stop, recovery and service.
const PROMISES: usize = 5;
/// The keys that the steps call on, and those that are called on all the while.
const KEYS: (usize, usize) = (25, 5);
const THINK: Duration = Duration::from_millis(300);
/// How long nodes may take to recover.
const LIMIT: Duration = Duration::from_secs(60);
/// After so long the operator gives more memory to a node that is too full to become ready.
const OPERATOR: Duration = Duration::from_secs(4);
/// How often the operator asks for a number of copies. They go one by one, and a change that finds no room is undone once.
const CHANGES: usize = 6;
/// Anti-entropy spreads what one owner has kept within this time.
const SPREAD: Duration = Duration::from_secs(3);
/// The share of all calls that must be answered.
const ANSWERED_FLOOR: f64 = 0.7;

struct World {
    plan: Arc<Plan>,
    cluster: Arc<Cluster>,
    journal: Arc<Journal>,
    away: Mutex<BTreeMap<usize, Outage>>,
    /// The `max_memory` with which each node has last gone away.
    limits: Mutex<BTreeMap<usize, u64>>,
    /// The nodes of a fleet that should be members.
    members: Mutex<BTreeSet<usize>>,
    /// Those that never return.
    gone: Mutex<BTreeSet<usize>>,
    is_quiet: AtomicBool,
    /// Some vnodes have lost a quorum of their owners for good.
    may_give_up: AtomicBool,
}

/// Makes the run of the seed of `drawn`. See [`run_scenario`](crate::run_scenario) for `prepare`.
#[must_use]
pub fn run(drawn: Options, prepare: impl FnOnce()) -> Outcome {
    drive(Plan::draw(drawn), prepare).outcome
}

pub(crate) fn drive(plan: Plan, prepare: impl FnOnce()) -> Ended {
    driver::run(plan.options.clone(), prepare, async |journal| {
        let world = World::boot(plan, journal);
        Watch::health(vec![world.cluster.clone()], world.journal.clone());
        driver::on_client(0, async move || world.play().await).await
    })
}

impl World {
    fn boot(plan: Plan, journal: Arc<Journal>) -> Self {
        set_weather(plan.options.weather);
        journal.note(&format!("{} nodes, {}", plan.options.nodes, plan.policy.name()));
        let start = StartOptions::default()
            .memory_policy(plan.policy)
            .single_slot_databases(Database::new(SINGLE_SLOT).into_iter().collect());
        let cluster = Cluster::boot_with(&plan.options, journal.epoch(), &start, plan.founders, |node| {
            (plan.graces[node], plan.accepts_loss(node))
        });
        Self {
            members: Mutex::new((0..plan.founders).collect()),
            gone: Mutex::default(),
            is_quiet: false.into(),
            may_give_up: false.into(),
            plan: plan.into(),
            cluster: cluster.into(),
            journal,
            away: Mutex::default(),
            limits: Mutex::default(),
        }
    }

    async fn play(self) -> Verdict {
        let clients = |name, keys| {
            Clients::new(name, keys, self.plan.clone(), self.cluster.clone(), self.journal.clone())
        };
        let (mut planned, mut steady) = (clients("a", KEYS.0), clients("b", KEYS.1));
        let ending =
            self.phases(&mut planned, &mut steady).await.map_err(|violation| self.journal.dated(violation));
        let answered = Share {
            part: planned.answered.part + steady.answered.part,
            whole: planned.answered.whole + steady.answered.whole,
        };
        let mut violations =
            [planned.violations, steady.violations, ending.err().into_iter().collect()].concat();
        // Any run would miss the floor with only its failed calls.
        let omitted = self.journal.steps.omitted_calls();
        if (Share { part: answered.part + omitted, whole: answered.whole + omitted }).ratio() < ANSWERED_FLOOR
        {
            let what = format!("{} of {} calls were answered", answered.part, answered.whole);
            violations.push(Violation::new("service", what));
        }
        Verdict { violations, checked: PROMISES, answered: Some(answered), ..Verdict::default() }
    }

    async fn phases(&self, planned: &mut Clients, steady: &mut Clients) -> Result<(), Violation> {
        self.recover().await?;
        let plan = self.plan.steps.iter().map(|step| (step.role(), *step));
        let plan = driver::follow(&self.journal, plan, async |step| self.take(step, planned).await);
        let turn = async || {
            if !self.is_quiet.load(Ordering::Relaxed) {
                self.work(steady, Work::Calls(25)).await;
            }
            sleep(THINK).await;
        };
        if driver::beside(Box::pin(plan), turn).await?.is_break() {
            return Ok(());
        }
        sleep(SPREAD).await;
        self.recover().await?;
        self.journal.note("the remaining calls are the final checks");
        let nodes = self.present();
        join(planned.audit(&nodes), steady.audit(&nodes)).await;
        planned.drain(&nodes).await;
        Ok(())
    }

    async fn take(&self, step: Step, clients: &mut Clients) -> Result<(), Violation> {
        self.journal.trace(&format!("step {step:?}"));
        match step {
            Step::Work(work) => self.work(clients, work).await,
            // More copies were refused, so no owner can be spared.
            Step::Away(..) if self.status().is_some_and(|status| status.replicas < 3) => {}
            Step::Away(node, outage) => self.take_away(node, outage).await?,
            Step::Back(node) => self.bring_back(node).await,
            Step::Latency(latency_max_ms) => {
                self.journal.begin_fault("latency", &format!("packets take up to {latency_max_ms} ms"));
                set_weather(Weather { latency_max_ms, ..self.plan.options.weather })
            }
            Step::Slow(node, millis) => {
                self.journal.begin_fault("slow", &format!("node {node} answers {millis} ms late"));
                let how = How::Slow(Duration::from_millis(millis));
                self.cluster.apply(fault::Step::Misbehave { node, quirk: SlowOwner, how });
            }
            Step::EvictBeside(node) => {
                self.journal.note(&format!("all nodes but {node} evict the settled keys"));
                let keys = clients.evictable();
                self.present()
                    .into_iter()
                    .filter(|other| *other != node)
                    .for_each(|other| self.evict(other, &keys));
            }
            Step::SlowRefetch(millis) => {
                self.journal.note(&format!("refetched values arrive {millis} ms late"));
                let quirk = Quirk::Slow(Duration::from_millis(millis));
                self.nodes().for_each(|node| hooks::arm("slow refetch", self.cluster.name(node), quirk));
            }
            Step::Memory(percent) => {
                let bytes = self.plan.options.memory * percent / 100;
                self.journal.note(&format!("nodes start with {percent} % of their memory from now on"));
                self.nodes().for_each(|node| self.cluster.set_memory(node, bytes));
            }
            Step::RestartAll => {
                let stops = join_all(self.nodes().map(|node| self.take_away(node, Outage::Stopped))).await;
                stops.into_iter().collect::<Result<(), _>>()?;
            }
            Step::Leave(_) | Step::Join(_) => _ = self.ask(step).await,
            Step::Replicas(replicas) => self.change_copies(replicas).await?,
            Step::Recover => self.recover().await?,
            Step::Arrive(_)
            | Step::Depart(_)
            | Step::Die(_)
            | Step::Split(_)
            | Step::CallOn(_)
            | Step::Quiet
            | Step::Heal => {
                self.change_fleet(step, clients).await?;
            }
            Step::Wait(millis) => sleep(Duration::from_millis(millis)).await,
        }
        Ok(())
    }

    async fn work(&self, clients: &mut Clients, work: Work) {
        let nodes = self.present();
        if !nodes.is_empty() {
            clients.work(work, &nodes).await;
        }
    }

    /// Does what the node's policy may do at any time once it evicts: it drops settled values without a trace.
    fn evict(&self, node: usize, keys: &[Key]) {
        let local = self.cluster.machine(node).1.map(|running| running.local());
        let Some(local) = local.filter(|it| it.store.stats().evictions > 0) else { return };
        for key in keys {
            if let Some(vnode) = local.cluster.view().vnode_of(key.as_bytes())
                && let Some(held) = local.store.peek(vnode, key, local.now()).map(|entry| entry.rank())
                && !held.dead
                && Some(held.stamp()) <= local.store.watermarks(vnode).settled
            {
                local.store.forget(vnode, key, held.tag);
            }
        }
    }

    async fn take_away(&self, node: usize, outage: Outage) -> Result<(), Violation> {
        self.away.lock().insert(node, outage);
        self.journal
            .begin_fault(self.cluster.name(node), &format!("node {node} is {outage:?}").to_lowercase());
        self.limits.lock().extend(self.cluster.held(node).map(|held| (node, held.max_bytes)));
        match outage {
            Outage::Paused => self.cluster.apply(fault::Step::Pause(node)),
            Outage::Isolated => self.on_links(node, |from, to| fault::Step::Cut { from, to }),
            Outage::Unreachable => {
                hooks::arm(UNREACHABLE, self.cluster.name(node), Quirk::Percent(100));
                self.nodes().for_each(|any| self.cluster.apply(fault::Step::BreakStreams(any)));
            }
            Outage::Killed => self.cluster.apply(fault::Step::Kill(node)),
            Outage::Stopped if self.cluster.stop(node).await => {}
            Outage::Stopped => {
                return Err(Violation::new("orderly stop", format!("node {node} left no snapshot")));
            }
        }
        Ok(())
    }

    async fn bring_back(&self, node: usize) {
        let Some(outage) = self.away.lock().remove(&node) else { return };
        self.journal.end_faults(self.cluster.name(node));
        match outage {
            Outage::Paused => self.cluster.apply(fault::Step::Resume(node)),
            Outage::Isolated => self.on_links(node, |from, to| fault::Step::Mend { from, to }),
            Outage::Unreachable => hooks::disarm(UNREACHABLE, self.cluster.name(node)),
            Outage::Killed | Outage::Stopped => self.cluster.apply(fault::Step::Start(node)),
        }
        if !until(THINK, || self.cluster.up().contains(&node)).await {
            // It may refuse to start with less memory than its snapshot needs, but not with as much as it had.
            self.journal.note(&format!("node {node} gets its memory back"));
            self.cluster.set_memory(node, self.limits.lock()[&node]);
            self.cluster.apply(fault::Step::Start(node));
        }
    }

    fn on_links(&self, node: usize, step: fn(usize, usize) -> fault::Step) {
        for other in self.nodes().filter(|other| *other != node) {
            self.cluster.apply(step(node, other));
            self.cluster.apply(step(other, node));
        }
    }

    /// Asks for so many copies until keys have them, or all nodes refuse.
    async fn change_copies(&self, replicas: usize) -> Result<(), Violation> {
        for _ in 0..CHANGES {
            let is_due = self.status().is_some_and(|it| it.replicas as usize != replicas);
            if !is_due || !self.ask(Step::Replicas(replicas)).await {
                return Ok(());
            }
            self.recover().await?;
        }
        let what = format!("a change to {replicas} copies was begun {CHANGES} times, and never refused");
        Err(Violation::new("recovery", what))
    }

    /// Asks one node after the other for a change. Returns whether one has begun it.
    async fn ask(&self, change: Step) -> bool {
        let id = |node| NodeId::new(self.cluster.name(node)).expect("a node runs under this name");
        for (machine, running) in self.present().into_iter().map(|node| self.cluster.machine(node)) {
            let Some(coordinator) = running.map(|running| running.coordinator()) else { continue };
            let named = if let Step::Leave(node) | Step::Join(node) = change { Some(id(node)) } else { None };
            // The call opens links, which only the node's machine can.
            let call = madsim::runtime::Handle::current().get_node(machine).expect("it was created").spawn(
                async move {
                    let options = RequestOptions { timeout: Some(OPERATOR), ..RequestOptions::default() };
                    let members = &coordinator.operations().members;
                    match (change, &named) {
                        (Step::Leave(_), Some(node)) => Some(members.remove(node, false, &options).await),
                        (Step::Join(_), Some(node)) => Some(members.add(node, None, &options).await),
                        (Step::Replicas(replicas), _) => Some(members.set_replicas(replicas, &options).await),
                        _ => None,
                    }
                },
            );
            let Ok(Ok(Some(answer))) = tokio::time::timeout(2 * OPERATOR, call).await else { continue };
            self.journal.note(&format!("the operator asks for {change:?}: {answer:?}"));
            if answer.is_ok() {
                return true;
            }
            sleep(THINK).await;
        }
        false
    }

    async fn recover(&self) -> Result<(), Violation> {
        self.nodes().for_each(|node| self.cluster.apply(fault::Step::Behave { node, quirk: SlowOwner }));
        self.journal.end_faults("slow");
        join_all(self.nodes().map(|node| self.bring_back(node))).await;
        let began = Instant::now();
        while !until(OPERATOR, || self.is_whole()).await {
            let unready = self.unready();
            if began.elapsed() > LIMIT {
                let records: Vec<_> = self.statuses().map(|it| (it.epoch, it.phase)).collect();
                let what = format!(
                    "after {LIMIT:?}, nodes {unready:?} are not ready; epochs and phases: {records:?}"
                );
                return Err(Violation::new("recovery", what));
            }
            for node in unready {
                self.add_memory_if_full(node).await;
            }
        }
        set_weather(self.plan.options.weather);
        self.journal.end_faults("latency");
        // A node gives up only after a long wait, and metrics are dear.
        match self.nodes().find(|node| {
            began.elapsed() > OPERATOR
                && !self.may_give_up.load(Ordering::Relaxed)
                && self.has_given_up(*node)
        }) {
            Some(node) => Err(Violation::new(
                "recovery",
                format!("node {node} has waited in vain for owners with memory"),
            )),
            None => Ok(()),
        }
    }

    fn has_given_up(&self, node: usize) -> bool {
        let metrics = self.cluster.machine(node).1.map(|node| node.info().metrics_text()).unwrap_or_default();
        metrics
            .lines()
            .any(|line| line.starts_with("shoal_rebuild_lost_vnodes_total") && !line.ends_with(" 0"))
    }

    /// A node does not become ready without the keys that the policy spares.
    async fn add_memory_if_full(&self, node: usize) {
        if self.plan.spares(false) && self.cluster.held(node).is_some_and(|held| held.bytes > held.max_bytes)
        {
            let bytes = MIN_MEMORY_BYTES;
            self.cluster.set_memory(node, bytes);
            let (endpoint, lines) =
                (Endpoint::new(self.cluster.resp_address(node)), [format!("CONFIG SET maxmemory {bytes}")]);
            let answer = Connections::default().call(endpoint, &lines, LIMIT).await;
            self.journal.note(&format!("more memory for node {node}: {answer:?}"));
        }
    }

    fn is_whole(&self) -> bool {
        self.unready().is_empty()
            && self.status().is_some_and(|newest| {
                newest.phase == Phase::New.number() && self.statuses().all(|it| it.epoch == newest.epoch)
            })
    }

    fn status(&self) -> Option<ClusterStatus> {
        self.statuses().max_by_key(|status| status.epoch)
    }

    fn statuses(&self) -> impl Iterator<Item = ClusterStatus> {
        self.nodes().filter_map(|node| Some(self.cluster.machine(node).1?.info().status()))
    }

    fn nodes(&self) -> impl Iterator<Item = usize> + use<> {
        let gone = self.gone.lock().clone();
        (0..self.cluster.size()).filter(move |node| !gone.contains(node))
    }

    fn unready(&self) -> Vec<usize> {
        let unready = self.cluster.unready();
        self.nodes().filter(|node| unready.contains(node)).collect()
    }

    /// The nodes to which a load balancer sends clients.
    fn present(&self) -> Vec<usize> {
        let (unready, away) = (self.cluster.unready(), self.away.lock());
        self.nodes().filter(|node| !unready.contains(node) && !away.contains_key(node)).collect()
    }
}
