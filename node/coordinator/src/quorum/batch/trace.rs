//! Notes each step of one request. Any other request pays a test of a pointer for each step.
//!
//! A traced write asks all its owners for an answer, also those that its level does not wait for.

use super::{Batch, Driver, Job};
use crate::{Coordinator, RequestOptions, quorum::read::Vote};
use shoal_node_base::limits;
use shoal_node_replica::ReplicaResult;
use shoal_proto::types::{Key, NodeId, Refusal, ReplicaAnswer, Version, WriteAnswer};
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// How long after the result a trace waits for the other owners of a write.
const LINGER: Duration = Duration::from_secs(1);

/// What a node has done. `diagnostics.proto` lists the kinds.
pub struct TraceEvent {
    #[doc(hidden)]
    pub at: Duration,
    #[doc(hidden)]
    pub node: NodeId,
    #[doc(hidden)]
    pub kind: &'static str,
    #[doc(hidden)]
    pub detail: String,
    /// What it has answered to a read. Only the end shows whether that is the newest.
    version: Option<Version>,
}

/// A step that concerns one owner.
#[derive(Clone, Copy)]
pub(super) enum Traced<'a> {
    Asked { with_payload: bool, is_hedge: bool },
    Voted(&'a Vote),
    ReadFailed,
    Sent { is_repair: bool },
    Stored(&'a WriteAnswer),
    Heard(&'a ReplicaResult),
}

#[derive(Default)]
pub(super) struct Trace(Vec<TraceEvent>);

impl Trace {
    /// The kind of the last step of an owner.
    fn last(&self, node: &NodeId) -> Option<&'static str> {
        let kinds = self.0.iter().filter(|event| event.node == *node).map(|event| event.kind);
        kinds.rev().find(|kind| !matches!(*kind, "cached" | "replies"))
    }

    fn owes_write(&self, node: &NodeId) -> bool {
        matches!(self.last(node), Some("sent" | "repairing"))
    }

    fn push(&mut self, at: Duration, node: &NodeId, kind: &'static str, detail: impl Into<String>) {
        self.0.push(TraceEvent { at, node: node.clone(), kind, detail: detail.into(), version: None });
    }

    fn note(&mut self, at: Duration, node: &NodeId, step: Traced<'_>) {
        match step {
            Traced::Asked { is_hedge: true, .. } => self.push(at, node, "hedged", "another owner is late"),
            Traced::Asked { with_payload: true, .. } => self.push(at, node, "asked", "for the value"),
            Traced::Asked { .. } => self.push(at, node, "asked", "for its version"),
            Traced::Voted(vote) => {
                let held = vote.version.map_or("nothing", |it| if it.dead { "tombstone" } else { "value" });
                let detail = format!("{held}{}", if vote.is_trusted { "" } else { ", while it rebuilds" });
                self.0.push(TraceEvent {
                    at,
                    node: node.clone(),
                    kind: "answered",
                    detail,
                    version: vote.version,
                });
            }
            Traced::ReadFailed => self.push(at, node, "failed", "it has refused, or its link is broken"),
            Traced::Sent { is_repair } => {
                self.push(at, node, if is_repair { "repairing" } else { "sent" }, "")
            }
            // The late outcome of a read takes the same way.
            Traced::Stored(_) | Traced::Heard(_) if !self.owes_write(node) => {}
            Traced::Stored(answer) | Traced::Heard(Ok(ReplicaAnswer::Write(answer))) => {
                let kind = if self.last(node) == Some("repairing") { "repaired" } else { "stored" };
                self.push(
                    at,
                    node,
                    kind,
                    answer.superseded_by.map_or("", |_| "but it keeps a newer version"),
                );
            }
            Traced::Heard(Ok(ReplicaAnswer::Refused(Refusal::Full))) => {
                self.push(at, node, "refused", "its memory is full")
            }
            Traced::Heard(Ok(ReplicaAnswer::Refused(Refusal::Sealed { .. }))) => {
                self.push(at, node, "refused", "the write is too old")
            }
            Traced::Heard(Ok(ReplicaAnswer::Refused(Refusal::Invalid(why)))) => {
                self.push(at, node, "refused", why)
            }
            Traced::Heard(Ok(_)) => self.push(at, node, "hinted", "it cannot take the write now"),
            Traced::Heard(Err(error)) => self.push(at, node, "hinted", error.to_string()),
        }
    }

    /// Says of each version whether it is the newest.
    fn rank_versions(&mut self) {
        // Not every answer has the hash of its value.
        let rank = |event: &TraceEvent| event.version.map(|it| Version { value_hash: 0, ..it });
        let newest = self.0.iter().filter_map(rank).max();
        for event in self.0.iter_mut().filter(|event| event.version.is_some()) {
            event.detail.insert_str(0, if rank(event) == newest { "newest " } else { "older " });
        }
    }
}

impl Coordinator {
    /// As [`Coordinator::run`]. [`Batch::into_trace`] then has its steps.
    #[doc(hidden)]
    pub async fn run_traced(&self, key: Key, job: Job, options: &RequestOptions) -> Batch<'_> {
        let mut batch = self.batch(self.known_micros(), 1);
        batch.shared.trace = Some(Box::default());
        batch.add(key, job, options);
        batch.settle().await;
        batch
    }
}

impl Batch<'_> {
    /// Waits a little for the remaining owners of a write, and returns all steps.
    pub async fn into_trace(mut self) -> Vec<TraceEvent> {
        let (level, vnode, replied) = (self.level(0), self.requests[0].vnode, Instant::now());
        let met = self.driver(0).write_level();
        let result = self.error(0).map_or_else(|| format!("{met} is met"), ToString::to_string);
        self.driver(0).trace_here("replies", &result);
        while let Some(left) = LINGER.checked_sub(replied.elapsed())
            && self
                .shared
                .trace
                .as_ref()
                .is_some_and(|trace| trace.0.iter().any(|it| trace.owes_write(&it.node)))
            && timeout(left, self.advance()).await.is_ok()
        {}
        let (mut trace, at) = (self.shared.trace.take().unwrap_or_default(), self.shared.began.elapsed());
        let links = self.requests[0].links.as_ref().unwrap_or(&self.shared.links);
        let view = links.view();
        for owner in view.holders(vnode) {
            let (node, is_reached) =
                (&view.member(owner).node_id, Some(owner) == view.my_index() || links.to(owner).is_some());
            match trace.last(node) {
                None => trace.push(at, node, "skipped", if is_reached { "" } else { "out of reach" }),
                Some("asked" | "hedged") => trace.push(at, node, "silent", "no answer so far"),
                Some("sent" | "repairing") => {
                    trace.push(at, node, "silent", "it gets a hint unless it answers")
                }
                Some(_) => {}
            }
        }
        let owners = view.owners(vnode).len();
        trace.push(
            Duration::ZERO,
            view.me(),
            "begins",
            format!("{level} needs {} of {owners} owners", level.required(owners)),
        );
        trace.0.rotate_right(1);
        trace.rank_versions();
        trace.0
    }
}

impl Driver<'_, '_> {
    #[inline]
    pub(super) fn is_traced(&self) -> bool {
        self.batch.trace.is_some()
    }

    /// Notes a step of the owner at `place`.
    #[inline]
    pub(super) fn trace(&mut self, place: impl Into<usize>, step: Traced<'_>) {
        if self.is_traced() {
            self.note_step(place.into(), step);
        }
    }

    #[cold]
    fn note_step(&mut self, place: usize, step: Traced<'_>) {
        let view = self.view().clone();
        if let Some(trace) = self.batch.trace.as_mut().filter(|it| it.0.len() < limits::TRACE_EVENTS)
            && let Some(owner) = view.holders(self.request.vnode).get(place)
        {
            trace.note(self.batch.began.elapsed(), &view.member(*owner).node_id, step);
        }
    }

    /// Notes a step of the coordinator.
    pub(super) fn trace_here(&mut self, kind: &'static str, detail: &str) {
        if let Some(trace) = &mut self.batch.trace {
            trace.push(self.batch.began.elapsed(), self.batch.links.view().me(), kind, detail);
        }
    }
}
