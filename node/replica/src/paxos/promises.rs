//! Pure: what an owner remembers of the rounds of edits that it took part in.

mod leases;

pub(crate) use leases::Term;

use super::{
    outputs::ReceiptRoom,
    receipt_log::{Place, ReceiptLog},
    tails::Tails,
    transactions::Transactions,
};
use prefetch_index::prefetch_index;
use shoal_membership::hooks::always;
use shoal_node_base::mutant;
use shoal_peer::round::Promise;
use shoal_proto::types::{Accept, EditBallot, OperationNumber, Prepare, Receipt, Tag, UnixMillis, Vnode};
use smallvec::SmallVec;
use std::{
    collections::{BTreeSet, VecDeque},
    hint::black_box,
    slice,
    sync::Arc,
};

/// How many refused rounds a lane remembers. Their hints follow within moments.
const REFUSED_ROUNDS: usize = 256;

/// Promises and receipts of a lane's vnodes that have seen an atomic operation.
#[derive(Debug, Default)]
pub struct Promises {
    /// By number; it grows as needed.
    vnodes: Vec<Option<Box<VnodePromises>>>,
    log: ReceiptLog,
    /// The last rounds whose edits this owner has refused.
    refused: VecDeque<(Vnode, Tag)>,
    pub(super) transactions: Transactions,
    pub(super) tails: Tails,
}

/// `promised`, `term`, `receipts` and `served` lie in different cache lines.
#[derive(Debug, Default)]
#[repr(C, align(64))]
struct VnodePromises {
    promised: Option<EditBallot>,
    /// The last round that this owner has taken part in.
    round: Option<Tag>,
    /// The last one of another leader than that round's, or the last guess that this node has abandoned.
    rival_round: Option<Tag>,
    /// The last guess that this owner has accepted. The next one tells whether its leader has accepted it too.
    guess: Option<Tag>,
    /// Edits up to this ballot may have come by another way than an `Accept`.
    copied: Option<Tag>,
    /// Receipts up to this ballot may be missing.
    horizon: Option<Tag>,
    /// The ballot of the last receipt.
    accepted: Option<Tag>,
    /// This node's own term as the leader.
    term: Option<Term>,
    /// The lease of each other owner for that term.
    leases: SmallVec<[super::LeaderLease; 2]>,
    /// The last leader lease that this owner has granted to another.
    granted: Option<leases::Granted>,
    /// Rounds up to this ballot may be guesses that their leader has not accepted.
    doubted: Option<Tag>,
    /// Ascending by the ballot that they were accepted under.
    receipts: VecDeque<Place>,
    /// The ballot of the last receipt of an edit in place. Unlike those of rounds, it need not be on a quorum.
    in_place_receipt: Option<Tag>,
    /// The last ballot that no lease has held off. Its leader goes on without the earlier edits in place that arrive later.
    served: Option<Tag>,
    /// The last edit in place that this owner has stored for its leader.
    followed: Option<Tag>,
}

impl Promises {
    /// Prefetches what an edit of `vnode` will need.
    #[inline]
    pub(super) fn prefetch(&self, vnode: Vnode) {
        if let Some(state) = self.get(vnode) {
            prefetch_index(slice::from_ref(&state.promised), 0);
            prefetch_index(slice::from_ref(&state.term), 0);
            prefetch_index(slice::from_ref(&state.receipts), 0);
            prefetch_index(slice::from_ref(&state.served), 0);
        }
        self.transactions.prefetch(vnode);
        self.tails.prefetch(vnode);
    }

    /// Reads where the next receipt of `vnode` will be listed, so that it is cached.
    #[inline]
    pub(super) fn prefetch_receipts(&self, vnode: Vnode) {
        black_box(self.get(vnode).and_then(|it| it.receipts.back().copied()));
    }

    /// The largest ballot that this owner has promised.
    pub(super) fn promised(&self, vnode: Vnode) -> Option<EditBallot> {
        self.get(vnode)?.promised
    }

    /// The promise that a round is checked against.
    pub(super) fn binding(&self, vnode: Vnode) -> Option<EditBallot> {
        self.promised(vnode).filter(|_| !mutant::active("break_promises"))
    }

    /// Refuses what is under `ballot` from now on. Returns the whole promise.
    pub(super) fn raise(&mut self, vnode: Vnode, ballot: EditBallot) -> EditBallot {
        let promised = self.of(vnode).promised.get_or_insert(ballot);
        *promised = EditBallot { tag: promised.tag.max(ballot.tag), floor: promised.floor.max(ballot.floor) };
        *promised
    }

    /// Promises `ballot`, or returns the promise that forbids it.
    pub(super) fn promise(&mut self, vnode: Vnode, ballot: EditBallot) -> Result<(), EditBallot> {
        if let Some(promised) = self.binding(vnode) {
            // Ticks alone are fencing tokens, so two rounds never share them.
            let is_current = ballot.tag == promised.tag || ballot.tag.ticks() > promised.tag.ticks();
            if !is_current || ballot.floor < promised.floor {
                return Err(promised);
            }
        }
        let promised = self.raise(vnode, ballot);
        always("no ballot is promised under an earlier promise", || promised == ballot);
        self.of(vnode).note_round(ballot.tag);
        Ok(())
    }

    /// Answers [`shoal_peer::message::HasRival`].
    pub(super) fn has_rival(&mut self, vnode: Vnode, ballot: Tag) -> bool {
        let state = self.of(vnode);
        state.round.filter(|round| round.writer() != ballot.writer()).max(state.rival_round) > Some(ballot)
    }

    /// Notes a round whose edits a silent owner may hold although this one lacks them.
    pub(super) fn note_rival(&mut self, vnode: Vnode, ballot: Tag) {
        let state = self.of(vnode);
        state.rival_round = state.rival_round.max(Some(ballot));
    }

    /// Notes that the round of `ballot` came as a guess, whose leader had last accepted `previous`.
    pub(super) fn note_guess(&mut self, vnode: Vnode, ballot: Tag, previous: Option<Tag>) {
        let state = self.of(vnode);
        state.doubted = state.doubted.max(state.guess.replace(ballot).filter(|last| Some(*last) != previous));
    }

    /// The last round whose receipts this owner has accepted.
    pub(super) fn last_accepted(&self, vnode: Vnode) -> Option<Tag> {
        self.get(vnode)?.accepted
    }

    /// The last edit in place whose receipt this owner has kept.
    #[inline]
    pub(super) fn in_place_receipt(&mut self, vnode: Vnode) -> &mut Option<Tag> {
        &mut self.of(vnode).in_place_receipt
    }

    pub(super) fn note_refused(&mut self, vnode: Vnode, ballot: Tag) {
        self.refused.truncate(REFUSED_ROUNDS - 1);
        self.refused.push_front((vnode, ballot));
    }

    pub(super) fn has_refused(&self, vnode: Vnode, ballot: Tag) -> bool {
        self.refused.contains(&(vnode, ballot))
    }

    /// Whether this owner knows that it has accepted none of the operations of `prepare`.
    pub(super) fn lacks_receipts(&self, prepare: &Prepare) -> bool {
        precedes(self.horizon(prepare.vnode), prepare.issued) && self.of_operations(prepare).next().is_none()
    }

    /// Notes that an edit of this ballot comes by another way than an `Accept`, and so without its receipts.
    pub(super) fn copy(&mut self, vnode: Vnode, ballot: Tag) {
        let state = self.of(vnode);
        state.copied = state.copied.max(Some(ballot));
        self.lose_receipts(vnode, Some(ballot));
    }

    /// Whether an edit of this ballot that the owner holds came in an `Accept`.
    pub(super) fn has_accepted(&self, vnode: Vnode, ballot: Tag) -> bool {
        self.get(vnode).is_some_and(|state| state.copied < Some(ballot))
            || mutant::active("trust_copied_edit")
    }

    fn horizon(&self, vnode: Vnode) -> Option<Tag> {
        self.get(vnode)?.horizon
    }

    /// Notes that receipts up to this ballot may be missing.
    pub(super) fn lose_receipts(&mut self, vnode: Vnode, through: Option<Tag>) {
        let state = self.of(vnode);
        state.horizon = state.horizon.max(through);
    }

    /// Keeps the receipts of an accepted round, or what `rest_of` leaves of one. Returns how many chunks of the log they have filled.
    pub(super) fn keep_receipts(
        &mut self,
        accept: &Accept,
        rest_of: impl Fn(&Arc<Receipt>) -> Option<Arc<Receipt>>,
    ) -> usize {
        let (vnode, ballot, full) = (accept.vnode, accept.ballot.tag, self.log.full_chunks());
        self.lose_receipts(vnode, accept.horizon);
        let is_duplicate = self.of(vnode).accepted >= Some(ballot);
        if is_duplicate || mutant::active("keep_no_receipts") {
            return 0;
        }
        always("receipts ascend by ballot", || {
            let last = self.get(vnode).and_then(|state| state.receipts.back());
            last.is_none_or(|place| self.log.head(*place).0 < ballot)
        });
        for receipt in &accept.receipts {
            let place = self.log.push(vnode, ballot, rest_of(receipt).as_ref().unwrap_or(receipt));
            let state = self.of(vnode);
            state.receipts.push_back(place);
            state.accepted = Some(ballot);
        }
        self.log.full_chunks() - full
    }

    pub(super) fn drop_oldest_chunk(&mut self) {
        self.log.drop_oldest(|(vnode, ballot)| {
            self.vnodes[usize::from(vnode.0)].iter_mut().for_each(|state| state.drop_oldest(ballot));
        });
    }

    /// Whether this owner has no receipt of an operation, and would still have one.
    pub(super) fn rules_out(&self, vnode: Vnode, number: OperationNumber) -> bool {
        precedes(self.horizon(vnode), number.issued)
            && self.since(vnode, number.issued).all(|(_, operation)| operation != number.id)
    }

    /// `promise` with the receipts that the leader needs.
    pub(super) fn with_receipts(
        &self,
        prepare: &Prepare,
        mut promise: Promise,
        with_output: impl Fn(Tag, Receipt) -> Arc<Receipt>,
    ) -> Promise {
        let unknown_edits = prepare.keys.iter().zip(&promise.copies).filter_map(|((key, known), copy)| {
            let ballot: Tag = copy.as_ref()?.version.ballot()?;
            (known.and_then(|known| known.ballot()) != Some(ballot)).then(|| (ballot, Receipt::hash(key)))
        });
        let of_edits = unknown_edits.flat_map(|(ballot, key)| self.of_edit(prepare.vnode, ballot, key));
        let mut room = ReceiptRoom::default();
        promise.horizon = self.horizon(prepare.vnode);
        for (ballot, receipt) in self.of_operations(prepare).map(|place| self.log.get(place)).chain(of_edits)
        {
            // A receipt may belong to an operation of the round and to several of its edits.
            if promise
                .receipts
                .iter()
                .any(|(other, sent)| (other, sent.operation) == (&ballot, receipt.operation))
            {
                continue;
            }
            let receipt = with_output(ballot, receipt);
            match room.take(&receipt, receipt.output.as_ref()) {
                Some(receipt) => promise.receipts.push((ballot, receipt)),
                None => promise.horizon = promise.horizon.max(Some(ballot)),
            }
        }
        let Some(state) = self.get(prepare.vnode) else { return promise };
        let is_guess = |ballot: &Tag| Some(*ballot) <= state.doubted || Some(*ballot) == state.guess;
        let guesses: BTreeSet<Tag> =
            promise.receipts.iter().map(|(ballot, _)| *ballot).filter(is_guess).collect();
        Promise {
            guessed: guesses.into_iter().collect(),
            rival: state.rival_round.filter(|ballot| ballot.millis() >= prepare.issued),
            transaction: Some(self.transactions.last(prepare.vnode)),
            ..promise
        }
    }

    /// The receipts of the operations of `prepare`, the newest first. A round's ballot is never older than its operations.
    fn of_operations(&self, prepare: &Prepare) -> impl Iterator<Item = Place> {
        let since = self.since(prepare.vnode, prepare.issued);
        since
            .filter(|(_, operation)| prepare.operations.binary_search(operation).is_ok())
            .map(|(place, _)| place)
    }

    /// The receipts under ballots from `issued` on, the newest first, each with its operation.
    fn since(&self, vnode: Vnode, issued: UnixMillis) -> impl Iterator<Item = (Place, u128)> {
        let state =
            self.get(vnode).filter(|state| state.accepted.is_some_and(|last| last.millis() >= issued));
        state.into_iter().flat_map(|state| state.receipts.iter().rev()).map_while(move |place| {
            let (ballot, operation) = self.log.head(*place);
            (ballot.millis() >= issued).then_some((*place, operation))
        })
    }

    /// The receipts of a round, and its ballot if some may be missing.
    pub(super) fn of_round(&self, vnode: Vnode, ballot: Tag) -> (impl Iterator<Item = Receipt>, Option<Tag>) {
        let receipts = self.under(vnode, ballot).map(|(_, receipt)| receipt);
        (receipts, Some(ballot).filter(|it| Some(*it) <= self.horizon(vnode)))
    }

    /// The receipts that came with an edit, by its ballot and the hash of its key.
    fn of_edit(&self, vnode: Vnode, ballot: Tag, key: u64) -> impl Iterator<Item = (Tag, Receipt)> {
        self.under(vnode, ballot).filter(move |(_, receipt)| receipt.keys.contains(&key))
    }

    fn under(&self, vnode: Vnode, ballot: Tag) -> impl Iterator<Item = (Tag, Receipt)> {
        let ballot_of = |place: &Place| self.log.head(*place).0;
        let kept = self.get(vnode).map(|state| &state.receipts).into_iter();
        let since =
            kept.flat_map(move |kept| kept.range(kept.partition_point(|place| ballot_of(place) < ballot)..));
        since.take_while(move |place| ballot_of(place) == ballot).map(|place| self.log.get(*place))
    }

    fn get(&self, vnode: Vnode) -> Option<&VnodePromises> {
        self.vnodes.get(usize::from(vnode.0))?.as_deref()
    }

    #[inline]
    fn of(&mut self, vnode: Vnode) -> &mut VnodePromises {
        if self.get(vnode).is_none() {
            self.add(vnode);
        }
        self.vnodes[usize::from(vnode.0)].as_mut().expect("it has been added")
    }

    #[cold]
    fn add(&mut self, vnode: Vnode) {
        let number = usize::from(vnode.0);
        self.vnodes.resize_with(self.vnodes.len().max(number + 1), || None);
        self.vnodes[number].get_or_insert_default();
    }
}

impl VnodePromises {
    fn note_round(&mut self, ballot: Tag) {
        let before = self.round.replace(ballot);
        always("an owner takes part in rounds in the order of their ballots", || before <= Some(ballot));
        always("no round lies above the promise", || self.promised.is_some_and(|it| ballot <= it.tag));
        self.rival_round = before.filter(|it| it.writer() != ballot.writer()).or(self.rival_round);
    }

    /// The log has dropped its oldest receipt, which has this ballot.
    fn drop_oldest(&mut self, ballot: Tag) {
        always("a vnode lists each of its receipts in the log", || !self.receipts.is_empty());
        self.receipts.pop_front();
        if self.receipts.len() < self.receipts.capacity() / 4 {
            self.receipts.shrink_to(self.receipts.len() * 2);
        }
        self.horizon = self.horizon.max(Some(ballot));
    }
}

/// Whether the rounds up to `ballot` are too old to have run an operation that was `issued` then.
pub fn precedes(ballot: Option<Tag>, issued: UnixMillis) -> bool {
    ballot.is_none_or(|ballot| ballot.millis() < issued)
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_proto::types::{Output, WriterId};

    const VNODE: Vnode = Vnode(3);

    fn ballot(millis: u64, writer: u16, floor: u64) -> EditBallot {
        let tag = Tag::from_ticks(Tag::first_tick(UnixMillis(millis)), WriterId::member(writer).unwrap());
        EditBallot { tag: tag.unwrap(), floor: Tag::from_bits(floor) }
    }

    #[test]
    fn a_promise_refuses_what_is_under_it_in_either_part_and_others_with_its_ticks() {
        let (mut promises, promised) = (Promises::default(), ballot(20, 1, 5));
        assert_eq!(promises.promise(VNODE, promised), Ok(()));
        for refused in [ballot(19, 1, 9), ballot(21, 1, 4), ballot(20, 2, 5)] {
            assert_eq!(promises.promise(VNODE, refused), Err(promised));
        }
        assert_eq!(promises.promise(VNODE, promised), Ok(()));
        assert_eq!(promises.promise(Vnode(4), ballot(1, 1, 0)), Ok(()));
    }

    #[test]
    fn an_owner_reports_the_last_round_of_another_leader_since_the_operations_were_issued() {
        let mut promises = Promises::default();
        for (millis, leader) in [(10, 1), (20, 1), (30, 2), (40, 2)] {
            promises.promise(VNODE, ballot(millis, leader, 0)).unwrap();
        }
        let reported = [20, 21].map(|issued| {
            let (keys, operations, issued) = (Vec::new(), vec![1], UnixMillis(issued));
            let prepare = Prepare { vnode: VNODE, ballot: ballot(40, 2, 0), keys, operations, issued };
            promises.with_receipts(&prepare, Promise::default(), |_, it| Arc::new(it)).rival
        });
        assert_eq!(reported, [Some(ballot(20, 1, 0).tag), None]);
    }

    #[test]
    fn receipts_from_a_guess_are_marked_until_its_leader_is_known_to_have_accepted_it() {
        let marked = |previous: Option<u64>| {
            let mut promises = Promises::default();
            for (round, previous) in [(1, None), (2, previous)] {
                let receipt =
                    Receipt { operation: round.into(), fingerprint: 0, keys: [7][..].into(), output: None };
                let (ballot, receipts) = (ballot(round, 1, 0), vec![Arc::new(receipt)]);
                let (entries, patches) = (Vec::new(), Vec::new());
                promises.keep_receipts(
                    &Accept { vnode: VNODE, ballot, entries, patches, receipts, horizon: None },
                    |_| None,
                );
                promises.note_guess(VNODE, ballot.tag, previous.map(|it| self::ballot(it, 1, 0).tag));
            }
            let (keys, operations, issued) = (Vec::new(), vec![1, 2], UnixMillis(1));
            let prepare = Prepare { vnode: VNODE, ballot: ballot(3, 2, 0), keys, operations, issued };
            let promise = promises.with_receipts(&prepare, Promise::default(), |_, it| Arc::new(it));
            Vec::from_iter(promise.guessed.iter().map(|ballot| ballot.millis().0))
        };
        assert_eq!([Some(1), None].map(marked), [vec![2], vec![1, 2]]);
    }

    #[test]
    fn the_horizon_covers_all_receipts_that_are_dropped() {
        const ROUNDS: u64 = 1_000;
        let mut promises = Promises::default();
        let output = Some(Output::Bulk(vec![0; 200].into()));
        for round in 1..=ROUNDS {
            let receipt = Receipt {
                operation: round.into(),
                fingerprint: 0,
                keys: [7][..].into(),
                output: output.clone(),
            };
            let (ballot, receipts) = (ballot(round, 1, 0), vec![Arc::new(receipt)]);
            promises.keep_receipts(
                &Accept {
                    patches: Vec::new(),
                    vnode: VNODE,
                    ballot,
                    entries: Vec::new(),
                    receipts,
                    horizon: None,
                },
                |_| None,
            );
        }
        promises.drop_oldest_chunk();
        let operations = (1..=ROUNDS.into()).collect();
        let all = Prepare {
            vnode: VNODE,
            ballot: ballot(ROUNDS, 1, 0),
            keys: Vec::new(),
            operations,
            issued: UnixMillis(1),
        };
        let kept = promises.of_operations(&all).map(|place| promises.log.get(place).1.operation as u64);
        assert!(kept.eq((promises.horizon(VNODE).unwrap().millis().0 + 1..=ROUNDS).rev()));
        assert_eq!(
            [7, 8].map(|key| promises.of_edit(VNODE, ballot(ROUNDS - 1, 1, 0).tag, key).count()),
            [1, 0]
        );
    }
}
