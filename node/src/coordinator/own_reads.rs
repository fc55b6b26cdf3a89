//! Reads that this node answers from where the value lies in its store.

use super::{
    Coordinator,
    route::{Access, Route},
};
use crate::{
    limits,
    metrics::Operation,
    replica::{Seen, ValueInfo, ValueReader},
};
use arc_swap::Guard;
use bytes::Bytes;
use shoal_membership::{ClusterView, hooks::sometimes};
use shoal_proto::types::{Consistency, UnixMillis, Vnode};
use std::sync::Arc;

/// The hashes of a key. A pipeline computes them once, for the prefetch and the read.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Located {
    pub(super) vnode: Vnode,
    hash: u64,
}

/// One view of the cluster for the reads of a turn.
pub(crate) struct OwnReads<'a> {
    coordinator: &'a Coordinator,
    view: Guard<Arc<ClusterView>>,
}

impl Coordinator {
    #[inline]
    pub(crate) fn own_reads(&self) -> OwnReads<'_> {
        OwnReads { coordinator: self, view: self.cluster.glance() }
    }

    /// Has the memory fetched in which this node finds keys that it will be asked for in a moment.
    pub fn prefetch<'a>(&self, keys: impl Iterator<Item = &'a [u8]>) {
        self.replicas.local.prefetch(&self.cluster.glance(), keys);
    }

    /// Prefetches what edits in place of these keys need beside their entries.
    pub(crate) fn prefetch_edits(&self, keys: impl Iterator<Item = Located>) {
        self.replicas.local.prefetch_rounds(keys.map(|key| key.vnode));
    }

    /// Shows `look` the value of a key as of `now`, if this node can answer a read of it alone at this level, or at that which
    /// reads of the key are served by: returns that level. `None` otherwise, and nothing has happened.
    #[must_use]
    pub fn show(
        &self,
        key: &[u8],
        level: Option<Consistency>,
        now: UnixMillis,
        look: ValueReader<'_>,
    ) -> Option<Consistency> {
        self.show_part(key, None, level, now, look)
    }

    /// The same for a string, or for one `field` of a hash.
    #[inline]
    pub(crate) fn show_part(
        &self,
        key: &[u8],
        field: Option<&[u8]>,
        level: Option<Consistency>,
        now: UnixMillis,
        look: ValueReader<'_>,
    ) -> Option<Consistency> {
        let reads = self.own_reads();
        reads.show((key, reads.locate(key)?), level, now, |seen| match field {
            None => (seen.is_string() && seen.value_len() <= limits::SHOWN_VALUE_BYTES)
                .then(|| look(ValueInfo::of(seen), &mut seen.value())),
            Some(name) => seen.with_field(name, now, |value| {
                let info = ValueInfo { len: value.len(), ..ValueInfo::of(seen) };
                (info.len <= limits::SHOWN_VALUE_BYTES).then(|| look(info, &mut std::iter::once(value)))
            })?,
        })
    }
}

impl OwnReads<'_> {
    /// `None` before there is a ring.
    #[inline]
    pub(crate) fn locate(&self, key: &[u8]) -> Option<Located> {
        Some(Located {
            vnode: self.view.vnode_of(key)?,
            hash: self.coordinator.replicas.local.store.hash_of(key),
        })
    }

    /// See [`Coordinator::prefetch`].
    pub(crate) fn prefetch(&self, keys: impl Iterator<Item = Located>) {
        let owned = keys.filter(|key| self.view.is_owner(key.vnode));
        self.coordinator.replicas.local.store.prefetch_hashed(owned.map(|key| (key.vnode, key.hash)));
    }

    /// As [`Coordinator::show`], but `look` gets only the length of the value, its whole pages, and the pieces of its rest. It gets
    /// a value with pages only if it `takes_pages`.
    #[inline]
    pub(crate) fn show_string(
        &self,
        key: (&[u8], Located),
        level: Option<Consistency>,
        now: UnixMillis,
        takes_pages: bool,
        look: impl FnOnce(usize, &mut dyn Iterator<Item = Bytes>, &mut dyn Iterator<Item = &[u8]>),
    ) -> Option<Consistency> {
        self.show(key, level, now, |seen| {
            let (mut pages, mut rest) = seen.string().filter(|(pages, _)| takes_pages || pages.len() == 0)?;
            look(seen.value_len(), &mut pages, &mut rest);
            sometimes("value sent straight from the store");
            Some(())
        })
    }

    #[inline]
    fn show(
        &self,
        (key, Located { vnode, hash }): (&[u8], Located),
        level: Option<Consistency>,
        now: UnixMillis,
        look: impl FnOnce(&Seen<'_>) -> Option<()>,
    ) -> Option<Consistency> {
        let Self { coordinator, view } = self;
        let level = level.unwrap_or_else(|| coordinator.level_by(view, Operation::Get, key));
        let Route::Here(_) = Route::within(view, Access::Read, vnode, level) else { return None };
        let is_shown = coordinator.replicas.local.show_hashed(view, (vnode, hash), key, now, |seen| {
            let is_shown = look(seen).is_some();
            if is_shown && view.owners(vnode).len() > 1 {
                coordinator.samples.read(key, || seen.version());
            }
            is_shown
        });
        is_shown.then_some(level)
    }
}
