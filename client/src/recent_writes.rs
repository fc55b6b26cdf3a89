//! Which node has taken the last write to a hash slot. Reads no clock: times are handed in.
//!
//! A write at ONE is answered before the other owners have it. Calls change owners whenever one is late, so a read could miss the
//! client's own write. Its session prevents that for 32 keys, and not for edits. So reads also follow a write to its node for a moment.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// For so long after a write, reads wait for its node, even if that is late. It is the default `read_patience` of nodes.
const FOLLOWED: Duration = Duration::from_millis(50);
/// Slots that share an entry displace each other.
const ENTRIES: usize = 4_096;

/// Each entry holds the millisecond until which it counts, the slot, and the node as the routes count it.
pub(crate) struct RecentWrites(Box<[AtomicU64]>);

/// The node that reads of a slot go to, and for how much longer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Written {
    pub(crate) node: u16,
    pub(crate) left: Duration,
}

impl Default for RecentWrites {
    fn default() -> Self {
        Self((0..ENTRIES).map(|_| AtomicU64::new(u64::MAX)).collect())
    }
}

impl RecentWrites {
    /// Notes that `node` has answered a write to `slot`.
    pub(crate) fn note(&self, slot: u16, node: u16, now: Duration) {
        let until = u64::from(millis(now + FOLLOWED));
        self.entry(slot).store(until << 32 | u64::from(slot) << 16 | u64::from(node), Relaxed);
    }

    /// The write that a read of `slot` has to follow.
    pub(crate) fn of(&self, slot: u16, now: Duration) -> Option<Written> {
        let entry = self.entry(slot).load(Relaxed);
        let left = Duration::from_millis(((entry >> 32) as u32).wrapping_sub(millis(now)).into());
        ((entry >> 16) as u16 == slot && left <= FOLLOWED).then_some(Written { node: entry as u16, left })
    }

    fn entry(&self, slot: u16) -> &AtomicU64 {
        &self.0[usize::from(slot) % ENTRIES]
    }
}

/// It wraps after 49 days.
fn millis(time: Duration) -> u32 {
    time.as_millis() as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_follow_the_last_write_of_their_own_slot_for_a_moment() {
        for start in [0, u64::from(u32::MAX) - 20] {
            let (writes, at) = (RecentWrites::default(), |ms: u64| Duration::from_millis(start + ms));
            assert_eq!(writes.of(7, at(0)), None);
            writes.note(7, 1, at(0));
            writes.note(7, 2, at(10));
            assert_eq!(writes.of(7, at(30)), Some(Written { node: 2, left: Duration::from_millis(30) }));
            assert_eq!([writes.of(7 + ENTRIES as u16, at(30)), writes.of(7, at(61))], [None; 2]);
        }
    }
}
