//! Swaps the long collections of a message for references as it leaves, and back as it arrives.
//!
//! The answers to reads and fetches keep their references, since most who ask need only the version or pass it on. So does a hint
//! that is handed over.

use super::{Nearby, Need};
use crate::{Done, LocalReplica, ReplicaError, ReplicaRequest, Replicas};
use shoal_node_base::limits;
use shoal_peer::long_keys;
use shoal_proto::types::{
    Change, Decision, Entry, Key, KeyCopy, NodeId, Prepare, Promise, Refusal, ReplicaAnswer, ReplicaOp, Tag,
    Value,
};
use std::sync::Arc;

/// What tells the keys of the values in an answer.
pub(crate) enum Asked {
    Key(Key),
    Promise(Arc<Prepare>),
    /// The answer names its keys, if it has values.
    Other,
}

impl Asked {
    pub(crate) fn of(op: &ReplicaOp) -> Self {
        match op {
            ReplicaOp::Read { key, .. } | ReplicaOp::Peek { key, .. } => Self::Key(key.clone()),
            ReplicaOp::Prepare(prepare) => Self::Promise(prepare.clone()),
            _ => Self::Other,
        }
    }
}

/// Whether the receiver of `op` has to fetch a collection first.
pub(crate) fn has_references(op: &ReplicaOp) -> bool {
    !matches!(op, ReplicaOp::KeepHint { .. }) && has_value(op, Value::is_reference)
}

impl Replicas {
    /// Makes `request` ready for `target`. A promise or a page reaches its caller with all collections.
    pub(crate) fn shorten_request(self, target: &NodeId, mut request: ReplicaRequest) -> ReplicaRequest {
        if has_value(&request.op, is_long) {
            for (key, entry) in entries(&mut request.op) {
                self.local.shorten_entry(key, entry);
            }
        }
        if matches!(request.op, ReplicaOp::Prepare(_) | ReplicaOp::RebuildPull { .. }) {
            let (asked, target, done) = (Asked::of(&request.op), target.clone(), request.done);
            request.done = Done::new(move |outcome| match outcome {
                Ok(mut answer) if lacks_elements(&answer) => drop(tokio::spawn(async move {
                    let filled = self.fill_answer(&asked, &mut answer, &target).await;
                    done.call(filled.map(|()| answer).map_err(|_| ReplicaError::Overloaded));
                })),
                outcome => done.call(outcome),
            });
        }
        request
    }

    /// Whether [`Replicas::shorten_request`] would change a request for `op`.
    #[inline]
    pub(crate) fn may_shorten(op: &ReplicaOp) -> bool {
        matches!(op, ReplicaOp::Prepare(_) | ReplicaOp::RebuildPull { .. }) || has_value(op, is_long)
    }

    /// Fetches the collections that a request of `sender` refers to.
    pub(crate) async fn fill_request(
        &self,
        op: &mut ReplicaOp,
        sender: Option<&NodeId>,
    ) -> Result<(), Refusal> {
        let need = match op {
            ReplicaOp::Accept(_) => Need::Accept,
            ReplicaOp::Import(..) => Need::Import,
            _ => Need::Write,
        };
        for (key, entry) in entries(op) {
            self.fill(key, entry, need, &Nearby::new(self, sender)).await?;
        }
        Ok(())
    }

    async fn fill_answer(
        &self,
        asked: &Asked,
        answer: &mut ReplicaAnswer,
        sender: &NodeId,
    ) -> Result<(), Refusal> {
        let source = || Nearby::new(self, Some(sender));
        match (answer, asked) {
            (ReplicaAnswer::RebuildPage(page), _) => {
                for (key, entry) in &mut page.entries {
                    self.fill(key, entry, Need::Page, &source()).await?;
                }
            }
            (ReplicaAnswer::Promise(promise), Asked::Promise(prepare)) => {
                for (key, copy) in copies(prepare, promise) {
                    let Some(mut entry) = Entry::from_parts(copy.version, copy.value.take()) else {
                        continue;
                    };
                    self.fill(&key, &mut entry, Need::Promise, &source()).await?;
                    copy.value = entry.into_value();
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl LocalReplica {
    /// Makes `answer` ready for a peer.
    pub(crate) fn shorten_answer(&self, asked: &Asked, answer: &mut ReplicaAnswer) {
        match (answer, asked) {
            (ReplicaAnswer::Read(read), Asked::Key(key)) if let Some(version) = read.version => {
                self.shorten(key, version.revision(), read.value.as_mut());
            }
            (ReplicaAnswer::Decision(Decision::Read(Some(entry))), Asked::Key(key)) => {
                self.shorten(key, entry.rank().revision(), entry.value_mut());
            }
            (ReplicaAnswer::Promise(promise), Asked::Promise(prepare)) => {
                let mut room = limits::ATOMIC_BYTES;
                for (key, KeyCopy { version, value, .. }) in copies(prepare, promise) {
                    self.shorten(&key, version.revision(), value.as_mut());
                    // The acceptor has counted long collections as references.
                    *value = value.take().filter(|value| value.size() <= room);
                    room -= value.as_ref().map_or(0, Value::size);
                }
            }
            (ReplicaAnswer::RebuildPage(shoal_proto::types::RebuildPage { entries, .. }), _)
            | (ReplicaAnswer::Fetched { entries, .. }, _) => {
                for (key, entry) in entries {
                    self.shorten(key, entry.rank().revision(), entry.value_mut());
                }
            }
            _ => {}
        }
    }

    /// Makes `entry` ready for a message.
    #[doc(hidden)]
    pub fn shorten_entry(&self, key: &Key, entry: &mut Entry) {
        self.shorten(key, entry.rank().revision(), entry.value_mut());
    }

    /// Makes `entry` ready for a receiver that may know no references: a collection travels whole if it fits.
    pub(crate) fn shorten_if_oversized(&self, key: &Key, entry: &mut Entry) {
        let ballot = entry.rank().revision();
        let Some(value) = entry.value_mut() else { return };
        if value.is_oversized() {
            self.shorten(key, ballot, Some(value));
        } else if value.is_reference()
            && let Some(vnode) = self.cluster.view().vnode_of(key.as_bytes())
            && let Some(whole) = self.store.version_of(vnode, key, ballot, self.now())
            && let Ok(whole) = whole.try_into()
        {
            *value = whole;
        }
    }

    fn shorten(&self, key: &Key, ballot: Tag, value: Option<&mut Value>) {
        if let Some(value) = value
            && let Some(long) = value.long()
            && let Some(vnode) = self.cluster.view().vnode_of(key.as_bytes())
        {
            self.store.pin(vnode, key, (ballot, long), self.now());
            *value = value.shortened();
        }
    }
}

/// Whether it is a long collection, or stands for one.
#[inline]
fn is_long(value: &Value) -> bool {
    value.long().is_some() || value.is_reference()
}

#[inline]
fn has_value(op: &ReplicaOp, is_meant: impl Fn(&Value) -> bool) -> bool {
    let is_meant = |entry: &Entry| entry.value().is_some_and(&is_meant);
    match op {
        ReplicaOp::Write { entry, .. } | ReplicaOp::KeepHint { entry, .. } => is_meant(entry),
        ReplicaOp::Accept(accept) => accept.entries.iter().any(|(_, entry)| is_meant(entry)),
        ReplicaOp::Import(changes, _) => {
            changes.iter().any(|change| matches!(change, Change::Entry(_, entry) if is_meant(entry)))
        }
        _ => false,
    }
}

fn entries(op: &mut ReplicaOp) -> Vec<(&Key, &mut Entry)> {
    match op {
        ReplicaOp::Write { key, entry, .. } | ReplicaOp::KeepHint { key, entry, .. } => vec![(key, entry)],
        ReplicaOp::Accept(accept) => {
            Arc::make_mut(accept).entries.iter_mut().map(|(key, entry)| (&*key, entry)).collect()
        }
        ReplicaOp::Import(changes, _) => Arc::make_mut(changes)
            .iter_mut()
            .filter_map(
                |change| if let Change::Entry(key, entry) = change { Some((&*key, entry)) } else { None },
            )
            .collect(),
        _ => Vec::new(),
    }
}

fn lacks_elements(answer: &ReplicaAnswer) -> bool {
    match answer {
        ReplicaAnswer::RebuildPage(page) => {
            page.entries.iter().filter_map(|it| it.1.value()).any(Value::is_reference)
        }
        ReplicaAnswer::Promise(promise) => {
            promise.copies.iter().flatten().filter_map(|it| it.value.as_ref()).any(Value::is_reference)
        }
        _ => false,
    }
}

/// The copies of a promise with their keys. Those of an inquiry belong to its transaction.
fn copies<'a>(prepare: &Prepare, promise: &'a mut Promise) -> Vec<(Key, &'a mut KeyCopy)> {
    let keys = match prepare.operations.is_empty() && !promise.copies.is_empty() {
        true => long_keys(promise),
        false => prepare.keys.iter().map(|(key, _)| key.clone()).collect(),
    };
    keys.into_iter().zip(&mut promise.copies).filter_map(|(key, copy)| Some((key, copy.as_mut()?))).collect()
}
