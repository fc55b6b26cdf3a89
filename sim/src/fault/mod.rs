//! Pure: what can go wrong, as values: a fault is a list of small steps that undoes itself.
//!
//! [`FaultKind`] is what a seed draws from, [`Step`] what the simulation can do to a cluster; `network`, `machine`,
//! `clocks` and `scripted` say which steps each kind is made of.
//!
//! A new fault is a `FaultKind` and its steps, the last of which undo the first. New steps go to [`Step`] and `Cluster::apply`.
//! To let a node misbehave, put `buggify`, `stall` or `crash_point` into the product and its name into `Quirk`.
//! `takes_nodes_out` exempts operations on their keys from the share that must succeed.

mod clocks;
mod kind;
mod links;
mod machine;
mod network;
mod scripted;
mod step;

pub use kind::FaultKind;
#[cfg(madsim)]
pub(crate) use links::links;
pub use step::{How, Quirk, Step, Weather};

use rand::{Rng, RngExt, seq::SliceRandom};
use std::{collections::BTreeSet, time::Duration};

/// How many kinds a run has at least.
const KINDS_MIN: usize = 4;
/// How long a restarted node is given to rebuild within a fault.
const REBUILD: Duration = Duration::from_secs(20);

/// What faults must know of the run they happen in.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Scene {
    /// The network when no fault changes it.
    pub calm: Weather,
    /// How long a write is kept for an owner that is away.
    pub hint_window: Duration,
    /// How long nodes wait for others that hold memory, or are to.
    pub patience: Duration,
}

/// A fault: what happens, to whom.
#[derive(Debug, Clone, PartialEq)]
pub struct Fault {
    /// Its kind.
    pub kind: FaultKind,
    /// The nodes it hits.
    pub nodes: Vec<usize>,
    /// What to do. The last steps undo the first.
    pub steps: Vec<Step>,
}

impl Fault {
    /// Draws a fault of this kind. `nodes` are all of the cluster, at least three: first the owners of the key the fault
    /// is about.
    #[must_use]
    pub fn draw(kind: FaultKind, rng: &mut impl Rng, mut nodes: Vec<usize>, scene: &Scene) -> Self {
        if !kind.is_scripted() {
            nodes.shuffle(rng);
        }
        let first = nodes[0];
        match kind {
            FaultKind::Restart => machine::restart(rng, first),
            FaultKind::RollingRestart => machine::rolling_restart(rng, nodes),
            FaultKind::CrashPoint => machine::crash_point(rng, first),
            FaultKind::SilentDeath => machine::silent_death(rng, &nodes),
            FaultKind::LongDeath => machine::long_death(rng, first, scene),
            FaultKind::Pause => machine::pause(rng, first),
            FaultKind::SlowOwner => machine::slow_owner(rng, first),
            FaultKind::MinimalQuorum => machine::minimal_quorum(rng, first),
            FaultKind::BreakStreams => machine::break_streams(rng, first),
            FaultKind::Burst => machine::burst(rng, nodes),
            FaultKind::Halves => network::halves(rng, nodes),
            FaultKind::MajoritiesRing => network::majorities_ring(rng, &nodes),
            FaultKind::SwizzleClog => network::swizzle_clog(rng, &nodes),
            FaultKind::OneWay => network::one_way(rng, &nodes),
            FaultKind::Isolate => network::isolate(rng, &nodes),
            FaultKind::GossipCut => network::gossip_cut(rng, first),
            FaultKind::DataCut => network::data_cut(rng, first),
            FaultKind::Repeat => network::repeat(rng, first),
            FaultKind::Loss | FaultKind::Latency | FaultKind::Spikes => {
                network::weather(kind, rng, nodes, scene)
            }
            FaultKind::LateAcrossRestart => scripted::late_across_restart(rng, &nodes),
            FaultKind::RestartApart => scripted::restart_apart(rng, &nodes),
            FaultKind::ClockSet => clocks::set(rng, first),
            FaultKind::ClockStrobe => clocks::strobe(rng, first),
            FaultKind::RestartAstray => clocks::restart_astray(rng, first),
            FaultKind::ExpiryApart => scripted::expiry_apart(rng, &nodes),
            FaultKind::PersistApart => scripted::persist_apart(rng, &nodes),
            FaultKind::FullRestart => machine::full_restart(rng, nodes),
            FaultKind::WritersApart => scripted::writers_apart(rng, &nodes),
            FaultKind::LeaveAndJoin => machine::leave_and_join(rng, &nodes),
            FaultKind::DieJoining => machine::die_joining(rng, first, scene),
            FaultKind::TwoAtOnce => machine::two_at_once(&nodes),
            FaultKind::LongSplit => network::long_split(rng, nodes, scene),
        }
    }

    fn new(
        kind: FaultKind,
        nodes: impl IntoIterator<Item = usize>,
        steps: impl IntoIterator<Item = Step>,
    ) -> Self {
        Self { kind, nodes: nodes.into_iter().collect(), steps: steps.into_iter().collect() }
    }

    /// A node that misbehaves at some places for a while.
    fn misbehaving(kind: FaultKind, node: usize, quirks: &[(Quirk, How)], lasts: Step) -> Self {
        let begin = quirks.iter().map(|(quirk, how)| Step::Misbehave { node, quirk: *quirk, how: *how });
        let end = quirks.iter().map(|(quirk, _)| Step::Behave { node, quirk: *quirk });
        Self::new(kind, [node], begin.chain(lasts).chain(end))
    }
}

fn wait(rng: &mut impl Rng, min_ms: u64, max_ms: u64) -> Step {
    Step::Wait(Duration::from_millis(rng.random_range(min_ms..=max_ms)))
}

/// Draws which kinds a run has: between four and half of them. Whether members change is drawn apart.
#[must_use]
pub fn draw_kinds(rng: &mut impl Rng) -> BTreeSet<FaultKind> {
    let mut kinds: Vec<FaultKind> = FaultKind::ALL.into_iter().filter(|kind| !kind.is_of_members()).collect();
    kinds.shuffle(rng);
    let count = rng.random_range(KINDS_MIN..=kinds.len() / 2);
    kinds.into_iter().take(count).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::{SeedableRng, rngs::StdRng};
    use std::collections::BTreeMap;

    const CALM: Weather = Weather { loss_percent: 0, latency_min_ms: 0, latency_max_ms: 5, spikes: false };
    const SCENE: Scene =
        Scene { calm: CALM, hint_window: Duration::from_secs(5), patience: Duration::from_secs(9) };

    /// What faults have done to a cluster and not undone.
    #[derive(Default, PartialEq, Debug)]
    struct Damage {
        dead: BTreeSet<usize>,
        stopped: BTreeSet<usize>,
        paused: BTreeSet<usize>,
        cut: BTreeSet<(usize, usize)>,
        quirks: BTreeMap<(usize, Quirk), How>,
        walls: BTreeSet<usize>,
        left: BTreeSet<usize>,
        storm: Option<Weather>,
    }

    impl Damage {
        /// Whether the step changed anything it should have.
        fn apply(&mut self, step: Step) -> bool {
            match step {
                Step::Kill(node) => self.dead.insert(node),
                Step::Stop(node) => self.stopped.insert(node),
                Step::Start(node) => self.dead.remove(&node) || self.stopped.remove(&node),
                Step::Pause(node) => self.paused.insert(node),
                Step::Resume(node) => self.paused.remove(&node),
                Step::Cut { from, to } => from != to && self.cut.insert((from, to)),
                Step::Mend { from, to } => self.cut.remove(&(from, to)),
                Step::Misbehave { node, quirk, how } => self.quirks.insert((node, quirk), how).is_none(),
                Step::Behave { node, quirk } => self.quirks.remove(&(node, quirk)).is_some(),
                Step::Weather(new) => {
                    let storm = (new != CALM).then_some(new);
                    std::mem::replace(&mut self.storm, storm) != storm
                }
                Step::SetWall { node, ahead_ms: 0 } => self.walls.remove(&node),
                Step::SetWall { node, .. } => self.walls.insert(node),
                Step::Leave(node) => self.left.insert(node),
                Step::Recover(_) => false,
                Step::BeginJoin(node) => self.left.contains(&node),
                Step::Join(node) => self.left.remove(&node),
                Step::Replace { node, old } => self.left.remove(&node) && self.left.insert(old),
                Step::Burst(calls) => calls > 0,
                Step::Leap(_, by) => !by.is_zero(),
                Step::WriteBriefly(_, ttl) => !ttl.is_zero(),
                Step::BeginReplace { node, .. } => self.left.contains(&node),
                Step::Call { .. } | Step::BeginCall { .. } | Step::AwaitAnswer(_) => true,
                Step::BreakStreams(_) | Step::Write(_) | Step::Persist(_) | Step::Read(_) => true,
                Step::Wait(_) | Step::AwaitReady(_) | Step::AwaitCrash(_) => true,
            }
        }
    }

    #[test]
    fn every_fault_undoes_itself_and_hits_only_nodes_that_exist() {
        let mut rng = StdRng::seed_from_u64(7);
        for round in 0..4_000 {
            let kind = FaultKind::ALL[round % FaultKind::ALL.len()];
            let size = 3 + round % 7;
            let fault = Fault::draw(kind, &mut rng, (0..size).collect(), &SCENE);
            assert_eq!(fault.kind, kind);
            assert!(!fault.nodes.is_empty() && fault.nodes.iter().all(|node| *node < size), "{fault:?}");
            let mut damage = Damage::default();
            for step in &fault.steps {
                assert!(damage.apply(*step), "{step:?} of {fault:?}");
                assert!(damage.dead.len() <= 1, "two nodes without memory: {fault:?}");
            }
            assert_eq!(damage, Damage::default(), "{fault:?}");
        }
    }

    #[test]
    fn a_split_leaves_a_majority() {
        let mut rng = StdRng::seed_from_u64(3);
        for size in 3..=9 {
            for _ in 0..100 {
                let fault = Fault::draw(FaultKind::Halves, &mut rng, (0..size).collect(), &SCENE);
                assert!(2 * fault.nodes.len() < size, "{fault:?}");
            }
        }
    }

    #[test]
    fn in_a_ring_of_majorities_each_hears_one_and_together_they_hear_all() {
        let mut rng = StdRng::seed_from_u64(4);
        for size in 3..=9 {
            let fault = Fault::draw(FaultKind::MajoritiesRing, &mut rng, (0..size).collect(), &SCENE);
            let mut damage = Damage::default();
            let before_mending = fault.steps.iter().take_while(|step| !matches!(step, Step::Wait(_)));
            for step in before_mending {
                damage.apply(*step);
            }
            let hears = |node: usize| (0..size).filter(|from| !damage.cut.contains(&(*from, node))).count();
            assert!((0..size).all(|node| 2 * hears(node) > size), "{fault:?}");
            assert!((0..size).any(|node| hears(node) < size), "nothing is cut: {fault:?}");
        }
    }
}
