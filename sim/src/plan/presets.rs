//! The plans that `--workload` names, and those of scripts. A preset narrows the draws, so that its runs meet one kind of trouble often.

use super::{
    Episode::{self, *},
    Load, Plan, Trait,
    mixed::{EVICTING, VOLATILE},
    pick,
};
use crate::{
    fault::FaultKind,
    features::Workload,
    options::{FLASH_MEMORY, Options},
    regions::{self, Region},
    scenario::Scenario,
    scripts::{self, Play, Script, atomic::Move, calm, leases},
    skew::Skew,
};
use rand::{RngExt as _, rngs::StdRng};
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);

impl Plan {
    /// The run whose number `drawn` has.
    pub(crate) fn of(drawn: Options) -> Self {
        Self::draw(drawn.workload(), drawn)
    }

    /// The run of `workload` with the seed of `drawn`.
    pub(crate) fn draw(workload: Workload, drawn: Options) -> Self {
        let rng = &mut drawn.stream("preset");
        let mut plan = match workload {
            Workload::Mixed => Self::mixed(drawn),
            Workload::Plain | Workload::Hot => Self::of_scenario(Scenario::drawn(drawn)),
            Workload::Atomic | Workload::Transfers => Self::new(drawn, &[]).with_moves(Vec::new()),
            Workload::Queues => Self::queues(drawn, rng),
            Workload::Regions => Self::of_regions(regions::Plan::draw(drawn.seed), drawn),
            Workload::Full => Self::full(drawn, rng),
            Workload::Room => Self::room(drawn, rng),
            Workload::Fleet => Self::fleet(drawn, rng),
            Workload::Churn => Self::churn(drawn, rng),
        };
        if plan.shape.flash.is_some() {
            plan.options.memory = FLASH_MEMORY;
            // A read of flash may take half of the default timeout.
            plan.options.request_timeout = plan.options.request_timeout.max(SECOND);
        }
        if plan.options.draws_defaults() || workload == Workload::Queues {
            plan.options = plan.options.with_defaults();
        }
        plan
    }

    pub(crate) fn of_script(script: &Script, seed: u64) -> Self {
        let plan = Self::of_scenario(script.scenario(seed));
        match script.play {
            Play::Steps(_) => plan,
            Play::Moves(moves) => plan.with_moves(moves().concat()),
            Play::Loads(moves) => plan.clone().with_loaders(moves(&mut plan.options.stream("loads"))),
            Play::Regions(_) => {
                Self::of_regions(scripts::regions::plan(script).expect("it has regions"), plan.options)
            }
            Play::Episode(episode) => Self::of_episode(episode, plan.options),
        }
    }

    /// With atomic operations in the place of plain calls.
    pub(crate) fn with_moves(mut self, moves: Vec<Move>) -> Self {
        let transfers = self.options.workload() == Workload::Transfers
            || moves.iter().any(|it| matches!(it, Move::Call(..)));
        (self.loads, self.script.atomic) =
            ([if transfers { Load::Transfers } else { Load::Atomic }].into(), moves);
        if self.options.has_second_region() {
            self.shape.regions = vec![Region::default(); 2];
        }
        self
    }

    pub(crate) fn with_loaders(mut self, moves: Vec<leases::Move>) -> Self {
        (self.loads, self.script.loaders, self.script.faults) =
            ([Load::Loaders].into(), Some(moves), Some(Vec::new()));
        self
    }

    pub(crate) fn of_regions(regions::Plan { regions, nodes, steps }: regions::Plan, drawn: Options) -> Self {
        let mut plan = Self::quiet(drawn, nodes, &[Load::Travellers]);
        plan.options = Options { vnodes: 4, gossip_interval: SECOND, memory: 8 << 20, ..plan.options };
        // Scripts can foresee what this policy evicts.
        (plan.shape.policy, plan.shape.regions, plan.script.regions) = (Some("lru"), regions, Some(steps));
        plan
    }

    /// A cluster with right clocks and a quick network, which only episodes disturb.
    fn quiet(drawn: Options, nodes: usize, loads: &[Load]) -> Self {
        let options = Options {
            nodes,
            old_nodes: drawn.old_nodes.clone(),
            vnodes: 16,
            skews: vec![Skew::default(); nodes],
            gossip_interval: SECOND / 2,
            settle_step: SECOND,
            rebuild_patience: 15 * SECOND,
            ..calm(drawn)
        };
        Self::new(options, loads)
    }

    fn of_episode(episode: Episode, drawn: Options) -> Self {
        let load = if episode == DeathAfterPop { Load::Queues } else { Load::Sessions };
        // With so many vnodes, any pair is a quorum of some.
        let (nodes, vnodes) = if episode == SplitPair { (5, 32) } else { (3, 4) };
        let mut plan = Self { episodes: vec![episode], ..Self::quiet(drawn, nodes, &[load]) };
        (plan.options.vnodes, plan.options.memory) = (vnodes, 768 << 10);
        let evicts = [DeathOfTheReader, LateRefetch, ListingDuringRefetch].contains(&episode);
        plan.shape.policy = Some(if evicts { "lru" } else { "noeviction" });
        (plan.shape.grace, plan.shape.accept_loss, plan.shape.redelivers) = (Some(3 * SECOND), true, true);
        if episode == Laggard {
            let nodes = if plan.options.seed.is_multiple_of(2) { 5 } else { 3 };
            let skews = vec![Skew::default(); nodes];
            plan.options = Options { nodes, replicas: nodes, skews, ..plan.options }.with_defaults();
            (plan.shape.policy, plan.shape.grace, plan.shape.accept_loss) =
                (Some("volatile-lru"), None, false);
        }
        if episode == CacheAside {
            // Other clients would keep a home from serving its keys alone.
            plan.loads.clear();
            plan.options = Options { old_nodes: [].into(), hint_window: 600 * SECOND, ..plan.options };
            (plan.shape.policy, plan.shape.grace, plan.shape.accept_loss) =
                (Some("volatile-lru"), None, false);
        }
        plan
    }

    fn queues(drawn: Options, rng: &mut StdRng) -> Self {
        let mut plan = Self::quiet(drawn.clone(), drawn.nodes, &[Load::Queues]);
        (plan.options.clients, plan.options.fault_gap) = (2, SECOND);
        if rng.random_ratio(1, 3) {
            (plan.shape.redelivers, plan.episodes) = (true, vec![BriefOutage; 3]);
        } else {
            plan.options.faults = drawn.faults.into_iter().chain([FaultKind::Repeat]).collect();
        }
        plan
    }

    fn full(drawn: Options, rng: &mut StdRng) -> Self {
        if drawn.stream("cluster client").random_ratio(1, 20) {
            return Self::of_episode(CacheAside, drawn);
        }
        let nodes = pick(rng, &[3, 3, 3, 3, 3, 3, 4, 4, 5]);
        let mut plan = Self::quiet(drawn, nodes, &[Load::Sessions]);
        plan.options.replicas = if nodes == 5 { pick(rng, &[3, 3, 5]) } else { 3 };
        plan.options.vnodes = if nodes == 3 { 4 } else { 8 };
        plan.draw_windows(2, rng);
        plan.draw_small_memory(rng);
        let mut among = vec![Outage, OutagesInTurn, RestartWhenFull, ChangeOfCopies, Refetch, Forgetting];
        among.extend([SoleCopies; 3]);
        among.extend(plan.has_trait(Trait::SpareNodes).then_some(LeaveWhenFull));
        among.extend(plan.spares(false).then_some(UnevenMemory));
        plan.draw_episodes(pick(rng, &[1, 2]), &among, rng);
        plan
    }

    fn room(drawn: Options, rng: &mut StdRng) -> Self {
        let (nodes, replicas) = pick(rng, &[(2, 2), (2, 2), (3, 2), (3, 3), (3, 3), (3, 3), (4, 3), (5, 3)]);
        let mut plan = Self::quiet(drawn, nodes, &[Load::Residents]);
        let (zones, memory) = (pick(rng, &[1, 1, 3]), 768 << 10);
        // A release before the rule does not keep it.
        let old_nodes = [].into();
        plan.options =
            Options { replicas, zones, memory, old_nodes, request_timeout: SECOND, ..plan.options };
        plan.options.weather.latency_max_ms = pick(rng, &[2, 2, 10]);
        plan.draw_windows(600, rng);
        (plan.shape.policy, plan.shape.has_room_again) = (Some(pick(rng, EVICTING)), true);
        plan.shape.has_uneven_capacities = rng.random_ratio(1, 4);
        let among =
            [GatewayStarts, GatewayApart, Throttle, Absence, Absence, Roll, OrderlyChange, OrderlyChange];
        plan.draw_episodes(pick(rng, &[1, 2]), &among, rng);
        plan
    }

    /// Machines come and go, and nobody types a command. The first seed grows a cluster from 10 nodes to 100, and has it lose a zone.
    fn fleet(drawn: Options, rng: &mut StdRng) -> Self {
        let is_large = drawn.seed == Workload::Fleet.run(0);
        let mut plan =
            Self::quiet(drawn, if is_large { 10 } else { pick(rng, &[3, 4, 5, 5, 5, 6]) }, &[Load::Sessions]);
        (plan.options.zones, plan.options.memory) = (pick(rng, &[1, 3]), 1 << 20);
        plan.draw_windows(2, rng);
        (plan.shape.grace, plan.shape.accept_loss) = (Some(SECOND * pick(rng, &[3, 8])), true);
        plan.shape.policy = Some(pick(rng, VOLATILE));
        plan.loads.extend((!is_large && rng.random_ratio(1, 4)).then_some(Load::Cache));
        plan.draw_episodes(pick(rng, &[1, 2]), &[Change, Deaths, LostZone, DeadPair, SplitPair], rng);
        if is_large {
            plan.options = Options { zones: 3, vnodes: 128, old_nodes: [].into(), ..plan.options };
            plan.episodes = vec![Growth, LostZone];
        }
        plan
    }

    fn churn(drawn: Options, rng: &mut StdRng) -> Self {
        let rare =
            [Deaths, Restarts, CrashLoop, Undialable, Rollback, Clones, Neighbours, Blackout, Standstill];
        let among = [&[Change; 4][..], &[Split; 2], &rare].concat();
        let episodes = Vec::from_iter((0..pick(rng, &[1, 1, 1, 2])).map(|_| pick(rng, &among)));
        // A minority holds a quorum only among five or more. Other episodes are cheaper with fewer.
        let needs_many = episodes.iter().any(|it| [Change, Split, Deaths].contains(it));
        let nodes = pick(rng, if needs_many { &[3, 4, 5, 5, 5, 6] } else { &[3, 3, 4] });
        let mut plan = Self { episodes, ..Self::quiet(drawn, nodes, &[]) };
        let (zones, rebuild_patience) = (pick(rng, &[1, 2, 3, 3]), 8 * SECOND);
        plan.options = Options {
            zones,
            rebuild_patience,
            request_timeout: SECOND,
            old_nodes: [].into(),
            ..plan.options
        };
        plan.options.settle_step *= if plan.episodes.contains(&Rollback) { 1 } else { 5 };
        plan.draw_windows(5, rng);
        plan.draw_membership(rng);
        let shape = &mut plan.shape;
        shape.late = if rng.random_ratio(1, 5) { rng.random_range(1..=(nodes - 1) / 2) } else { 0 };
        // Without `--join`, a first member that is later than the grace has lost its seat.
        shape.founders_join = rng.random() || (shape.late > 0 && shape.grace.is_some());
        // Requests spread ring records, and would hide that nothing else does.
        plan.loads
            .extend((!rng.random_ratio(1, if shape.late > 0 { 2 } else { 8 })).then_some(Load::Sessions));
        plan
    }

    /// In some runs nodes keep no hints, or leave an absent member behind after so many `seconds`.
    fn draw_windows(&mut self, seconds: u32, rng: &mut StdRng) {
        self.options.hint_window = SECOND * pick(rng, &[0, 600]);
        self.options.forget_after = SECOND * pick(rng, &[seconds, seconds, 600]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::Profile;

    #[test]
    fn most_runs_change_no_timeout_or_threshold() {
        use Workload::*;
        for workload in [Mixed, Plain, Hot, Atomic, Transfers, Queues, Regions, Full, Room, Churn] {
            let plans =
                (1..=40).map(|seed| Plan::draw(workload, Options::draw(workload.run(seed), Profile::Ci)));
            assert!(plans.filter(|plan| plan.has_trait(Trait::Defaults)).count() > 20, "{workload}");
        }
    }
}
