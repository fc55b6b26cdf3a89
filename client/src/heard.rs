//! What nodes tell beside their answers: the time, which cluster they belong to, and what the client may keep.

use crate::clock::ClusterClock;
use crate::copies::Copies;
use parking_lot::Mutex;
use shoal_membership::{Clock as _, env::SystemClock, ring::recovery::follows};
use shoal_proto::types::{Tag, UnixMillis, WriterId};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// Shared by everything that listens to nodes.
#[derive(Debug)]
pub(crate) struct Heard {
    began: Instant,
    /// It counts sleep, as the cluster's time does.
    machine: SystemClock,
    /// The writer of this client's tags.
    writer: WriterId,
    /// 0 until a node with a ring was met.
    cluster_id: AtomicU64,
    // Held for a few instructions; never across an await.
    clock: Mutex<ClusterClock>,
    pub(crate) copies: Copies,
}

impl Heard {
    pub(crate) fn new(writer: WriterId) -> Self {
        Self {
            began: Instant::now(),
            machine: SystemClock::default(),
            writer,
            cluster_id: AtomicU64::new(0),
            clock: Mutex::default(),
            copies: Copies::default(),
        }
    }

    /// Time since the client began: what all decisions count from.
    pub(crate) fn now(&self) -> Duration {
        self.began.elapsed()
    }

    /// What [`Heard::now`] returns at `instant`.
    pub(crate) fn time_at(&self, instant: Instant) -> Duration {
        instant - self.began
    }

    /// A node said, at most `age` ago, what the cluster's time is in Unix milliseconds.
    pub(crate) fn clock(&self, clock_ms: u64, age: Duration) {
        self.clock.lock().hear(UnixMillis(clock_ms), age, self.machine.monotonic());
    }

    /// An answer named this tag.
    pub(crate) fn tag(&self, tag: Tag) {
        self.clock.lock().observe(tag);
    }

    /// The cluster's time, if a node has told it.
    pub(crate) fn cluster_time(&self) -> Option<UnixMillis> {
        self.clock.lock().read(self.machine.monotonic())
    }

    /// How far the time in this client's tags may be behind.
    pub(crate) fn uncertainty(&self) -> Duration {
        self.clock.lock().uncertainty(self.machine.monotonic())
    }

    /// A tag for a new write, if a node has told the time.
    pub(crate) fn next_tag(&self) -> Option<Tag> {
        self.clock.lock().tick(self.machine.monotonic(), self.writer)
    }

    /// A tag from `lag` ago that is larger than `seen`, if a node has told the time.
    pub(crate) fn past_tag(&self, lag: Duration, seen: Option<Tag>) -> Option<Tag> {
        self.clock.lock().past(self.machine.monotonic(), lag, seen, self.writer)
    }

    /// One that has heard nothing, and admits any cluster.
    pub(crate) fn blank(&self) -> Self {
        Self::new(self.writer)
    }

    pub(crate) fn admit_instead(&self, cluster_id: u64) {
        self.cluster_id.store(cluster_id, Ordering::Release);
    }

    pub(crate) fn cluster_id(&self) -> u64 {
        self.cluster_id.load(Ordering::Acquire)
    }

    /// Whether a node of this cluster may be talked to. The first one that has a ring decides which cluster it is;
    /// whoever has no ring belongs to none yet. A cluster that was recovered from it takes its place.
    pub(crate) fn admits(&self, cluster_id: u64) -> bool {
        if cluster_id == 0 {
            return true;
        }
        let admit = |met| (met == 0 || met == cluster_id || follows(cluster_id, met)).then_some(cluster_id);
        self.cluster_id.fetch_update(Ordering::AcqRel, Ordering::Acquire, admit).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_ring_that_is_met_decides_which_cluster_it_is() {
        let heard = Heard::new(WriterId::client(1));
        assert!(heard.admits(0) && heard.admits(7) && heard.admits(7) && heard.admits(0));
        assert!(!heard.admits(8));
    }
}
