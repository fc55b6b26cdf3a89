//! The phases of every run.
//!
//! 1. **Boot.** The nodes found a cluster.
//! 2. **Faults.** The loads call, while faults and episodes strike. Each undoes itself.
//! 3. **Heal.** On a perfect network every node must become ready within 60 s.
//! 4. **Converge.** Within 60 s all owners must hold the same: in some runs by anti-entropy alone, without reads or hints.
//! 5. **Audit.** Each load reads what it has left. Every level must work through every node, and no task may outlive its clients.

use crate::{
    SimCluster,
    application::{
        controls::{Controls, PERFECT},
        hosts::Hosts,
    },
    cluster::{set_weather, until},
    content::KeyId,
    driver::Verdict,
    evidence::Evidence,
    invariants,
    journal::Journal,
    judges::{Event, Run},
    nemesis,
    plan::{Load, Part, Plan},
    snapshot::{Agreed, Snapshot},
    workload::{self, Loads, machine},
    world::{Phase, World},
};
use futures::future::{join, join_all};
use shoal_proto::types::Tag;
use std::{sync::Arc, time::Duration};
use tokio::time::{sleep, timeout};

/// How long a new cluster may take to agree on its ring, and owners to agree after the heal.
const LIMIT: Duration = Duration::from_secs(60);
const CONVERGENCE_POLL: Duration = Duration::from_millis(500);
/// How long after the last call a node may still run tasks that it did not run at first.
const TASKS_LIMIT: Duration = Duration::from_secs(30);
/// How long drawn faults go on if no budget of calls decides that.
const FAULTS: Duration = Duration::from_secs(12);

pub(crate) struct Phases {
    pub(crate) world: Arc<World>,
    pub(crate) cluster: SimCluster,
    /// The stores at the heal and once they agreed, if the run has come so far.
    snapshots: [Snapshot; 2],
}

impl Phases {
    pub(crate) fn boot(plan: Plan, journal: Arc<Journal>, hosts: Arc<Hosts>) -> Self {
        let world = World::boot(plan, journal);
        Self {
            cluster: SimCluster(Arc::new(Controls::new(world.clone(), hosts))),
            world,
            snapshots: Default::default(),
        }
    }

    pub(crate) async fn play(mut self) -> Verdict {
        let world = self.world.clone();
        let parts = Part::all().filter(|part| world.plan.has_part(*part)).map(|part| part.to_string());
        world.journal.note(&format!("plan: {}; {:?}", Vec::from_iter(parts).join(", "), world.plan.shape));
        tokio::select! {
            biased;
            () = world.reached(Phase::Stuck) => {}
            () = Box::pin(self.all()) => {}
        }
        let knows_all_keys = world.plan.has_only(&[Load::Registers, Load::HotKeys, Load::Atomic]);
        Verdict {
            needs_faults: knows_all_keys || world.plan.has_only(&[Load::Transfers]),
            ..self.verdict(knows_all_keys, self.lacks_calls())
        }
    }

    async fn all(&mut self) {
        let world = self.world.clone();
        nemesis::episodes::start_late_founders(&world).await;
        if !world.cluster.await_ready(LIMIT).await {
            world.abort("boot", format!("nodes {:?} never became ready", world.cluster.unready())).await;
        }
        workload::prepare(&world).await;
        // All nodes run the same tasks; the busiest has opened every stream.
        let tasks = world.cluster.tasks().into_iter().max().unwrap_or_default();
        let mut loads = workload::start(&world);
        nemesis::start(&self.cluster, &mut loads);
        if loads.budgeted.is_empty() && !world.options.faults.is_empty() && world.plan.script.faults.is_none()
        {
            sleep(FAULTS).await;
        }
        join(join_all(loads.budgeted.drain(..)), world.reached(Phase::Calls)).await;
        world.enter(Phase::Ending);
        // Where nobody but the script calls, the run lasts as long as the script. A shrunk run lasts as long as its faults.
        let is_script_alone = world.options.clients == 0 && world.plan.script.faults.is_some();
        self.cluster.0.stop.send_replace(!is_script_alone && !self.lacks_calls());
        self.cluster.0.await_lanes().await;
        self.heal_and_audit(loads).await;
        if world.plan.has(Load::Atomic) && world.plan.script.faults.is_none() && !world.options.evicts() {
            workload::own_edits::run(&world).await;
        }
        // Further members, gateways and other regions open links after the boot.
        if world.plan.episodes.is_empty() && world.cluster.size() == world.options.nodes {
            self.check_tasks(tasks).await;
        }
    }

    /// Whether shrinking has left out calls.
    fn lacks_calls(&self) -> bool {
        let (steps, plan) = (&self.world.journal.steps, &self.world.plan);
        let is_budgeted = plan.has_only(&[Load::Registers, Load::HotKeys, Load::Atomic, Load::Transfers]);
        steps.is_shrunk() && (!is_budgeted || steps.calls() < plan.options.operations as usize)
    }

    pub(crate) async fn heal_and_audit(&mut self, loads: Loads) {
        let world = &self.world;
        while !until(LIMIT, || world.state.lock().working == 0).await {}
        world.journal.note("all faults have ended; the remaining calls are the final checks");
        set_weather(PERFECT);
        let snapshot = || world.cluster.snapshot(&world.journal);
        let (at_heal, evicts) = (snapshot(), world.has_evicted());
        if !world.has_only_sessions() {
            world.add_memory((0..world.cluster.size()).collect());
        }
        if let Err(why) = self.cluster.0.await_health().await {
            world.object("recovery", why);
        }
        world.end_losses();
        if !world.options.rounds_alone {
            _ = machine(world.options.clients + 1).spawn(workload::read_all_owners(world.clone())).await;
        }
        let healed = world.cluster.fastest_time(at_heal.at);
        let covers_all = |it: &Agreed| Tag::from_bits(it.settled).is_some_and(|tag| tag.millis() > healed);
        let is_settled = |now: &Snapshot| now.agreed.values().flatten().all(|(_, it)| covers_all(it));
        let agreement = async || {
            // Owners that evict may never hold the same. They have repaired each other once they have settled all writes.
            let is_repaired = |now: &Snapshot| now.agrees() || (evicts && is_settled(now));
            let is_done = |now: Snapshot| is_repaired(&now) && now.has_settled_beyond(&at_heal);
            while !is_done(snapshot()) {
                sleep(CONVERGENCE_POLL).await;
            }
        };
        if timeout(LIMIT / 4, agreement()).await.is_err() {
            // An owner confirms nothing for which it has no room.
            world.add_memory(world.cluster.nodes());
            // If they never agree, the invariants will say where.
            _ = timeout(LIMIT * 3 / 4 + world.slow_copy(), agreement()).await;
        }
        self.snapshots = [at_heal, snapshot()];
        // Streams that nobody has used since the faults may have stalled, which shows once somebody does.
        if world.options.rounds_alone {
            _ = machine(world.options.clients + 1).spawn(workload::read_all_owners(world.clone())).await;
        }
        world.enter(Phase::Audit);
        world.journal.add_since(world.journal.now(), Event::Audit);
        join_all(loads.others).await;
        if world.plan.has(Load::Registers) || world.plan.has(Load::Atomic) {
            _ = machine(world.options.clients).spawn(workload::try_service(world.clone())).await;
        }
    }

    /// Nothing that was begun for a call or a stream is left behind.
    async fn check_tasks(&self, before: usize) {
        let tasks = || self.world.cluster.tasks();
        if !until(TASKS_LIMIT, || tasks().iter().all(|now| *now <= before)).await {
            let what = format!("nodes run {:?} tasks instead of {before}", tasks());
            self.world.object("tasks", format!("{TASKS_LIMIT:?} after the last call, {what}"));
        }
    }

    /// If the history `knows_all_keys` by their numbers, any other key in a store is a violation.
    pub(crate) fn verdict(&self, knows_all_keys: bool, lacks_calls: bool) -> Verdict {
        let (world, mut snapshots) = (&self.world, self.snapshots.clone());
        for store in snapshots.iter_mut().flat_map(|it| it.stores.values_mut()) {
            store.retain(|key, _| knows_all_keys || KeyId::parse(key).is_some());
        }
        let [at_heal, converged] = snapshots;
        let mut evidence = Evidence {
            evicts: world.has_evicted(),
            at_heal,
            converged,
            ..world.journal.evidence(&world.options)
        };
        evidence.history.epoch = world.cluster.epoch;
        let history = world.journal.take_history();
        let run = Run {
            plan: &world.plan,
            history: &history,
            evidence: &evidence,
            forfeited: &|key| world.forfeited(key),
        };
        // The history of a run that was cut short lacks the calls that were under way.
        let (mut violations, checked) =
            if *world.phase.borrow() == Phase::Stuck { (run.findings(), 1) } else { run.judge() };
        // Any run would miss the floors with only its failed calls.
        violations.retain(|violation| !lacks_calls || violation.invariant != invariants::availability::NAME);
        Verdict { violations, checked, evidence: Some(evidence), history, needs_faults: false }
    }
}
