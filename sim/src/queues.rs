//! The preset `queues`: consumer groups, blocked clients and subscribers. One run in three has `redeliver_pops`.

#[cfg(madsim)]
pub use crate::launch::run_queues as run;
