//! Draws a cluster, loads and faults, each from a random stream of its own.

use super::{AnyFault, Episode, Load, Names, Part, Plan, pick, why_senseless};
use crate::{
    flash,
    options::{FLASH_MEMORY, Options},
    regions::Region,
    skew::Skew,
};
use rand::{RngExt as _, rngs::StdRng};
use std::{mem, time::Duration};

pub(super) const EVICTING: &[&str] = &["wtinylfu", "s3fifo", "lru", "lfu", "allkeys-random"];
pub(super) const VOLATILE: &[&str] = &[
    "volatile-wtinylfu",
    "volatile-s3fifo",
    "volatile-lru",
    "volatile-lfu",
    "volatile-random",
    "volatile-ttl",
];

impl Plan {
    pub(super) fn mixed(drawn: Options) -> Self {
        let [cluster, loads, faults] = &mut ["cluster", "loads", "episodes"].map(|it| drawn.stream(it));
        // Whoever names the faults on the command line wants no others.
        let has_episodes = drawn.faults == Options::draw(drawn.seed, drawn.profile).faults;
        let mut plan = Self::new(drawn, &[]);
        let kinds = mem::take(&mut plan.options.faults);
        plan.draw_cluster(cluster);
        while plan.loads.iter().all(|load| [Load::Cache, Load::Flushes].contains(load)) {
            for load in Load::ALL {
                // Few clusters have regions, or a policy that spares queues.
                let thirds = if *load == Load::Travellers || (*load == Load::Queues && plan.spares(false)) {
                    2
                } else {
                    1
                };
                if loads.random_ratio(thirds, 3) && plan.admits(Part::Load(*load)) {
                    plan.loads.insert(*load);
                }
            }
        }
        plan.loads.extend(plan.has(Load::HotKeys).then_some(Load::Registers));
        plan.options.faults =
            kinds.into_iter().filter(|kind| plan.admits(Part::Fault(AnyFault::Steps(*kind)))).collect();
        plan.draw_episodes(pick(faults, &[0, 1, 1, 2]) * usize::from(has_episodes), Episode::ALL, faults);
        plan
    }

    fn admits(&self, part: Part) -> bool {
        !Part::all().any(|other| why_senseless(part, other).is_some() && self.has_part(other))
    }

    pub(super) fn draw_episodes(&mut self, count: usize, among: &[Episode], rng: &mut StdRng) {
        let among = Vec::from_iter(
            among.iter().copied().filter(|it| self.admits(Part::Fault(AnyFault::Episode(*it)))),
        );
        self.episodes = (0..count).map(|_| pick(rng, &among)).collect();
    }

    fn draw_cluster(&mut self, rng: &mut StdRng) {
        let Self { options, shape, .. } = self;
        options.replicas = pick(rng, &[1, 3, 3, 3, 3, 3, 3, 3, 3, 5]);
        options.nodes =
            pick(rng, &[3, 3, 4, 4, 5]).max(options.replicas + usize::from(rng.random_ratio(1, 3)));
        options.skews = Skew::draw_all(options.nodes, rng);
        shape.gateways = usize::from(rng.random_ratio(1, 4));
        shape.megabits = rng.random_ratio(1, 5).then(|| pick(rng, &[20, 50, 100]));
        shape.redelivers = rng.random_ratio(1, 5);
        if rng.random_ratio(1, 6) {
            shape.regions = vec![Region::default(); 2];
        }
        if rng.random() {
            options.skews.fill(Skew::default());
        } else if !shape.regions.is_empty() {
            // Regions do not agree on a time, so their clocks have to be about right.
            options
                .skews
                .iter_mut()
                .for_each(|it| *it = Skew { offset_ms: it.offset_ms % 200, drift_ppm: 0 });
        }
        if options.replicas == 1 {
            options.mix.at_two = 0;
        } else if rng.random_ratio(2, 3) {
            self.draw_membership(rng);
            self.shape.founders_join = self.shape.grace.is_some();
        }
        match rng.random_range(0..8) {
            0..3 => {}
            3 => {
                (self.shape.flash, self.options.memory) =
                    (flash::Plan::of(rng.random_range(flash::SEEDS)), FLASH_MEMORY)
            }
            _ => self.draw_small_memory(rng),
        }
        self.shape.orders_by_slot = rng.random_ratio(1, 3);
    }

    pub(super) fn draw_small_memory(&mut self, rng: &mut StdRng) {
        (self.options.memory, self.options.mix.large) = (rng.random_range(512..=768) << 10, 0);
        let policies = pick(rng, &[EVICTING, EVICTING, VOLATILE, &["noeviction"]]);
        self.shape.policy = Some(pick(rng, policies));
    }

    pub(super) fn draw_membership(&mut self, rng: &mut StdRng) {
        let shape = &mut self.shape;
        shape.names = pick(rng, &[Names::Short, Names::Long, Names::Addresses]);
        (shape.has_uneven_capacities, shape.loses_fragments) = (rng.random_ratio(1, 3), rng.random());
        if !self.options.draws_defaults() {
            shape.grace = Some(Duration::from_secs(pick(rng, &[4, 10])));
            shape.accept_loss = rng.random_ratio(1, 3);
        }
    }
}
