//! Leases between nodes.

use super::{DecodeError, entry::required_tag, tag_to_wire};
use crate::types::{LeaseAnswer, LeaseOp, LeaseToken, Tag};
use crate::wire::replica::v1::{
    self as replica,
    lease::{Acquire, Action, Extend},
    lease_answer::Answer,
};

impl From<LeaseOp> for Action {
    fn from(op: LeaseOp) -> Self {
        match op {
            LeaseOp::Acquire { for_ms, seen, ends_on_write } => {
                Self::Acquire(Acquire { for_ms, seen: tag_to_wire(seen), ends_on_write })
            }
            LeaseOp::Extend(LeaseToken(token), for_ms) => Self::Extend(Extend { token, for_ms }),
            LeaseOp::Redeem(LeaseToken(token)) => Self::Redeem(token),
        }
    }
}

impl From<Action> for LeaseOp {
    fn from(action: Action) -> Self {
        match action {
            Action::Acquire(Acquire { for_ms, seen, ends_on_write }) => {
                Self::Acquire { for_ms, seen: Tag::from_bits(seen), ends_on_write }
            }
            Action::Extend(Extend { token, for_ms }) => Self::Extend(LeaseToken(token), for_ms),
            Action::Redeem(token) => Self::Redeem(LeaseToken(token)),
        }
    }
}

impl From<LeaseAnswer> for replica::LeaseAnswer {
    fn from(answer: LeaseAnswer) -> Self {
        let answer = Some(match answer {
            LeaseAnswer::Held(LeaseToken(token)) => Answer::Held(token),
            LeaseAnswer::Taken => Answer::Taken(true),
            LeaseAnswer::Busy => Answer::Busy(true),
            LeaseAnswer::Present(version) => Answer::Present(version.into()),
            LeaseAnswer::Store(tag) => Answer::Store(tag.to_bits()),
            LeaseAnswer::Superseded(tag) => Answer::Superseded(tag.to_bits()),
            LeaseAnswer::Unknown => Answer::Unknown(true),
        });
        Self { answer }
    }
}

impl TryFrom<replica::LeaseAnswer> for LeaseAnswer {
    type Error = DecodeError;

    fn try_from(told: replica::LeaseAnswer) -> Result<Self, DecodeError> {
        Ok(match told.answer.ok_or(DecodeError::Missing("answer"))? {
            Answer::Held(token) => Self::Held(LeaseToken(token)),
            Answer::Taken(_) => Self::Taken,
            Answer::Busy(_) => Self::Busy,
            Answer::Present(version) => Self::Present(version.try_into()?),
            Answer::Store(tag) => Self::Store(required_tag(tag)?),
            Answer::Superseded(tag) => Self::Superseded(required_tag(tag)?),
            Answer::Unknown(_) => Self::Unknown,
        })
    }
}
