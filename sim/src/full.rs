//! The presets `full` and `fleet`: Redis clients keep sessions, sets and queues beside a cache that overflows memory, hints and the
//! room for tombstones.

#[cfg(madsim)]
pub use crate::launch::run_full as run;
