//! Plays a run: founds the cluster, has each episode strike it, and waits until it has settled.

mod episodes;
mod machines;
mod operator;

use super::{
    clients::Clients,
    honesty::{Failed, Honesty},
    plan::{Episode, Plan},
};
use crate::{
    cluster::{Cluster, gossip_address, set_weather},
    driver::{self, Ended, Role, Verdict},
    fault::Step,
    invariants::{Violation, availability::Share},
    journal::Journal,
    options::Options,
    watch::Watch,
};
use episodes::Stage;
use machines::Tenant;
use parking_lot::Mutex;
use shoal_membership::{
    hooks::{self, Quirk},
    ring,
};
use shoal_proto::types::{NodeId, Phase, RingRecord, Vnode};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};
use tokio::time::sleep;

/// Nothing returns, spared keys stay, counters, nodes stay, clusters stay apart, progress and honesty.
const PROMISES: usize = 7;
/// The keys that the episodes call on, and those that are called on all the while.
const KEYS: (usize, usize) = (24, 8);
const THINK: Duration = Duration::from_millis(500);
/// Time between two looks at the nodes.
const LOOK: Duration = Duration::from_millis(250);
const LOSES_FRAGMENTS: &str = "gossip fragments lost";

pub(super) struct World {
    pub(super) plan: Plan,
    pub(super) cluster: Arc<Cluster>,
    pub(super) journal: Arc<Journal>,
    /// The nodes that run or will return, by machine.
    tenants: Mutex<BTreeMap<usize, Tenant>>,
    losses: Mutex<Losses>,
    honesty: Mutex<Honesty>,
    answered: Mutex<Share>,
    /// The first one ends the run.
    violation: Mutex<Option<Violation>>,
}

/// What this episode may have cost.
#[derive(Default)]
struct Losses {
    /// Their memory has died, or a person has given it up.
    nodes: BTreeSet<NodeId>,
    /// A quorum of their owners is among those.
    vnodes: BTreeSet<Vnode>,
}

/// Makes the run of the seed of `drawn`. See [`run_scenario`](crate::run_scenario) for `prepare`.
pub(crate) fn drive(drawn: Options, prepare: impl FnOnce()) -> Ended {
    let plan = Plan::draw(drawn);
    driver::run(plan.options.clone(), prepare, async |journal| {
        let world = World::new(plan, journal);
        Watch::health(vec![world.cluster.clone()], world.journal.clone());
        driver::on_client(0, async move || world.play().await).await
    })
}

impl World {
    /// All machines are off.
    fn new(plan: Plan, journal: Arc<Journal>) -> Self {
        set_weather(plan.options.weather);
        let cluster = Arc::new(Cluster::boot(&plan.options, journal.epoch()));
        for machine in 0..cluster.size() {
            cluster.apply(Step::Kill(machine));
            if plan.loses_fragments {
                hooks::arm(LOSES_FRAGMENTS, &gossip_address(machine).ip().to_string(), Quirk::Percent(100));
            }
        }
        let (tenants, losses, honesty, answered, violation) = Default::default();
        Self { plan, cluster, journal, tenants, losses, honesty, answered, violation }
    }

    async fn play(self) -> Verdict {
        self.journal.note(&self.plan.to_string());
        tokio::select! {
            biased;
            () = self.watch() => {}
            () = Box::pin(self.episodes()) => {}
        }
        let (violations, answered) =
            (Vec::from_iter(self.violation.into_inner()), Some(self.answered.into_inner()));
        Verdict { violations, checked: PROMISES, answered, ..Verdict::default() }
    }

    /// Looks after the nodes until a promise is broken.
    async fn watch(&self) {
        while self.violation.lock().is_none() {
            sleep(LOOK).await;
            self.supervise();
            self.forfeit([]);
        }
    }

    async fn episodes(&self) {
        let (mut stage, mut steady) = (Stage::new(self, KEYS.0), Clients::new(self, "steady", KEYS.1));
        self.episode(None, &mut stage, &mut steady).await;
        let plan = (1..).zip(&self.plan.episodes).map(|episode| (Role::Fault, episode));
        let play = async |(number, episode): (usize, &Episode)| {
            stage.begin_episode(number);
            steady.begin_episode(number);
            self.episode(Some(*episode), &mut stage, &mut steady).await;
            Ok(())
        };
        // The watch ends the run at a violation.
        drop(Box::pin(driver::follow(&self.journal, plan, play)).await);
    }

    /// Plays an episode or the founding, and audits the keys after it.
    async fn episode(&self, episode: Option<Episode>, stage: &mut Stage<'_>, steady: &mut Clients<'_>) {
        let trouble = async {
            match episode {
                Some(episode) => stage.play(episode).await,
                None => stage.found().await,
            }
            stage.settle().await;
        };
        let turn = async || {
            steady.work(40, &self.running()).await;
            sleep(THINK).await;
        };
        if self.plan.is_idle {
            trouble.await
        } else {
            driver::beside(Box::pin(trouble), turn).await
        }
        if episode.is_some() || self.plan.late > 0 {
            futures::join!(stage.clients.audit(), steady.audit());
        }
        stage.clients.replace_forfeited();
        steady.replace_forfeited();
        *self.losses.lock() = Losses::default();
    }

    pub(super) fn object(&self, violation: Violation) {
        self.journal.trace(&format!("step: broken: {}", violation.invariant));
        self.violation.lock().get_or_insert(self.journal.dated(violation));
    }

    /// A call has succeeded, or has `failed`.
    pub(super) fn note_call(&self, failed: Option<Failed>) {
        let mut answered = self.answered.lock();
        answered.whole += 1;
        answered.part += u64::from(failed.is_none());
        if let Some(Err(violation)) = failed.map(|failed| self.honesty.lock().judge(&failed)) {
            self.object(violation);
        }
    }

    fn fault_begins(&self) {
        self.honesty.lock().fault_begins(self.journal.now());
    }

    /// What the checks of a node object to.
    pub(super) fn quorum_problem(&self, machine: usize) -> Option<String> {
        let Some(node) = self.cluster.machine(machine).1 else { return Some("it does not run".into()) };
        if self.tenants.lock().get(&machine).is_some_and(|it| it.is_frozen) {
            return Some("it is frozen".into());
        }
        let share = node.info().keys_without_quorum();
        node.info()
            .quorum_problem()
            .or_else(|| (share > 0.0).then(|| format!("{share} of the keys have no quorum")))
    }

    /// Counts the memories of these nodes as lost, and so the vnodes of which too few others are left.
    fn forfeit(&self, nodes: impl IntoIterator<Item = NodeId>) {
        let mut losses = self.losses.lock();
        losses.nodes.extend(nodes);
        let Some(record) = self.newest_record() else { return };
        // Once the new owners are read, the old ones have nothing that the new ones lack.
        let sets = if record.phase() == Phase::WriteBothReadOld { 2 } else { 1 };
        for vnode in (0..record.table().vnodes()).map(Vnode) {
            if record.owner_sets(vnode).take(sets).any(|owners| is_quorum(&record, owners, &losses.nodes)) {
                losses.vnodes.insert(vnode);
            }
        }
    }

    pub(super) fn is_forfeited(&self, key: &str) -> bool {
        let vnode = ring::vnode_of_slot(ring::slot(key.as_bytes()), self.plan.options.vnodes);
        self.losses.lock().vnodes.contains(&vnode)
    }

    fn record_of(&self, machine: usize) -> Option<Arc<RingRecord>> {
        self.cluster.machine(machine).1?.local().cluster.view().record().cloned()
    }

    fn newest_record(&self) -> Option<Arc<RingRecord>> {
        self.running().into_iter().filter_map(|machine| self.record_of(machine)).max_by_key(|it| it.number())
    }
}

/// Whether more than half of the `owners` are among `nodes`.
fn is_quorum(record: &RingRecord, owners: &[u16], nodes: &BTreeSet<NodeId>) -> bool {
    let among = owners.iter().filter(|it| nodes.contains(&record.members()[usize::from(**it)].node_id));
    2 * among.count() > owners.len()
}
