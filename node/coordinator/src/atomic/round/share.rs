//! Lets the guesses of several vnodes share one round's state and messages, as long as each owner answers all of them alike.
//!
//! Each vnode keeps its own promises, edits and receipts, and takes the steps that it would take alone. When answers differ, every
//! vnode goes on in a copy of the round.

use super::{Decided, Guess, Message, Offer, Round, Stage, Terms};
use shoal_node_base::limits;
use shoal_node_replica::accept_bytes;
use shoal_proto::types::Owners;
use std::{sync::Arc, time::Duration};

/// The deadlines of a shared round differ by at most one part in so many of its time.
const DEADLINE_SPREAD: u32 = 8;

/// What a further vnode has of its own in a shared round.
#[derive(Debug)]
pub(in crate::atomic) struct Share {
    guess: Arc<Guess>,
    offer: Option<Offer>,
    pub(in crate::atomic) decided: Decided,
}

impl Round {
    /// Whether it is a guess that needs an answer from a witness. Only such a round stays shared while it waits.
    pub(in crate::atomic) fn seeks_witness(&self) -> bool {
        matches!(self.stage, Stage::Guess(..))
    }

    /// About the bytes of its guess.
    pub(in crate::atomic) fn guess_bytes(&self) -> usize {
        let Stage::Guess(guess, _) = &self.stage else { return 0 };
        let keys = guess.prepare.keys.iter().map(|(key, _)| limits::SMALL_ENTRY_BYTES + key.as_bytes().len());
        keys.chain(guess.accept.as_deref().map(accept_bytes)).sum()
    }

    /// Whether `other` would take the same steps. Both are guesses under one view that have sent nothing.
    pub(in crate::atomic) fn can_share_with(&self, other: &Self, now: Duration) -> bool {
        let (ours, theirs) = (&self.terms, &other.terms);
        let are_same = |a: &Owners, b: &Owners| a.len() == b.len() && a.iter().all(|owner| b.contains(owner));
        self.phase.unasked == other.phase.unasked
            && are_same(&ours.origins, &theirs.origins)
            && are_same(&ours.goal.targets, &theirs.goal.targets)
            && ours.is_single_slot == theirs.is_single_slot
            && self.decided.edits.is_some() == other.decided.edits.is_some()
            && ours.deadline.abs_diff(theirs.deadline) <= ours.deadline.saturating_sub(now) / DEADLINE_SPREAD
    }

    /// What is left of a guess that joins another round.
    pub(in crate::atomic) fn into_share(self) -> Option<Share> {
        let Stage::Guess(guess, offer) = self.stage else { return None };
        Some(Share { guess, offer, decided: self.decided })
    }

    /// The round of `share` alone, as far as this one has come.
    pub(in crate::atomic) fn copy_for(&self, Share { guess, offer, decided }: Share) -> Self {
        let terms = Terms { vnode: guess.prepare.vnode, ballot: guess.prepare.ballot, ..self.terms.clone() };
        let stage = match (&self.stage, offer) {
            (Stage::Guess(..), offer) => Stage::Guess(guess, offer),
            (Stage::Accept(_), Some(offer)) => Stage::Accept(offer),
            (Stage::Over(result), _) => Stage::Over(*result),
            _ => {
                unreachable!("a guess has no other stage, and only shares with edits join a round with edits")
            }
        };
        Self {
            decided,
            has_edited: self.has_edited,
            witnesses: self.witnesses.clone(),
            ..Self::at(terms, stage, self.phase.clone(), self.kind)
        }
    }
}

impl Share {
    /// Its own form of the round's `message`.
    pub(in crate::atomic) fn message(&self, message: &Message) -> Message {
        match (message, &self.offer) {
            (Message::Accept(_), Some(offer)) => Message::Accept(offer.clone()),
            _ => Message::Guess(self.guess.clone()),
        }
    }
}
