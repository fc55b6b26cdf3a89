//! Pure: what the frontends see of a coordinator.

pub use shoal_commands::expiry::{Expiry, ExpiryCondition};
use shoal_proto::types::{Consistency, Tag, UnixMillis, Value};
use std::time::Duration;

/// What an answer was worth.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Outcome {
    /// The version written or read.
    pub tag: Option<Tag>,
    /// Names its value for a later compare-and-set. Atomic operations change this, and keep the tag.
    pub revision: Option<Tag>,
    /// When that version expires.
    pub expires_at: Option<UnixMillis>,
    /// How long that is from now by the coordinator's clock, zero once it has passed.
    pub ttl: Option<Duration>,
    /// The level that was met.
    pub reached: Consistency,
    /// Owners that were asked.
    pub asked: u8,
    /// Owners whose answers were counted.
    pub answered: u8,
    /// The larger version that stood in the way of a write.
    pub superseded_by: Option<Tag>,
    /// Lagging owners were brought up before the answer.
    pub repaired: bool,
    /// A write was kept for an owner that could not be reached.
    pub hinted: bool,
    /// A lower level than asked for was met.
    pub degraded: bool,
    /// The miss proves nothing: what was stored may have been evicted.
    pub unknown: bool,
    /// The caller's session may have seen a newer version, and forgotten it.
    pub session_unknown: bool,
}

impl Outcome {
    /// What else is to be said of the answer, in the words of every frontend.
    pub fn flags(&self) -> impl Iterator<Item = &'static str> + use<> {
        let flags = [
            ("repaired", self.repaired),
            ("hinted", self.hinted),
            ("degraded", self.degraded),
            ("superseded", self.superseded_by.is_some()),
            ("unknown", self.unknown),
            ("session_unknown", self.session_unknown),
        ];
        flags.into_iter().filter_map(|(name, is_set)| is_set.then_some(name))
    }
}

/// The answer to a read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GetReply {
    /// `None` on a miss.
    pub value: Option<Value>,
    /// What the answer was worth.
    pub outcome: Outcome,
}

/// The answer to a write that stores a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SetReply {
    /// What the answer was worth.
    pub outcome: Outcome,
}

/// The answer to a delete or a change of expiry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ExistedReply {
    /// A live value was present on an owner that answered.
    pub existed: bool,
    /// What the answer was worth.
    pub outcome: Outcome,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_expiry_is_replaced_under_the_conditions_of_redis() {
        let condition = |exists, later| ExpiryCondition { exists, later };
        let (nx, xx) = (condition(Some(false), None), condition(Some(true), None));
        let (gt, lt) = (condition(None, Some(true)), condition(None, Some(false)));
        let xx_lt = condition(Some(true), Some(false));
        for (held, new, expected) in [
            // NX, XX, GT, LT, XX LT
            (None, Some(5), [true, false, false, true, false]),
            (Some(5), Some(6), [false, true, true, false, false]),
            (Some(5), Some(5), [false, true, false, false, false]),
            (Some(5), Some(4), [false, true, false, true, true]),
            (Some(5), None, [false, true, true, false, false]),
        ] {
            let holds = [nx, xx, gt, lt, xx_lt].map(|c| c.holds(held.map(UnixMillis), new.map(UnixMillis)));
            assert_eq!(holds, expected, "{held:?} {new:?}");
        }
    }
}
