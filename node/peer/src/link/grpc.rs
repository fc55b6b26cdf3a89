//! A batch for a stream that carries gRPC, as through an HTTP/2 proxy. Its writes travel as one `WriteEach`, and its reads go apart.

use super::flight::Flight;
use crate::{
    Done, ReplicaRequest,
    batch::{Action, Answer, Answers, AnswersMut, Change, Op, Ops, fence},
};
use shoal_membership::ClusterView;
use shoal_proto::types::{PlainWritesMut, ReplicaAnswer, ReplicaOp, WriteAnswer};
use std::sync::Arc;
use tokio::time::Instant;

/// The request that stands for `flight`. Without one, the flight has landed.
pub(super) fn request(mut flight: Flight, view: &ClusterView, deadline: Instant) -> Option<ReplicaRequest> {
    let ops = Ops(flight.ops.as_bytes().to_vec().into());
    let seed = view.record().map_or(0, |record| record.settings().hash_seed);
    let mut writes = PlainWritesMut::default();
    let mut add = |op: Op<'_>| {
        // The digest must stand for what the coordinator believed.
        let is_current = matches!(op.action, Action::Write { .. }) && op.fence == fence(view, op.vnode);
        let ((key, change), stamp) = ops.written(&op).filter(|_| is_current).zip(view.stamp(op.vnode))?;
        let Change::Entry(entry) = change else { return None };
        Some(writes.push(&key, &entry, stamp.digest(&entry.rank(), seed)))
    };
    let is_sent: Vec<bool> = ops.iter().map(|op| op.and_then(&mut add) == Some(true)).collect();
    if writes.is_empty() {
        flight.land(Ok(Answers::default()));
        return None;
    }
    let done = Done::new(move |outcome| flight.land(outcome.map(|answer| answers(&is_sent, answer))));
    Some(ReplicaRequest { stamp: None, op: ReplicaOp::WriteEach(Arc::new(writes.freeze())), deadline, done })
}

fn answers(is_sent: &[bool], answer: ReplicaAnswer) -> Answers {
    let ReplicaAnswer::WrittenEach(taken) = answer else { return Answers::default() };
    let (mut taken, mut answers) = (taken.into_iter(), AnswersMut::default());
    for is_sent in is_sent {
        let is_taken = *is_sent && taken.next() == Some(true);
        answers.push(if is_taken { Answer::Written(WriteAnswer::default()) } else { Answer::Apart }, []);
    }
    Answers::new(answers.as_bytes().to_vec().into(), is_sent.len())
}
