//! Runs of one's own: what clients call for, what breaks and when, and what must hold in the end.
//!
//! `sim/examples/one_writer.rs` shows one. A scenario is a value; what it leaves open is drawn from its seed.
//!
//! Each file in `sim/examples/` runs the seeds that it is given: `cargo run -p shoal-sim --example one_writer 7 --timeline
//! seven.html`. `judges` adds promises, pure functions over the evidence; `one_writer.rs` has one.

use crate::{content::KeyId, fault::Fault, history::Action, invariants::Invariant, options::Options};
use shoal_proto::types::Consistency;

/// One call of a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Call {
    /// Of which key.
    pub key: KeyId,
    /// For what.
    pub action: Action,
    /// At which level.
    pub level: Consistency,
    /// About how many bytes to write.
    pub bytes: usize,
}

/// What the client of this number calls for in this turn, counted from 0; `None` when it is done.
pub type Calls = fn(client: u16, turn: u32) -> Option<Call>;

/// A run.
#[derive(Debug, Clone)]
pub struct Scenario {
    /// Its cluster, and all that nothing else says.
    pub options: Options,
    /// What clients call for; otherwise that is drawn.
    pub calls: Option<Calls>,
    /// What breaks, one after the other from the beginning; otherwise that is drawn. Steps that write or read do so with
    /// the first key.
    pub script: Option<Vec<Fault>>,
    /// What must hold beyond what always must.
    pub judges: Vec<Invariant>,
}

impl Scenario {
    /// The run that `options` describe.
    #[must_use]
    pub fn drawn(options: Options) -> Self {
        Self { options, calls: None, script: None, judges: Vec::new() }
    }
}

#[cfg(madsim)]
pub use simulated::main;

#[cfg(not(madsim))]
pub use crate::runner::scenario_main as main;

#[cfg(madsim)]
mod simulated {
    use super::Scenario;
    use crate::{ending, launch, plan::Plan};
    use std::{env, path::PathBuf, process::ExitCode};

    /// The whole `main` of an example: built plainly it builds itself for the simulator, and has that make the runs whose
    /// seeds it is given.
    pub fn main(draw: fn(u64) -> Scenario) -> ExitCode {
        let mut words = env::args().skip(1);
        let seed = words.next().and_then(|seed| seed.parse().ok()).unwrap_or(1);
        let page = words.next().map(PathBuf::from);
        let ended = launch::drive(Plan::of_scenario(draw(seed)), || ());
        ending::tell_all(&ended, page.as_deref(), "the scenario again with this seed")
    }
}
