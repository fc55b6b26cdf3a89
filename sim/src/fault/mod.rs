//! Pure: what can go wrong, as values: a fault is a list of small steps that undoes itself.
//!
//! [`FaultKind`] is what a seed draws from, [`Step`] what the simulation can do to a cluster; `network`, `machine`,
//! `clocks` and `scripted` say which steps each kind is made of.
//!
//! Programs match on all kinds and steps, so a new fault is an episode: see `docs/internals/TESTING.md`.
//! To let a node misbehave, put `buggify`, `stall` or `crash_point` into the product and its name into `Quirk`.
//! `takes_nodes_out` exempts operations on their keys from the share that must succeed.

mod clocks;
mod kind;
mod lists;
mod machine;
mod network;
mod scripted;
mod step;

pub use kind::FaultKind;
pub(crate) use lists::{apart, cuts, lasting, undone};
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
        use FaultKind::*;
        use Quirk::{
            RepeatGossip, RepeatRequests, ReplayGossip, ReplayRequests, SwallowGossip, SwallowRequests,
        };
        if !kind.is_scripted() {
            nodes.shuffle(rng);
        }
        let (node, all) = (nodes[0], nodes.len());
        let often = |quirk, percent| Step::Misbehave { node, quirk, how: How::Percent(percent) };
        // How many nodes it hits, counted from the first.
        let (hit, steps) = match kind {
            Restart => (1, lasting(&[machine::goes_down(rng)(node)], wait(rng, 100, 8_000))),
            RollingRestart => (all, machine::rolling_restart(rng, &nodes)),
            FullRestart => (all, machine::full_restart(rng, &nodes)),
            CrashPoint => (1, machine::crash_point(rng, node)),
            SilentDeath => (1, machine::silent_death(rng, &nodes)),
            LongDeath => (1, lasting(&[Step::Kill(node)], beyond(scene.hint_window, rng, 200, 2_000))),
            Pause => (1, lasting(&[Step::Pause(node)], wait(rng, 100, 8_000))),
            SlowOwner => (1, machine::slow_owner(rng, node)),
            MinimalQuorum => {
                (1, lasting(&[often(Quirk::MinimalQuorum, rng.random_range(30..=100))], a_while(rng)))
            }
            BreakStreams => (1, vec![Step::BreakStreams(node), wait(rng, 100, 1_000)]),
            Burst => (all, vec![Step::Burst(rng.random_range(20..=80)), wait(rng, 100, 1_000)]),
            Halves => network::split(&nodes, rng.random_range(1..=(all - 1) / 2), a_while(rng)),
            Isolate => network::split(&nodes, 1, a_while(rng)),
            LongSplit => network::split(
                &nodes,
                (all - 1) / 2,
                beyond(scene.hint_window.max(scene.patience), rng, 500, 3_000),
            ),
            // Of three nodes two hear only the third.
            MajoritiesRing if all == 3 => (2, lasting(&apart(&[node], &nodes[..2]), a_while(rng))),
            MajoritiesRing => (all, network::majorities_ring(rng, &nodes)),
            SwizzleClog => network::swizzle_clog(rng, &nodes),
            OneWay => (2, lasting(&cuts(&[node], &nodes[1..2]), a_while(rng))),
            GossipCut => {
                (1, lasting(&[often(SwallowGossip, rng.random_range(50..=100))], wait(rng, 2_000, 8_000)))
            }
            DataCut => {
                (1, lasting(&[often(SwallowRequests, rng.random_range(30..=100))], wait(rng, 500, 5_000)))
            }
            Repeat => {
                let quirks = [RepeatRequests, ReplayRequests, RepeatGossip, ReplayGossip];
                (1, lasting(&quirks.map(|quirk| often(quirk, rng.random_range(5..=50))), a_while(rng)))
            }
            Loss | Latency | Spikes => (all, network::weather(kind, rng, scene.calm)),
            ClockSet => (1, lasting(&[clocks::set(rng, node)], a_while(rng))),
            ClockStrobe => (1, clocks::strobe(rng, node)),
            RestartAstray => (1, clocks::restart_astray(rng, node)),
            LateAcrossRestart => (4, scripted::late_across_restart(rng, &nodes)),
            RestartApart => (3, scripted::restart_apart(rng, &nodes)),
            ExpiryApart => (3, scripted::expiry_apart(rng, &nodes)),
            PersistApart => (3, scripted::persist_apart(rng, &nodes)),
            WritersApart => (3, scripted::writers_apart(rng, &nodes)),
            LeaveAndJoin => (2, machine::leave_and_join(rng, &nodes)),
            DieJoining => (1, machine::die_joining(node, beyond(scene.patience, rng, 500, 3_000))),
            TwoAtOnce => (2, machine::two_at_once(node, nodes[1])),
        };
        nodes.truncate(hit);
        Self { kind, nodes, steps }
    }
}

fn wait(rng: &mut impl Rng, min_ms: u64, max_ms: u64) -> Step {
    beyond(Duration::ZERO, rng, min_ms, max_ms)
}

fn a_while(rng: &mut impl Rng) -> Step {
    wait(rng, 1_000, 8_000)
}

fn beyond(window: Duration, rng: &mut impl Rng, min_ms: u64, max_ms: u64) -> Step {
    Step::Wait(window + Duration::from_millis(rng.random_range(min_ms..=max_ms)))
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
