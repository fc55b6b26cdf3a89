//! What peers of protocol 3 (release 0.1.1) need. The rest of the node sees only today's messages.
//!
//! Such a peer knows a call as a *question*: an atomic operation without keys, whose arguments are a name and strings. The reply is
//! the operation's output. `questions` converts the requests in both directions, and `outputs` the replies. `marks` converts the
//! messages of rounds.

mod marks;
mod outputs;
mod questions;

pub use marks::long_keys;

use crate::{
    batch::Action,
    message::{PeerError, Reply, Request},
};
use shoal_proto::types::{Decision, OperationNumber, Output, Program, ReplicaAnswer, ReplicaOp, UnixMillis};
use std::sync::Arc;

/// What such a peer takes for `action` in a batch; `None` if it needs a message of its own.
pub(crate) fn to_action(mut action: Action<'_>) -> Option<Action<'_>> {
    match &mut action {
        // Its batches have no levels, and an owner takes their writes for those at ONE, whose eviction it may forget.
        Action::Write { is_above_one: true, .. } => return None,
        Action::ReadVersion { with_hash } => *with_hash = true,
        Action::Query { .. } | Action::Delete(_) | Action::Touch(_) => return None,
        Action::Edit(_) | Action::Replicate(_) => return None,
        Action::Read | Action::Write { .. } | Action::Round(..) => {}
    }
    Some(action)
}

/// The operation that asks such a peer.
pub(crate) fn to_question(request: &Request) -> ReplicaOp {
    let program = Program { keys: Vec::new(), arguments: questions::encode(request) };
    ReplicaOp::Perform(Arc::new(program), OperationNumber { id: 0, issued: UnixMillis(1), is_repeat: false })
}

/// What its answer to `request` means.
pub(crate) fn from_answer(request: &Request, answer: ReplicaAnswer) -> Result<Reply, PeerError> {
    let ReplicaAnswer::Decision(Decision::Done(output)) = answer else { return Err(PeerError::NoReply) };
    let error = if output == Output::Nil { PeerError::UnknownCall } else { PeerError::NoReply };
    outputs::decode(request, output).ok_or(error)
}

/// Whether an atomic operation is a question.
pub(crate) fn is_question(program: &Program) -> bool {
    program.keys.is_empty()
}

/// The call that such a peer means.
pub(crate) fn from_question(program: &Program) -> Option<Request> {
    questions::decode(&program.arguments)
}

/// The answer that it expects.
pub(crate) fn to_answer(reply: Option<Reply>) -> ReplicaAnswer {
    ReplicaAnswer::Decision(Decision::Done(reply.map_or(Output::Nil, outputs::encode)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::tests::samples;

    #[test]
    fn a_call_means_the_same_as_a_question_unless_protocol_3_lacks_it() {
        for (request, reply) in samples() {
            let ReplicaOp::Perform(program, _) = to_question(&request) else { panic!("{request:?}") };
            assert!(is_question(&program));
            if matches!(
                request,
                Request::GetAbsent(_)
                    | Request::RenewLease(_)
                    | Request::RevokeLeases(_)
                    | Request::GetCapacity(_)
                    | Request::GetProgress(_)
                    | Request::GetStanding(_)
                    | Request::SetInterest(_)
                    | Request::GetEntries(_)
                    | Request::ListChanges(_)
                    | Request::AnnounceEviction(_)
                    | Request::ReportHits(_)
                    | Request::HandOverPopular(_)
                    | Request::Refetch(_)
                    | Request::FindExtraCopies(_)
                    | Request::Decommission(_)
                    | Request::Dial(_)
                    | Request::NoteResume(_)
                    | Request::GetUnsaved(_)
                    | Request::GetSymptoms(_)
                    | Request::GetVitals(_)
                    | Request::GetTraffic(_)
                    | Request::GetHistory(_)
            ) {
                assert_eq!(from_answer(&request, to_answer(None)), Err(PeerError::UnknownCall));
            } else {
                assert_eq!(from_question(&program).as_ref(), Some(&request));
                assert_eq!(from_answer(&request, to_answer(Some(reply.clone()))), Ok(reply));
            }
        }
    }

    #[test]
    fn unknown_and_truncated_questions_are_no_calls() {
        let questions: [&[&'static str]; 5] =
            [&["NEW"], &["POP"], &["POP", "short"], &["TOPICS", "channel"], &["RECEIVERS", "queue", "c"]];
        for words in questions {
            assert_eq!(questions::decode(&Vec::from_iter(words.iter().map(|word| (*word).into()))), None);
        }
    }
}
