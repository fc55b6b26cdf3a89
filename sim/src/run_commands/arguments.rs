use clap::{Args, Parser, Subcommand};
use shoal_sim::{
    fault::FaultKind,
    features::{Features, Workload},
    options::{Cut, Profile},
    runner::{Plan, Seed, all_mutants},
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
    /// Runs gossip alone: `restarts SEED [NODES [WAVES [LOSS]]]` takes many nodes through three rolling restarts.
    Gossip {
        /// The scenario, the seed, and what the scenario takes.
        #[arg(required = true)]
        words: Vec<String>,
    },
    /// Run many seeds and check what they promise.
    Run {
        /// Seeds, both ends included.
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
        #[arg(long, default_value_t = 100_000)]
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
        /// Take only these steps, as `shrink` prints them.
        #[arg(long)]
        steps: Option<String>,
        /// Write the run as a page to look at.
        #[arg(long)]
        timeline: Option<PathBuf>,
    },
    /// Leave out calls and faults of a failing seed, and print the command that repeats the smallest run found.
    Shrink {
        #[command(flatten)]
        which: Which,
        /// Make at most so many runs.
        #[arg(long, default_value_t = Seed::SHRINK_RUNS)]
        runs: u32,
        /// Write the timeline of the smallest run here, instead of into the target folder.
        #[arg(long)]
        timeline: Option<PathBuf>,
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

fn mutant_names() -> Vec<&'static str> {
    all_mutants().map(|mutant| mutant.name).collect()
}

/// What runs have, whatever their seeds.
#[derive(Args)]
struct FeatureFlags {
    /// What runs draw from: mixed for everything, or plain, hot, atomic, transfers, queues, regions, full, room, fleet or churn.
    #[arg(long, default_value_t)]
    workload: Workload,
    /// Give nodes little memory, and disks that fail.
    #[arg(long)]
    flash: bool,
}

impl FeatureFlags {
    /// The number of the run. Without flags, a seed may be such a number already.
    fn run(&self, seed: u64) -> anyhow::Result<u64> {
        let features = self.workload.with_flash(self.flash);
        if features == Features::default() {
            Ok(seed)
        } else {
            features.run(seed).map_err(anyhow::Error::msg)
        }
    }
}

/// How runs are made.
#[derive(Args)]
pub(super) struct Manner {
    #[command(flatten)]
    features: FeatureFlags,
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
    pub(super) fn plan(&self, seeds: RangeInclusive<u64>) -> anyhow::Result<Plan> {
        let seeds = self.features.run(*seeds.start())?..=self.features.run(*seeds.end())?;
        Ok(Plan { seeds, profile: self.profile, mutant: self.mutant.clone(), jobs: self.jobs })
    }
}

/// One run.
#[derive(Args)]
pub(super) struct Which {
    /// The seed.
    seed: u64,
    #[command(flatten)]
    features: FeatureFlags,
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
    pub(super) fn seed(self) -> anyhow::Result<Seed> {
        let Self { seed, features, mutant, profile, operations, clients, keys, faults } = self;
        let faults = faults.map(|Faults(kinds)| kinds.into_iter().collect());
        Ok(Seed {
            seed: features.run(seed)?,
            profile,
            mutant,
            cut: Cut { operations, clients, faults, keys },
        })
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

/// A workload and a colon may stand before them, in the place of a flag.
fn parse_seeds(text: &str) -> Result<RangeInclusive<u64>, String> {
    let (flags, text) = match text.split_once(':') {
        None => (FeatureFlags { workload: Workload::Plain, flash: false }, text),
        Some(("flash", text)) => (FeatureFlags { workload: Workload::Plain, flash: true }, text),
        Some((name, text)) => (FeatureFlags { workload: name.parse()?, flash: false }, text),
    };
    let parse = |seed: &str| {
        let seed = seed.parse().map_err(|_| format!("'{seed}' is not a seed"))?;
        flags.run(seed).map_err(|error| error.to_string())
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
        let printed = Seed {
            seed: Workload::Atomic.run(17),
            profile: Profile::Ci,
            mutant: Some(mutant_names()[0].to_owned()),
            cut,
        }
        .replay_command();
        assert!(printed.starts_with(PREFIX), "{printed}");
        let lines = include_str!("../../../docs/internals/TESTING.md").lines().chain([printed.as_str()]);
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
