//! The messages of rounds in their released types, as requests of their own and snapshots have them.
//!
//! What these types have no field for travels as a *mark*: a receipt of no operation.

use crate::round::{AcceptKind, Intent, Promise, RoundAnswer, TransactionState};
use shoal_proto::types::{
    self as released, Accept, Key, KeyCopy, Output, Receipt, Refusal, ReplicaAnswer, Value,
};
use std::sync::Arc;

/// The order is part of the format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mark {
    Rival,
    Guessed,
    Cleared,
    Staged,
    Committed,
    Finishing,
}

impl Mark {
    const ALL: [Self; 6] =
        [Self::Rival, Self::Guessed, Self::Cleared, Self::Staged, Self::Committed, Self::Finishing];

    /// The mark that `receipt` is. Clients choose the numbers of operations, but not their fingerprints.
    fn of(receipt: &Receipt) -> Option<Self> {
        let place =
            usize::try_from(u128::MAX - receipt.operation).ok().filter(|_| receipt.fingerprint == 0)?;
        Self::ALL.get(place).copied()
    }

    fn receipt(self, output: Option<Output>) -> Arc<Receipt> {
        let operation = u128::MAX - self as u128;
        Arc::new(Receipt { operation, fingerprint: 0, keys: Default::default(), output })
    }
}

impl Intent {
    /// `accept` with the marks that say this.
    #[must_use]
    pub fn mark(self, accept: &Arc<Accept>) -> Arc<Accept> {
        let kind = match self.kind {
            AcceptKind::Store => None,
            AcceptKind::Stage => Some(Mark::Staged),
            AcceptKind::Commit => Some(Mark::Committed),
        };
        let mut marked = accept.clone();
        for mark in self.is_finishing.then_some(Mark::Finishing).into_iter().chain(kind) {
            Arc::make_mut(&mut marked).receipts.push(mark.receipt(None));
        }
        marked
    }

    /// Takes the marks out of `accept`, and returns what they say.
    pub fn unmark(accept: &mut Accept) -> Self {
        let mut intent = Self::default();
        accept.receipts.retain(|receipt| {
            match Mark::of(receipt) {
                None => return true,
                Some(Mark::Staged) => intent.kind = AcceptKind::Stage,
                Some(Mark::Committed) => intent.kind = AcceptKind::Commit,
                Some(Mark::Finishing) => intent.is_finishing = true,
                Some(Mark::Rival | Mark::Guessed | Mark::Cleared) => {}
            }
            false
        });
        intent
    }
}

impl From<Promise> for released::Promise {
    fn from(promise: Promise) -> Self {
        let Promise {
            votes, mut copies, mut receipts, horizon, guessed, rival, transaction, unfinished, ..
        } = promise;
        receipts.extend(guessed.into_iter().map(|ballot| (ballot, Mark::Guessed.receipt(None))));
        receipts.extend(rival.map(|ballot| (ballot, Mark::Rival.receipt(None))));
        if let Some((ballot, state)) = transaction {
            let mark = match state {
                TransactionState::Cleared => Mark::Cleared,
                TransactionState::Staged => Mark::Staged,
                TransactionState::Committed => Mark::Committed,
            };
            let output = unfinished.map(|accept| encode(Arc::unwrap_or_clone(accept), &mut copies));
            receipts.push((ballot, mark.receipt(output)));
        }
        Self { votes, copies, receipts, horizon }
    }
}

impl From<released::Promise> for Promise {
    fn from(told: released::Promise) -> Self {
        let unfinished = unfinished(&told).map(Arc::new);
        let released::Promise { votes, copies, receipts, horizon } = told;
        let copies = if unfinished.is_some() { Vec::new() } else { copies };
        let mut promise = Self { votes, copies, horizon, unfinished, ..Self::default() };
        for (ballot, receipt) in receipts {
            match Mark::of(&receipt) {
                None => promise.receipts.push((ballot, receipt)),
                Some(Mark::Guessed) => promise.guessed.push(ballot),
                Some(Mark::Rival) => promise.rival = Some(ballot),
                Some(Mark::Cleared) => promise.transaction = Some((ballot, TransactionState::Cleared)),
                Some(Mark::Staged) => promise.transaction = Some((ballot, TransactionState::Staged)),
                Some(Mark::Committed) => promise.transaction = Some((ballot, TransactionState::Committed)),
                Some(Mark::Finishing) => {}
            }
        }
        promise
    }
}

impl From<ReplicaAnswer> for RoundAnswer {
    fn from(answer: ReplicaAnswer) -> Self {
        match answer {
            ReplicaAnswer::Promise(promise) => Self::Promise(promise.into()),
            ReplicaAnswer::Accepted => Self::Accepted,
            ReplicaAnswer::Refused(refusal) => Self::Refused(refusal),
            _ => Self::Refused(Refusal::Invalid("no answer to a message of a round".into())),
        }
    }
}

/// The keys of the copies in a promise that has an unfinished transaction.
#[must_use]
pub fn long_keys(promise: &released::Promise) -> Vec<Key> {
    let entries = with_references(promise).into_iter().flat_map(|accept| accept.entries);
    entries.filter(|(_, entry)| entry.value().is_some_and(Value::is_reference)).map(|(key, _)| key).collect()
}

/// A transaction as the output of its mark. Its long collections become the promise's `copies`, where a transfer finds them.
fn encode(mut accept: Accept, copies: &mut Vec<Option<KeyCopy>>) -> Output {
    for (_, entry) in &mut accept.entries {
        let version = entry.version();
        if let Some(long) = entry.value_mut().filter(|value| value.long().is_some()) {
            let value = Some(std::mem::replace(long, long.shortened()));
            copies.push(Some(KeyCopy { version, value, is_evicted: false, is_accepted: false }));
        }
    }
    Output::Bulk(accept.encode().into())
}

fn unfinished(promise: &released::Promise) -> Option<Accept> {
    let (mut accept, mut copies) = (with_references(promise)?, promise.copies.iter().flatten());
    for reference in
        accept.entries.iter_mut().filter_map(|it| it.1.value_mut()).filter(|it| it.is_reference())
    {
        *reference = copies.next()?.value.clone()?;
    }
    Some(accept)
}

fn with_references(promise: &released::Promise) -> Option<Accept> {
    let (_, mark) = promise.receipts.last().filter(|(_, receipt)| Mark::of(receipt).is_some())?;
    let Output::Bulk(bytes) = mark.output.as_ref()? else { return None };
    Accept::decode(bytes.clone())
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_proto::types::{EditBallot, Entry, Tag, Vnode};

    fn accept() -> Arc<Accept> {
        let entries = vec![(Key::new("k").unwrap(), Entry::edit(Tag::FIRST, Tag::FIRST, None))];
        let receipt =
            Receipt { operation: u128::MAX, fingerprint: 7, keys: Default::default(), output: None };
        let (ballot, receipts) = (EditBallot { tag: Tag::FIRST, floor: None }, vec![Arc::new(receipt)]);
        Arc::new(Accept { vnode: Vnode(1), ballot, entries, patches: Vec::new(), receipts, horizon: None })
    }

    #[test]
    fn every_intent_survives_and_no_number_of_a_client_passes_for_a_mark() {
        for kind in [AcceptKind::Store, AcceptKind::Stage, AcceptKind::Commit] {
            for intent in [false, true].map(|is_finishing| Intent { kind, is_finishing, is_at_one: false }) {
                let mut marked = Arc::unwrap_or_clone(intent.mark(&accept()));
                assert_eq!((Intent::unmark(&mut marked), &marked), (intent, &*accept()));
            }
        }
    }

    #[test]
    fn a_promise_survives_its_released_form() {
        let tag = |bits| Tag::from_bits(bits).unwrap();
        for state in [TransactionState::Cleared, TransactionState::Staged, TransactionState::Committed] {
            let promise = Promise {
                receipts: vec![(tag(2), accept().receipts[0].clone())],
                guessed: vec![tag(2), tag(3)],
                rival: Some(tag(4)),
                transaction: Some((tag(5), state)),
                unfinished: (state != TransactionState::Cleared).then(accept),
                ..Promise::default()
            };
            assert_eq!(Promise::from(released::Promise::from(promise.clone())), promise);
        }
    }
}
