//! Pure: what an owner remembers of the rounds of edits that it took part in.

use crate::{limits, mutant};
use shoal_proto::types::{Accept, EditBallot, Prepare, Receipt, Tag, Vnode};
use std::{collections::VecDeque, sync::Arc};

/// Promises and receipts of the vnodes that have seen an atomic operation.
#[derive(Debug, Default)]
pub struct Promises {
    /// By number; it grows as needed.
    vnodes: Vec<Option<Box<VnodePromises>>>,
    /// The vnode of every receipt, the oldest first.
    order: VecDeque<Vnode>,
    bytes: usize,
}

#[derive(Debug, Default)]
struct VnodePromises {
    promised: Option<EditBallot>,
    /// Edits up to this ballot may have come by another way than an `Accept`.
    copied: Option<Tag>,
    /// Receipts up to this ballot may be missing.
    horizon: Option<Tag>,
    /// Ascending by the ballot that they were accepted under.
    receipts: VecDeque<(Tag, Arc<Receipt>)>,
}

impl Promises {
    /// The largest ballot that this owner has promised.
    pub(super) fn promised(&self, vnode: Vnode) -> Option<EditBallot> {
        self.get(vnode)?.promised
    }

    /// Refuses what is under `ballot` from now on. Returns the whole promise.
    pub(super) fn raise(&mut self, vnode: Vnode, ballot: EditBallot) -> EditBallot {
        let promised = self.of(vnode).promised.get_or_insert(ballot);
        *promised = EditBallot { tag: promised.tag.max(ballot.tag), floor: promised.floor.max(ballot.floor) };
        *promised
    }

    /// Promises `ballot`, or returns the promise that forbids it.
    pub(super) fn promise(&mut self, vnode: Vnode, ballot: EditBallot) -> Result<(), EditBallot> {
        if let Some(promised) = self.promised(vnode).filter(|_| !mutant::active("break_promises")) {
            // Ticks alone are fencing tokens, so two rounds never share them.
            let is_current = ballot.tag == promised.tag || ballot.tag.ticks() > promised.tag.ticks();
            if !is_current || ballot.floor < promised.floor {
                return Err(promised);
            }
        }
        self.raise(vnode, ballot);
        Ok(())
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

    pub(super) fn horizon(&self, vnode: Vnode) -> Option<Tag> {
        self.get(vnode)?.horizon
    }

    /// Notes that receipts up to this ballot may be missing.
    pub(super) fn lose_receipts(&mut self, vnode: Vnode, through: Option<Tag>) {
        let state = self.of(vnode);
        state.horizon = state.horizon.max(through);
    }

    /// Keeps the receipts of an accepted round, and drops the oldest ones beyond the bound.
    pub(super) fn keep_receipts(&mut self, accept: &Accept) {
        self.lose_receipts(accept.vnode, accept.horizon);
        let kept = &mut self.of(accept.vnode).receipts;
        let is_duplicate = kept.back().is_some_and(|(ballot, _)| *ballot >= accept.ballot.tag);
        if is_duplicate || mutant::active("keep_no_receipts") {
            return;
        }
        kept.extend(accept.receipts.iter().map(|receipt| (accept.ballot.tag, receipt.clone())));
        self.order.extend(accept.receipts.iter().map(|_| accept.vnode));
        self.bytes += accept.receipts.iter().map(|receipt| receipt.bytes()).sum::<usize>();
        while self.bytes > limits::RECEIPT_BYTES
            && let Some(vnode) = self.order.pop_front()
        {
            self.drop_oldest(vnode);
        }
    }

    fn drop_oldest(&mut self, vnode: Vnode) {
        let kept = &mut self.of(vnode).receipts;
        let Some((ballot, receipt)) = kept.pop_front() else { return };
        if kept.len() < kept.capacity() / 4 {
            kept.shrink_to(kept.len() * 2);
        }
        self.bytes -= receipt.bytes();
        self.lose_receipts(vnode, Some(ballot));
    }

    /// The receipts of the operations of `prepare`. A round's ballot is never older than its operations.
    pub(super) fn of_operations(&self, prepare: &Prepare) -> impl Iterator<Item = &(Tag, Arc<Receipt>)> {
        let since = self.since(prepare.vnode, |ballot| ballot.millis() < prepare.issued);
        since.filter(|(_, receipt)| prepare.operations.binary_search(&receipt.operation).is_ok())
    }

    /// The receipts that came with an edit, by its ballot and the hash of its key.
    pub(super) fn of_edit(
        &self,
        vnode: Vnode,
        ballot: Tag,
        key: u64,
    ) -> impl Iterator<Item = &(Tag, Arc<Receipt>)> {
        let round =
            self.since(vnode, move |other| other < ballot).take_while(move |(other, _)| *other == ballot);
        round.filter(move |(_, receipt)| receipt.keys.contains(&key))
    }

    fn since(
        &self,
        vnode: Vnode,
        is_before: impl Fn(Tag) -> bool,
    ) -> impl Iterator<Item = &(Tag, Arc<Receipt>)> {
        let kept = self.get(vnode).map(|state| &state.receipts);
        kept.into_iter()
            .flat_map(move |kept| kept.range(kept.partition_point(|(ballot, _)| is_before(*ballot))..))
    }

    fn get(&self, vnode: Vnode) -> Option<&VnodePromises> {
        self.vnodes.get(usize::from(vnode.0))?.as_deref()
    }

    fn of(&mut self, vnode: Vnode) -> &mut VnodePromises {
        let number = usize::from(vnode.0);
        if self.vnodes.len() <= number {
            self.vnodes.resize_with(number + 1, || None);
        }
        self.vnodes[number].get_or_insert_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_proto::types::{Output, UnixMillis, WriterId};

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
    fn receipts_stay_within_their_bound_and_the_horizon_covers_all_that_are_dropped() {
        const ROUNDS: u64 = 10_000;
        let mut promises = Promises::default();
        let output = Some(Output::Bulk(vec![0; limits::RECEIPT_OUTPUT_BYTES].into()));
        for round in 1..=ROUNDS {
            let receipt = Receipt {
                operation: round.into(),
                fingerprint: 0,
                keys: [7][..].into(),
                output: output.clone(),
            };
            let (ballot, receipts) = (ballot(round, 1, 0), vec![Arc::new(receipt)]);
            promises.keep_receipts(&Accept {
                patches: Vec::new(),
                vnode: VNODE,
                ballot,
                entries: Vec::new(),
                receipts,
                horizon: None,
            });
        }
        assert!(promises.bytes <= limits::RECEIPT_BYTES);
        let operations = (1..=ROUNDS.into()).collect();
        let all = Prepare {
            vnode: VNODE,
            ballot: ballot(ROUNDS, 1, 0),
            keys: Vec::new(),
            operations,
            issued: UnixMillis(1),
        };
        let kept = promises.of_operations(&all).map(|(_, receipt)| receipt.operation as u64);
        assert!(kept.eq(promises.horizon(VNODE).unwrap().millis().0 + 1..=ROUNDS));
        assert_eq!(
            [7, 8].map(|key| promises.of_edit(VNODE, ballot(ROUNDS - 1, 1, 0).tag, key).count()),
            [1, 0]
        );
    }
}
