//! The times in which another owner was absent, so that it may lack their writes.
//!
//! Once that owner is back, only the next pass of anti-entropy tells it of the writes for which there was no hint. A busy cache would
//! drop their eviction records before then, and the older values would stay. So it drops later records instead.
//!
//! They yield to the next absence. If its records were dropped sooner, that owner would lose its cold keys to a doubt.
//!
//! **Rejected:** guarding them, because a guarded record cannot yield.

use crate::Store;
use parking_lot::RwLock;
use shoal_proto::types::UnixMillis;
use std::{
    collections::VecDeque,
    ops::RangeInclusive,
    sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
};

/// The last so many are remembered. One matters only until its time is settled.
const REMEMBERED: usize = 16;

/// No other lock is taken under its own.
#[derive(Default)]
pub(crate) struct Absences {
    /// Lets the records of later writes skip the lock.
    last_end: AtomicU64,
    /// An owner is absent now.
    has_open: AtomicBool,
    times: RwLock<VecDeque<RangeInclusive<UnixMillis>>>,
}

impl Absences {
    /// Whether the record of a write at this `time` is to outlast later ones.
    #[inline]
    pub(crate) fn keep(&self, time: UnixMillis) -> bool {
        time.0 <= self.last_end.load(Relaxed)
            && !self.has_open.load(Relaxed)
            && self.times.read().iter().any(|it| it.contains(&time))
    }
}

impl Store {
    /// Notes that another owner is back, and may have missed the writes of this `time`.
    #[doc(hidden)]
    pub fn note_absence(&self, time: RangeInclusive<UnixMillis>) {
        let Absences { last_end, times, .. } = &self.agreement.absences;
        let mut times = times.write();
        last_end.fetch_max(time.end().0, Relaxed);
        times.truncate(REMEMBERED - 1);
        times.push_front(time);
    }

    /// Says whether an owner is absent now.
    #[doc(hidden)]
    pub fn set_open_absence(&self, has_open: bool) {
        self.agreement.absences.has_open.store(has_open, Relaxed);
    }
}
