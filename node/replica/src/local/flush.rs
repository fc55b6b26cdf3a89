//! A flush, on the node that adopts it: what is gone is never told, never taken, and dropped in the background.
//!
//! Whether a version is gone depends on its tag and the adopted record alone, so owners that know the same record hold
//! the same, in whatever order they got there.

use crate::LocalReplica;
use bytes::Bytes;
use shoal_membership::ClusterView;
use shoal_node_base::{limits, mutant};
use shoal_proto::types::{ClockReading, Entry, Key, Keyspace, Settings, Tag, UnixMillis, Version, Vnode};
use shoal_store::{Found, Scanned, Stub};
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

impl LocalReplica {
    /// Whether the version of `key` with this tag is gone by the record of `view`.
    pub(crate) fn is_gone(&self, view: &ClusterView, key: &[u8], tag: Tag) -> bool {
        view.flushes(key, tag) && !mutant::active("ignore_flush")
    }

    /// What is known of a key as a user reads it, unless it is gone.
    pub(super) fn get(
        &self,
        view: &ClusterView,
        vnode: Vnode,
        key: &Key,
        now: UnixMillis,
    ) -> Result<Found, Stub> {
        self.unless_gone(view, key, self.store.try_read(vnode, key, now))
    }

    /// Nothing in the place of what is gone.
    pub(crate) fn unless_gone(
        &self,
        view: &ClusterView,
        key: &Key,
        found: Result<Found, Stub>,
    ) -> Result<Found, Stub> {
        let tag = match &found {
            Ok(Found::Held(entry)) => entry.rank().tag,
            Ok(Found::Ghost(version)) => version.tag,
            Ok(Found::Nothing) => return found,
            Err(stub) => stub.rank().tag,
        };
        if self.is_gone(view, key.as_bytes(), tag) { Ok(Found::Nothing) } else { found }
    }

    /// Forgets what was stored under `view` if a record adopted meanwhile says that it is gone: the sweep may have been
    /// there already.
    pub(crate) fn reconsider(&self, view: &Arc<ClusterView>, vnode: Vnode, key: &Key, tag: Tag) {
        let newest = self.cluster.view();
        if !Arc::ptr_eq(view, &newest) && self.is_gone(&newest, key.as_bytes(), tag) {
            self.store.forget(vnode, key, tag);
        }
    }

    /// Forgets what is gone of a key that is about to be written, lest it be told to have been there.
    pub(super) fn forget_gone(&self, view: &ClusterView, vnode: Vnode, key: &Key) {
        if let Some(flush) = flush_of(view, key)
            && flush.to_bits() > self.swept()
            && self.is_gone(view, key.as_bytes(), flush)
        {
            self.store.forget(vnode, key, flush);
        }
    }

    /// What stands in the way of a write that is gone before it arrives: the flush, as the deletion it is.
    pub(super) fn superseded_by_flush(view: &ClusterView, key: &Key) -> Option<Version> {
        Some(Entry::tombstone(flush_of(view, key)?).version())
    }

    pub(super) fn clock_reading(&self) -> ClockReading {
        let (unix_us, trusted) = self.time.now_us();
        ClockReading { ticks: self.clock.ticks(), ready: self.cluster.me().ready, unix_us, trusted }
    }

    /// The tag of the last flush after which what it was about has been dropped from memory, 0 if there was none.
    pub(crate) fn swept(&self) -> u64 {
        *self.swept.borrow()
    }

    /// Waits until this node has dropped what the newest record it knows says is gone.
    pub async fn wait_swept(&self) {
        let flushed = last_flush(&self.cluster.view());
        // It ends with the node, which the caller does not outlive either.
        let _ = self.swept.subscribe().wait_for(|swept| *swept >= flushed).await;
    }

    /// Drops from memory what every adopted record says is gone, page by page, until shutdown.
    pub async fn sweep(self: Arc<Self>, shutdown: CancellationToken) {
        let mut views = self.cluster.subscribe();
        let (mut shared, mut last_swept) = (None, Settings::default());
        loop {
            let view = views.borrow_and_update().clone();
            let flushed = last_flush(&view);
            // The flush of another region may be older than the last one here.
            let now_shared =
                view.record().filter(|_| self.store.has_regions()).map(|it| it.settings().shared());
            let has_news = std::mem::replace(&mut shared, now_shared) != shared && flushed > 0;
            let dropped = async {
                if flushed > self.swept() || has_news {
                    let settings = view.record().map(|it| it.settings().clone()).unwrap_or_default();
                    for keyspace in to_sweep(&last_swept, &settings) {
                        self.drop_flushed(&view, keyspace).await;
                    }
                    last_swept = settings;
                    self.swept.send_replace(flushed);
                }
            };
            tokio::select! {
                biased;
                () = shutdown.cancelled() => return,
                () = dropped => {}
            }
            tokio::select! {
                biased;
                () = shutdown.cancelled() => return,
                changed = views.changed() => if changed.is_err() { return },
            }
        }
    }

    /// Whether its store holds nothing that the newest record has flushed.
    #[doc(hidden)]
    pub fn is_swept(&self) -> bool {
        self.swept() >= last_flush(&self.cluster.glance())
    }

    fn is_misplaced(&self, vnode: Vnode, key: &Key) -> bool {
        self.cluster.glance().vnode_of(key.as_bytes()) != Some(vnode)
    }

    /// Of one `keyspace`, or of all.
    async fn drop_flushed(&self, view: &ClusterView, keyspace: Option<Keyspace>) {
        let vnodes = view.record().map_or(0, |record| record.table().vnodes());
        let mut looked_through = 0;
        // Of all vnodes: what is held of one that is not owned any more is gone as well.
        for vnode in (0..vnodes).map(Vnode) {
            let mut after = None;
            loop {
                let Scanned { entries, next, examined } =
                    self.store.scan_some(vnode, keyspace, after, limits::FLUSH_PAGE_BYTES, self.now());
                for (key, held) in &entries {
                    let tag = held.rank().tag;
                    // A write may have come just before its database changed its slots.
                    if self.is_gone(view, key.as_bytes(), tag) || self.is_misplaced(vnode, key) {
                        self.store.forget(vnode, key, tag);
                    }
                }
                // Looking at an empty vnode costs something, too.
                looked_through += 1 + examined;
                if looked_through >= limits::FLUSH_PAGE_ENTRIES {
                    looked_through = 0;
                    tokio::task::yield_now().await;
                }
                after = next;
                if after.is_none() {
                    break;
                }
            }
        }
    }
}

/// The keyspaces in which more may be gone `now` than `before`. `None` stands for all of them, in a single walk.
fn to_sweep(before: &Settings, now: &Settings) -> Vec<Option<Keyspace>> {
    let flushes = |settings: &Settings, keyspace: Keyspace| {
        let namespaces = settings
            .namespaces()
            .iter()
            .filter(|it| it.flush_tag > 0 && Keyspace::of(&it.prefix) == keyspace);
        let of_prefixes: Vec<(Bytes, u64)> = namespaces.map(|it| (it.prefix.clone(), it.flush_tag)).collect();
        (settings.flush_of(keyspace.prefix()), of_prefixes, settings.single_slots().get(keyspace))
    };
    let has_changed = |keyspace: &Keyspace| flushes(before, *keyspace) != flushes(now, *keyspace);
    match Keyspace::all().all(|keyspace| has_changed(&keyspace)) {
        true => vec![None],
        false => Keyspace::all().filter(has_changed).map(Some).collect(),
    }
}

/// The last flush that was about `key`.
pub(crate) fn flush_of(view: &ClusterView, key: &Key) -> Option<Tag> {
    view.record()?.settings().flush_of(key.as_bytes())
}

/// The tag bits of the last flush of anything, 0 if there was none.
pub(crate) fn last_flush(view: &ClusterView) -> u64 {
    view.record().and_then(|record| record.settings().last_flush()).map_or(0, Tag::to_bits)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sweep_covers_the_keyspaces_that_were_flushed_since_the_last_one() {
        let (tag, keyspace) =
            (|bits| Tag::from_bits(bits).unwrap(), |index: u8| Keyspace::new(index).unwrap());
        let mut settings = Settings::default();
        let mut swept_after = |change: &dyn Fn(&Settings) -> Settings| {
            let next = change(&settings);
            to_sweep(&std::mem::replace(&mut settings, next), &settings)
        };
        assert_eq!(swept_after(&|it| it.with_flush(&Bytes::new(), tag(10)).unwrap()), [None]);
        for (index, bits) in [(1, 20), (0, 21), (1, 22)] {
            let swept = swept_after(&|it| it.with_keyspace_flush(keyspace(index), tag(bits)).unwrap());
            assert_eq!(swept, [Some(keyspace(index))]);
        }
        // The flush of another region may be older than the last one here.
        let of_two = |it: &Settings| {
            let prefix = keyspace(3).key(b"user:").unwrap().into_bytes();
            it.with_flush(&"page:".into(), tag(30)).unwrap().with_flush(&prefix, tag(15)).unwrap()
        };
        assert_eq!(swept_after(&of_two), [Some(keyspace(0)), Some(keyspace(3))]);
        assert_eq!(swept_after(&|it| it.with_single_slot(keyspace(4), Some(7), 31)), [Some(keyspace(4))]);
        assert_eq!(swept_after(&Settings::clone), []);
        assert_eq!(swept_after(&|it| it.with_flush(&Bytes::new(), tag(40)).unwrap()), [None]);
    }
}
