//! Pure: what the promises of a round prove about its keys and operations.

use crate::{full_cache::finality::is_final, quorum::Goal};
use shoal_commands::program;
use shoal_membership::hooks::always;
use shoal_node_base::mutant;
use shoal_node_replica::{COMMITTED_KEY, is_large_output, precedes};
use shoal_peer::{
    Completeness,
    round::{Promise, TransactionState},
};
use shoal_proto::types::{
    CopyState, Decision, EditBallot, Entry, Key, KeyCopy, OperationNumber, Program, Receipt, Setback, Tag,
    UnixMillis, Version, WriterId,
};
use smallvec::SmallVec;
use std::sync::Arc;

/// The promises that a leader has for one ballot.
#[derive(Debug, Clone)]
pub(crate) struct Evidence {
    pub(crate) ballot: EditBallot,
    /// The keys of the round, ascending.
    pub(crate) keys: SmallVec<[Key; 1]>,
    /// The quorums. The first is of the owners that reads ask.
    pub(super) goal: Goal,
    /// By owner; each has one copy per key.
    pub(crate) promises: SmallVec<[(u16, Promise); 1]>,
    /// Each owner with the writer id of its ballots. A first attempt needs them too, when its repeat has overtaken it.
    pub(super) writers: SmallVec<[(u16, WriterId); 4]>,
    pub(super) has_regions: bool,
    /// How many owners there are, old and new.
    pub(super) owners: usize,
    /// The owners by which the round takes a key for missing may have evicted it.
    pub(super) may_have_evicted: bool,
    /// The leader, where reads at ONE may ask it alone. It stores each edit that it tells of, although a quorum has that without it.
    pub(super) must_hold: Option<u16>,
    /// The leader's last [void](super::void) rounds. Their operations take effect only if a later round builds on them.
    pub(super) void: Vec<Tag>,
    /// Ascending by key.
    pub(super) findings: Vec<Finding>,
}

/// What a [search](crate::full_cache::search) has found out about a key that a quorum lacked.
#[derive(Debug, Clone)]
pub(crate) struct Finding {
    pub(crate) key: Key,
    /// The newest copy, and its owner.
    pub(crate) newest: Option<(u16, KeyCopy)>,
    /// No owner that was not heard can change that.
    is_final: bool,
    /// Those of the copy, if it is an edit.
    receipts: Vec<(Tag, Arc<Receipt>)>,
    /// Up to this ballot some of them may be missing.
    horizon: Option<Tag>,
}

impl Finding {
    /// That of a search that has given up.
    pub(crate) fn nothing(key: Key) -> Self {
        Self { key, newest: None, is_final: false, receipts: Vec::new(), horizon: None }
    }

    /// Of two about one key, the larger tells more.
    pub(crate) fn rank(&self) -> impl Ord + use<> {
        (self.newest.as_ref().map(|(_, copy)| (copy.version, !copy.is_evicted)), self.is_final)
    }
}

/// The newest version of a key, which the round builds on.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Base {
    /// An expired or evicted value is a tombstone here.
    pub(super) entry: Option<Entry>,
    /// It is a plain write or another region's edit that too few owners hold: a later round could miss it.
    pub(super) needs_spreading: bool,
    /// A later round could find something else, unless this round stores it as an edit.
    pub(super) needs_deciding: bool,
    /// An edit that changes nothing does no harm. Over a version that is not this region's edit, it would undo what another
    /// region has made of that.
    pub(super) may_store_anew: bool,
    /// The owners that were asked have evicted it.
    pub(super) is_evicted: bool,
}

/// The newest version of a key came without its value, because the message was full.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ValueLeftOut;

/// What the promises say of the newest transaction of the vnode.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LastTransaction {
    /// It is finished, or will never take effect. It has its ballot if an owner does not know that yet.
    Over(Option<Tag>),
    /// It may be decided, and a later round could miss it. The round has to finish it before it reads any key.
    Unfinished { ballot: Tag, holder: u16 },
}

/// The answer where owners cannot tell what became of an operation.
pub(super) const UNKNOWN: Decision = Decision::Failed { why: Setback::Unknown, maybe: true };

impl Evidence {
    /// Adds the promise of another owner. A complete leader lacks only values that it has missed, and those leave eviction records.
    /// One that rebuilds has to go by the completeness of the others.
    pub(crate) fn add(&mut self, owner: u16, promise: Promise) {
        always("a round has one promise of each owner", || self.promise(owner).is_none());
        self.may_have_evicted |= promise.copies.iter().flatten().any(|copy| copy.is_evicted);
        self.may_have_evicted |= self.promises.first().is_some_and(|(_, own)| !own.votes)
            && promise.votes
            && promise.completeness.is_none_or(|it| it >= Completeness::Evicted);
        self.promises.push((owner, promise));
    }

    /// Whether enough owners have promised, counting those that are `awaited` as if they had.
    pub(super) fn suffices(&self, awaited: &[u16]) -> bool {
        let counts = |owner: u16, must_vote: bool| {
            awaited.contains(&owner) || self.promise(owner).is_some_and(|promise| promise.votes || !must_vote)
        };
        self.goal.is_met(|owner| counts(owner, false)) && self.goal.is_first_met(|owner| counts(owner, true))
    }

    /// Every round that has reached an owner under a larger ballot has finished a transaction before, or has ruled it out.
    pub(super) fn last_transaction(&self) -> LastTransaction {
        let states = self.promises.iter().filter_map(|(owner, it)| Some((it.transaction?, *owner)));
        let held = states.clone().filter(|((_, state), _)| *state != TransactionState::Cleared);
        // The leader's promise is the first, and its copy the nearest.
        let Some(((ballot, _), holder)) = held.rev().max_by_key(|((ballot, _), _)| *ballot) else {
            return LastTransaction::Over(None);
        };
        let has_committed =
            |owner| states.clone().any(|it| it == ((ballot, TransactionState::Committed), owner));
        let is_cleared = states
            .clone()
            .any(|((through, state), _)| state == TransactionState::Cleared && through >= ballot);
        let is_over = (is_cleared && !mutant::active("finish_overtaken_transaction"))
            || self.goal.is_met(has_committed)
            || (self.goal.targets.iter().any(|it| has_committed(*it)) && mutant::active("trust_one_commit"))
            || (!self.goal.targets.iter().any(|it| has_committed(*it)) && mutant::active("overlook_staged"));
        if is_over {
            LastTransaction::Over(Some(ballot))
        } else {
            LastTransaction::Unfinished { ballot, holder }
        }
    }

    /// Whether some owner is full, and no quorum is known to have room for a larger value.
    pub(super) fn lacks_room(&self) -> bool {
        self.promises.iter().any(|(_, promise)| promise.is_full)
            && !self.goal.is_met(|owner| self.promise(owner).is_some_and(|promise| !promise.is_full))
    }

    /// The place of a key of the round.
    pub(crate) fn place(&self, key: &Key) -> usize {
        self.keys.partition_point(|other| other < key)
    }

    /// Whether the key at `place` is missing, but perhaps only evicted: an owner that has not promised may still hold it.
    #[inline]
    pub(crate) fn may_be_elsewhere(&self, place: usize) -> bool {
        let has_heard_all = || {
            let voters = self.promises.iter().filter(|(_, it)| it.votes).count();
            (voters >= self.owners && !self.may_be_hinted(place))
                || self.current_finding(place).is_some_and(|it| it.is_final)
        };
        !is_final(!self.may_have_evicted, has_heard_all)
            && self.copies(place).all(|copy| copy.is_evicted || Some(copy.version) < self.newest(place))
            && !mutant::active("missing_key_leaves_no_tombstone")
    }

    /// Whether that key [may be elsewhere](Self::may_be_elsewhere), and no search has looked for it.
    #[inline]
    pub(crate) fn seeks(&self, place: usize) -> bool {
        self.may_be_elsewhere(place) && self.current_finding(place).is_none()
    }

    /// The evidence about the keys at these ascending `places`.
    pub(crate) fn about(&self, places: &[usize]) -> Self {
        let mut part = self.clone();
        part.keys = places.iter().map(|place| self.keys[*place].clone()).collect();
        for (_, promise) in &mut part.promises {
            promise.copies = places.iter().map(|place| promise.copies[*place].take()).collect();
        }
        part.findings.retain(|finding| part.keys.binary_search(&finding.key).is_ok());
        part
    }

    /// What it can tell a later round of the key at `place`. `None` if the newest version came without its value.
    pub(crate) fn finding(&self, place: usize) -> Option<Finding> {
        let promised =
            self.promises.iter().filter_map(|(owner, it)| Some((*owner, it.copies[place].clone()?)));
        let found = self.finding_of(place).and_then(|it| it.newest.clone());
        let newest =
            promised.chain(found).max_by_key(|(_, it)| (it.version, !it.is_evicted, it.value.is_some()));
        if newest.as_ref().is_some_and(|(_, it)| !(it.is_evicted || it.version.dead || it.value.is_some())) {
            return None;
        }
        let of_edit = self.receipts().filter(|(ballot, _)| Some(*ballot) == self.base_ballot(place));
        Some(Finding {
            key: self.keys[place].clone(),
            newest,
            is_final: !self.may_be_elsewhere(place),
            receipts: of_edit.cloned().collect(),
            horizon: self.horizon_of_base(place),
        })
    }

    fn finding_of(&self, place: usize) -> Option<&Finding> {
        let found = self.findings.binary_search_by(|finding| finding.key.cmp(&self.keys[place]));
        found.ok().map(|number| &self.findings[number])
    }

    /// The finding about the key at `place`, unless a promise shows that it has changed since. One without a copy says no more than the
    /// silence of an owner, unless it is final.
    fn current_finding(&self, place: usize) -> Option<&Finding> {
        self.finding_of(place).filter(|it| match &it.newest {
            Some((_, copy)) => Some(copy.version) == self.newest(place),
            None => !it.is_final || self.newest(place).is_none(),
        })
    }

    /// The owners that have made no promise.
    pub(crate) fn unheard(&self) -> impl Iterator<Item = u16> {
        self.goal.targets.iter().copied().filter(|owner| self.promise(*owner).is_none())
    }

    /// Whether a hint may still bring the evicted value to an owner that has missed it.
    fn may_be_hinted(&self, place: usize) -> bool {
        let knowing =
            self.promised_copies(place).filter(|copy| Some(copy.version) == self.newest(place)).count();
        !self.has_regions && (1..self.owners).contains(&knowing)
    }

    /// The base of the key at `place`.
    pub(super) fn base(&self, place: usize, now: UnixMillis) -> Result<Base, ValueLeftOut> {
        let Some(newest) = self.newest(place).map(|version| version.as_of(now)) else {
            return Ok(Base { may_store_anew: !self.has_regions, ..Base::default() });
        };
        let is_newest = |copy: &&KeyCopy| copy.version.as_of(now) == newest;
        let is_evicted = self.copies(place).filter(is_newest).all(|copy| copy.is_evicted);
        let entry = match newest.dead || is_evicted {
            true => Entry::from_parts(newest.expired(), None),
            false => Entry::from_parts(
                newest,
                self.copies(place).filter(is_newest).find_map(|copy| copy.value.clone()),
            ),
        };
        let is_edit = newest.local_ballot().is_some();
        let is_imported = newest.ballot().is_some() && !is_edit;
        let may_store_anew = is_edit || !self.has_regions;
        let is_expired = newest.state() == CopyState::Expired;
        // An owner with a slower clock may still show the value. An edit ends that, or else the tombstone on a quorum.
        let needs_tombstone = is_expired && !may_store_anew;
        let holds = |owner| {
            let copy = self.promise(owner).and_then(|promise| promise.copies[place].as_ref());
            copy.filter(is_newest)
                .is_some_and(|copy| (copy.is_accepted || !is_edit) && (copy.version.dead || !needs_tombstone))
        };
        let has_evicted_edit = |owner| {
            is_edit
                && self
                    .promise(owner)
                    .and_then(|it| it.copies[place].as_ref())
                    .is_some_and(|it| it.is_evicted)
        };
        let is_on_quorum =
            self.goal.is_met(holds) && self.must_hold.is_none_or(|it| holds(it) && !has_evicted_edit(it));
        let is_settled = Some(newest.stamp()) <= self.ballot.floor && !needs_tombstone;
        let may_spread = !(is_edit || (is_imported && is_evicted) || mutant::active("build_on_minority"));
        // An owner with more room may still hold an evicted edit.
        let is_undecided = is_evicted || (!is_on_quorum && !mutant::active("trust_undecided_edit"));
        let ends_by_edit = (may_store_anew || mutant::active("expiry_makes_an_edit"))
            && !mutant::active("forget_expired_edit");
        // If a quorum or the home has evicted it, a client may keep reading a miss and failing its compare-and-set.
        let lacks = |promise: &Promise| is_settled && promise.copies[place].is_none();
        let is_lacked_here = self.promises.first().is_some_and(|(_, own)| {
            own.votes
                && !mutant::active("refuse_key_that_home_lacks")
                && (lacks(own) || own.copies[place].as_ref().is_some_and(|it| it.is_evicted))
        });
        let is_restored = may_store_anew
            && !(newest.dead || is_evicted)
            && (is_lacked_here || self.goal.is_met(|owner| self.promise(owner).is_some_and(lacks)));
        Ok(Base {
            entry: Some(entry.ok_or(ValueLeftOut)?),
            needs_spreading: may_spread && !is_on_quorum && !is_settled,
            needs_deciding: (is_edit && is_undecided) || (is_expired && ends_by_edit) || is_restored,
            may_store_anew,
            is_evicted,
        })
    }

    /// The answer to an operation that must not run; `None` if no earlier attempt at it has taken effect.
    ///
    /// An operation takes effect only with a round whose receipts a quorum has accepted. Each round is ruled out by itself: two
    /// owners with receipts of two rounds are no quorum.
    pub(super) fn fate(&self, program: &Program, number: OperationNumber) -> Option<Decision> {
        let has_traces = self.promises.iter().any(|(_, it)| it.horizon.is_some() || !it.receipts.is_empty())
            || self.findings.iter().any(|it| it.horizon.is_some() || !it.receipts.is_empty());
        if !has_traces || program::is_read_only(program) {
            return None;
        }
        let is_its = |(_, receipt): &&(Tag, Arc<Receipt>)| receipt.operation == number.id;
        let receipts_of =
            |owner| self.promise(owner).into_iter().flat_map(|promise| &promise.receipts).filter(is_its);
        let mut is_in_effect = false;
        for (ballot, receipt) in self.receipts().filter(is_its) {
            if receipt.fingerprint != program.fingerprint() {
                return Some(Decision::Failed { why: Setback::Reused, maybe: false });
            }
            // A leader accepts its round before it sends it, unless that is a guess.
            let has_leader = !self.may_be_guess(*ballot, number) || mutant::active("trust_guessed_receipt");
            let is_decided = receipt.keys.contains(&COMMITTED_KEY)
                || self.goal.is_met(|owner| {
                    (has_leader && self.writers.contains(&(owner, ballot.writer())))
                        || receipts_of(owner).any(|(other, _)| other == ballot)
                });
            // This round decides the edits that it builds on.
            let is_base = |hash: &u64| {
                let mut keys = program.keys.iter().filter(|named| Receipt::hash(&named.key) == *hash);
                keys.any(|named| self.base_ballot(self.place(&named.key)) == Some(*ballot))
            };
            let is_built_on = !receipt.keys.is_empty() && receipt.keys.iter().all(is_base);
            if let Some(output) = receipt.output.as_ref().filter(|_| is_decided || is_built_on) {
                return Some(Decision::Done(output.clone()));
            }
            is_in_effect |= is_decided || receipt.keys.iter().any(is_base);
        }
        if is_in_effect && self.has_large_output_beside(number) {
            // That may have filled the promises. Its operation ends in this round, and leaves room in the next.
            return Some(Decision::Failed { why: Setback::Interrupted, maybe: true });
        }
        let ballots = self.receipts().filter(is_its).map(|(ballot, _)| *ballot);
        let mut undecided = ballots.filter(|ballot| !self.void.contains(ballot));
        let lacks = |owner, ballot| receipts_of(owner).all(|(other, _)| *other != ballot);
        let votes = |owner| self.promise(owner).is_some_and(|it| it.votes);
        if let Some(horizon) = self.horizon().map(Tag::millis).filter(|horizon| number.issued <= *horizon) {
            // The horizon of one owner does not matter if a quorum would still have every receipt of the operation.
            let is_sure =
                |owner| self.promise(owner).is_some_and(|it| it.votes && precedes(it.horizon, number.issued));
            let is_ruled_out = self.goal.is_met(is_sure)
                && undecided.clone().all(|ballot| self.goal.is_met(|it| is_sure(it) && lacks(it, ballot)))
                && self.hold_newer_bases(program, number, is_sure);
            if !is_ruled_out {
                return Some(Decision::TooOld(horizon));
            }
        }
        let is_ruled_out =
            undecided.all(|ballot| self.goal.is_first_met(|it| votes(it) && lacks(it, ballot)));
        (is_in_effect || !is_ruled_out).then_some(UNKNOWN)
    }

    /// Whether the owners that `count` hold all bases of `program` that may be edits of the operation.
    fn hold_newer_bases(
        &self,
        program: &Program,
        number: OperationNumber,
        count: impl Fn(u16) -> bool,
    ) -> bool {
        program.keys.iter().map(|named| self.place(&named.key)).all(|place| {
            let holds =
                |it: &Promise| it.copies[place].as_ref().map(|copy| copy.version) == self.newest(place);
            precedes(self.base_ballot(place), number.issued)
                || self.promises.iter().any(|(owner, it)| count(*owner) && holds(it))
        })
    }

    /// Whether another leader or an abandoned guess may have run the operation. A silent owner may then hold an edit of it, which
    /// only a later edit outranks.
    pub(super) fn is_contested(&self, number: OperationNumber) -> bool {
        let mut rivals = self.promises.iter().filter_map(|(_, promise)| promise.rival);
        rivals.any(|ballot| ballot.millis() >= number.issued) && !mutant::active("overlook_rival_round")
    }

    /// Whether all receipts of the operation come from rounds of this leader. Another one may have published its effects.
    pub(super) fn has_led_alone(&self, number: OperationNumber) -> bool {
        let mut its = self.receipts().filter(|(_, receipt)| receipt.operation == number.id);
        its.all(|(ballot, _)| ballot.writer() == self.ballot.tag.writer())
    }

    /// Whether all owners with this receipt may have it from a guess.
    fn may_be_guess(&self, ballot: Tag, number: OperationNumber) -> bool {
        self.promises.iter().all(|(_, promise)| {
            promise.receipts.iter().all(|it| (it.0, it.1.operation) != (ballot, number.id))
                || promise.guessed.contains(&ballot)
        })
    }

    fn has_large_output_beside(&self, number: OperationNumber) -> bool {
        let others = self.receipts().filter(|(_, receipt)| receipt.operation != number.id);
        let mut outputs = others.filter_map(|(_, receipt)| receipt.output.as_ref());
        outputs.any(is_large_output)
    }

    /// The ballots of the edits that other owners than the leader hold.
    pub(super) fn edits_of_others(&self) -> impl Iterator<Item = Tag> {
        let copies = self.promises[1..].iter().flat_map(|(_, promise)| promise.copies.iter().flatten());
        copies.filter_map(|copy| copy.version.local_ballot())
    }

    /// Whether a quorum without the leader may have served another one since `ballot`. After a restart, only its horizon tells.
    pub(super) fn may_have_successor(&self, ballot: Tag) -> bool {
        self.owners > 2
            && self.promises[1..].iter().all(|(_, it)| it.rival.max(it.horizon) > Some(ballot) || !it.votes)
    }

    /// Whether all promises have the newest version of the key at `place`, with its value.
    pub(super) fn is_unanimous(&self, place: usize) -> bool {
        let holders =
            self.promised_copies(place).filter(|it| !it.is_evicted && Some(it.version) == self.newest(place));
        holders.count() == self.promises.len()
    }

    /// The ballot of the base at `place`, if that is an edit.
    pub(super) fn base_ballot(&self, place: usize) -> Option<Tag> {
        self.newest(place)?.ballot()
    }

    /// Receipts up to this ballot may be missing.
    fn horizon(&self) -> Option<Tag> {
        let found = self.findings.iter().filter_map(|finding| finding.horizon);
        self.promises.iter().filter_map(|(_, promise)| promise.horizon).chain(found).max()
    }

    /// Receipts of the edit at `place` may be missing up to this ballot. An owner that has accepted the edit has got them with it, so
    /// the horizon of one that has restarted does not spread. If the leader has accepted it, the others have sent none.
    pub(super) fn horizon_of_base(&self, place: usize) -> Option<Tag> {
        let is_base = |copy: &KeyCopy| copy.is_accepted && Some(copy.version) == self.newest(place);
        let holder = self.promises.iter().find(|(_, it)| it.copies[place].as_ref().is_some_and(is_base));
        holder.map_or_else(|| self.horizon(), |(_, it)| it.horizon).min(self.base_ballot(place))
    }

    /// The receipts of all promises and findings.
    pub(super) fn receipts(&self) -> impl Iterator<Item = &(Tag, Arc<Receipt>)> + Clone {
        let found = self.findings.iter().flat_map(|finding| &finding.receipts);
        self.promises.iter().flat_map(|(_, promise)| &promise.receipts).chain(found)
    }

    fn newest(&self, place: usize) -> Option<Version> {
        self.copies(place).map(|copy| copy.version).max()
    }

    fn copies(&self, place: usize) -> impl Iterator<Item = &KeyCopy> {
        let found = self.finding_of(place).and_then(|finding| finding.newest.as_ref());
        self.promised_copies(place).chain(found.map(|(_, copy)| copy))
    }

    fn promised_copies(&self, place: usize) -> impl Iterator<Item = &KeyCopy> {
        self.promises.iter().filter_map(move |(_, promise)| promise.copies[place].as_ref())
    }

    fn promise(&self, owner: u16) -> Option<&Promise> {
        self.promises.iter().find(|(other, _)| *other == owner).map(|(_, promise)| promise)
    }
}
