//! Answers an owner that rebuilds: how this node stands with each vnode, and its entries page by page.

use crate::copying::RepairSource;
use shoal_node_base::limits;
use shoal_proto::types::{
    Entry, Key, NodeId, PullCursor, RebuildPage, RebuildState, RebuildStates, Refusal, ReplicaAnswer, Vnode,
};
use shoal_store::{Held, Loads, Watermarks};

impl RepairSource<'_> {
    /// Adopts the new generation of `node`, and tells it how this node stands with `vnodes`.
    pub(crate) fn rebuild_begin(&self, node: &NodeId, generation: u64, vnodes: &[Vnode]) -> ReplicaAnswer {
        // Adopted before the answer, so that from here on no write planned under the older generation is taken.
        self.cluster.observe_generation(node, generation);
        let view = self.cluster.view();
        let Some(record) = view.record() else {
            return ReplicaAnswer::Refused(Refusal::Behind { epoch: 0, phase: 0 });
        };
        if vnodes.iter().any(|vnode| self.vnodes.is_suspended(*vnode) && !self.vnodes.is_unchecked(*vnode)) {
            // It is not ready, but must not pass for empty.
            return ReplicaAnswer::Refused(Refusal::Starting);
        }
        ReplicaAnswer::RebuildStates(RebuildStates {
            generation: self.cluster.me().generation,
            number: record.number(),
            states: vnodes.iter().map(|vnode| self.rebuild_state(*vnode)).collect(),
        })
    }

    /// What a co-owner that rebuilds must know of `vnode`. Its new generation has been adopted before.
    pub(crate) fn rebuild_state(&self, vnode: Vnode) -> RebuildState {
        let _agreeing = self.lanes.agreeing(vnode);
        let Watermarks { sealed, confirmed, settled } = self.store.watermarks(vnode);
        let promised = self.local.acceptor().promised(vnode);
        let regions = self.store.region_marks(vnode);
        RebuildState { sealed, confirmed, settled, promised, regions, ..self.vnodes.state(vnode) }
    }

    /// Checks that `node` may copy `vnodes` from this node, and adopts its generation.
    pub(crate) fn admit_pull(
        &self,
        node: &NodeId,
        generation: u64,
        vnodes: &[Vnode],
        source_generation: u64,
    ) -> Result<(), Refusal> {
        self.local.may_be_pulled(vnodes, source_generation)?;
        // A page would have the values in doubt.
        if vnodes.iter().any(|vnode| self.local.has_own_doubts(*vnode)) {
            return Err(Refusal::Starting);
        }
        self.cluster.observe_generation(node, generation);
        Ok(())
    }

    /// The next page of an [admitted](Self::admit_pull) pull: all entries, or only the `popular` ones.
    pub(crate) fn rebuild_page(
        &self,
        vnodes: &[Vnode],
        after: Option<PullCursor>,
        max_bytes: u32,
        popular: bool,
        loads: &mut Loads,
    ) -> RebuildPage {
        if popular && !self.store.counts_uses() {
            return self.counted_page(Vec::new(), None);
        }
        let budget = max_bytes.min(limits::REBUILD_PAGE_BYTES) as usize;
        let (view, now) = (self.cluster.view(), self.local.now());
        let (mut entries, mut used, mut reached) = (Vec::new(), 0, after);
        for vnode in vnodes.iter().copied().filter(|v| after.is_none_or(|cursor| *v >= cursor.vnode)) {
            let mut from = after.filter(|cursor| cursor.vnode == vnode).map(|cursor| cursor.hash);
            loop {
                if used >= budget {
                    return self.counted_page(entries, reached);
                }
                let (page, next) = if popular {
                    let (page, next, examined) = self.scan_popular(vnode, from, budget - used, now);
                    used += examined * limits::WARM_UP_EXAMINED_BYTES;
                    (page, next)
                } else {
                    self.store.scan_held(vnode, from, budget - used, now)
                };
                used += page.iter().map(|(key, held)| size_on_wire(key, held)).sum::<usize>();
                let kept = page
                    .into_iter()
                    .filter(|(key, held)| !self.local.is_gone(&view, key.as_bytes(), held.rank().tag));
                entries.extend(kept.filter_map(|(key, held)| self.copy_of(vnode, key, loads.entry(held)?)));
                // Nothing follows the largest hash, so it stands for the end of the vnode.
                reached = Some(PullCursor { vnode, hash: next.unwrap_or(u64::MAX) });
                match next {
                    Some(hash) => from = Some(hash),
                    None => break,
                }
            }
        }
        self.counted_page(entries, None)
    }

    /// A page of `entries` with their use counts.
    fn counted_page(&self, entries: Vec<(Key, Entry)>, next: Option<PullCursor>) -> RebuildPage {
        let uses = self.store.uses_of(entries.iter().map(|(key, _)| self.store.hash(key)));
        RebuildPage { entries, uses, next }
    }
}

/// About how many bytes an entry takes on the wire.
fn size_on_wire(key: &Key, held: &Held) -> usize {
    32 + key.as_bytes().len() + held.value_size()
}
