//! This node's part in passes of anti-entropy, in which the owners of a vnode come to agree on everything up to some stamp.
//!
//! Whoever drives a pass asks; an owner only answers for itself. It takes part under one vector of generations, and only
//! once it is rebuilt.

use crate::{
    copying::RepairSource,
    local::{flush::last_flush, postponed::Postponed, regions::no_regions},
};
use shoal_membership::{ClusterView, hooks::buggify};
use shoal_node_base::limits;
use shoal_proto::types::{
    Cause, Entry, Fence, Key, Listing, Refusal, ReplicaAnswer, Round, RoundAction, RoundState, Summarize,
    Tag, Trust, Version, Vnode, VnodeSummary,
};
use shoal_store::{List, Loads, Wanted};
use std::ops::ControlFlow;
use tokio::time::Instant;

impl RepairSource<'_> {
    /// Takes a step of a pass, for each vnode by itself.
    pub(crate) fn pass_step(&self, stamp: Option<&Fence>, step: &Round) -> Result<Vec<RoundState>, Refusal> {
        let stamp = stamp.ok_or_else(|| Refusal::Invalid("request without a stamp".into()))?;
        if step.vnodes.len() > limits::ROUND_VNODES {
            let most = limits::ROUND_VNODES;
            return Err(Refusal::Invalid(format!("a round about more than {most} vnodes")));
        }
        self.local.clock.observe(step.through);
        if step.action == RoundAction::Seal && self.vnodes.seal_holds.forbid(step.through, Instant::now()) {
            return Ok(vec![RoundState::default(); step.vnodes.len()]);
        }
        let states = step.vnodes.iter().map(|vnode| self.step_of(stamp, *vnode, step.action, step.through));
        Ok(states.collect())
    }

    fn step_of(&self, stamp: &Fence, vnode: Vnode, action: RoundAction, through: Tag) -> RoundState {
        let refused = RoundState::default();
        // Held from the look at the generations until the watermark is raised: a co-owner that begins its rebuild
        // between the two would be told less than this owner has agreed to.
        let _agreeing = self.lanes.agreeing(vnode);
        // While it catches up, a page may be on its way whose entries a settled tombstone would have kept out.
        let awaits_pages = self.vnodes.is_behind() || self.vnodes.declined.is_fetched(vnode);
        if self.take_part(stamp, vnode).is_err() || awaits_pages {
            return refused;
        }
        match action {
            // Unconfirmed edits may yet be taken back.
            _ if self.local.acceptor().tail(vnode).is_some_and(|it| *it.start() <= through) => refused,
            // Its watermarks would no longer show that its snapshot was out of date.
            _ if action != RoundAction::Compare && self.vnodes.is_unchecked(vnode) => refused,
            // Nobody may seal the time to come: every write would be refused until then.
            RoundAction::Seal if through.millis() > self.local.now() => refused,
            // Regions compare whole steps. The driver may not have been given its regions yet.
            RoundAction::Seal if self.store.has_regions() && self.store.splits_step(through) => refused,
            RoundAction::Seal if !self.covers_left_behind(&self.cluster.glance(), vnode, Some(through)) => {
                refused
            }
            RoundAction::Compare => self.summed(vnode, through),
            RoundAction::Seal => {
                self.store.seal(vnode, through);
                self.summed(vnode, through)
            }
            RoundAction::Confirm if self.store.watermarks(vnode).sealed >= Some(through) => {
                self.store.confirm(vnode, through);
                RoundState { took_part: true, ..refused }
            }
            RoundAction::Confirm => refused,
            RoundAction::Settle if buggify("settlement lost", self.cluster.view().me().as_str()) => refused,
            RoundAction::Settle => {
                self.local.acceptor().settle_transactions(vnode, through);
                self.store.settle(vnode, through);
                RoundState { took_part: true, ..refused }
            }
        }
    }

    /// Whether `through` lies above every write that this node has acknowledged together with an owner that is left behind. Only
    /// such a pass may go on without that owner: it leaves each of the others with all that the owner has to give up.
    pub(crate) fn covers_left_behind(&self, view: &ClusterView, vnode: Vnode, through: Option<Tag>) -> bool {
        view.owners(vnode).iter().all(|owner| !view.member(*owner).left_behind)
            || through.is_some_and(|through| through.ticks() >= self.local.ring.left_behind_at())
    }

    /// What there is up to `through`, as one sum.
    fn summed(&self, vnode: Vnode, through: Tag) -> RoundState {
        let settled = self.store.watermarks(vnode).settled;
        let sum = self.store.sum(vnode, through, self.local.now());
        RoundState { took_part: true, settled, sum: sum.sum, count: sum.count }
    }

    /// Begins a page of what is held and not settled.
    pub(crate) fn list(
        &self,
        stamp: Option<&Fence>,
        listing: Listing,
        wanted: Wanted,
    ) -> Result<ReplicaAnswer, Box<Postponed>> {
        let limit = (listing.limit as usize).clamp(1, limits::ROUND_PAGE);
        let Listing { vnode, above, through, after, .. } = listing;
        self.list_on(stamp, vnode, List::new(wanted, above, through, after, limit))
    }

    /// Takes a step towards that page. The answer cannot say how far a walk has come, so a long one is postponed until the page is full.
    pub(crate) fn list_on(
        &self,
        stamp: Option<&Fence>,
        vnode: Vnode,
        list: List,
    ) -> Result<ReplicaAnswer, Box<Postponed>> {
        if let Err(refusal) = self.take_part_or_refuse(stamp, vnode) {
            return Ok(ReplicaAnswer::Refused(refusal));
        }
        match self.store.fill_some(vnode, list, self.local.now()) {
            ControlFlow::Break((page, next)) => Ok(ReplicaAnswer::Listed { page, more: next.is_some() }),
            ControlFlow::Continue(list) => {
                Err(Box::new(Postponed::Listing { stamp: stamp.cloned(), vnode, list }))
            }
        }
    }

    /// The entries under these hashes, as far as they are held.
    pub(crate) fn fetch(
        &self,
        stamp: Option<&Fence>,
        vnode: Vnode,
        hashes: &[u64],
        max_bytes: u32,
        loads: &mut Loads,
    ) -> Result<(Vec<(Key, Entry)>, u32), Refusal> {
        self.take_part_or_refuse(stamp, vnode)?;
        let hashes = &hashes[..hashes.len().min(limits::ROUND_PAGE)];
        let max_bytes = max_bytes.min(limits::REBUILD_PAGE_BYTES) as usize;
        let (held, answered) = self.store.fetch_held(vnode, hashes, max_bytes, self.local.now());
        Ok((
            held.into_iter().filter_map(|(key, held)| self.copy_of(vnode, key, loads.entry(held)?)).collect(),
            answered as u32,
        ))
    }

    /// Takes over what another owner has evicted.
    pub(crate) fn take_eviction_records(
        &self,
        stamp: Option<&Fence>,
        vnode: Vnode,
        eviction_records: &[(u64, Version)],
    ) -> Result<(), Refusal> {
        self.take_part_or_refuse(stamp, vnode)?;
        for (hash, version) in eviction_records {
            self.local.repair_target().copy_eviction_record(vnode, *hash, *version, Cause::Round);
        }
        Ok(())
    }

    /// Raises the marks of other regions in a vnode, and sums it up for the comparison with one of them.
    pub(crate) fn summarize(
        &self,
        stamp: Option<&Fence>,
        asked: &Summarize,
    ) -> Result<VnodeSummary, Refusal> {
        self.store.region_marks(asked.vnode).ok_or_else(no_regions)?;
        // A co-owner that begins its rebuild either learns the new watermarks, or keeps them from rising.
        let _agreeing = self.lanes.agreeing(asked.vnode);
        self.take_part_or_refuse(stamp, asked.vnode)?;
        self.store.raise_region_marks(asked.vnode, &asked.marks);
        self.store.summary(asked.vnode, asked.above, asked.through).ok_or_else(no_regions)
    }

    /// Checks that this node owns the vnode, is rebuilt, has dropped what was flushed, and believes what the driver
    /// believes.
    fn take_part(&self, stamp: &Fence, vnode: Vnode) -> Result<(), Refusal> {
        let view = self.local.agree(self.cluster.view(), vnode, stamp)?;
        let is_whole = self.vnodes.trust(vnode) == Trust::Ready && self.local.swept() >= last_flush(&view);
        // By its wall clock a node might take for expired what lives, or seal what is still to come.
        let knows_time = self.local.time.is_trusted();
        if is_whole && knows_time { Ok(()) } else { Err(Refusal::Starting) }
    }

    fn take_part_or_refuse(&self, stamp: Option<&Fence>, vnode: Vnode) -> Result<(), Refusal> {
        let stamp = stamp.ok_or_else(|| Refusal::Invalid("request without a stamp".into()))?;
        self.local.share_seed(&self.cluster.view());
        self.take_part(stamp, vnode)
    }
}
