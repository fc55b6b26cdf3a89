//! Numbers the atomic operations of this coordinator.

use crate::{Coordinator, CoordinatorError};
use shoal_membership::ClusterView;
use shoal_proto::types::{OperationNumber, UnixMillis, WriterId};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Numbers the operations that begin at one time.
pub(crate) struct Numbering<'a> {
    coordinator: &'a Coordinator,
    view: &'a ClusterView,
    now: UnixMillis,
    /// A tag is unique within one start of a node. This hash of its name and generation tells starts apart.
    start: u64,
    /// The lower half of the last id, and its time.
    last: Option<(u64, UnixMillis)>,
}

impl Coordinator {
    pub(crate) fn numbering<'a>(&'a self, view: &'a ClusterView, now: UnixMillis) -> Numbering<'a> {
        let generation = view.nodes().get(view.me()).map_or(0, |me| me.generation);
        let start = xxh3_64_with_seed(view.me().as_str().as_bytes(), generation);
        Numbering { coordinator: self, view, now, start, last: None }
    }
}

impl Numbering<'_> {
    /// The upper half of every id that this start of the node makes.
    pub(crate) fn start(&self) -> u64 {
        self.start
    }

    /// Whether a client or another node has made the number. This node may renew only its own.
    pub(crate) fn is_foreign(&self, number: Option<OperationNumber>) -> bool {
        number.is_some_and(|number| (number.id >> 64) as u64 != self.start)
    }

    /// The number that a client has made, or else a new one.
    pub(crate) fn of(
        &mut self,
        made_by_client: Option<OperationNumber>,
    ) -> Result<OperationNumber, CoordinatorError> {
        let Self { coordinator, view, now, start, last } = *self;
        if let Some(number) = made_by_client {
            return coordinator.check_not_ahead(number.issued).map(|()| number);
        }
        // The ids of one tick count through the bits of its writer, so that all cores seldom write the clock.
        let (low, issued) = match last.filter(|(low, _)| (low + 1).trailing_zeros() < WriterId::BITS) {
            Some((low, issued)) => (low + 1, issued),
            None => {
                let tag = coordinator.tag_at(view, None, None, now.into())?;
                (tag.ticks() << WriterId::BITS, tag.millis())
            }
        };
        self.last = Some((low, issued));
        Ok(OperationNumber { id: u128::from(start) << 64 | u128::from(low), issued, is_repeat: false })
    }
}
