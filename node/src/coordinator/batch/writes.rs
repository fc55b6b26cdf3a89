//! The writes of a batch. Each goes to all owners at once, and waits for as many as its level needs.

use super::{Asked, Batch, Kind, Status};
use crate::{
    coordinator::{
        Coordinator, CoordinatorError, Expiry, RequestOptions, SetReply,
        route::{Access, Route},
        tags::expires_at,
        write::WriteOutcome,
    },
    limits,
    metrics::Operation,
    mutant,
    replica::ReplicaError,
};
use shoal_membership::{
    ClusterView,
    hooks::{buggify, sometimes},
};
use shoal_peer::batch::{Action, Answer, Op, fence};
use shoal_proto::types::{Consistency, Entry, Key, Value, Vnode};
use std::sync::Arc;

/// A value that is to be stored.
pub type Set = (Key, Value, Expiry, RequestOptions);

/// A value that could not be stored together with others.
pub struct UnfinishedSet {
    pub(in crate::coordinator) set: Set,
    /// What some owners may have by now.
    pub(in crate::coordinator) begun: Option<Entry>,
}

pub(super) struct Write {
    key: Key,
    entry: Entry,
    /// A new tag needs it again.
    expiry: Expiry,
    required: u8,
    outcome: WriteOutcome,
}

impl Coordinator {
    /// Adds a write. False if it has to go apart at once: then no owner has it.
    pub(crate) fn add_set(
        &self,
        batch: &mut Batch,
        (key, value, expiry): (&Key, &Value, Expiry),
        options: &RequestOptions,
    ) -> bool {
        let view = batch.links.view();
        let level =
            options.consistency.unwrap_or_else(|| self.level_by(view, Operation::Set, key.as_bytes()));
        let (status, write) = match Route::new(view, Access::Write, key.as_bytes(), level) {
            _ if batch.is_full() => return false,
            Route::Here(vnode) => {
                match self.set_here(view, vnode, (key, value, expiry), level, options, batch.arrived) {
                    Some(Ok(reply)) => (Some(Status::Stored(Box::new(reply.outcome))), None),
                    Some(Err(error)) => (Some(Status::Failed(Box::new(error))), None),
                    None => return false,
                }
            }
            Route::Owners(vnode) => {
                match self.begin_write(batch, vnode, (key, value, expiry), level, options) {
                    Some(write) => (None, Some((vnode, write))),
                    None => return false,
                }
            }
            Route::Apart => return false,
        };
        let number = batch.push(key.as_bytes(), level, self.patience(options), Kind::Write(None));
        status.into_iter().for_each(|status| batch.end(number, status));
        write.into_iter().for_each(|(vnode, write)| self.send_write(batch, number, vnode, write));
        true
    }

    /// Makes the entry, and stores this node's copy if it is an owner.
    fn begin_write(
        &self,
        batch: &Batch,
        vnode: Vnode,
        (key, value, expiry): (&Key, &Value, Expiry),
        level: Consistency,
        options: &RequestOptions,
    ) -> Option<Box<Write>> {
        let (view, now) = (batch.links.view(), batch.now);
        let owners = view.owners(vnode);
        let is_owner = view.is_owner(vnode);
        let others = || owners.iter().filter_map(|owner| batch.links.to(*owner));
        let required = level.required(owners.len());
        // Its keyspace event depends on what it has replaced, and a batch over gRPC does not tell.
        let has_expired = matches!(expiry, Expiry::At(at) if at <= now);
        if expiry == Expiry::Keep
            || has_expired
            || is_large(key, value)
            || usize::from(is_owner) + others().count() < required
            || others().any(|lanes| lanes.has_large_write(key.as_bytes()))
            || (is_owner && !self.replicas.local.takes_writes(vnode))
            || self.copies_outlive(view, key, level).is_some()
        {
            return None;
        }
        self.move_past(options);
        let tag = self
            .tag_at(view, Some(key), options.tag, batch.arrived)
            .ok()
            .filter(|tag| !view.flushes(key.as_bytes(), *tag))?;
        let entry = Entry::live(tag, 0, expires_at(expiry, None, || now), value.clone());
        let outcome = match is_owner {
            true => self.write_here(view, vnode, key, &entry, level, now).ok()??,
            false => WriteOutcome { asked: owners.len() as u8, ..WriteOutcome::default() },
        };
        let required = if mutant::active("write_to_one") { 1 } else { required as u8 };
        Some(Box::new(Write { key: key.clone(), entry, expiry, required, outcome }))
    }

    fn send_write(&self, batch: &mut Batch, number: usize, vnode: Vnode, mut write: Box<Write>) {
        let Batch { links, requests, awaited, .. } = batch;
        let (request, view) = (&mut requests[number], links.view());
        let Write { key, entry, required, outcome, .. } = &mut *write;
        let (op, asked) = (
            write_op(view, vnode, key, entry, *required > 1),
            Asked { request: number as u16, with_value: false },
        );
        let is_minimal = buggify("minimal quorum", view.me().as_str());
        let targets = if is_minimal { required.saturating_sub(outcome.answered).into() } else { usize::MAX };
        if mutant::active("leak_a_task") {
            tokio::spawn(std::future::pending::<()>());
        }
        for owner in view.co_owners(vnode).take(targets) {
            let link = links.to(owner).map(|lanes| &lanes.operations).ok_or(ReplicaError::Unreachable);
            if link
                .and_then(|link| link.ask(&op, request.patience, &self.follow_up, (awaited, asked)))
                .is_ok()
            {
                request.unheard += 1;
            } else {
                self.hints.store(&view.member(owner).node_id, key, entry);
                outcome.hinted = true;
                outcome.answered += u8::from(mutant::active("count_hints"));
            }
        }
        // The write precedes every later read of the key on each link, so no such read brings an older copy.
        self.hot.invalidate(key);
        request.kind = Kind::Write(Some(write));
        self.judge_write(batch, number);
    }

    pub(super) fn count_write(
        &self,
        batch: &mut Batch,
        number: usize,
        answer: Result<Answer<'_>, ReplicaError>,
    ) {
        let request = &mut batch.requests[number];
        let Kind::Write(Some(write)) = &mut request.kind else { return };
        match answer {
            Ok(Answer::Written(answer)) => write.outcome.count(answer),
            // The request's own timer ends it, and says that it waited.
            Err(ReplicaError::Timeout) => return,
            Err(_) => write.outcome.hinted = true,
            // The owner may know a newer ring, under which the others' answers do not count.
            Ok(_) => return batch.end(number, Status::Apart),
        }
        request.unheard -= 1;
        self.judge_write(batch, number);
    }

    fn judge_write(&self, batch: &mut Batch, number: usize) {
        let request = &batch.requests[number];
        let Kind::Write(Some(write)) = &request.kind else { return };
        if write.outcome.answered >= write.required {
            sometimes("write taken together with others");
            self.acknowledge(batch, number);
        } else if write.outcome.answered + request.unheard < write.required {
            batch.end(number, Status::Apart);
        }
    }

    fn acknowledge(&self, batch: &mut Batch, number: usize) {
        let request = &mut batch.requests[number];
        let Kind::Write(Some(write)) = std::mem::replace(&mut request.kind, Kind::Write(None)) else {
            return;
        };
        self.hot.invalidate(&write.key);
        let outcome = self.written(&write.key, &write.entry, write.outcome, request.level, false);
        batch.has_hinted |= outcome.hinted;
        batch.end(number, Status::Stored(Box::new(outcome)));
    }

    pub(super) fn time_out_write(&self, batch: &mut Batch, number: usize) {
        let request = &batch.requests[number];
        match &request.kind {
            Kind::Write(Some(_)) if batch.elapsed < request.patience => {}
            Kind::Write(Some(_)) if mutant::active("acknowledge_at_timeout") => {
                self.acknowledge(batch, number)
            }
            Kind::Write(Some(write)) => self.time_out(batch, number, write.required, write.outcome.answered),
            _ => {}
        }
    }

    /// The reply to a write of `batch` that has ended.
    ///
    /// # Errors
    /// What is left for [`Coordinator::finish_set`].
    pub(crate) fn stored(
        &self,
        batch: &Batch,
        number: usize,
        options: &RequestOptions,
    ) -> Result<Result<SetReply, CoordinatorError>, Box<UnfinishedSet>> {
        match &batch.requests[number].status {
            Status::Stored(outcome) => Ok(Ok(SetReply { outcome: **outcome })),
            Status::Failed(error) => Ok(Err((**error).clone())),
            _ => Err(batch.unfinished(number, options).expect("only a write that was sent goes apart")),
        }
    }

    /// Stores a value.
    ///
    /// # Errors
    /// When the level is out of reach or its owners do not answer in time; the error says whether the write may still
    /// take effect.
    pub async fn set(
        &self,
        key: Key,
        value: Value,
        expiry: Expiry,
        options: &RequestOptions,
    ) -> Result<SetReply, CoordinatorError> {
        let unfinished = if let Some(mut batch) = self.known_micros().map(|now| self.batch(now, 1))
            && self.add_set(&mut batch, (&key, &value, expiry), options)
        {
            self.settle(&mut batch).await;
            match self.stored(&batch, 0, options) {
                Ok(result) => return result,
                Err(unfinished) => unfinished,
            }
        } else {
            Box::new(UnfinishedSet { set: (key, value, expiry, *options), begun: None })
        };
        // Boxed, since it is rare and would make every write larger.
        Box::pin(self.finish_set(unfinished)).await
    }

    /// Sends `entry`, which this node has stored and acknowledged, to the other owners with whatever leaves next.
    #[inline]
    pub(in crate::coordinator) fn write_later(
        &self,
        view: &Arc<ClusterView>,
        vnode: Vnode,
        key: &Key,
        entry: &Entry,
    ) {
        if view.owners(vnode).len() == 1 {
            return;
        }
        let (links, op) = (self.replicas.peers.links_of(view), write_op(view, vnode, key, entry, false));
        let patience = self.patience(&RequestOptions::default());
        let is_large = entry.value().is_none_or(|value| is_large(key, value));
        for owner in view.co_owners(vnode) {
            let node = &view.member(owner).node_id;
            let sent = match links.to(owner) {
                Some(lanes) if is_large || lanes.has_large_write(op.key) => Ok(Answer::Apart),
                Some(lanes) => match lanes.operations.gather(&op, patience, &self.follow_up) {
                    Ok(()) => continue,
                    Err(error) => Err(error),
                },
                None => Err(ReplicaError::Unreachable),
            };
            self.follow_up.follow_up(node, key.clone(), entry.clone(), sent);
        }
    }
}

impl Batch {
    /// What is left of a write that was sent to other owners and is not acknowledged.
    pub(in crate::coordinator) fn unfinished(
        &self,
        number: usize,
        options: &RequestOptions,
    ) -> Option<Box<UnfinishedSet>> {
        let Kind::Write(Some(write)) = &self.requests[number].kind else { return None };
        let set = (
            write.key.clone(),
            write.entry.value()?.clone(),
            write.expiry,
            options.within(self.left(number)),
        );
        Some(Box::new(UnfinishedSet { set, begun: Some(write.entry.clone()) }))
    }
}

/// Whether a write travels on the bulk stream, or is no string.
fn is_large(key: &Key, value: &Value) -> bool {
    value.collection().is_some() || key.as_bytes().len() + value.size() > limits::BULK_BYTES
}

#[inline]
fn write_op<'a>(
    view: &ClusterView,
    vnode: Vnode,
    key: &'a Key,
    entry: &'a Entry,
    is_above_one: bool,
) -> Op<'a> {
    let (rank, value) = (entry.rank(), entry.value().map_or(&[][..], Value::as_bytes));
    let action = Action::Write { tag: rank.tag, expires_at: rank.expires_at, value, is_above_one };
    Op { vnode, fence: fence(view, vnode), key: key.as_bytes(), action }
}
