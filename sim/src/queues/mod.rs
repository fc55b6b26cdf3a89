//! Runs of consumer groups, blocked clients and subscribers. They use the cluster as any [application](crate::Simulation) does.
//!
//! `clients` makes the calls, and `promises` judges their answers. Two runs of three have drawn faults. The others have
//! `redeliver_pops`, whose promise holds for one fault at a time.

#[cfg(madsim)]
mod clients;
#[cfg(any(madsim, test))]
mod promises;

#[cfg(madsim)]
pub use clients::run;
#[cfg(madsim)]
pub(crate) use clients::{drive, drive_script};
