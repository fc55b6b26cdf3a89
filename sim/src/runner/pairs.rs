//! Which parts of the simulation have never met in a run.

use super::Batch;
use crate::{
    options::Options,
    plan::{Part, Plan, why_senseless},
};

impl Batch {
    /// The pairs of a cluster's trait, a load and a fault that make sense, and that no run has tried. Two loads are a pair too. A fault
    /// counts where it was injected.
    #[must_use]
    pub fn untried_pairs(&self) -> Vec<String> {
        let runs = self.reports.iter().map(|report| {
            let plan = Plan::of(Options::draw(report.options.seed, report.options.profile));
            Vec::from_iter(Part::all().filter(|part| {
                plan.has_part(*part)
                    && (matches!(part, Part::Cluster(_) | Part::Load(_))
                        || report.faults.contains_key(&part.to_string()))
            }))
        });
        untried(&Vec::from_iter(runs))
    }
}

fn untried(runs: &[Vec<Part>]) -> Vec<String> {
    let pairs = Part::all().flat_map(|one| Part::all().map(move |other| (one, other)));
    let untried = pairs.filter(|(one, other)| {
        one < other
            && matches!(one, Part::Cluster(_) | Part::Load(_))
            && !matches!(other, Part::Cluster(_))
            && why_senseless(*one, *other).is_none()
            && !runs.iter().any(|run| run.contains(one) && run.contains(other))
    });
    untried.map(|(one, other)| format!("{one} + {other}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{features::Workload::Mixed, options::Profile};

    #[test]
    fn mixed_runs_draw_every_pair_that_makes_sense() {
        let plans = (1..=6_000).map(|seed| Plan::of(Options::draw(Mixed.run(seed), Profile::Ci)));
        let runs =
            Vec::from_iter(plans.map(|plan| Vec::from_iter(Part::all().filter(|it| plan.has_part(*it)))));
        assert_eq!(untried(&runs), [""; 0]);
        assert!(untried(&runs[..10]).len() > 100);
    }
}
