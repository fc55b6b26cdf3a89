//! Runs in which the membership of a small cluster is in trouble, while Redis clients call at QUORUM through every node.
//!
//! `plan` draws the settings and one or two episodes, `world` plays them on real nodes, and `clients` makes the calls.
//! `docs/internals/TESTING.md` describes the episodes and the promises. `progress` and `honesty` judge one promise each. Values are judged
//! as those of [full nodes](crate::full) are.

#[cfg(madsim)]
mod clients;
#[cfg(any(madsim, test))]
mod honesty;
#[cfg(madsim)]
mod plan;
#[cfg(any(madsim, test))]
mod progress;
#[cfg(madsim)]
mod world;

#[cfg(madsim)]
pub(crate) use world::drive;
