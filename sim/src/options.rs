//! Pure: every parameter of a run, drawn from its seed.

use crate::{
    atomic::pipeline,
    content::KeyId,
    fault::{
        FaultKind::{self, *},
        Weather, draw_kinds,
    },
    features::{Features, Workload},
    flash,
    history::Action,
    millis,
    skew::Skew,
};
use rand::{Rng, RngExt, SeedableRng, rngs::StdRng};
use serde::{Deserialize, Serialize};
use shoal_proto::types::Consistency;
use std::{collections::BTreeSet, fmt, ops::RangeInclusive, str::FromStr, time::Duration};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Nothing is evicted.
pub(crate) const AMPLE_MEMORY: u64 = 256 << 20;
/// Beside the write buffer of flash it holds a few large values.
pub(crate) const FLASH_MEMORY: u64 = AMPLE_MEMORY / 200;

/// No drawn cluster has more nodes.
const MOST_NODES: usize = 9;

/// These seeds draw short runs in which every key is hot and some clients have a near cache.
pub const HOT_SEEDS: std::ops::Range<u64> = 7_000_000..8_000_000;

/// Seeds from this one on draw short runs of counters, locks, compare-and-set and collections, in every profile.
pub const FIRST_ATOMIC_SEED: u64 = 10_000_000;
/// These seeds draw such runs with [operations on several keys](crate::transfers) instead.
pub const TRANSFER_SEEDS: std::ops::Range<u64> = 20_000_000..30_000_000;
/// These seeds draw runs of [regions](crate::regions) instead.
pub const REGION_SEEDS: std::ops::Range<u64> = 30_000_000..40_000_000;
/// These seeds draw runs of [full nodes](crate::full) instead.
pub const FULL_SEEDS: std::ops::Range<u64> = 40_000_000..50_000_000;
/// In those of them, machines come and go without an operator.
pub const FLEET_SEEDS: std::ops::Range<u64> = 45_000_000..FULL_SEEDS.end;

/// Which runs to draw.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Profile {
    /// Three to seven nodes, three owners, a thousand calls: what every change is checked with.
    Ci,
    /// Three to nine nodes, more of everything.
    Swarm,
    /// Five to seven nodes whose members change all the time, under splits, pauses, clocks that are set, and loss.
    Members,
}

impl fmt::Display for Profile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&format!("{self:?}").to_lowercase())
    }
}

impl FromStr for Profile {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let found = [Self::Ci, Self::Swarm, Self::Members].into_iter().find(|it| it.to_string() == text);
        found.ok_or_else(|| format!("unknown profile '{text}': expected ci, swarm or members"))
    }
}

/// How clients reach the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Access {
    /// Through one node at a time, which the harness chooses; nothing is repeated.
    Contact,
    /// As the client chooses, with retries.
    Routed,
    /// The same, and reads that take long ask a second node.
    Hedged,
}

/// What kinds of calls there are, in percent.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Mix {
    /// Deletes; reads are what remains.
    pub deletes: u32,
    /// Writes.
    pub writes: u32,
    /// Writes with a time to live, of the writes.
    pub with_ttl: u32,
    /// Writes of values too large for the ordinary stream, of the writes.
    pub large: u32,
    /// Changes of when a value expires.
    pub touches: u32,
    /// Flushes of everything, per thousand calls.
    pub flushes: u32,
    /// Calls at ONE.
    pub at_one: u32,
    /// Calls at TWO.
    pub at_two: u32,
    /// Calls at ALL.
    pub at_all: u32,
    /// Calls at LINEARIZABLE, beside those on keys that are called for so alone; the rest is at QUORUM.
    pub at_linearizable: u32,
}

/// A run.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Options {
    /// What everything is drawn from: the [number](crate::features) of the run.
    pub seed: u64,
    /// How.
    pub profile: Profile,
    /// Nodes, all of them founding members.
    pub nodes: usize,
    /// Those that speak the lowest peer protocol. Each restart upgrades such a node, or takes it back.
    pub old_nodes: BTreeSet<usize>,
    /// Owners per key.
    pub replicas: usize,
    /// Zones they are spread over.
    pub zones: usize,
    /// Vnodes of the ring.
    pub vnodes: u16,
    /// Clients.
    pub clients: u16,
    /// How they reach the cluster.
    pub access: Access,
    /// Calls of all clients together.
    pub operations: u32,
    /// Keys they are spread over.
    pub keys: u16,
    /// Of 100 keys, those that are called for at LINEARIZABLE alone.
    pub linearizable: u16,
    /// What they call for.
    pub mix: Mix,
    /// The shortest time to live.
    #[serde(with = "millis")]
    pub ttl_min: Duration,
    /// The longest time to live.
    #[serde(with = "millis")]
    pub ttl_max: Duration,
    /// How long a client waits between two calls, on average.
    #[serde(with = "millis")]
    pub think: Duration,
    /// How long a call may take.
    #[serde(with = "millis")]
    pub request_timeout: Duration,
    /// How long a read waits before it asks another owner.
    #[serde(with = "millis")]
    pub read_patience: Duration,
    /// One read in so many is compared with the other owners afterwards; none with 0.
    pub sampled_reads: u32,
    /// Time between rounds of gossip.
    #[serde(with = "millis")]
    pub gossip_interval: Duration,
    /// How long a rebuild waits for owners that hold memory.
    #[serde(with = "millis")]
    pub rebuild_patience: Duration,
    /// Owners agree in steps of so much time.
    #[serde(with = "millis")]
    pub settle_step: Duration,
    /// Rounds alone bring owners together once the faults are over: no hint is replayed, and nobody reads.
    pub rounds_alone: bool,
    /// How long a node keeps a write for an owner that is away.
    #[serde(with = "millis")]
    pub hint_window: Duration,
    /// How long a member may be away before the others go on without what it holds.
    #[serde(with = "millis")]
    pub forget_after: Duration,
    /// Bytes each node may hold.
    pub memory: u64,
    /// The network when no fault changes it.
    pub weather: Weather,
    /// The nodes' clocks.
    pub skews: Vec<Skew>,
    /// The faults that may happen.
    pub faults: BTreeSet<FaultKind>,
    /// Time between faults, on average.
    #[serde(with = "millis")]
    pub fault_gap: Duration,
}

/// What is left of a drawn run when a failure is made smaller.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Cut {
    /// So many calls.
    pub operations: Option<u32>,
    /// So many clients.
    pub clients: Option<u16>,
    /// Only these faults.
    pub faults: Option<BTreeSet<FaultKind>>,
    /// So many keys.
    pub keys: Option<u16>,
}

impl Cut {
    /// The flags that repeat it.
    #[must_use]
    pub fn flags(&self) -> Vec<String> {
        let mut flags = Vec::new();
        let mut flag = |name: &str, value: String| flags.extend([format!("--{name}"), value]);
        self.operations.iter().for_each(|count| flag("operations", count.to_string()));
        self.clients.iter().for_each(|count| flag("clients", count.to_string()));
        self.keys.iter().for_each(|count| flag("keys", count.to_string()));
        if let Some(faults) = &self.faults {
            let names: Vec<&str> = faults.iter().map(|kind| kind.name()).collect();
            flag("faults", names.join(",").replace(' ', "-"));
        }
        flags
    }

    /// Cuts `options` down.
    #[must_use]
    pub fn of(&self, options: Options) -> Options {
        Options {
            operations: self.operations.unwrap_or(options.operations),
            clients: self.clients.unwrap_or(options.clients),
            keys: self.keys.unwrap_or(options.keys),
            faults: self.faults.clone().unwrap_or(options.faults),
            ..options
        }
    }
}

impl Options {
    /// Draws the run of `seed`.
    #[must_use]
    pub fn draw(seed: u64, profile: Profile) -> Self {
        let mut options = Self::draw_ordinary(seed, profile);
        if options.workload() == Workload::Mixed {
            return options.shared();
        }
        if !options.workload().is_plain() {
            options.contend();
        }
        if options.is_hot() {
            options.heat();
        }
        match stream(seed, "edge").random_range(0..10) {
            _ if options.flash().is_some() => options.overflow_to_flash(),
            0 => options.squeeze_memory(),
            1 => options.squeeze_lives(),
            _ => {}
        }
        options
    }

    fn draw_ordinary(seed: u64, profile: Profile) -> Self {
        let mut rng = stream(seed, "options");
        let access = match stream(seed, "access").random_range(0..4) {
            0 => Access::Routed,
            1 => Access::Hedged,
            _ => Access::Contact,
        };
        let (nodes, operations) = match profile {
            Profile::Ci => (3..=7, 900..=1_100),
            Profile::Swarm => (3..=MOST_NODES, 500..=2_000),
            Profile::Members => (5..=7, 500..=1_000),
        };
        let nodes = rng.random_range(nodes);
        let replicas = if profile == Profile::Swarm && nodes >= 5 && rng.random_ratio(1, 4) { 5 } else { 3 };
        let clients = rng.random_range(4..=8);
        let operations = rng.random_range(operations);
        let lasts = Duration::from_millis(rng.random_range(20_000..=40_000));
        let rounds_alone = stream(seed, "rounds alone").random_ratio(1, 6);
        let in_some_runs = |purpose, (some, of), range: RangeInclusive<u32>| {
            let mut rng = stream(seed, purpose);
            rng.random_ratio(some, of).then(|| rng.random_range(range))
        };
        let hint_ms = stream(seed, "hint window").random_range(2_000..=12_000);
        // In the other runs, those that were away must come to terms with the rest.
        let forget_ms = in_some_runs("forget after", (1, 2), 2_000..=8_000).unwrap_or(600_000);
        Self {
            seed,
            profile,
            nodes,
            old_nodes: draw_old_nodes(seed),
            replicas,
            zones: stream(seed, "zones").random_range(1..=3),
            vnodes: 1 << rng.random_range(3..=6),
            clients,
            access,
            operations,
            keys: rng.random_range(4..=16),
            linearizable: in_some_runs("linearizable", (1, 2), 20..=60).unwrap_or(0) as u16,
            mix: Mix {
                deletes: rng.random_range(0..=15),
                writes: rng.random_range(25..=55),
                with_ttl: if rng.random_ratio(2, 3) { rng.random_range(10..=60) } else { 0 },
                large: if rng.random_ratio(1, 4) { rng.random_range(1..=5) } else { 0 },
                // In the other runs, values expire when their writers said, and grow old.
                touches: in_some_runs("touches", (2, 3), 3..=15).unwrap_or(0),
                flushes: in_some_runs("flushes", (1, 2), 2..=10).unwrap_or(0),
                at_one: rng.random_range(0..=30),
                at_two: rng.random_range(0..=10),
                at_all: rng.random_range(0..=10),
                at_linearizable: stream(seed, "at linearizable").random_range(0..=10),
            },
            ttl_min: Duration::from_millis(100),
            ttl_max: Duration::from_millis(rng.random_range(1_000..=15_000)),
            think: lasts * u32::from(clients) / operations,
            request_timeout: Duration::from_millis(rng.random_range(400..=3_000)),
            read_patience: Duration::from_millis(rng.random_range(20..=100)),
            // In all runs, it would hide what other repairs are for.
            sampled_reads: in_some_runs("sampled reads", (2, 3), 1..=4).unwrap_or(0),
            gossip_interval: Duration::from_millis(200),
            rebuild_patience: Duration::from_secs(10),
            settle_step: Duration::from_millis(500),
            rounds_alone,
            hint_window: Duration::from_millis(if rounds_alone { 0 } else { hint_ms }),
            forget_after: Duration::from_millis(forget_ms.into()),
            memory: AMPLE_MEMORY,
            weather: Weather {
                loss_percent: if rng.random_ratio(1, 4) { rng.random_range(1..=3) } else { 0 },
                latency_min_ms: 1,
                latency_max_ms: rng.random_range(2..=15),
                spikes: false,
            },
            skews: Skew::draw_all(nodes, &mut stream(seed, "skews")),
            faults: match profile {
                // All that members do, and what is worst for it, together.
                Profile::Members => {
                    let dies = stream(seed, "changes").random_ratio(1, 3).then_some(DieJoining);
                    [LeaveAndJoin, TwoAtOnce, LongSplit, Pause, ClockSet, Loss]
                        .into_iter()
                        .chain(dies)
                        .collect()
                }
                _ => draw_kinds(&mut rng).into_iter().chain(draw_changes(seed, nodes > replicas)).collect(),
            },
            fault_gap: Duration::from_millis(rng.random_range(300..=3_000)),
        }
    }

    /// Few clients and keys, because each load of the run gets so many. A load of its own makes the flushes.
    fn shared(mut self) -> Self {
        let mut rng = self.stream("shared");
        self.faults = FaultKind::ALL.into_iter().filter(|_| rng.random_ratio(1, 4)).collect();
        (self.clients, self.keys, self.vnodes, self.mix.flushes) = (3, rng.random_range(2..=6), 8, 0);
        Self {
            operations: self.operations / 4,
            think: Duration::from_millis(250),
            fault_gap: self.fault_gap / 2,
            ..self
        }
    }

    /// Whether the drawn run of this seed changes no timeout or threshold. Four of any seven seeds in a row do not.
    pub(crate) fn draws_defaults(&self) -> bool {
        (self.seed % 7).is_multiple_of(2)
    }

    /// With the timeouts and thresholds of `shoal serve`.
    pub(crate) fn with_defaults(self) -> Self {
        Self {
            request_timeout: Duration::from_secs(1),
            read_patience: Duration::from_millis(50),
            sampled_reads: 251,
            gossip_interval: Duration::from_millis(500),
            rebuild_patience: Duration::from_secs(60),
            settle_step: Duration::from_secs(10),
            rounds_alone: false,
            hint_window: Duration::from_secs(600),
            forget_after: Duration::from_secs(3_600),
            ..self
        }
    }

    /// Few keys that change often, and faults in close succession.
    fn contend(&mut self) {
        let mut rng = self.stream("atomic");
        let has_transfers = self.workload() == Workload::Transfers;
        if has_transfers && self.nodes >= 5 && rng.random_ratio(1, 3) {
            // With five owners, not only the leader stages a transaction.
            self.replicas = 5;
        }
        self.keys = if has_transfers { 1 } else { rng.random_range(1..=6) };
        self.nodes = self.nodes.min(self.replicas + 2);
        self.skews = Skew::draw_all(self.nodes, &mut rng);
        if self.has_second_region() {
            self.skews.fill(Skew::default());
        }
        self.vnodes = 8;
        self.operations /= 4;
        let lasts = Duration::from_millis(rng.random_range(3_000..=9_000));
        self.think = lasts * u32::from(self.clients) / self.operations;
        self.fault_gap /= 3;
        self.request_timeout = self.request_timeout.min(Duration::from_millis(rng.random_range(400..=1_500)));
        self.ttl_max /= 3;
        self.mix = Mix { writes: rng.random_range(45..=70), touches: 0, at_all: 0, ..self.mix };
        if rng.random_ratio(1, 3) {
            self.faults.insert(DataCut);
        }
        if self.stream("sole owner").random_ratio(1, 10) {
            self.keep_one_copy();
        }
    }

    /// Each key has a sole owner, which edits in place while owners change. No fault may cost a node its memory.
    fn keep_one_copy(&mut self) {
        self.replicas = 1;
        self.mix.at_two = 0;
        self.faults.retain(|kind| [Burst, ClockSet, DataCut, Loss, Repeat].contains(kind));
        self.faults.extend([BreakStreams, Latency, LeaveAndJoin, Pause]);
    }

    /// Few keys that are mostly read at ONE, several times within the life of a copy.
    fn heat(&mut self) {
        self.keys = self.stream("hot").random_range(1..=3);
        (self.linearizable, self.think, self.fault_gap) = (0, self.think / 4, self.fault_gap / 2);
        self.mix = Mix {
            deletes: 1,
            writes: 8,
            touches: 1,
            at_one: 65,
            at_two: 0,
            at_all: 20,
            at_linearizable: 0,
            ..self.mix
        };
    }

    /// What its clients do.
    #[must_use]
    pub fn workload(&self) -> Workload {
        Features::of(self.seed).0.workload
    }

    /// Whether one of the clients sends [pipelines](pipeline).
    #[must_use]
    pub fn has_pipelines(&self) -> bool {
        self.workload() == Workload::Atomic
    }

    /// The keys of all clients, and those that only pipelines use.
    #[must_use]
    pub fn all_keys(&self) -> u16 {
        self.keys + if self.has_pipelines() { pipeline::OWN_KEYS + pipeline::COUNTERS } else { 0 }
    }

    /// Whether a run with transfers has a second region, which only reads. Faults strike the first.
    pub(crate) fn has_second_region(&self) -> bool {
        self.workload() == Workload::Transfers && self.stream("second region").random_ratio(1, 8)
    }

    /// Whether its keys are hot.
    #[must_use]
    pub fn is_hot(&self) -> bool {
        self.workload() == Workload::Hot
    }

    /// So little memory that values are evicted and hints refused.
    fn squeeze_memory(&mut self) {
        let mut rng = self.stream("memory");
        self.memory = rng.random_range(AMPLE_MEMORY / 300..=AMPLE_MEMORY / 100);
        self.keys = rng.random_range(40..=80);
        self.mix.large = rng.random_range(20..=40);
        if !self.workload().is_plain() {
            // A short run has fewer writes to fill the memory.
            (self.memory, self.keys, self.mix.large) = (AMPLE_MEMORY / 300, self.keys / 3, 90);
        }
    }

    /// The flash of the run, if its seed has any.
    #[must_use]
    pub fn flash(&self) -> Option<flash::Plan> {
        flash::Plan::of(self.seed)
    }

    /// A short run whose values are mostly large, and mostly lie on flash.
    fn overflow_to_flash(&mut self) {
        let mut rng = self.stream("flash");
        (self.memory, self.keys, self.mix.large) = (FLASH_MEMORY, rng.random_range(15..=30), 80);
        // A read of flash may take half of the default timeout.
        self.request_timeout = self.request_timeout.max(Duration::from_secs(1));
        if self.workload().is_plain() {
            (self.nodes, self.operations) = (self.nodes.min(self.replicas + 1), self.operations / 3);
            self.skews = Skew::draw_all(self.nodes, &mut rng);
        }
    }

    /// Values that are about to expire whenever they are looked at.
    fn squeeze_lives(&mut self) {
        let mut rng = self.stream("lives");
        self.ttl_min = Duration::from_millis(1);
        self.ttl_max = Duration::from_millis(rng.random_range(20..=400));
        self.mix.with_ttl = rng.random_range(40..=60);
    }

    /// Whether nodes may have to evict values.
    #[must_use]
    pub fn evicts(&self) -> bool {
        self.memory < AMPLE_MEMORY
    }

    /// How far the cluster's time, as any node keeps it, may be off from what it began as, either way: what monotonic
    /// clocks drift over a run, and what slow answers hide.
    pub const CLOCK_BOUND: Duration = Duration::from_secs(1);

    /// The level of a call.
    #[must_use]
    pub fn draw_level(&self, rng: &mut impl Rng) -> Consistency {
        let Mix { at_one, at_two, at_all, at_linearizable, .. } = self.mix;
        match rng.random_range(0..100) {
            percent if percent < at_one => Consistency::One,
            percent if percent < at_one + at_two => Consistency::Two,
            percent if percent < at_one + at_two + at_all => Consistency::All,
            percent if percent < at_one + at_two + at_all + at_linearizable => Consistency::Linearizable,
            _ => Consistency::Quorum,
        }
    }

    /// The level of a call on `key` for which `drawn` was drawn: on some keys all calls are to take effect in one order.
    /// Reads at ALL do no harm there, and bring owners up to date.
    #[must_use]
    pub fn level_on(&self, key: KeyId, action: Action, drawn: Consistency) -> Consistency {
        let is_linearizable = u32::from(key.0) * 100 < u32::from(self.keys) * u32::from(self.linearizable);
        match action {
            Action::Flush => drawn,
            Action::Read if drawn == Consistency::All => drawn,
            _ if is_linearizable => Consistency::Linearizable,
            _ => drawn,
        }
    }

    /// A random stream of its own for `purpose`: drawing from one does not shift another.
    #[must_use]
    pub fn stream(&self, purpose: &str) -> StdRng {
        stream(self.seed, purpose)
    }
}

/// None in two thirds of the runs. Kinds of runs choose their sizes later, so this draws for the largest cluster, and one of the first
/// three nodes is always among them.
fn draw_old_nodes(seed: u64) -> BTreeSet<usize> {
    let mut rng = stream(seed, "old nodes");
    let percent = match rng.random_range(0..12) {
        0 => 100,
        1..4 => 40,
        _ => return BTreeSet::new(),
    };
    let certain = rng.random_range(0..3);
    (0..MOST_NODES).filter(|node| *node == certain || rng.random_ratio(percent, 100)).collect()
}

/// Members change in most of the runs in which one may be missing, and each time something else comes on top.
fn draw_changes(seed: u64, can_spare_one: bool) -> Vec<FaultKind> {
    let on_top = [DieJoining, TwoAtOnce, LongSplit].get(stream(seed, "changes").random_range(0..4));
    on_top.filter(|_| can_spare_one).map_or(Vec::new(), |kind| vec![LeaveAndJoin, *kind])
}

fn stream(seed: u64, purpose: &str) -> StdRng {
    StdRng::seed_from_u64(xxh3_64_with_seed(purpose.as_bytes(), seed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_draws_the_same_run_every_time_and_seeds_differ() {
        assert_eq!(Options::draw(1, Profile::Swarm), Options::draw(1, Profile::Swarm));
        assert_ne!(Options::draw(1, Profile::Swarm), Options::draw(2, Profile::Swarm));
    }

    #[test]
    fn every_run_is_within_what_was_promised() {
        for seed in 0..500 {
            let ci = Options::draw(seed, Profile::Ci);
            assert!((3..=7).contains(&ci.nodes) && ci.replicas == 3);
            let swarm = Options::draw(seed, Profile::Swarm);
            assert!((3..=9).contains(&swarm.nodes) && swarm.replicas <= swarm.nodes);
            let members = Options::draw(seed, Profile::Members);
            assert!(members.nodes >= members.replicas + 2, "two can leave");
            for options in [ci, swarm, members] {
                assert!(options.operations >= 500 && options.faults.len() >= 4);
                assert!(options.mix.writes + options.mix.deletes + options.mix.touches <= 100);
                assert_eq!(options.skews.len(), options.nodes);
                let printed = serde_json::to_string(&options).unwrap();
                let back: Options = serde_json::from_str(&printed).unwrap();
                assert_eq!(serde_json::to_string(&back).unwrap(), printed);
            }
        }
    }

    #[test]
    fn on_some_keys_of_some_runs_all_calls_are_linearizable() {
        let runs: Vec<Options> = (1..=40).map(|seed| Options::draw(seed, Profile::Ci)).collect();
        let ordered = |run: &&Options| {
            run.level_on(KeyId(0), Action::Delete, Consistency::One) == Consistency::Linearizable
        };
        assert!((10..=30).contains(&runs.iter().filter(ordered).count()));
        for run in runs {
            let last = KeyId(run.keys - 1);
            assert_eq!(run.level_on(last, Action::Delete, Consistency::One), Consistency::One);
            assert_eq!(run.level_on(KeyId(0), Action::Flush, Consistency::All), Consistency::All);
        }
    }

    #[test]
    fn every_way_to_reach_the_cluster_is_drawn_by_some_seed_of_a_short_list() {
        let drawn: Vec<Access> = (1..=40).map(|seed| Options::draw(seed, Profile::Ci).access).collect();
        for access in [Access::Contact, Access::Routed, Access::Hedged] {
            let share = drawn.iter().filter(|drawn| **drawn == access).count();
            assert!(share >= 5, "{access:?} in {share} of 40");
        }
    }

    #[test]
    fn a_third_of_the_runs_of_every_kind_has_old_nodes() {
        for first in [0, HOT_SEEDS.start, FIRST_ATOMIC_SEED, TRANSFER_SEEDS.start, FULL_SEEDS.start] {
            let runs = (first..first + 300).map(|seed| Options::draw(seed, Profile::Ci));
            let count = runs.filter(|run| run.old_nodes.iter().any(|node| *node < run.nodes)).count();
            assert!((70..=130).contains(&count), "{count} of 300 from seed {first} on");
        }
    }

    #[test]
    fn every_kind_of_fault_is_drawn_by_some_seed_of_a_short_list() {
        let drawn: BTreeSet<FaultKind> =
            (1..=40).flat_map(|seed| Options::draw(seed, Profile::Ci).faults).collect();
        assert_eq!(drawn.len(), FaultKind::ALL.len());
    }
}
