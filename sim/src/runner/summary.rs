//! A batch as people read it.

use super::Batch;
use crate::{features::label, invariants::availability::Share, report::FaultCount};
use comfy_table::{Table, presets::UTF8_BORDERS_ONLY};
use std::fmt;

/// So many of the pairs that were never tried are named.
const UNTRIED: usize = 40;

impl fmt::Display for Batch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let totals = self.totals();
        let share = |share: Share| format!("{:.1} % of {}", 100.0 * share.ratio(), share.whole);
        let mut table = Table::new();
        table.load_preset(UTF8_BORDERS_ONLY);
        let mut row = |name: &str, value: String| {
            table.add_row([name, &value]);
        };
        row("seeds", format!("{} reported of {}", totals.seeds, totals.asked));
        row("operations", totals.operations.to_string());
        row("QUORUM succeeded", share(totals.quorum));
        row("  within tolerance", share(totals.tolerated));
        row("reads that hit", share(totals.hits));
        row("writes superseded", share(totals.superseded));
        for (kind, FaultCount { injected, bit }) in &totals.faults {
            row(&format!("fault: {kind}"), format!("{injected} injected, {bit} met by operations"));
        }
        for (situation, count) in &totals.situations {
            row(&format!("sometimes: {situation}"), count.to_string());
        }
        let covering: Vec<String> = self.covering_seeds().into_iter().map(label).collect();
        row("seeds that meet as much", covering.join(", "));
        let untried = self.untried_pairs();
        row("pairs never tried", untried.len().to_string());
        untried.into_iter().take(UNTRIED).for_each(|pair| row("", pair));
        row("promises checked", format!("{}, {} broken", totals.checked, totals.violations));
        row("simulated", format!("{} s", totals.simulated_ms / 1_000));
        row("packets", totals.packets.to_string());
        if totals.cpu_ms > 0 {
            let per_second = |count: u64| count * 1_000 / totals.cpu_ms;
            let (operations, simulated) =
                (per_second(totals.operations), per_second(totals.simulated_ms) / 1_000);
            row(
                "per second of one core",
                format!("{operations} operations, {simulated} s simulated, of {} s", totals.cpu_ms / 1_000),
            );
        }
        let slowest: Vec<String> =
            totals.slowest.iter().map(|(seed, cpu_ms)| format!("{} ({cpu_ms} ms)", label(*seed))).collect();
        row("slowest seeds", slowest.join(", "));
        row("repeated", format!("{}, {} differed", totals.repeated, totals.differed));
        row("failed", totals.failed.to_string());

        for failure in &self.failures {
            writeln!(f, "{failure}\n")?;
        }
        for mismatch in &self.mismatches {
            let [first, second] = &mismatch.hashes;
            writeln!(
                f,
                "seed {} differed between two processes: {first}, {second}",
                label(mismatch.seed.seed)
            )?;
            writeln!(f, "  replay:  {}\n", mismatch.seed.replay_command())?;
        }
        write!(f, "{table}")
    }
}
