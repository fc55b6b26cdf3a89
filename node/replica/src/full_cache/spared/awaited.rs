//! Keeps room for the spared keys that a rebuild has yet to copy. An empty node would otherwise fill up with the writes that its
//! full co-owners refuse.

use crate::{LocalReplica, Replicas};
use parking_lot::Mutex;
use shoal_proto::types::{Entry, Key, NodeId, Vnode};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::time::Instant;

/// How long members have to tell the sizes, and how often a rebuild that waits asks them.
const ASKING: Duration = Duration::from_secs(1);

/// Clones share the counts.
#[derive(Clone, Default)]
pub(crate) struct Awaited {
    vnodes: Arc<Mutex<BTreeMap<Vnode, Bytes>>>,
    asked: Option<Instant>,
}

/// The spared bytes of one vnode.
#[derive(Default)]
struct Bytes {
    /// At its fullest owner.
    held: u64,
    sent: BTreeMap<NodeId, u64>,
}

impl Awaited {
    /// Asks the other members how large the `open` vnodes are: always if a copy `begins`, and otherwise now and then.
    pub(crate) async fn measure(&mut self, replicas: &Replicas, open: &[Vnode], begins: bool) {
        if !replicas.local.store.can_fill_up()
            || !(begins || self.asked.is_none_or(|at| at.elapsed() >= ASKING))
        {
            return;
        }
        let mut rooms = replicas.rooms([], ASKING).await;
        rooms.remove(replicas.local.cluster.view().me());
        self.asked = Some(Instant::now());
        for vnode in open {
            let sizes = rooms.values().filter_map(|it| it.footprint.vnodes.get(usize::from(vnode.0)));
            self.vnodes.lock().entry(*vnode).or_default().held = sizes.copied().max().unwrap_or(0);
        }
        self.tell(&replicas.local);
    }

    /// Counts a page of `vnode` that `source` has sent.
    pub(crate) fn count(&self, local: &LocalReplica, vnode: Vnode, source: &NodeId, page: &[(Key, Entry)]) {
        if !local.store.can_fill_up() {
            return;
        }
        let spared = page.iter().filter(|(_, entry)| local.store.spares(entry));
        let sent: u64 = spared.map(|(key, entry)| local.charge(key, entry)).sum();
        if let Some(bytes) = self.vnodes.lock().get_mut(&vnode) {
            *bytes.sent.entry(source.clone()).or_default() += sent;
        }
        self.tell(local);
    }

    /// Awaits nothing of other vnodes than the `open` ones.
    pub(crate) fn follow(&mut self, local: &LocalReplica, open: &[Vnode]) {
        self.vnodes.lock().retain(|vnode, _| open.binary_search(vnode).is_ok());
        self.tell(local);
    }

    fn tell(&self, local: &LocalReplica) {
        let left = |bytes: &Bytes| bytes.held.saturating_sub(bytes.sent.values().copied().max().unwrap_or(0));
        local.store.await_spared(self.vnodes.lock().values().map(left).fold(0, u64::saturating_add));
    }
}
