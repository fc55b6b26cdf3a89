//! An operation that travels by itself, and its outcome.

use shoal_proto::types::{Accept, Entry, Fence, Key, ReplicaAnswer, ReplicaOp};
use tokio::time::Instant;

/// Why a replica gave no answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ReplicaError {
    /// There is no stream to it: nothing was sent.
    #[error("unreachable")]
    Unreachable,
    /// Its queue is full: nothing was sent.
    #[error("queue full")]
    Overloaded,
    /// No answer by the deadline: it may still act.
    #[error("no answer in time")]
    Timeout,
    /// The stream broke while the operation was under way: it may have acted.
    #[error("stream broken")]
    Disconnected,
}

/// What a replica made of an operation.
pub type ReplicaResult = Result<ReplicaAnswer, ReplicaError>;

/// Called once with the outcome of an operation, wherever that becomes known. Dropped unused, it reports a broken
/// stream, so that no outcome is ever lost.
pub struct Done(Option<Box<dyn FnOnce(ReplicaResult) + Send>>);

impl Done {
    /// Calls `f` with the outcome.
    pub fn new(f: impl FnOnce(ReplicaResult) + Send + 'static) -> Self {
        Self(Some(Box::new(f)))
    }

    /// Reports the outcome.
    pub fn call(mut self, outcome: ReplicaResult) {
        if let Some(f) = self.0.take() {
            f(outcome);
        }
    }
}

impl Drop for Done {
    fn drop(&mut self) {
        if let Some(f) = self.0.take() {
            f(Err(ReplicaError::Disconnected));
        }
    }
}

/// One operation on one replica.
pub struct ReplicaRequest {
    /// What the coordinator believed when it planned the operation; only ring and rebuild operations have none.
    pub stamp: Option<Fence>,
    /// What to do.
    pub op: ReplicaOp,
    /// When the outcome stops mattering.
    pub deadline: Instant,
    /// Whom to tell.
    pub done: Done,
}

/// Bytes of key and value an operation carries.
#[must_use]
pub fn payload_bytes(op: &ReplicaOp) -> usize {
    match op {
        ReplicaOp::Read { key, .. }
        | ReplicaOp::Peek { key, .. }
        | ReplicaOp::ReadVersion { key }
        | ReplicaOp::Inspect { key }
        | ReplicaOp::Lease(key, _) => key.as_bytes().len(),
        ReplicaOp::Write { key, entry, .. } | ReplicaOp::KeepHint { key, entry, .. } => {
            entry_bytes(key, entry)
        }
        ReplicaOp::Import(changes, _) => changes.iter().map(|change| change.bytes()).sum(),
        ReplicaOp::Perform(program, _) | ReplicaOp::Query(program, _) => program.bytes(),
        ReplicaOp::Prepare(prepare) => prepare.keys.iter().map(|(key, _)| key.as_bytes().len()).sum(),
        ReplicaOp::Accept(accept) => accept_bytes(accept),
        ReplicaOp::Call(packed) => packed.len(),
        ReplicaOp::Publish(batch) => batch.bytes(),
        ReplicaOp::CompareDigests(asked) => asked.bytes(),
        ReplicaOp::WriteEach(writes) => writes.bytes(),
        _ => 0,
    }
}

/// Bytes of the entries, patches and receipts of a round.
#[must_use]
pub fn accept_bytes(accept: &Accept) -> usize {
    let entries = accept.entries.iter().map(|(key, entry)| entry_bytes(key, entry));
    entries
        .chain(accept.patches.iter().map(|patch| patch.bytes()))
        .chain(accept.receipts.iter().map(|receipt| receipt.bytes()))
        .sum()
}

fn entry_bytes(key: &Key, entry: &Entry) -> usize {
    key.as_bytes().len() + entry.value_size()
}
