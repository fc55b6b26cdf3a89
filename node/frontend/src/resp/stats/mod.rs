//! Measures commands for monitoring tools.
//!
//! A node begins at the first `INFO commandstats` or `all`, `LATENCY HISTOGRAM`, `COMMANDLOG` or `CONFIG RESETSTAT`. Durations
//! include waiting for other nodes and for commands that arrived together.

pub(super) mod command_stats;
pub(super) mod dotnet;
pub(super) mod logging;
pub(super) mod order_waits;
pub(super) mod refusals;
pub(super) mod since_reset;
