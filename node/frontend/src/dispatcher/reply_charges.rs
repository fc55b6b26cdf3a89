//! Charges a caller of gRPC, REST or memcached for the values that it is handed, whether they come from the store, flash or a peer.
//!
//! They count in the node's buffers until the frontend has encoded them, and counts its message instead. A read that finds no room is
//! refused here, so no frontend builds a large reply without room. RESP makes room by closing its largest clients instead.

use super::Dispatcher;
use crate::Reply;
use shoal_node_base::limits;
use shoal_node_coordinator::{Buffers, CoordinatorError};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// The bytes of the replies that one caller has been handed, and has not encoded yet.
pub(super) struct Unencoded {
    buffers: Buffers,
    bytes: AtomicUsize,
}

impl Unencoded {
    pub(super) fn new(buffers: Buffers) -> Self {
        Self { buffers, bytes: 0.into() }
    }

    fn charge(&self, bytes: usize, may_refuse: bool) -> Result<(), CoordinatorError> {
        let held = self.bytes.load(Relaxed);
        if may_refuse {
            self.buffers.check_growth(counted(held), held + bytes)?;
        }
        let held = self.bytes.fetch_add(bytes, Relaxed);
        self.recount(held, held + bytes);
        Ok(())
    }

    #[inline]
    fn keep(&self, bytes: usize) {
        if self.bytes.load(Relaxed) > bytes {
            let held = self.bytes.fetch_min(bytes, Relaxed);
            self.recount(held, held.min(bytes));
        }
    }

    fn recount(&self, before: usize, after: usize) {
        if counted(before) != counted(after) {
            self.buffers.others().replace(counted(before), counted(after));
        }
    }
}

/// Small replies spare the account that all cores share.
fn counted(bytes: usize) -> usize {
    if bytes > limits::SMALL_BODY_BYTES { bytes } else { 0 }
}

impl Drop for Unencoded {
    fn drop(&mut self) {
        self.keep(0);
    }
}

impl Dispatcher {
    /// Every reply passes here on its way to a frontend. That of an edit is never refused, because the edit has taken effect.
    #[inline]
    pub(super) fn hand_out(
        &self,
        answer: Result<Reply, CoordinatorError>,
    ) -> Result<Reply, CoordinatorError> {
        let (Some(unencoded), Ok(reply)) = (&self.unencoded, &answer) else { return answer };
        let (bytes, may_refuse) = match reply {
            // Most frontends refuse a collection, or tell only its type.
            Reply::Value(read) if read.value.as_ref().is_some_and(|it| it.collection().is_some()) => {
                (0, false)
            }
            Reply::Value(_) | Reply::Queried(_) => (super::logging::reply_bytes(reply), true),
            _ => (super::logging::reply_bytes(reply), false),
        };
        if bytes > 0 {
            unencoded.charge(bytes, may_refuse)?;
        }
        answer
    }

    /// Whether a value may be copied from the store straight into a reply.
    #[inline]
    pub(super) fn may_show(&self, bytes: usize) -> bool {
        self.unencoded.is_none() || self.buffers().check(bytes).is_ok()
    }

    /// Notes that the caller keeps at most so many `bytes` of its replies, and has dropped the rest.
    #[inline]
    pub(crate) fn keep_replies(&self, bytes: usize) {
        self.unencoded.iter().for_each(|unencoded| unencoded.keep(bytes));
    }

    /// Notes that the caller encodes its replies before it next waits. The last clone of its dispatcher does so when it is dropped.
    #[inline]
    pub(crate) fn release_replies(&self) {
        self.keep_replies(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_replies_add_up_and_only_those_of_reads_are_refused() {
        let (buffers, small) =
            (Buffers::new(shoal_node_base::testing::live().into()), limits::SMALL_BODY_BYTES);
        let _others = buffers.others().room(limits::RESP_CLIENT_BYTES - 3 * small);
        let (unencoded, before) = (Unencoded::new(buffers.clone()), buffers.others().bytes());
        let charge = |may_refuse| {
            unencoded.charge(small, may_refuse).ok().map(|()| (buffers.others().bytes() - before) / small)
        };
        assert_eq!([true, true, true, true, false].map(charge), [Some(0), Some(2), Some(3), None, Some(4)]);
        unencoded.keep(2 * small);
        assert_eq!(charge(true), Some(3));
        drop(unencoded);
        assert_eq!(buffers.others().bytes(), before);
    }
}
