//! Repeats a value or a tombstone that has lost to a write which may have been acknowledged before it began.
//!
//! [`write_order`] has the rule. A tag that a client has made keeps its place, and the Rust client repeats its own writes. At
//! LINEARIZABLE the tag lies above all earlier ones anyway. So does a change of expiry, which builds on what a quorum holds.

use super::{Driver, Job, writes::Writing};
use crate::{
    RequestOptions,
    quorum::write::{Order, Winner, WriteOutcome},
};
use shoal_membership::{
    hooks::sometimes,
    write_order::{self, Superseded},
};
use shoal_node_base::mutant;
use shoal_peer::batch::Change;
use shoal_proto::types::{Consistency, Entry, Value, Version};
use std::{sync::atomic::Ordering::Relaxed, time::Duration};
use xxhash_rust::xxh3::xxh3_64;

impl Driver<'_, '_> {
    /// Notes that the owner at `place` holds a `winner` instead of the write.
    #[cold]
    pub(super) fn meet_winner(&self, writing: &mut Writing, place: usize, winner: &Version) {
        let tag = writing.change.rank().tag;
        // With the same tag, the winner is an edit or an expiry of this very write.
        let Some(order) = self.order(writing).filter(|_| winner.tag > tag) else { return };
        let local = &self.batch.coordinator.replicas.local;
        let (now, deletes) = (local.now_micros(), writing.change.rank().dead);
        let took = Duration::from_micros(now.0.saturating_sub(writing.tagged_at.0));
        let write = Superseded { tag, took, uncertainty: local.time.uncertainty() };
        // The tags of one member ascend. Gateways may share an id.
        let is_own = winner.tag.writer() == tag.writer() && !tag.writer().is_client();
        let may_follow =
            self.request.options.clients_tag().is_some() || (!is_own && write.may_pass(winner, deletes));
        // A deletion that takes effect twice costs only a miss.
        let has_overtaken = !deletes && write_order::has_overtaken(winner.tag, writing.tagged_at, now);
        writing.attempt.meet(place, may_follow.then_some(Winner { tag: winner.tag, order, has_overtaken }));
    }

    /// What became of a write. The Rust client would repeat one that counts as superseded, so it is not told of a winner that is later.
    #[inline]
    pub(super) fn verdict(&self, writing: &Writing) -> WriteOutcome {
        let outcome = writing.attempt.verdict();
        let is_told = |_: &_| self.request.options.clients_tag().is_none() || !writing.attempt.is_overtaken();
        WriteOutcome { superseded_by: outcome.superseded_by.filter(is_told), ..outcome }
    }

    /// Which earlier writes it has to replace, if any.
    fn order(&self, writing: &Writing) -> Option<Order> {
        let (level, history, attempt) = (self.request.level, &self.request.history, &writing.attempt);
        let is_quorum = level.is_quorum(self.view().owners(self.request.vnode).len());
        let writes_to_minority =
            || self.batch.coordinator.writes_to_minority(self.view(), self.key(), &RequestOptions::default());
        match self.request.job {
            _ if writing.is_repair()
                || level.is_linearizable()
                || history.is_repeated
                || history.is_degraded =>
            {
                None
            }
            Job::Set(..) if is_quorum => Some(Order::AfterQuorums),
            Job::Delete if is_quorum && !writes_to_minority() => Some(Order::AfterQuorums),
            // A later write of its connection may be under way, if it waits only for its leader.
            Job::Delete if attempt.leader == 0 || level != Consistency::One => Some(Order::AfterAny),
            _ => None,
        }
    }

    /// The repeat of a write that its owners have stored, if it needs one.
    #[inline]
    pub(super) fn repeat_of(&mut self, writing: &Writing) -> Option<Box<Writing>> {
        let winner = writing.attempt.earlier_winner()?;
        let (Change::Entry(entry), None) = (&writing.change, self.request.options.clients_tag()) else {
            return None;
        };
        if mutant::active("lose_to_earlier_write") {
            return None;
        }
        let coordinator = self.batch.coordinator;
        let own = xxh3_64(self.view().me().as_str().as_bytes());
        let tag =
            write_order::just_above(winner, own.wrapping_add(coordinator.repeated.fetch_add(1, Relaxed)))?;
        coordinator.replicas.local.clock.observe(tag);
        let live = |value: &Value| Entry::live(tag, 0, entry.rank().expires_at, value.clone());
        let repeat = entry.value().map_or_else(|| Entry::tombstone(tag), live);
        sometimes("write repeated above an earlier one");
        self.request.history.is_repeated = true;
        Some(Writing::new(writing.key.clone(), Change::Entry(repeat), true))
    }
}
