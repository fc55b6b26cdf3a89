//! Measures commands for monitoring tools.

pub(super) mod command_log;
pub(super) mod command_stats;
pub(super) mod since_reset;
pub(super) mod slow_log;
