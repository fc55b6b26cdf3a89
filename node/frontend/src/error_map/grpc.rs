//! What gRPC says for what the coordinator could not do.

use crate::{Denial, Refusal};
use shoal_node_base::quota::Exceeded;
use shoal_node_coordinator::CoordinatorError;
use shoal_proto::wire::kv::v1::{Failure, failure::Kind};
use shoal_proto::{ERROR_DOMAIN, NUMBER_TOO_OLD};
use std::time::Duration;
use tonic::{Code, Status};
use tonic_types::{
    BadRequest, ErrorDetail, ErrorInfo, PreconditionFailure, PreconditionViolation, RetryInfo, StatusExt as _,
};

/// How long a client that is told to come back should wait.
const COME_BACK: Duration = Duration::from_secs(1);

/// The failure of one operation of a pipeline.
pub(crate) fn failure(error: &CoordinatorError) -> Failure {
    Failure { kind: kind(error).into(), message: error.to_string(), maybe: error.is_in_doubt() }
}

/// The status of a failed unary call. Its details (`google.rpc`) say what a pipeline's [`Failure`] would, with numbers:
///
/// | Detail | |
/// |---|---|
/// | `ErrorInfo` | the kind as its reason; whether a write may still take effect; what was needed and what was there |
/// | `RetryInfo` | where a moment mends it |
/// | `BadRequest` | the field that is wrong: see [`fault`] |
/// | `PreconditionFailure` | a tag ahead of the clock, or one that the level does not keep |
pub(crate) fn status(error: &CoordinatorError) -> Status {
    status_with_names(error, "")
}

/// The status for `error`, with a message that says who is [`missing`](crate::Dispatcher::missing).
pub(crate) fn status_with_names(error: &CoordinatorError, missing: &str) -> Status {
    let kind = kind(error);
    let mut details = vec![info(kind, facts(error))];
    match error {
        CoordinatorError::NotReady | CoordinatorError::NoTime | CoordinatorError::Overloaded(_) => {
            details.push(RetryInfo::new(Some(COME_BACK)).into());
        }
        CoordinatorError::TagAhead { .. } | CoordinatorError::TagUnusable { .. } => {
            let violation = PreconditionViolation::new(kind.as_str_name(), "tag", error.to_string());
            details.push(PreconditionFailure::new([violation]).into());
        }
        _ => {}
    }
    Status::with_error_details_vec(code(kind), format!("{error}{missing}"), details)
}

/// The status of a failed atomic operation, which has a number where a write has a tag.
pub(crate) fn atomic_status(error: &CoordinatorError) -> Status {
    let CoordinatorError::TooLate { maybe } = *error else { return status(error) };
    let outcome = match maybe {
        true => "an earlier attempt may have taken effect",
        false => "nothing was done, so take a new number with a later time",
    };
    let why = format!("the operation number is older than the owners remember; {outcome}");
    let info = ErrorInfo::new(NUMBER_TOO_OLD, ERROR_DOMAIN, [said("maybe", maybe)]);
    Status::with_error_details_vec(Code::FailedPrecondition, why, [info.into()])
}

/// The status of a call with something wrong in one `field` of its request.
pub(crate) fn fault(field: &'static str, why: String) -> Status {
    let violation = BadRequest::with_violation(field, why.as_str());
    let details = vec![info(Kind::Invalid, vec![said("maybe", false)]), violation.into()];
    Status::with_error_details_vec(code(Kind::Invalid), why, details)
}

/// The status of an operation that its leader has no memory for.
pub(crate) fn out_of_memory(why: String) -> Status {
    let details = vec![info(Kind::OutOfMemory, vec![said("maybe", false)])];
    Status::with_error_details_vec(code(Kind::OutOfMemory), why, details)
}

fn info(kind: Kind, facts: Vec<(String, String)>) -> ErrorDetail {
    let (reason, domain) = (kind.as_str_name().into(), ERROR_DOMAIN.into());
    ErrorInfo { reason, domain, metadata: facts.into_iter().collect() }.into()
}

fn code(kind: Kind) -> Code {
    match kind {
        Kind::Unspecified => Code::Unknown,
        Kind::Invalid => Code::InvalidArgument,
        Kind::TagAhead | Kind::TagFlushed | Kind::TagTooOld | Kind::TagUnusable => Code::FailedPrecondition,
        Kind::Unavailable | Kind::NotReady | Kind::SessionUnmet => Code::Unavailable,
        Kind::Timeout => Code::DeadlineExceeded,
        Kind::Overloaded | Kind::TooLarge | Kind::OutOfMemory => Code::ResourceExhausted,
        Kind::Unauthenticated => Code::Unauthenticated,
        Kind::PermissionDenied => Code::PermissionDenied,
    }
}

/// The status of a call whose caller is refused.
pub(crate) fn refusal_status(refusal: &Refusal) -> Status {
    denial_status(refusal.clone().into())
}

/// The status of a call that is not run.
pub(crate) fn denial_status(denial: Denial) -> Status {
    let kind = denial_kind(&denial);
    let mut details = vec![info(kind, vec![said("maybe", false)])];
    details.extend((kind == Kind::Overloaded).then(|| RetryInfo::new(Some(COME_BACK)).into()));
    Status::with_error_details_vec(code(kind), denial.to_string(), details)
}

/// The failure of an operation of a pipeline that is not run.
pub(crate) fn denial_failure(denial: &Denial) -> Failure {
    Failure { kind: denial_kind(denial).into(), message: denial.to_string(), maybe: false }
}

fn denial_kind(denial: &Denial) -> Kind {
    match denial {
        Denial::Refused(Refusal::Missing | Refusal::Wrong | Refusal::Revoked) => Kind::Unauthenticated,
        Denial::Refused(Refusal::Forbidden { .. }) | Denial::Acl(..) => Kind::PermissionDenied,
        Denial::Quota(Exceeded::Memory { .. }) => Kind::OutOfMemory,
        Denial::Quota(Exceeded::Requests { .. }) => Kind::Overloaded,
    }
}

fn kind(error: &CoordinatorError) -> Kind {
    match error {
        CoordinatorError::NotReady | CoordinatorError::NoTime => Kind::NotReady,
        CoordinatorError::Unavailable { .. } => Kind::Unavailable,
        CoordinatorError::Timeout { .. } => Kind::Timeout,
        CoordinatorError::Overloaded(_) => Kind::Overloaded,
        CoordinatorError::TooLarge(_) => Kind::TooLarge,
        CoordinatorError::TagAhead { .. } => Kind::TagAhead,
        CoordinatorError::SessionUnmet { .. } => Kind::SessionUnmet,
        CoordinatorError::TagUnusable { .. } => Kind::TagUnusable,
        CoordinatorError::Flushed { maybe: false } => Kind::TagFlushed,
        CoordinatorError::TooLate { maybe: false } => Kind::TagTooOld,
        CoordinatorError::Flushed { maybe: true } | CoordinatorError::TooLate { maybe: true } => {
            Kind::Unavailable
        }
        CoordinatorError::Unfinished { .. } => Kind::Unavailable,
        CoordinatorError::Full { .. } => Kind::OutOfMemory,
        CoordinatorError::Invalid(_) => Kind::Invalid,
    }
}

/// What the error counts, by name.
fn facts(error: &CoordinatorError) -> Vec<(String, String)> {
    let mut facts = vec![said("maybe", error.is_in_doubt())];
    match error {
        CoordinatorError::Unavailable { level, required, available, replicas, .. } => facts.extend([
            said("level", level),
            said("required", required),
            said("available", available),
            said("replicas", replicas),
        ]),
        CoordinatorError::Timeout { level, required, answered, waited_ms, .. } => facts.extend([
            said("level", level),
            said("required", required),
            said("answered", answered),
            said("waited_ms", waited_ms),
        ]),
        CoordinatorError::TagAhead { ahead_ms, allowed_ms } => {
            facts.extend([said("ahead_ms", ahead_ms), said("allowed_ms", allowed_ms)]);
        }
        CoordinatorError::SessionUnmet { answered, replicas } => {
            facts.extend([said("answered", answered), said("replicas", replicas)]);
        }
        CoordinatorError::TagUnusable { level } => facts.push(said("level", level)),
        CoordinatorError::NotReady
        | CoordinatorError::NoTime
        | CoordinatorError::Overloaded(_)
        | CoordinatorError::TooLarge(_)
        | CoordinatorError::Flushed { .. }
        | CoordinatorError::TooLate { .. }
        | CoordinatorError::Unfinished { .. }
        | CoordinatorError::Full { .. }
        | CoordinatorError::Invalid(_) => {}
    }
    facts
}

fn said(name: &str, value: impl ToString) -> (String, String) {
    (name.to_owned(), value.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_proto::types::Consistency;

    #[test]
    fn the_details_of_a_status_keep_what_a_failure_says() {
        let level = Consistency::Quorum;
        let errors = [
            (CoordinatorError::NotReady, Code::Unavailable, "NOT_READY", "false"),
            (CoordinatorError::NoTime, Code::Unavailable, "NOT_READY", "false"),
            (
                CoordinatorError::Unavailable { level, required: 2, available: 1, replicas: 3, maybe: false },
                Code::Unavailable,
                "UNAVAILABLE",
                "false",
            ),
            (
                CoordinatorError::Timeout { level, required: 2, answered: 1, waited_ms: 9, maybe: true },
                Code::DeadlineExceeded,
                "TIMEOUT",
                "true",
            ),
            (CoordinatorError::Overloaded("queue"), Code::ResourceExhausted, "OVERLOADED", "false"),
            (CoordinatorError::TooLarge("values"), Code::ResourceExhausted, "TOO_LARGE", "false"),
            (
                CoordinatorError::TagAhead { ahead_ms: 900, allowed_ms: 500 },
                Code::FailedPrecondition,
                "TAG_AHEAD",
                "false",
            ),
            (
                CoordinatorError::SessionUnmet { answered: 2, replicas: 3 },
                Code::Unavailable,
                "SESSION_UNMET",
                "false",
            ),
            (
                CoordinatorError::TagUnusable { level: Consistency::Linearizable },
                Code::FailedPrecondition,
                "TAG_UNUSABLE",
                "false",
            ),
            (CoordinatorError::Flushed { maybe: false }, Code::FailedPrecondition, "TAG_FLUSHED", "false"),
            (CoordinatorError::Flushed { maybe: true }, Code::Unavailable, "UNAVAILABLE", "true"),
            (CoordinatorError::TooLate { maybe: false }, Code::FailedPrecondition, "TAG_TOO_OLD", "false"),
            (CoordinatorError::TooLate { maybe: true }, Code::Unavailable, "UNAVAILABLE", "true"),
            (CoordinatorError::Full { maybe: true }, Code::ResourceExhausted, "OUT_OF_MEMORY", "true"),
            (CoordinatorError::Invalid("key".into()), Code::InvalidArgument, "INVALID", "false"),
        ];
        for (error, code, kind, maybe) in errors {
            let (status, failure) = (status(&error), failure(&error));
            assert_eq!((status.code(), status.message()), (code, failure.message.as_str()));
            let info = status.get_details_error_info().unwrap();
            assert_eq!((info.reason.as_str(), info.domain.as_str()), (kind, "shoal"));
            assert_eq!(info.metadata["maybe"], maybe);
            assert_eq!((failure.kind().as_str_name(), failure.maybe.to_string().as_str()), (kind, maybe));
            let mended = matches!(
                error,
                CoordinatorError::NotReady | CoordinatorError::NoTime | CoordinatorError::Overloaded(_)
            );
            assert_eq!(status.get_details_retry_info().is_some(), mended, "{kind}");
        }
    }

    #[test]
    fn numbers_and_fields_are_told_by_name() {
        let ahead = status(&CoordinatorError::TagAhead { ahead_ms: 900, allowed_ms: 500 });
        assert_eq!(ahead.get_details_error_info().unwrap().metadata["ahead_ms"], "900");
        assert_eq!(ahead.get_details_precondition_failure().unwrap().violations[0].subject, "tag");
        let refused = fault("ttl_ms", "ttl_ms 9 is out of range".into());
        assert_eq!((refused.code(), refused.message()), (Code::InvalidArgument, "ttl_ms 9 is out of range"));
        let request = refused.get_details_bad_request().unwrap();
        assert_eq!(request.field_violations[0].field, "ttl_ms");
        assert_eq!(refused.get_details_error_info().unwrap().reason, "INVALID");
    }
}
