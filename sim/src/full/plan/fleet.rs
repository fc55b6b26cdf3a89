//! Pure: runs in which machines come and go, many at once, and nobody types a command.

use super::{Plan, SETTLED_MS, Step, Work, pick};
use crate::{features::Workload, options::Options, scripts::calm, skew::Skew};
use rand::{RngExt as _, rngs::StdRng, seq::SliceRandom as _};
use shoal_node::store::MemoryPolicy;
use std::{collections::BTreeSet, time::Duration};

const COPIES: usize = 3;
const ZONES: usize = 3;
/// The machines of a run that are no first members.
const SPARES: usize = 4;
const EPISODES: usize = 2;
const LONG_GRACE: Duration = Duration::from_secs(60);

/// The machines while a plan is drawn.
struct Fleet {
    plan: Plan,
    members: Vec<usize>,
    spares: Vec<usize>,
}

impl Plan {
    /// Nodes with a long grace do not, so that they have a long lease.
    pub(crate) fn accepts_loss(&self, node: usize) -> bool {
        self.graces[node] < LONG_GRACE
    }

    /// The first seed grows a cluster from 10 nodes to 100, and has it lose a zone.
    pub(super) fn draw_fleet(drawn: Options) -> Self {
        let (rng, is_large) = (&mut drawn.stream("fleet"), drawn.seed == Workload::Fleet.run(0));
        let founders = if is_large { 10 } else { pick(rng, &[3, 3, 4, 5, 5, 6]) };
        let nodes = if is_large { 100 } else { founders + SPARES };
        let options = Options {
            nodes,
            old_nodes: if is_large { BTreeSet::new() } else { drawn.old_nodes.clone() },
            zones: if is_large { ZONES } else { pick(rng, &[1, ZONES]) },
            vnodes: if is_large { 128 } else { 16 },
            skews: vec![Skew::default(); nodes],
            memory: 1 << 20,
            hint_window: Duration::from_secs(pick(rng, &[0, 600])),
            forget_after: Duration::from_secs(pick(rng, &[2, 600, 600])),
            gossip_interval: Duration::from_millis(500),
            settle_step: Duration::from_secs(1),
            rebuild_patience: Duration::from_secs(15),
            ..calm(drawn)
        };
        let policies = MemoryPolicy::all()
            .filter(|it| !matches!(it, MemoryPolicy::AllKeys(_) | MemoryPolicy::AllKeysRandom));
        let policy = pick(rng, &Vec::from_iter(policies));
        let graces = vec![Duration::from_secs(pick(rng, &[3, 8])); nodes];
        let plan = Self { options, founders, policy, graces, steps: Vec::new() };
        let mut fleet = Fleet { plan, members: (0..founders).collect(), spares: (founders..nodes).collect() };
        fleet.plan.work([Work::Populate, Work::Calls(30), Work::Store(rng.random_range(3..12))]);
        if is_large {
            fleet.arrive(nodes - founders);
            fleet.heal();
            fleet.lose_zone(rng);
            fleet.heal();
        } else {
            (0..EPISODES).for_each(|episode| fleet.add_episode(rng, episode == 0));
        }
        fleet.plan
    }
}

impl Fleet {
    fn add_episode(&mut self, rng: &mut StdRng, is_first: bool) {
        self.members.shuffle(rng);
        self.spares.shuffle(rng);
        self.plan.work(rng.random_ratio(1, 3).then_some(Work::Cache(90)));
        let (members, arrivals) = (self.members.len(), rng.random_range(1..=SPARES).min(self.spares.len()));
        let may_cut_off = members > 2 * (COPIES - 1);
        match rng.random_range(0..6) {
            0 if is_first && members == 2 * ZONES && self.plan.options.zones == ZONES => self.lose_zone(rng),
            0..3 if may_cut_off => self.lose_two(rng, arrivals, is_first),
            0 | 1 if arrivals > 0 => {
                self.die();
                self.meanwhile(rng, 12_000);
                self.arrive(arrivals);
            }
            _ => self.come_and_go(rng, arrivals),
        }
        self.plan.work([Work::Calls(30)]);
        self.heal();
    }

    /// Some join and others leave at once, and one machine may die at any point of that.
    fn come_and_go(&mut self, rng: &mut StdRng, arrivals: usize) {
        let before = self.members.len();
        self.arrive(if rng.random_ratio(1, 4) { 0 } else { arrivals });
        let has_death = self.members.len() > COPIES && rng.random();
        for _ in 0..rng.random_range(0..=before.min(self.members.len() - COPIES - usize::from(has_death))) {
            self.plan.steps.push(Step::Depart(self.members.remove(0)));
        }
        self.plan.steps.push(Step::Wait(2_500));
        self.meanwhile(rng, 2_000);
        if has_death {
            self.members.shuffle(rng);
            self.die();
        }
    }

    /// Two members die together, or stay among themselves until they are cut off. Every key has a copy elsewhere.
    fn lose_two(&mut self, rng: &mut StdRng, arrivals: usize, is_first: bool) {
        let pair = [self.members[0], self.members[1]];
        self.plan.steps.extend([Step::Quiet, Step::Wait(SETTLED_MS)]);
        if rng.random() {
            // Their leases outlast the grace of the others. In an earlier episode, verdicts would wait for them.
            if is_first {
                pair.into_iter().for_each(|node| self.plan.graces[node] = LONG_GRACE);
            }
            self.plan.steps.extend([
                Step::Split(pair),
                Step::Heal,
                Step::Work(Work::Populate),
                Step::CallOn(pair),
            ]);
        }
        (0..2).for_each(|_| self.die());
        self.arrive(arrivals);
    }

    fn lose_zone(&mut self, rng: &mut StdRng) {
        let zone = rng.random_range(0..ZONES);
        self.plan.steps.extend(self.members.extract_if(.., |node| *node % ZONES == zone).map(Step::Die));
    }

    fn arrive(&mut self, count: usize) {
        for node in self.spares.drain(..count) {
            self.plan.steps.push(Step::Arrive(node));
            self.members.push(node);
        }
    }

    fn die(&mut self) {
        self.plan.steps.push(Step::Die(self.members.remove(0)));
    }

    fn meanwhile(&mut self, rng: &mut StdRng, millis: u64) {
        self.plan.steps.extend([Step::Work(Work::Calls(30)), Step::Wait(rng.random_range(0..millis))]);
    }

    fn heal(&mut self) {
        self.plan.steps.extend([Step::Heal, Step::Work(Work::Calls(30))]);
    }
}
