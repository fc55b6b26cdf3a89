//! Expiries, and the four ways in which commands spell them.

use crate::{ProgramError, number::integer};
use bytes::Bytes;
use shoal_proto::types::{NamedKey, Program, UnixMillis};
use std::time::Duration;

/// When a value is to expire.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Expiry {
    /// Never.
    Never,
    /// After this time, counted from the coordinator's clock.
    After(Duration),
    /// At this instant.
    At(UnixMillis),
    /// When the value it replaces would have.
    Keep,
}

impl Expiry {
    /// Whether it names a time.
    pub(crate) fn is_timed(self) -> bool {
        matches!(self, Self::After(_) | Self::At(_))
    }

    /// The instant that it means at `now`, for a value that replaces one which expires at `held`.
    pub(crate) fn instant(self, now: UnixMillis, held: Option<UnixMillis>) -> Option<UnixMillis> {
        match self {
            Self::Never => None,
            Self::After(ttl) => Some(UnixMillis(now.0.saturating_add(ttl.as_millis() as u64))),
            Self::At(at) => Some(at),
            Self::Keep => held,
        }
    }
}

/// A condition on the expiry that a change replaces. A value that never expires counts as expiring last of all.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ExpiryCondition {
    /// Whether there is one.
    pub exists: Option<bool>,
    /// Whether the new one is later, or else sooner.
    pub later: Option<bool>,
}

impl ExpiryCondition {
    /// Whether `new` may take the place of `held`; `None` is never.
    #[must_use]
    pub fn holds(&self, held: Option<UnixMillis>, new: Option<UnixMillis>) -> bool {
        let rank = |expiry: Option<UnixMillis>| expiry.map_or(u64::MAX, |at| at.0);
        self.exists.is_none_or(|exists| exists == held.is_some())
            && self
                .later
                .is_none_or(|later| if later { rank(new) > rank(held) } else { rank(new) < rank(held) })
    }
}

/// The command that changes the expiry of a key if `condition` holds. A removal of the expiry takes no condition.
#[must_use]
pub fn program(key: NamedKey, expiry: Expiry, condition: ExpiryCondition) -> Program {
    let timed = |name: &'static str, millis: u128| {
        let exists = condition.exists.map(|exists| if exists { "XX" } else { "NX" });
        let later = condition.later.map(|later| if later { "GT" } else { "LT" });
        // A later clock must not make the sum overflow.
        let millis = millis.min(UnixMillis::MAX.0.into()).to_string();
        let head = [name.into(), key.name.clone(), millis.into()];
        head.into_iter().chain(exists.into_iter().chain(later).map(Bytes::from)).collect()
    };
    let arguments = match expiry {
        Expiry::After(ttl) => timed("PEXPIRE", ttl.as_millis()),
        Expiry::At(at) => timed("PEXPIREAT", at.0.into()),
        Expiry::Never => vec!["PERSIST".into(), key.name.clone()],
        Expiry::Keep => vec!["EXISTS".into(), key.name.clone()],
    };
    Program { keys: vec![key], arguments }
}

/// The unit and the origin of the number of an expiry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timing {
    unit_millis: i64,
    is_relative: bool,
}

impl Timing {
    /// Seconds from now.
    pub const EX: Self = Self { unit_millis: 1000, is_relative: true };
    /// Milliseconds from now.
    pub const PX: Self = Self { unit_millis: 1, is_relative: true };
    /// Unix seconds.
    pub const EXAT: Self = Self { unit_millis: 1000, is_relative: false };
    /// Unix milliseconds.
    pub const PXAT: Self = Self { unit_millis: 1, is_relative: false };

    /// The expiry of a command that stores: the amount must be positive. Errors name `command`.
    pub fn positive(
        self,
        amount: &[u8],
        now: UnixMillis,
        command: &'static str,
    ) -> Result<Expiry, ProgramError> {
        self.parse(amount, now, command)?.ok_or(ProgramError::Expire(command))
    }

    /// The expiry of `EXPIRE`; `None` if it has passed.
    pub fn future(
        self,
        amount: &[u8],
        now: UnixMillis,
        command: &'static str,
    ) -> Result<Option<Expiry>, ProgramError> {
        Ok(self.parse(amount, now, command)?.filter(|expiry| expiry.instant(now, None) > Some(now)))
    }

    /// The answer of `TTL` about a value: rounded to the nearest unit, or -1 if it never expires.
    pub(crate) fn show(self, expires_at: Option<UnixMillis>, now: UnixMillis) -> i64 {
        self.units(expires_at, now, self.unit_millis / 2)
    }

    /// The answer of `HTTL`, which rounds up.
    pub(crate) fn show_rounded_up(self, expires_at: Option<UnixMillis>, now: UnixMillis) -> i64 {
        self.units(expires_at, now, self.unit_millis - 1)
    }

    fn units(self, expires_at: Option<UnixMillis>, now: UnixMillis, rounding: i64) -> i64 {
        let millis =
            |at: UnixMillis| i64::try_from(at.0.saturating_sub(self.origin(now))).unwrap_or(i64::MAX);
        expires_at.map_or(-1, |at| millis(at).saturating_add(rounding) / self.unit_millis)
    }

    /// `None` unless the amount is positive. The instant must fit 64 bits of milliseconds.
    fn parse(
        self,
        amount: &[u8],
        now: UnixMillis,
        command: &'static str,
    ) -> Result<Option<Expiry>, ProgramError> {
        let millis = integer(amount)?.checked_mul(self.unit_millis);
        let millis = millis.filter(|millis| millis.checked_add_unsigned(self.origin(now)).is_some());
        let millis = millis.ok_or(ProgramError::Expire(command))?;
        Ok((millis > 0).then(|| match self.is_relative {
            true => Expiry::After(Duration::from_millis(millis.unsigned_abs())),
            false => Expiry::At(UnixMillis(millis.unsigned_abs())),
        }))
    }

    fn origin(self, now: UnixMillis) -> u64 {
        if self.is_relative { now.0 } else { 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_bounded_as_in_redis() {
        let now = UnixMillis(1_700_000_000_000);
        let most = i64::MAX - now.0 as i64;
        let after = |millis| Ok(Some(Expiry::After(Duration::from_millis(millis))));
        let invalid = || Err(ProgramError::Expire("SET"));
        for (timing, amount, expected) in [
            (Timing::EX, 3_000_000_000, after(3_000_000_000_000)),
            (Timing::PX, most, after(most as u64)),
            (Timing::PX, most + 1, invalid()),
            (Timing::EX, i64::MAX, invalid()),
            (Timing::EX, i64::MIN, invalid()),
            (Timing::EX, 0, Ok(None)),
            (Timing::PX, -1, Ok(None)),
            (Timing::EXAT, 253_402_300_799, Ok(Some(Expiry::At(UnixMillis(253_402_300_799_000))))),
            (Timing::EXAT, i64::MAX, invalid()),
            (Timing::PXAT, 0, Ok(None)),
        ] {
            assert_eq!(timing.parse(amount.to_string().as_bytes(), now, "SET"), expected, "{amount}");
        }
    }
}
