use clap::{Args, Parser, Subcommand};
use shoal_sim::{
    fault::FaultKind,
    flash,
    options::{
        Cut, FIRST_ATOMIC_SEED, FLEET_SEEDS, FULL_SEEDS, HOT_SEEDS, Profile, REGION_SEEDS, TRANSFER_SEEDS,
    },
    runner::{Plan, Seed, mutant_names},
    scripts,
};
use std::{ops::RangeInclusive, path::PathBuf};

#[derive(Parser)]
#[command(name = "shoal-sim", about = "Seeded fault-injection simulation of whole Shoal clusters")]
pub(super) struct Arguments {
    #[command(subcommand)]
    pub(super) command: Subcommands,
}

#[derive(Subcommand)]
pub(super) enum Subcommands {
    /// Compile the simulation, as every other command does first.
    Build,
    /// Run many seeds and check what they promise.
    Run {
        /// Seeds, both ends included. `atomic:1..40`, `transfers:1..40`, `hot:1..40`, `flash:1..40`, `full:1..40`, `fleet:1..40` and `regions:1..40` count within a workload.
        #[arg(long, default_value = "1..40", value_parser = parse_seeds)]
        seeds: RangeInclusive<u64>,
        #[command(flatten)]
        manner: Manner,
        /// Print the sums as JSON.
        #[arg(long)]
        json: bool,
    },
    /// Run new seeds for a while.
    Soak {
        /// For how long.
        #[arg(long)]
        minutes: u64,
        /// The first seed; the others follow it.
        #[arg(long, default_value_t = 1_000_000)]
        first: u64,
        #[command(flatten)]
        manner: Manner,
        /// Print the sums as JSON.
        #[arg(long)]
        json: bool,
    },
    /// Run one seed again, with its log on standard error (see RUST_LOG).
    Replay {
        #[command(flatten)]
        which: Which,
        /// Write the run as a page to look at.
        #[arg(long)]
        timeline: Option<PathBuf>,
    },
    /// Make a failing seed smaller, and print the command that repeats the smallest run found.
    Shrink {
        #[command(flatten)]
        which: Which,
    },
    /// Run scripts with several seeds, without deliberate bugs and with each that they are to catch.
    Scripts {
        /// Seeds, both ends included.
        #[arg(long, default_value = "1..5", value_parser = parse_seeds)]
        seeds: RangeInclusive<u64>,
        /// Processes at a time.
        #[arg(long, default_value_t = 2)]
        jobs: usize,
        /// Only these.
        #[arg(long, value_delimiter = ',', value_parser = script_names())]
        only: Vec<String>,
    },
    /// Check that every deliberate bug is caught.
    Mutants {
        /// Processes at a time.
        #[arg(long, default_value_t = 2)]
        jobs: usize,
        /// How options are drawn: ci, swarm or members.
        #[arg(long, default_value_t = Profile::Ci)]
        profile: Profile,
        /// Only these.
        #[arg(long, value_delimiter = ',', value_parser = mutant_names())]
        only: Vec<String>,
    },
}

/// How runs are made.
#[derive(Args)]
pub(super) struct Manner {
    /// Processes at a time.
    #[arg(long, default_value_t = 2)]
    jobs: usize,
    /// Switch on a deliberate bug.
    #[arg(long, value_parser = mutant_names())]
    mutant: Option<String>,
    /// How options are drawn: ci, swarm or members.
    #[arg(long, default_value_t = Profile::Swarm)]
    profile: Profile,
}

impl Manner {
    pub(super) fn plan(&self, seeds: RangeInclusive<u64>) -> Plan {
        Plan { seeds, profile: self.profile, mutant: self.mutant.clone(), jobs: self.jobs }
    }
}

/// One run.
#[derive(Args)]
pub(super) struct Which {
    /// The seed.
    seed: u64,
    /// Switch on a deliberate bug.
    #[arg(long, value_parser = mutant_names())]
    mutant: Option<String>,
    /// How options are drawn: ci, swarm or members.
    #[arg(long, default_value_t = Profile::Swarm)]
    profile: Profile,
    /// Only so many calls.
    #[arg(long)]
    operations: Option<u32>,
    /// Only so many clients.
    #[arg(long)]
    clients: Option<u16>,
    /// Only so many keys.
    #[arg(long)]
    keys: Option<u16>,
    /// Only these of the faults, separated by commas; the empty text is none.
    #[arg(long, value_parser = parse_faults)]
    faults: Option<Faults>,
}

impl Which {
    pub(super) fn seed(self) -> Seed {
        let Self { seed, mutant, profile, operations, clients, keys, faults } = self;
        let faults = faults.map(|Faults(kinds)| kinds.into_iter().collect());
        Seed { seed, profile, mutant, cut: Cut { operations, clients, faults, keys } }
    }
}

/// In one argument.
#[derive(Debug, Clone)]
struct Faults(Vec<FaultKind>);

fn parse_faults(text: &str) -> Result<Faults, String> {
    text.split(',').filter(|name| !name.is_empty()).map(str::parse).collect::<Result<_, _>>().map(Faults)
}

fn script_names() -> Vec<&'static str> {
    scripts::all().map(|script| script.name).collect()
}

fn parse_seeds(text: &str) -> Result<RangeInclusive<u64>, String> {
    let (workload, text) = match text.split_once(':') {
        None => (0..=u64::MAX, text),
        Some(("hot", text)) => (HOT_SEEDS.start..=HOT_SEEDS.end - 1, text),
        Some(("flash", text)) => (flash::SEEDS.start..=flash::SEEDS.end - 1, text),
        Some(("atomic", text)) => (FIRST_ATOMIC_SEED..=TRANSFER_SEEDS.start - 1, text),
        Some(("transfers", text)) => (TRANSFER_SEEDS.start..=TRANSFER_SEEDS.end - 1, text),
        Some(("regions", text)) => (REGION_SEEDS.start..=REGION_SEEDS.end - 1, text),
        Some(("full", text)) => (FULL_SEEDS.start..=FLEET_SEEDS.start - 1, text),
        Some(("fleet", text)) => (FLEET_SEEDS.start..=FLEET_SEEDS.end - 1, text),
        Some((name, _)) => {
            return Err(format!(
                "unknown workload '{name}': expected atomic, transfers, hot, flash, full, fleet or regions"
            ));
        }
    };
    let parse = |number: &str| {
        let seed = number.parse().ok().and_then(|number| workload.start().checked_add(number));
        seed.filter(|seed| workload.contains(seed)).ok_or_else(|| format!("'{number}' is not a seed"))
    };
    let (first, last) = text.split_once("..").unwrap_or((text, text));
    let seeds = parse(first)?..=parse(last)?;
    if seeds.is_empty() { Err(format!("there are no seeds from {first} to {last}")) } else { Ok(seeds) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seeds_are_a_number_or_a_range_with_both_ends() {
        assert_eq!(parse_seeds("7"), Ok(7..=7));
        assert_eq!(parse_seeds("1..40"), Ok(1..=40));
        assert_eq!(parse_seeds("atomic:0..9"), Ok(10_000_000..=10_000_009));
        assert_eq!(parse_seeds("hot:7"), Ok(7_000_007..=7_000_007));
        assert_eq!(parse_seeds("regions:1..2"), Ok(30_000_001..=30_000_002));
        for bad in ["", "x", "1..", "4..3", "1...3", "cold:1", "hot:", "hot:1..1000000"] {
            assert!(parse_seeds(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn the_commands_that_are_printed_and_those_in_documents_are_understood() {
        const PREFIX: &str = "cargo sim ";
        let faults = Some([FaultKind::Restart, FaultKind::LateAcrossRestart].into());
        let cut = Cut { operations: Some(9), clients: Some(2), faults, keys: Some(1) };
        let printed =
            Seed { seed: 17, profile: Profile::Ci, mutant: Some(mutant_names()[0].to_owned()), cut }
                .replay_command();
        assert!(printed.starts_with(PREFIX), "{printed}");
        let lines = include_str!("../../../docs/TESTING.md").lines().chain([printed.as_str()]);
        let lines = lines.filter(|line| !line.contains('`'));
        let commands: Vec<&str> = lines.filter_map(|line| Some(line.split_once(PREFIX)?.1)).collect();
        assert!(commands.len() > 3, "{commands:?}");
        for command in commands {
            let words = command.split_whitespace().take_while(|word| *word != "#");
            if let Err(error) = Arguments::try_parse_from(["shoal-sim"].into_iter().chain(words)) {
                panic!("{PREFIX}{command}: {error}");
            }
        }
    }

    #[test]
    fn the_commands_are_well_formed() {
        <Arguments as clap::CommandFactory>::command().debug_assert();
    }
}
