//! The vnodes whose spared keys have no room. They stay as they are, and are copied again when that may succeed.

use crate::{LocalReplica, Shortage, rebuild::change_of};
use shoal_membership::{ClusterView, LogGate, hooks::sometimes};
use shoal_node_base::limits;
use shoal_proto::types::Vnode;
use std::{collections::BTreeMap, time::Duration};
use tokio::time::Instant;

/// Keys that this node lacks may be deleted without making room here. So it tries again after this pause at least...
pub(super) const PAUSE: Duration = Duration::from_secs(2);
/// ...and after so many times the length of its last attempt, which has loaded the sources.
pub(super) const PAUSES_PER_ATTEMPT: u32 = 10;

/// The bytes that had no room, by vnode.
pub(crate) type Refused = BTreeMap<Vnode, u64>;

pub(crate) struct Stalled {
    refused: Refused,
    pause: Option<Pause>,
    complaints: LogGate,
}

struct Pause {
    until: Instant,
    change: u64,
    /// The store's limit and its bytes when the pause began.
    limit: u64,
    bytes: u64,
}

impl Stalled {
    pub(crate) fn new() -> Self {
        Self { refused: Refused::new(), pause: None, complaints: LogGate::new(limits::LOGGED_AGAIN) }
    }

    /// Notes what an attempt that `began` by `view` had no room for.
    pub(crate) fn note(
        &mut self,
        local: &LocalReplica,
        view: &ClusterView,
        refused: Refused,
        began: Instant,
    ) {
        if refused.is_empty() {
            return;
        }
        sometimes("rebuild had no room");
        self.refused.extend(refused);
        let (now, change, missing, stats) =
            (Instant::now(), change_of(view), self.missing(), local.store.stats());
        let until = now + PAUSE.max(began.elapsed() * PAUSES_PER_ATTEMPT);
        self.pause = Some(Pause { until, change, limit: stats.max_bytes, bytes: stats.bytes });
        if let Some(held_back) = self.complaints.pass(now) {
            tracing::error!(
                vnodes = self.refused.len(),
                missing_bytes = missing,
                held_back,
                "rebuild has no room for keys that the eviction policy spares: raise max_memory, or delete keys"
            );
        }
        let limit = local.store.footprint().limit;
        let mut standing = local.vnodes.standing.lock();
        (standing.progress.missing, standing.progress.missing_in) = (missing, change);
        standing.last_shortage = Some(Shortage { at: now, bytes: missing, limit });
    }

    /// Forgets the vnodes that are not `wanted` any more, and ends the pause if there is a reason.
    pub(crate) fn follow(
        &mut self,
        local: &LocalReplica,
        view: &ClusterView,
        wanted: impl Fn(&Vnode) -> bool,
    ) {
        self.refused.retain(|vnode, _| wanted(vnode));
        let missing = self.missing();
        local.vnodes.standing.lock().progress.missing = missing;
        self.pause.take_if(|pause| {
            let stats = local.store.stats();
            let has_room = stats.max_bytes > pause.limit || stats.bytes + missing <= pause.bytes;
            has_room || pause.change != change_of(view) || pause.until <= Instant::now()
        });
    }

    pub(crate) fn is_paused(&self, vnode: Vnode) -> bool {
        self.pause.is_some() && self.refused.contains_key(&vnode)
    }

    fn missing(&self) -> u64 {
        self.refused.values().sum()
    }
}
