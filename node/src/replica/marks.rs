//! Pure: what owners and leaders tell each other beyond the fields of a `Promise` or an `Accept`.
//!
//! These messages are released, so a mark travels as a receipt of no operation.

use shoal_proto::types::{Accept, Output, Promise, Receipt, Tag};
use std::sync::Arc;

/// Stands among the keys of a receipt that came with a commit. One such receipt proves that its operation has taken effect.
pub(crate) const COMMITTED_KEY: u64 = u64::MAX;

/// In a promise, a mark says something about the round of its ballot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mark {
    /// It is the owner's last round with another leader.
    Rival,
    /// Its receipts came in a guess, which its leader may not have accepted.
    Guessed,
    /// Every transaction up to it is finished, or will never take effect.
    Cleared,
    /// The owner has staged its transaction. In an `Accept`: stage this.
    Staged,
    /// The owner has committed its transaction. In an `Accept`: commit this.
    Committed,
    /// Only in an `Accept`: this may be decided already, so it needs no room in the store.
    Finishing,
}

impl Mark {
    const ALL: [Self; 6] =
        [Self::Rival, Self::Guessed, Self::Cleared, Self::Staged, Self::Committed, Self::Finishing];

    /// The mark that `receipt` is. Clients choose the numbers of operations, but not their fingerprints.
    pub(crate) fn of(receipt: &Receipt) -> Option<Self> {
        let place =
            usize::try_from(u128::MAX - receipt.operation).ok().filter(|_| receipt.fingerprint == 0)?;
        Self::ALL.get(place).copied()
    }

    pub(crate) fn receipt(self, output: Option<Output>) -> Arc<Receipt> {
        let operation = u128::MAX - self as u128;
        Arc::new(Receipt { operation, fingerprint: 0, keys: Default::default(), output })
    }

    /// The mark for the round of `ballot`, as a promise has it.
    pub(crate) fn on(self, ballot: Tag) -> (Tag, Arc<Receipt>) {
        (ballot, self.receipt(None))
    }

    /// The ballots that have this mark in `promise`.
    pub(crate) fn ballots(self, promise: &Promise) -> impl Iterator<Item = Tag> {
        promise.receipts.iter().filter(move |(_, it)| Self::of(it) == Some(self)).map(|(ballot, _)| *ballot)
    }

    /// Whether `accept` has this mark. Marks follow its receipts.
    pub(crate) fn is_on(self, accept: &Accept) -> bool {
        accept.receipts.iter().rev().map_while(|it| Self::of(it)).any(|mark| mark == self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_number_of_a_client_passes_for_a_mark() {
        for mark in Mark::ALL {
            let receipt = mark.receipt(None);
            assert_eq!(Mark::of(&receipt), Some(mark));
            assert_eq!(Mark::of(&Receipt { fingerprint: 7, ..Receipt::clone(&receipt) }), None);
        }
    }
}
