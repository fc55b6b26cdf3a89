//! Pure: the cluster and the steps of a run, drawn from its seed.

mod fleet;
mod scripted;

use crate::{driver::Role, features::Workload, options::Options, scripts::calm, skew::Skew};
use rand::{
    RngExt as _,
    rngs::StdRng,
    seq::{IndexedRandom as _, SliceRandom as _},
};
use shoal_node::store::{EvictionPolicy, MemoryPolicy};
use std::time::Duration;

/// Within so many milliseconds healthy owners have settled a write.
const SETTLED_MS: u64 = 3_500;
const EPISODES: usize = 2;

/// How a node is away.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outage {
    Paused,
    /// No packet leaves or arrives.
    Isolated,
    /// It gossips, but takes no connections.
    Unreachable,
    /// It has left a snapshot.
    Stopped,
    Killed,
}

/// What clients do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Work {
    /// Writes to every session, set and queue.
    Populate,
    /// Calls on so many percent of them. The others keep what a fault did to them.
    Calls(u32),
    /// Reads them at ONE through this node, which makes them popular there.
    Favour(usize),
    /// Reads the same keys at ONE, and expects none to be missing.
    Recall,
    /// Grows a queue until it travels in chunks.
    Backlog,
    /// Writes so many percent of the cluster's memory, without an expiry.
    Store(u64),
    /// The same with an expiry beyond the run.
    Cache(u64),
    /// Deletes missing keys, for tombstones of so many percent of the memory.
    Purge(u64),
    /// The same by keys that expire at once.
    Churn(u64),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    Work(Work),
    Away(usize, Outage),
    Back(usize),
    /// Packets take up to so many milliseconds.
    Latency(u64),
    /// The node answers its peers so many milliseconds late.
    Slow(usize, u64),
    /// All owners but this one evict the keys that clients call on, as far as those are settled and not spared.
    EvictBeside(usize),
    /// Refetched values arrive so many milliseconds late from now on.
    SlowRefetch(u64),
    /// Nodes start with so many percent of the first memory from now on.
    Memory(u64),
    /// All nodes stop in order, and start again.
    RestartAll,
    /// Asks for a change of members, which may be refused.
    Leave(usize),
    Join(usize),
    /// Asks for so many copies, until that is done or refused.
    Replicas(usize),
    /// Ends all faults, and waits until the nodes are ready and no owners change.
    Recover,
    /// The node wishes to join.
    Arrive(usize),
    /// It wishes to leave.
    Depart(usize),
    /// It is killed for good.
    Die(usize),
    /// These two reach only each other, for good.
    Split([usize; 2]),
    /// Clients call through them all the same.
    CallOn([usize; 2]),
    /// The steady clients pause until the cluster has healed, because a write that only dead members hold may be lost.
    Quiet,
    /// Waits until exactly those nodes are members that live and want to be.
    Heal,
    /// So many milliseconds pass.
    Wait(u64),
}

impl Step {
    pub(super) fn role(self) -> Role {
        match self {
            Self::Away(..) | Self::Latency(_) | Self::Slow(..) | Self::Memory(_) | Self::RestartAll => {
                Role::Fault
            }
            Self::Leave(_) | Self::Join(_) | Self::Replicas(_) | Self::Depart(_) | Self::Die(_) => {
                Role::Fault
            }
            Self::EvictBeside(_) | Self::SlowRefetch(_) => Role::Fault,
            // Without these, later deaths could cost more members or writes than the cluster can spare.
            Self::Arrive(_) | Self::Split(_) => Role::Premise,
            Self::Work(_)
            | Self::CallOn(_)
            | Self::Back(_)
            | Self::Recover
            | Self::Quiet
            | Self::Heal
            | Self::Wait(_) => Role::Fixed,
        }
    }
}

/// A run. Between two recoveries, at most one node is killed.
pub(crate) struct Plan {
    pub(super) options: Options,
    /// The first members. The other nodes begin as gateways.
    pub(super) founders: usize,
    pub(super) policy: MemoryPolicy,
    /// The `dead_node_grace` of each node. Zero is for ever.
    pub(super) graces: Vec<Duration>,
    pub(super) steps: Vec<Step>,
}

impl Plan {
    pub(crate) fn draw(drawn: Options) -> Self {
        if drawn.workload() == Workload::Fleet {
            return Self::draw_fleet(drawn);
        }
        let rng = &mut drawn.stream("full");
        let fills_unevenly = drawn.stream("uneven").random_ratio(1, 4);
        let refetches = &mut drawn.stream("refetch");
        let nodes = pick(rng, &[3, 3, 3, 3, 3, 3, 4, 4, 5]);
        let options = Options {
            nodes,
            old_nodes: drawn.old_nodes.clone(),
            replicas: if nodes == 5 { pick(rng, &[3, 3, 5]) } else { 3 },
            vnodes: if nodes == 3 { 4 } else { 8 },
            skews: vec![Skew::default(); nodes],
            memory: rng.random_range(512..=768) << 10,
            hint_window: Duration::from_secs(pick(rng, &[0, 600, 600])),
            forget_after: Duration::from_secs(pick(rng, &[2, 600, 600])),
            gossip_interval: Duration::from_millis(300),
            settle_step: Duration::from_secs(1),
            rebuild_patience: Duration::from_secs(15),
            ..calm(drawn)
        };
        let never = [MemoryPolicy::AllKeys(EvictionPolicy::NoEviction); 2];
        let policy = pick(rng, &MemoryPolicy::all().chain(never).collect::<Vec<_>>());
        let graces = vec![Duration::from_secs(pick(rng, &[0, 0, 3])); nodes];
        let mut plan = Self { options, founders: nodes, policy, graces, steps: Vec::new() };
        // First, because a key that is popular already is seldom reported again.
        if !plan.spares(true) && refetches.random_ratio(2, 3) {
            plan.refetch(refetches);
        }
        plan.work([Work::Populate, Work::Calls(30)]);
        plan.work(rng.random_ratio(1, 3).then_some(Work::Backlog));
        plan.work([Work::Store(rng.random_range(10..50))]);
        (0..EPISODES).for_each(|_| plan.add_episode(rng));
        if fills_unevenly && nodes == 3 && plan.spares(false) {
            plan.fill_unevenly();
        }
        plan
    }

    /// Whether the policy never evicts a key with or without an expiry.
    pub(super) fn spares(&self, expires: bool) -> bool {
        match self.policy {
            MemoryPolicy::AllKeys(policy) => policy == EvictionPolicy::NoEviction,
            MemoryPolicy::AllKeysRandom => false,
            _ => !expires,
        }
    }

    fn add_episode(&mut self, rng: &mut StdRng) {
        let mut nodes: Vec<usize> = (0..self.options.nodes).collect();
        nodes.shuffle(rng);
        self.steps.extend(rng.random_ratio(1, 4).then(|| Step::Latency(rng.random_range(10..40))));
        match rng.random_range(0..12) {
            _ if nodes.len() > self.options.replicas && rng.random_ratio(1, 3) => {
                self.change_members(rng, &nodes)
            }
            _ if !self.spares(false) && rng.random_ratio(1, 3) => self.evict_unevenly(rng, nodes[0]),
            0..4 => self.outage(rng, nodes[0]),
            4..7 => self.outages_in_turn(rng, &nodes),
            7..10 => self.restart(rng, &nodes),
            _ => self.change_copies(rng, nodes[0]),
        }
        self.steps.push(Step::Recover);
        self.work([Work::Calls(30)]);
    }

    /// A node misses more than hints hold.
    fn lag(&mut self, rng: &mut StdRng, node: usize, outage: Outage) {
        self.steps.extend([Step::Away(node, outage), Step::Wait(rng.random_range(0..1_500))]);
        self.work([Work::Calls(60), Work::Store(15), Work::Cache(25), Work::Calls(30)]);
    }

    /// Tombstones overflow while a node is away, or just after.
    fn outage(&mut self, rng: &mut StdRng, node: usize) {
        let outage = if rng.random_ratio(1, 5) { Outage::Killed } else { keeping_memory(rng) };
        self.lag(rng, node, outage);
        let mut steps = [
            tombstones(rng),
            self.flood(rng),
            Step::Wait(rng.random_range(0..8_000)),
            Step::Work(Work::Calls(20)),
            Step::Back(node),
        ];
        steps.shuffle(rng);
        self.steps.extend(steps);
    }

    /// One node lags, the next is away for long, and a third crashes.
    fn outages_in_turn(&mut self, rng: &mut StdRng, nodes: &[usize]) {
        let outage = keeping_memory(rng);
        self.lag(rng, nodes[0], outage);
        self.steps.extend([Step::Back(nodes[0]), Step::Away(nodes[1], keeping_memory(rng))]);
        self.steps.extend(rng.random_ratio(1, 2).then(|| Step::Slow(nodes[0], rng.random_range(20..150))));
        self.steps.extend([Step::Wait(1_000), tombstones(rng), Step::Wait(rng.random_range(2_000..7_000))]);
        self.work(rng.random_ratio(1, 2).then_some(Work::Calls(30)));
        self.steps.extend(rng.random_ratio(1, 4).then_some(Step::Back(nodes[1])));
        self.steps.extend([Step::Away(nodes[2], Outage::Killed), Step::Wait(rng.random_range(0..500))]);
    }

    /// Settled keys stay on one owner alone, and are changed then.
    fn evict_unevenly(&mut self, rng: &mut StdRng, node: usize) {
        self.work([Work::Populate]);
        self.steps.push(Step::Wait(rng.random_range(SETTLED_MS / 2..2 * SETTLED_MS)));
        (0..3).for_each(|_| self.work([Work::Favour(node), Work::Cache(40)]));
        self.steps.push(Step::EvictBeside(node));
        self.steps.extend(rng.random_ratio(1, 3).then(|| Step::Away(node, keeping_memory(rng))));
        self.work([Work::Calls(100)]);
    }

    /// Popular keys return to owners that have evicted them, while they are changed and a node may be away.
    fn refetch(&mut self, rng: &mut StdRng) {
        let [source, away] = [(); 2].map(|()| rng.random_range(0..self.options.nodes));
        let mut steps = refetch_across_calls(source, pick(rng, &[0, 150, 1_000, 3 * SETTLED_MS]));
        if rng.random() {
            let outage = if rng.random_ratio(1, 3) { Outage::Killed } else { keeping_memory(rng) };
            steps.insert(rng.random_range(0..steps.len()), Step::Away(away, outage));
        }
        self.steps.extend([evict_beside(source), steps, vec![Step::Recover]].concat());
    }

    /// One owner has no room for spared keys that are settled, and the others crash in turn.
    fn fill_unevenly(&mut self) {
        for (node, percent) in [(0, 100), (1, 300), (2, 300)] {
            self.steps.extend([Step::Memory(percent), Step::Away(node, Outage::Stopped), Step::Recover]);
        }
        self.work([Work::Store(150), Work::Populate]);
        self.steps.push(Step::Wait(2 * SETTLED_MS));
        self.steps
            .extend([1, 2].into_iter().flat_map(|node| [Step::Away(node, Outage::Killed), Step::Recover]));
    }

    /// Full nodes restart together or in turn, perhaps with less memory than they have filled.
    fn restart(&mut self, rng: &mut StdRng, nodes: &[usize]) {
        self.work(rng.random_ratio(1, 3).then_some(Work::Backlog));
        self.work([Work::Store(90), Work::Calls(30)]);
        self.steps.push(Step::Memory(pick(rng, &[60, 60, 100])));
        match pick(rng, &[None, None, Some(Outage::Stopped), Some(Outage::Killed), Some(Outage::Killed)]) {
            None => self.steps.push(Step::RestartAll),
            Some(outage) => {
                let restart = |node| [Step::Away(node, outage), Step::Work(Work::Calls(10)), Step::Recover];
                self.steps.extend(nodes.iter().copied().flat_map(restart));
            }
        }
    }

    fn change_members(&mut self, rng: &mut StdRng, nodes: &[usize]) {
        if rng.random() {
            let outage = keeping_memory(rng);
            self.lag(rng, nodes[2], outage);
            self.steps.push(Step::Back(nodes[2]));
        }
        for node in &nodes[..nodes.len() - 3] {
            let mut steps =
                [Step::Leave(*node), self.flood(rng), tombstones(rng), Step::Work(Work::Calls(30))];
            steps.shuffle(rng);
            self.steps.extend(steps);
            self.steps.extend(rng.random_ratio(1, 3).then_some(Step::Away(nodes[3], Outage::Killed)));
            self.steps.push(Step::Recover);
        }
        self.steps.extend(rng.random_ratio(2, 3).then_some(Step::Join(nodes[0])));
        self.work([Work::Calls(20)]);
    }

    /// The number of copies changes while an owner lags.
    fn change_copies(&mut self, rng: &mut StdRng, node: usize) {
        let outage = keeping_memory(rng);
        self.lag(rng, node, outage);
        self.steps.extend([Step::Back(node), Step::Replicas(pick(rng, &[1, 1, 2, self.options.nodes]))]);
        self.steps.extend([Step::Work(Work::Calls(30)), self.flood(rng), Step::Replicas(3)]);
    }

    fn flood(&self, rng: &mut StdRng) -> Step {
        let percent = rng.random_range(30..90);
        Step::Work(if self.spares(false) && rng.random() {
            Work::Store(percent)
        } else {
            Work::Cache(percent)
        })
    }

    fn work(&mut self, work: impl IntoIterator<Item = Work>) {
        self.steps.extend(work.into_iter().map(Step::Work));
    }
}

fn evict_beside(node: usize) -> Vec<Step> {
    let fill = [Work::Cache(110), Work::Populate].map(Step::Work);
    [&fill[..], &[Step::Wait(2 * SETTLED_MS), Step::EvictBeside(node)]].concat()
}

/// Keys become popular on `node`, and clients change them while their copies are on their way for so many `millis`.
fn refetch_across_calls(node: usize, millis: u64) -> Vec<Step> {
    let reads = [Step::Work(Work::Favour(node)); 8];
    let changes = [Step::Wait(100), Step::Work(Work::Calls(100)), Step::Wait(millis), Step::SlowRefetch(0)];
    [&[Step::SlowRefetch(millis)], &reads[..], &changes].concat()
}

fn keeping_memory(rng: &mut StdRng) -> Outage {
    pick(rng, &[Outage::Paused, Outage::Isolated, Outage::Unreachable, Outage::Stopped])
}

fn tombstones(rng: &mut StdRng) -> Step {
    let percent = pick(rng, &[4, 8, 8, 15, 40]);
    Step::Work(pick(rng, &[Work::Purge(percent), Work::Churn(percent)]))
}

pub(crate) fn pick<T: Copy>(rng: &mut StdRng, among: &[T]) -> T {
    *among.choose(rng).expect("there is a choice")
}
