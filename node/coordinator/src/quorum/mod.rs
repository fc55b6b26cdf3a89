//! Plain reads and writes, as in Dynamo: a key has N owners, a write waits for W of them, and a read for R.
//!
//! ```text
//! request -> local: this node's copy is enough
//!         -> batch -> read or write: whom to ask, and when it is enough -> links -> owners
//!                                                       an owner fails -> delivery -> hints
//! ```
//!
//! - `read` and `write` are the two state machines. `plan` and `goal` name owners and quorums, and `backoff` says when a request
//!   tries again. All but `backoff` are pure.
//! - `batch` is their one driver. It also drives [read repair](crate::read_repair), which is a write within a read.
//! - `first_owner` says whom a read asks first.
//! - `local` serves a request that waits for no other node, and `gathered` sends such writes on.
//! - `delivery` takes a write to one owner where a batch cannot, or leaves a hint for it.

mod backoff;
pub(crate) mod batch;
pub(crate) mod delivery;
mod first_owner;
mod gathered;
mod goal;
mod local;
pub(crate) mod mutants;
pub(crate) mod plan;
pub(crate) mod read;
pub(crate) mod write;

pub use crate::hinted_handoff::Hints;
pub(crate) use crate::read_repair::samples::Samples;
pub use batch::{Batch, Ending, Job, Kind, TraceEvent};
pub(super) use batch::{Found, StoppingLeader, Written};
pub(super) use delivery::{Deliveries, is_late};
pub(super) use first_owner::{EditedSlots, read_first_by};
pub use goal::Goal;
pub use local::{Located, OwnReads};
pub use plan::Plan;
pub(super) use read::{Floor, comparable};
pub(super) use write::WriteOutcome;

use shoal_proto::types::{Entry, Tag, Version};

/// Some of the holders of a vnode: a bit for each, by its place among [them](shoal_membership::ClusterView::holders). The owners
/// that reads ask come first.
pub(crate) type Places = u32;

/// The first `count` places.
pub(crate) fn first_places(count: usize) -> Places {
    (1 << count) - 1
}

/// The places among `holders` of those that are `chosen`.
#[inline]
pub(crate) fn places_of(holders: &[u16], chosen: impl Fn(u16) -> bool) -> Places {
    holders
        .iter()
        .enumerate()
        .fold(0, |places, (place, holder)| places | Places::from(chosen(*holder)) << place)
}

/// Each of `places`, in order.
#[inline]
pub(crate) fn each_place(mut places: Places) -> impl Iterator<Item = usize> {
    std::iter::from_fn(move || {
        let place = (places != 0).then(|| places.trailing_zeros() as usize)?;
        places &= places - 1;
        Some(place)
    })
}

/// No version is above this one, so an owner that is told it is known sends no value.
fn above_all() -> Version {
    Entry::tombstone(Tag::from_bits(u64::MAX).unwrap_or(Tag::FIRST)).rank()
}
