//! A shard's part in [eviction](crate::eviction). These files work on its private fields.

pub(super) mod admission;
pub(super) mod copy_order;
mod doubts;
pub(super) mod edited;
mod hits;
mod locks;
mod losses;
mod recency;
mod records;
pub(super) mod refetch;
mod shedding;
