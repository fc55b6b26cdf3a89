//! This node's part in rounds, in which the owners of a vnode come to agree on everything up to some stamp.
//!
//! Whoever drives a round asks; an owner only answers for itself. It takes part under one vector of generations, and only
//! once it is rebuilt.

use super::{LocalReplica, flush::last_flush};
use crate::{
    limits,
    store::{List, Loads, Wanted, Watermarks},
};
use shoal_membership::{ClusterView, hooks::buggify};
use shoal_proto::types::{
    Cause, Entry, Fence, Key, Listing, ReadAnswer, RebuildState, Refusal, ReplicaAnswer, Round, RoundAction,
    RoundState, Tag, Trust, Version, Vnode,
};

impl LocalReplica {
    /// Takes a step of a round, for each vnode by itself.
    pub(super) fn round(&self, stamp: Option<&Fence>, round: &Round) -> Result<Vec<RoundState>, Refusal> {
        let stamp = stamp.ok_or_else(|| Refusal::Invalid("request without a stamp".into()))?;
        if round.vnodes.len() > limits::ROUND_VNODES {
            let most = limits::ROUND_VNODES;
            return Err(Refusal::Invalid(format!("a round about more than {most} vnodes")));
        }
        self.clock.observe(round.through);
        let states =
            round.vnodes.iter().map(|vnode| self.round_of(stamp, *vnode, round.action, round.through));
        Ok(states.collect())
    }

    fn round_of(&self, stamp: &Fence, vnode: Vnode, action: RoundAction, through: Tag) -> RoundState {
        let refused = RoundState::default();
        // Held from the look at the generations until the watermark is raised: a co-owner that begins its rebuild
        // between the two would be told less than this owner has agreed to.
        let _agreeing = self.lanes().agreeing(vnode);
        // While it catches up, a page may be on its way whose entries a settled tombstone would have kept out.
        if self.take_part(stamp, vnode).is_err() || self.vnodes.is_behind() {
            return refused;
        }
        match action {
            // Its watermarks would no longer show that its snapshot was out of date.
            _ if action != RoundAction::Compare && self.vnodes.is_unchecked(vnode) => refused,
            // Nobody may seal the time to come: every write would be refused until then.
            RoundAction::Seal if through.millis() > self.now() => refused,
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
                self.settle_transactions(vnode, through);
                self.store.settle(vnode, through);
                RoundState { took_part: true, ..refused }
            }
        }
    }

    /// Whether `through` lies above every write that this node has acknowledged together with an owner that is left behind. Only
    /// such a round may go on without that owner: it leaves each of the others with all that the owner has to give up.
    pub(crate) fn covers_left_behind(&self, view: &ClusterView, vnode: Vnode, through: Option<Tag>) -> bool {
        view.owners(vnode).iter().all(|owner| !view.member(*owner).left_behind)
            || through.is_some_and(|through| through.ticks() >= self.ring.left_behind_at())
    }

    /// What there is up to `through`, as one sum.
    fn summed(&self, vnode: Vnode, through: Tag) -> RoundState {
        let settled = self.store.watermarks(vnode).settled;
        let sum = self.store.sum(vnode, through, self.now());
        RoundState { took_part: true, settled, sum: sum.sum, count: sum.count }
    }

    /// A page of what is held and not settled.
    pub(super) fn list(
        &self,
        stamp: Option<&Fence>,
        listing: Listing,
        wanted: Wanted,
    ) -> Result<ReplicaAnswer, Refusal> {
        self.take_part_or_refuse(stamp, listing.vnode)?;
        let limit = (listing.limit as usize).clamp(1, limits::ROUND_PAGE);
        let Listing { vnode, above, through, after, .. } = listing;
        let (page, next) =
            self.store.fill(vnode, List::new(wanted, above, through, after, limit), self.now());
        Ok(ReplicaAnswer::Listed { page, more: next.is_some() })
    }

    /// The entries under these hashes, as far as they are held.
    pub(super) fn fetch(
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
        let (held, answered) = self.store.fetch_held(vnode, hashes, max_bytes, self.now());
        Ok((
            held.into_iter().filter_map(|(key, held)| Some((key, loads.entry(held)?))).collect(),
            answered as u32,
        ))
    }

    /// Takes over what another owner has evicted.
    pub(super) fn take_eviction_records(
        &self,
        stamp: Option<&Fence>,
        vnode: Vnode,
        eviction_records: &[(u64, Version)],
    ) -> Result<(), Refusal> {
        self.take_part_or_refuse(stamp, vnode)?;
        for (hash, version) in eviction_records {
            self.copy_eviction_record(vnode, *hash, *version, Cause::Round);
        }
        Ok(())
    }

    /// Takes over one eviction record of another owner.
    pub fn take_eviction_record(&self, vnode: Vnode, hash: u64, version: Version) {
        self.copy_eviction_record(vnode, hash, version, Cause::Rebuild);
    }

    fn copy_eviction_record(&self, vnode: Vnode, hash: u64, version: Version, cause: Cause) {
        self.clock.observe(version.stamp());
        self.note_copy(vnode, &version);
        self.store.copy_eviction_record(vnode, hash, version, cause, self.now());
        self.tell_leases(vnode, || hash, &version);
    }

    /// The first name of [`Self::take_eviction_record`].
    #[deprecated(note = "it is called `take_eviction_record`")]
    pub fn take_ghost(&self, vnode: Vnode, hash: u64, version: Version) {
        self.take_eviction_record(vnode, hash, version)
    }

    /// Takes over up to where co-owners have sealed and settled a vnode: before the first write of it is taken, and once
    /// more before this owner votes.
    pub fn adopt_watermarks(&self, vnode: Vnode, sealed: Option<Tag>, settled: Option<Tag>) {
        settled.into_iter().for_each(|through| self.settle_transactions(vnode, through));
        self.store.adopt(vnode, Watermarks { sealed, confirmed: settled, settled });
    }

    /// Takes over up to where a co-owner has confirmed a vnode, once all it holds of it has been taken over.
    pub fn adopt_confirmed(&self, vnode: Vnode, confirmed: Option<Tag>) {
        self.store.adopt(vnode, Watermarks { confirmed, ..Watermarks::default() });
    }

    /// What a co-owner that rebuilds must know of `vnode`. Its new generation has been adopted before.
    pub(crate) fn rebuild_state(&self, vnode: Vnode) -> RebuildState {
        let _agreeing = self.lanes().agreeing(vnode);
        let Watermarks { sealed, confirmed, settled } = self.store.watermarks(vnode);
        let promised = self.lanes().promises(vnode).promised(vnode);
        let regions = self.store.region_marks(vnode);
        RebuildState { sealed, confirmed, settled, promised, regions, ..self.vnodes.state(vnode) }
    }

    /// An answer to a read, told with the watermarks between which it was found: nothing was confirmed before it was
    /// looked for that it does not have, and nothing settled after it was found is missing for another reason.
    pub(super) fn with_watermarks(&self, vnode: Vnode, read: impl FnOnce() -> ReadAnswer) -> ReadAnswer {
        let confirmed = self.store.watermarks(vnode).confirmed;
        let answer = read();
        ReadAnswer { confirmed, settled: self.store.watermarks(vnode).settled, ..answer }
    }

    /// Checks that this node owns the vnode, is rebuilt, has dropped what was flushed, and believes what the driver
    /// believes.
    fn take_part(&self, stamp: &Fence, vnode: Vnode) -> Result<(), Refusal> {
        let view = self.agree(self.cluster.view(), vnode, stamp)?;
        let is_whole = self.vnodes.trust(vnode) == Trust::Ready && self.swept() >= last_flush(&view);
        // By its wall clock a node might take for expired what lives, or seal what is still to come.
        let knows_time = self.time.is_trusted();
        if is_whole && knows_time { Ok(()) } else { Err(Refusal::Starting) }
    }

    pub(super) fn take_part_or_refuse(&self, stamp: Option<&Fence>, vnode: Vnode) -> Result<(), Refusal> {
        let stamp = stamp.ok_or_else(|| Refusal::Invalid("request without a stamp".into()))?;
        self.share_seed(&self.cluster.view());
        self.take_part(stamp, vnode)
    }
}
