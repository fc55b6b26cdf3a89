//! Builds the simulation and runs it, one process per seed.

mod batch;
mod build;
mod mutants;
mod pairs;
mod process;
mod scenario;
mod shrink;
mod shrinking;
mod summary;
mod totals;

pub use batch::{Batch, Mismatch, Plan};
pub use build::{Simulation, build, cargo};
pub use mutants::{Catch, MUTANTS, Mutant, Trial, all_mutants, catch_all, mutant_names, try_scripts};
pub use process::{Failure, Seed};
pub use scenario::scenario_main;
pub use shrink::shrink;
pub use totals::Totals;
