//! What the messages of a round of edits say beyond the released types. No release exports this, so it is free to grow.

use crate::{Completeness, ReplicaError, accept_bytes};
use shoal_proto::types::{Accept, KeyCopy, Receipt, Refusal, Tag, Value};
use std::sync::Arc;

/// What an owner is to do with an [`Accept`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Intent {
    /// Where the entries go.
    pub kind: AcceptKind,
    /// They may be decided already, so they need no room in the store.
    pub is_finishing: bool,
    /// No operation of the round has asked for a quorum, so a full cache keeps one copy of them. Only a batch tells that.
    pub is_at_one: bool,
}

/// Where the entries of an [`Accept`] go.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum AcceptKind {
    /// Into the store, one by one.
    #[default]
    Store,
    /// They are a transaction, which waits beside the store.
    Stage,
    /// They are a transaction, which goes into the store whole.
    Commit,
}

/// How far an owner has come with a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TransactionState {
    /// It and all before it are finished, or will never take effect.
    Cleared,
    /// It waits beside the store.
    Staged,
    /// It is in the store.
    Committed,
}

/// An owner's answer to a [`Prepare`](shoal_proto::types::Prepare).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Promise {
    /// False while the owner rebuilds: what it lacks proves nothing.
    pub votes: bool,
    /// Parallel to the keys.
    pub copies: Vec<Option<KeyCopy>>,
    /// Receipts of the round's operations and of the edits that the leader lacks, each with the ballot it was accepted under.
    pub receipts: Vec<(Tag, Arc<Receipt>)>,
    /// The owner may lack receipts of ballots up to here.
    pub horizon: Option<Tag>,
    /// The ballots whose receipts came in a guess, which its leader may not have accepted.
    pub guessed: Vec<Tag>,
    /// The owner's last round with another leader.
    pub rival: Option<Tag>,
    /// The ballot of the vnode's last transaction, and how it stands.
    pub transaction: Option<(Tag, TransactionState)>,
    /// That transaction, if it is unfinished and the `Prepare` has no operations.
    pub unfinished: Option<Arc<Accept>>,
    /// Whether the owner may lack a value that has reached it. Only a batch tells that.
    pub completeness: Option<Completeness>,
    /// The owner is about to refuse edits that make these keys larger. Only a promise with a completeness tells that.
    pub is_full: bool,
}

/// An owner's answer to a message of a round.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RoundAnswer {
    /// To a `Prepare`.
    Promise(Promise),
    /// To an `Accept` or a guess.
    Accepted,
    /// To any.
    Refused(Refusal),
}

/// What has come of a message of a round.
pub type RoundResult = Result<RoundAnswer, ReplicaError>;

impl Promise {
    /// About the bytes of its values and receipts.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let values = self.copies.iter().flatten().filter_map(|copy| copy.value.as_ref()).map(Value::size);
        let receipts = self.receipts.iter().map(|(_, receipt)| receipt.bytes());
        values.chain(receipts).chain(self.unfinished.as_deref().map(accept_bytes)).sum()
    }
}
