//! The arguments of commands that name their fields behind `FIELDS numfields`, with the errors of Redis.

use crate::{
    ProgramError::{self, Described, Invalid},
    collection::{Result, at_least},
    expiry::{Expiry, ExpiryCondition, Timing},
    is,
    number::integer,
    options::{expiry_condition, timing},
};
use bytes::Bytes;
use shoal_proto::types::UnixMillis;

/// Redis refuses later expiries of fields.
const LATEST: UnixMillis = UnixMillis((1 << 46) - 1);
const BAD_COUNT: &str = "invalid number of fields";

/// `FIELDS numfields field...` and nothing else.
pub(super) fn fields(arguments: &[Bytes]) -> Result<&[Bytes]> {
    match arguments {
        [word, count, fields @ ..] if is(word, "FIELDS") => {
            let count = at_least(1, count, "Number of fields must be a positive integer")?;
            let mismatch = Invalid("The `numfields` parameter must match the number of arguments");
            (count == fields.len()).then_some(fields).ok_or(mismatch)
        }
        _ => Err(Invalid("Mandatory argument FIELDS is missing or not at the right position")),
    }
}

/// Unlike `SET`, these commands take 0, which deletes the field.
pub(super) fn expiry(
    timing: Timing,
    amount: &[u8],
    now: UnixMillis,
    command: &'static str,
) -> Result<Expiry> {
    if integer(amount)? < 0 {
        return Err(Invalid("invalid expire time, must be >= 0"));
    }
    let expiry = timing.future(amount, now, command)?.unwrap_or(Expiry::At(now));
    (expiry.instant(now, None) <= Some(LATEST)).then_some(expiry).ok_or(ProgramError::Expire(command))
}

/// The arguments after the time of `HEXPIRE`.
pub(super) fn of_expire(arguments: &[Bytes]) -> Result<(&[Bytes], ExpiryCondition)> {
    let mut conditions = Vec::new();
    let fields = among_options(arguments, 1, "Parameter `numFields` should be greater than 0", |word, _| {
        let condition = expiry_condition([word].into_iter()).ok().flatten();
        conditions.extend(condition);
        Ok(condition.is_some())
    })?;
    conditions.dedup();
    match conditions[..] {
        [] | [_] => Ok((fields, conditions.pop().unwrap_or_default())),
        _ => Err(Invalid("Multiple condition flags specified")),
    }
}

/// The arguments after the key of `HGETEX`.
pub(super) fn of_get(arguments: &[Bytes], now: UnixMillis) -> Result<(&[Bytes], Option<Expiry>)> {
    let mut option =
        ExpiryOption { command: "HGETEX", untimed: ("PERSIST", Expiry::Never), now, chosen: None };
    Ok((among_options(arguments, 1, BAD_COUNT, |word, rest| option.take(word, rest))?, option.chosen))
}

/// The arguments after the key of `HSETEX`. The flag says whether all fields must exist, or none.
pub(super) fn of_set(arguments: &[Bytes], now: UnixMillis) -> Result<(&[Bytes], Expiry, Option<bool>)> {
    let mut option =
        ExpiryOption { command: "HSETEX", untimed: ("KEEPTTL", Expiry::Keep), now, chosen: None };
    let mut must_exist = None;
    let pairs = among_options(arguments, 2, BAD_COUNT, |word, rest| {
        if !is(word, "FNX") && !is(word, "FXX") {
            return option.take(word, rest);
        }
        match must_exist.replace(is(word, "FXX")) {
            None => Ok(true),
            Some(_) => Err(Invalid("Only one of FXX or FNX arguments can be specified")),
        }
    })?;
    Ok((pairs, option.chosen.unwrap_or(Expiry::Never), must_exist))
}

/// Finds the fields, of `width` words each. `option` takes any other word with its operands, or returns false.
fn among_options<'a>(
    mut rest: &'a [Bytes],
    width: usize,
    bad_count: &'static str,
    mut option: impl FnMut(&[u8], &mut &'a [Bytes]) -> Result<bool>,
) -> Result<&'a [Bytes]> {
    const SHOWN: usize = 128;
    const TOO_FEW: ProgramError = Invalid("wrong number of arguments");
    let mut fields = None;
    while let Some(word) = rest.split_off_first() {
        if is(word, "FIELDS") {
            if fields.is_some() {
                return Err(Invalid("FIELDS keyword specified multiple times"));
            }
            let count = at_least(1, rest.split_off_first().ok_or(TOO_FEW)?, bad_count)?;
            fields = Some(rest.split_off(..count.saturating_mul(width)).ok_or(TOO_FEW)?);
        } else if !option(word, &mut rest)? {
            return Err(Described(format!(
                "unknown argument: {}",
                word[..word.len().min(SHOWN)].escape_ascii()
            )));
        }
    }
    fields.ok_or(Invalid("missing FIELDS argument"))
}

/// `EX`, `PX`, `EXAT` or `PXAT` with an amount, or one word without.
struct ExpiryOption {
    command: &'static str,
    untimed: (&'static str, Expiry),
    now: UnixMillis,
    chosen: Option<Expiry>,
}

impl ExpiryOption {
    fn take(&mut self, word: &[u8], rest: &mut &[Bytes]) -> Result<bool> {
        let ((name, untimed), timing) = (self.untimed, timing(word).ok());
        if timing.is_none() && !is(word, name) {
            return Ok(false);
        }
        if self.chosen.is_some() {
            return Err(Described(format!(
                "Only one of EX, PX, EXAT, PXAT or {name} arguments can be specified"
            )));
        }
        let timed = |timing| {
            expiry(
                timing,
                rest.split_off_first().ok_or(Invalid("missing expire time"))?,
                self.now,
                self.command,
            )
        };
        self.chosen = Some(timing.map_or(Ok(untimed), timed)?);
        Ok(true)
    }
}
