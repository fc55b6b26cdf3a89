//! How a driver begins a round: its terms, its ballot, and this owner's promise. A round begins as a guess where that is safe.

use super::Driver;
use crate::{
    Plan,
    atomic::{
        courier::Envelope,
        evidence::Evidence,
        flight::{Flight, Operations},
        leader::{Leader, News},
        patience,
        phase::Terms,
        proposal::Operation,
        queue::{Batch, Names, Waiting},
        round::{Decided, Round, setback},
        sync,
    },
    late_owners::LateOwners,
    quorum::{Goal, read_first_by},
    regions::writer,
};
use shoal_commands::program::is_read_only;
use shoal_membership::{
    ClusterView,
    hooks::{always, sometimes},
};
use shoal_node_base::{limits, mutant};
use shoal_node_replica::{FenceCheck, Loads, OwnPromise, Replicas, is_calm};
use shoal_peer::{
    batch::{Guess, fence},
    round::Promise,
};
use shoal_proto::types::{
    Consistency, Decision, EditBallot, Key, Keyspace, Owners, Prepare, ReplicaAnswer, Setback, Tag,
    UnixMillis, Vnode,
};
use smallvec::{SmallVec, smallvec};
use std::{iter, sync::Arc, time::Duration};
use tokio::time::Instant;

/// Guesses that further ones may still join. Each new guess is compared with all of them.
const OPEN_GUESSES: usize = 16;

impl Driver {
    pub(super) fn begin_all(&mut self, batches: &mut Vec<Batch>) {
        if batches.is_empty() {
            return;
        }
        // An operation takes effect after it has arrived.
        self.read_clocks();
        let (view, mut batches) = (self.leader.replicas.local.cluster.view(), batches.drain(..));
        while let Some(next) = batches.as_slice().chunks(limits::PREFETCHED).next() {
            let heads =
                next.iter().filter_map(|batch| Some((batch.vnode, first_key(&batch.waiting)?.as_bytes())));
            self.leader.replicas.local.acceptor().prefetch_rounds(heads);
            batches
                .by_ref()
                .take(limits::PREFETCHED)
                .for_each(|batch| self.begin(batch, &view, true, Loads::default()));
        }
        self.send_guesses(0);
    }

    /// Begins the round of `batch`. A guess stays open until [`Self::send_guesses`].
    pub(super) fn begin(
        &mut self,
        mut batch: Batch,
        view: &Arc<ClusterView>,
        may_guess: bool,
        mut loads: Loads,
    ) {
        batch.refuse_late(self.now.instant);
        if !self.searches.is_empty() {
            self.rejoin_searches(&mut batch);
        }
        self.leader.discover(&mut batch, view, self.now.millis);
        if self.edit_in_place(&mut batch, view) {
            // The scripts behind them were rehearsed on older values, and perhaps not at all.
            return self.ended.push((Operations { batch, count: 0 }, Ok(Decided::default())));
        }
        let names = batch.names();
        let (count, now) = (names.ids.len(), self.elapsed());
        let promised = match self.keys_to_sync(&mut batch) {
            Some(keys) => self.promise_sync(&batch, keys, view, now, &mut loads),
            None => self.promise_here(&batch, names, view, may_guess, now, &mut loads),
        };
        let (mut round, deadline, evidence) = match promised {
            Ok(promised) => promised,
            Err(_) if !loads.is_complete() => return self.load(batch, loads, may_guess),
            Err(why) => {
                return self.ended.push((
                    Operations { batch, count },
                    Err(smallvec![Decision::Failed { why, maybe: false }; count]),
                ));
            }
        };
        let operations = Operations { batch, count };
        evidence
            .into_iter()
            .for_each(|it| self.run_operations(&mut round, &operations, (view, deadline), it, now));
        let flight =
            |round, operations| Flight::new(round, Envelope { view: view.clone(), deadline }, operations);
        if !round.seeks_witness() {
            self.advance(flight(round, operations), now);
        } else if let Some(shared) = self.open.iter_mut().rev().find(|it| it.takes(&round, view, now)) {
            sometimes("vnodes share a round");
            shared.join(round, operations);
        } else {
            self.open.push_back(flight(round, operations));
            self.send_guesses(OPEN_GUESSES);
        }
    }

    /// Answers the first operations of `batch` that need no round, and returns whether there were any. Otherwise a busy vnode would
    /// never return to edits in place: each would arrive during the round of the last.
    fn edit_in_place(&self, batch: &mut Batch, view: &Arc<ClusterView>) -> bool {
        let first = batch.waiting.iter().take(limits::ATOMIC_BATCH);
        let decisions = Vec::from_iter(
            first.map_while(|it| self.leader.try_queued(view, batch.vnode, it, self.now.millis)),
        );
        let count = decisions.len();
        if count > 0 {
            batch
                .remove(count)
                .zip(decisions)
                .for_each(|(it, decision)| it.done.call(Ok(ReplicaAnswer::Decision(decision))));
        }
        count > 0
    }

    /// Sends the open guesses, but for the last `kept`.
    pub(super) fn send_guesses(&mut self, kept: usize) {
        while self.open.len() > kept
            && let Some(flight) = self.open.pop_front()
        {
            self.advance(flight, self.elapsed());
        }
    }

    /// Begins the round of `batch` again once flash has given its values. Its vnode has no other round meanwhile.
    fn load(&mut self, batch: Batch, mut loads: Loads, may_guess: bool) {
        let leader = self.leader.clone();
        self.loading += 1;
        tokio::spawn(async move {
            leader.replicas.local.store.load(&mut loads).await;
            leader.tell(batch.vnode, News::Loaded { batch, loads, may_guess });
        });
    }

    /// Makes the round of `batch` a sync if its vnode needs one, and returns the keys of that.
    #[inline]
    fn keys_to_sync(&self, batch: &mut Batch) -> Option<SmallVec<[Key; 1]>> {
        let (acceptor, vnode) = (self.leader.replicas.local.acceptor(), batch.vnode);
        batch.sync = acceptor.needs_sync(vnode).then(|| self.leader.lane(vnode).locks.queue(vnode));
        batch.sync.as_ref().map(|_| acceptor.take_keys_to_sync(vnode, self.now.millis).into_iter().collect())
    }

    /// As [`Self::promise_here`], for a sync. The operations of `batch` fail with it, or else wait for the next round.
    fn promise_sync(
        &mut self,
        batch: &Batch,
        keys: SmallVec<[Key; 1]>,
        view: &Arc<ClusterView>,
        now: Duration,
        loads: &mut Loads,
    ) -> Result<(Round, Instant, Option<Evidence>), Setback> {
        let deadline =
            batch.waiting.iter().map(|it| it.deadline).max().unwrap_or(self.now.instant + sync::TIMEOUT);
        let terms = self.terms(batch, &[], view, now, deadline).ok_or(Setback::Unavailable)?;
        let (acceptor, Terms { vnode, ballot, me, .. }) = (self.leader.replicas.local.acceptor(), &terms);
        let mut prepare = Prepare {
            vnode: *vnode,
            ballot: *ballot,
            keys: keys.iter().map(|key| (key.clone(), None)).collect(),
            // Without any it would be an inquiry.
            operations: vec![0],
            // Owners tell of the rivals since then.
            issued: acceptor.tail(*vnode).map_or(self.now.millis, |it| it.end().millis()),
        };
        let own = acceptor.prepare(FenceCheck::Hash(fence(view, *vnode)), &prepare, self.now.millis, loads);
        let own = own.inspect_err(|refusal| self.learn(view, *vnode, refusal)).map_err(|it| setback(&it))?;
        note_versions(&mut prepare, &own);
        let evidence = Evidence {
            ballot: *ballot,
            keys,
            goal: terms.goal.clone(),
            promises: smallvec![(*me, own)],
            writers: SmallVec::new(),
            has_regions: self.leader.regions.get().is_some(),
            owners: terms.goal.targets.len(),
            may_have_evicted: false,
            must_hold: None,
            void: Vec::new(),
            findings: Vec::new(),
        };
        Ok((Round::new(terms, prepare, evidence, Vec::new(), now), deadline, None))
    }

    /// Draws a ballot, and gets this owner's promise for it. A guess comes with the evidence that its operations run on.
    fn promise_here(
        &mut self,
        batch: &Batch,
        Names { keys, ids }: Names,
        view: &Arc<ClusterView>,
        may_guess: bool,
        now: Duration,
        loads: &mut Loads,
    ) -> Result<(Round, Instant, Option<Evidence>), Setback> {
        let (vnode, waiting) = (batch.vnode, &batch.waiting[..ids.len()]);
        let deadline = waiting.iter().map(|waiting| waiting.deadline).max().ok_or(Setback::Unavailable)?;
        let mut terms = self.terms(batch, waiting, view, now, deadline).ok_or(Setback::Unavailable)?;
        let findings = if self.searches.is_empty() {
            Some(Vec::new())
        } else {
            self.findings(view, &terms, &keys, &ids)
        };
        terms.insists |= findings.is_none();
        // A witness would compare only the leader's copies.
        let may_guess = may_guess && findings.as_ref().is_some_and(Vec::is_empty);
        let Leader { replicas: Replicas { local, .. }, regions, .. } = &*self.leader;
        let (ballot, me, check) = (terms.ballot, terms.me, FenceCheck::Hash(fence(view, vnode)));
        let operations = batch.operations(ids.len());
        let issued = operations.clone().map(|it| it.number.issued).min().unwrap_or_default();
        let unknown = keys.iter().map(|key| (key.clone(), None)).collect();
        let mut prepare = Prepare { vnode, ballot, keys: unknown, operations: ids, issued };
        let repeats: Vec<_> = operations.clone().filter(|it| it.number.is_repeat).cloned().collect();
        let (has_regions, owners) = (regions.get().is_some(), terms.goal.targets.len());
        self.void.begin(vnode, &terms.goal);
        let void = if repeats.is_empty() { Vec::new() } else { self.void.of(vnode) };
        let evidence = |goal, own, writers| Evidence {
            ballot,
            keys,
            goal,
            promises: smallvec![(me, own)],
            writers,
            has_regions,
            owners,
            may_have_evicted: local.store.may_have_evicted(),
            must_hold: view.my_index().filter(|_| view.has_edits_at_one()),
            void,
            findings: findings.unwrap_or_default(),
        };

        let witnesses = terms.witnesses();
        // A large round would run twice.
        let is_small =
            || operations.clone().map(|it| it.program.bytes()).sum::<usize>() <= limits::BULK_BYTES;
        let may_be_transaction = |it: &Operation| it.program.keys.len() > 1 && !is_read_only(&it.program);
        if may_guess
            && !terms.asks_all
            && !self.leader.undo_logs.cover(vnode)
            && repeats.is_empty()
            && !witnesses.is_empty()
            && is_small()
            && !operations.clone().any(may_be_transaction)
            && let Some(OwnPromise { promise: own, previous, cleared }) =
                local.acceptor().begin_guess(check, &prepare, self.now.millis, loads)
            && own
                .copies
                .iter()
                .flatten()
                .flat_map(|it| &it.value)
                .all(|it| it.string_len() <= limits::BULK_BYTES)
        {
            note_versions(&mut prepare, &own);
            // The witness makes the same promise, or none.
            let evidence = evidence(Goal::all(&[me]), own, SmallVec::new());
            let guess = Guess { prepare, accept: None, previous, cleared };
            return Ok((Round::guess(terms, guess, witnesses, now), deadline, Some(evidence)));
        }

        let own = local.acceptor().prepare(check, &prepare, self.now.millis, loads);
        let own = own.inspect_err(|refusal| self.learn(view, vnode, refusal)).map_err(|it| setback(&it))?;
        note_versions(&mut prepare, &own);
        let with_writer = |owner: &u16| Some((*owner, writer(view, *owner, regions.get())?));
        let evidence =
            evidence(terms.goal.clone(), own, terms.goal.targets.iter().filter_map(with_writer).collect());
        Ok((Round::new(terms, prepare, evidence, repeats, now), deadline, None))
    }

    /// The terms of a round for `waiting`; `None` unless this node owns their vnode and knows the time.
    fn terms(
        &mut self,
        batch: &Batch,
        waiting: &[Waiting],
        view: &Arc<ClusterView>,
        now: Duration,
        deadline: Instant,
    ) -> Option<Terms> {
        let plan = Plan::of_vnode(view, batch.vnode, Consistency::Quorum).ok()?;
        let (me, goal) = (view.my_index().filter(|me| plan.owners.contains(me))?, plan.write_goal());
        let mut dead = Owners::from_slice(&goal.targets);
        dead.retain(|owner| !self.leader.replicas.lives(view, *owner));
        let mut origins = batch.lagging.clone();
        // The members may have changed since those were noted.
        origins.retain(|owner| goal.targets.contains(owner));
        let coordinators = waiting.iter().filter_map(|it| Some(view.record()?.index_of(it.origin.as_ref()?)));
        for origin in
            coordinators.flat_map(|coordinator| read_first_by(view, batch.vnode, coordinator)).flatten()
        {
            if !origins.contains(&origin) {
                origins.push(origin);
            }
        }
        let issued = waiting.iter().map(|it| it.operation.number.issued).max().unwrap_or_default();
        let (links, now) = (self.leader.replicas.peers.links_of(view), self.began + now);
        let late = LateOwners::new(&links, batch.vnode, self.leader.hedge_after);
        let mut slow = Owners::from_slice(&goal.targets);
        slow.retain(|owner| view.is_slow(*owner) || late.is_late(*owner, now));
        let has_lease = || self.leader.replicas.local.acceptor().term(batch.vnode, self.now.millis).is_some();
        let asks_all = (view.has_edits_at_one() || batch.sync.is_some())
            && !has_lease()
            && !mutant::leads_without_handover();
        let is_tardy = |owner: &u16| {
            let lag = if view.is_slow(*owner) { late.last_delay(*owner) } else { Duration::ZERO };
            // An owner that may be alone with edits in place is given up only after the leader lease.
            let stalled = if asks_all { Duration::ZERO } else { late.stalled_for(iter::once(*owner), now) };
            patience::is_tardy(lag, stalled, deadline.saturating_duration_since(now))
        };
        let mut tardy = Owners::new();
        tardy.extend(slow.iter().copied().filter(is_tardy));
        let mut given_up_at = None;
        if asks_all || self.leader.replicas.local.store.may_have_evicted() {
            let patience = if asks_all { limits::LEADER_LEASE } else { limits::SOLE_COPY_PATIENCE };
            // If every round waited for an owner that has stalled, two leaders would keep outbidding each other.
            for owner in Owners::from_iter(slow.iter().copied().filter(|it| !dead.contains(it))) {
                let stalled = late.stalled_for(iter::once(owner), now);
                if stalled > patience {
                    dead.push(owner);
                } else if !stalled.is_zero() {
                    // An owner that always takes so long has not stalled yet.
                    let left = limits::SOLE_COPY_PATIENCE
                        .saturating_sub(stalled.saturating_sub(late.last_delay(owner)));
                    given_up_at = given_up_at.max(Some(now - self.began + left));
                }
            }
        }
        if asks_all {
            // The coordinators' next reads may ask the owner that usually leads.
            origins.extend(view.leader(batch.vnode).filter(|it| !origins.contains(it) && !dead.contains(it)));
        }
        Some(Terms {
            vnode: batch.vnode,
            asks_all,
            ballot: self.ballot(view, batch.vnode, me, issued)?,
            dead,
            slow,
            tardy,
            insists: batch.sync.is_some() || mutant::active("search_holds_up_vnode"),
            given_up_at,
            unlikely: self.leader.replicas.local.unlikely_holders(view, batch.vnode),
            is_at_one: waiting.iter().all(|it| it.is_at_one),
            goal,
            me,
            origins,
            is_single_slot: first_key(waiting)
                .is_some_and(|key| view.single_slot(Keyspace::of(key.as_bytes())).is_some()),
            hedge_after: self.leader.hedge_after,
            began: now - self.began,
            deadline: deadline.saturating_duration_since(self.began),
        })
    }

    /// A ballot above all that this node knows of in `vnode`, and not older than `issued`. Mostly that of the turn will do.
    fn ballot(
        &mut self,
        view: &ClusterView,
        vnode: Vnode,
        me: u16,
        issued: UnixMillis,
    ) -> Option<EditBallot> {
        let local = &self.leader.replicas.local;
        // A tick by the wall clock would take this node's tags along, and then those of all others.
        if !self.now.is_trusted && !mutant::active("untrusted_ballots") {
            return None;
        }
        let promised = local.acceptor().ballot_to_beat(vnode);
        let writer = writer(view, me, self.leader.regions.get())?;
        let beats =
            |tag: &Tag| promised.is_none_or(|it| it.tag.ticks() < tag.ticks()) && tag.millis() >= issued;
        let tag = self.ballot.filter(|tag| tag.writer() == writer && beats(tag)).or_else(|| {
            promised.iter().for_each(|promised| local.clock.observe(promised.tag));
            local.clock.tick(self.now.millis.max(issued), writer)
        })?;
        always("a new ballot beats the leader's promise", || {
            promised.is_none_or(|it| it.tag.ticks() < tag.ticks())
        });
        self.ballot = Some(tag);
        Some(EditBallot { tag, floor: promised.and_then(|promised| promised.floor) })
    }
}

/// Tells the other owners what the leader holds: they need not send that. An edit that it has not accepted has to come with its receipts.
fn note_versions(prepare: &mut Prepare, own: &Promise) {
    for ((_, known), copy) in prepare.keys.iter_mut().zip(&own.copies) {
        *known = copy.as_ref().filter(|copy| is_calm(copy)).map(|copy| copy.version);
    }
}

/// A leader queues only operations with keys.
fn first_key(waiting: &[Waiting]) -> Option<&Key> {
    waiting.first().map(|it| &it.operation.program.keys[0].key)
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_proto::types::{Entry, KeyCopy};

    #[test]
    fn a_leader_asks_for_the_receipts_of_an_edit_that_it_holds_only_as_a_copy() {
        let version = Entry::edit(Tag::FIRST, Tag::FIRST, None).version();
        let known = [true, false].map(|is_accepted| {
            let (ballot, keys) =
                (EditBallot { tag: Tag::FIRST, floor: None }, vec![(Key::new("k").unwrap(), None)]);
            let mut prepare =
                Prepare { vnode: Vnode(0), ballot, keys, operations: vec![1], issued: UnixMillis(1) };
            let copies = vec![Some(KeyCopy { version, value: None, is_evicted: false, is_accepted })];
            note_versions(&mut prepare, &Promise { copies, ..Promise::default() });
            prepare.keys[0].1
        });
        assert_eq!(known, [Some(version), None]);
    }
}
