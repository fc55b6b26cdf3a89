//! The options of `SET`, `MSETEX`, `GETEX` and `EXPIRE`, for programs and plain commands alike.

use crate::{
    ProgramError,
    condition::{Comparison, Condition},
    expiry::{Expiry, ExpiryCondition, Timing},
    is, keyword,
    number::integer,
    words,
};
use bytes::Bytes;
use shoal_proto::types::UnixMillis;

/// The options of `SET`.
#[derive(Debug, Clone, Copy)]
pub struct SetOptions<'a> {
    /// The value is stored only if this holds.
    pub condition: Option<Condition<'a>>,
    /// The answer is the old value.
    pub gets: bool,
    /// The expiry of the new value.
    pub expiry: Expiry,
}

impl<'a> SetOptions<'a> {
    /// Reads the options of `SET`.
    pub fn parse(words: impl Iterator<Item = &'a [u8]>, now: UnixMillis) -> Result<Self, ProgramError> {
        Self::of_command(words, now, "SET")
    }

    /// Those of `SET`, or of `MSETEX`, which reads no old value.
    fn of_command(
        mut words: impl Iterator<Item = &'a [u8]>,
        now: UnixMillis,
        command: &'static str,
    ) -> Result<Self, ProgramError> {
        let (mut condition, mut gets, mut expiry) = (None, false, ExpiryOption::default());
        let may_read = command == "SET";
        while let Some(word) = words.next() {
            match Comparison::named(word).filter(|_| may_read && condition.is_none()) {
                Some(comparison) => {
                    condition =
                        Some(Condition::Compared(comparison, words.next().ok_or(ProgramError::Syntax)?));
                }
                _ if is(word, "NX") => choose(&mut condition, Condition::Missing)?,
                _ if is(word, "XX") => choose(&mut condition, Condition::Exists)?,
                _ if is(word, "GET") && may_read => gets = true,
                _ if is(word, "KEEPTTL") => choose(&mut expiry.form, Form::Fixed(Expiry::Keep))?,
                _ => expiry.timed(word, words.next())?,
            }
        }
        Ok(Self { condition, gets, expiry: expiry.or(Expiry::Never, now, command)? })
    }
}

/// The keys with their values, and the options, that follow the name of `MSETEX`.
pub fn msetex(arguments: &[Bytes], now: UnixMillis) -> Result<(&[[Bytes; 2]], SetOptions<'_>), ProgramError> {
    let count =
        integer(&arguments[0]).ok().and_then(|count| i32::try_from(count).ok()).filter(|count| *count > 0);
    let count = count.ok_or(ProgramError::Invalid("invalid numkeys value"))? as usize;
    let (pairs, options) = arguments[1..]
        .split_at_checked(2 * count)
        .ok_or(ProgramError::Invalid("wrong number of key-value pairs"))?;
    Ok((pairs.as_chunks().0, SetOptions::of_command(words(options), now, "MSETEX")?))
}

/// The expiry that the options of `GETEX` give. An error within is that of the amount, which counts only if the key holds a string.
pub fn getex_expiry<'a>(
    mut words: impl Iterator<Item = &'a [u8]>,
    now: UnixMillis,
) -> Result<Result<Expiry, ProgramError>, ProgramError> {
    let mut expiry = ExpiryOption::default();
    while let Some(word) = words.next() {
        match is(word, "PERSIST") {
            true => choose(&mut expiry.form, Form::Fixed(Expiry::Never))?,
            false => expiry.timed(word, words.next())?,
        }
    }
    Ok(expiry.or(Expiry::Keep, now, "GETEX"))
}

/// `NX`, `XX`, `GT` and `LT` of `EXPIRE`, if there are any.
pub fn expiry_condition<'a>(
    words: impl Iterator<Item = &'a [u8]>,
) -> Result<Option<ExpiryCondition>, ProgramError> {
    const NAMES: [&str; 4] = ["NX", "XX", "GT", "LT"];
    const SHOWN: usize = 128;
    let mut named = [false; NAMES.len()];
    for word in words {
        let unknown = || ProgramError::Option(String::from_utf8_lossy(&word[..word.len().min(SHOWN)]).into());
        named[NAMES.iter().position(|name| is(word, name)).ok_or_else(unknown)?] = true;
    }
    match named {
        [false, false, false, false] => Ok(None),
        [true, false, false, false] => Ok(Some(ExpiryCondition { exists: Some(false), later: None })),
        [true, ..] => {
            Err(ProgramError::Invalid("NX and XX, GT or LT options at the same time are not compatible"))
        }
        [_, _, true, true] => {
            Err(ProgramError::Invalid("GT and LT options at the same time are not compatible"))
        }
        [_, xx, gt, lt] => {
            Ok(Some(ExpiryCondition { exists: xx.then_some(true), later: (gt || lt).then_some(gt) }))
        }
    }
}

/// An expiry among options. Its amount is read last, because a syntax error outranks a bad number.
#[derive(Default)]
struct ExpiryOption<'a> {
    form: Option<Form>,
    amount: &'a [u8],
}

#[derive(Clone, Copy, PartialEq)]
enum Form {
    Fixed(Expiry),
    Timed(Timing),
}

impl<'a> ExpiryOption<'a> {
    fn timed(&mut self, word: &[u8], amount: Option<&'a [u8]>) -> Result<(), ProgramError> {
        self.amount = amount.ok_or(ProgramError::Syntax)?;
        choose(&mut self.form, Form::Timed(timing(word)?))
    }

    fn or(self, default: Expiry, now: UnixMillis, command: &'static str) -> Result<Expiry, ProgramError> {
        match self.form.unwrap_or(Form::Fixed(default)) {
            Form::Fixed(expiry) => Ok(expiry),
            Form::Timed(timing) => timing.positive(self.amount, now, command),
        }
    }
}

/// The timing that an option names.
pub fn timing(word: &[u8]) -> Result<Timing, ProgramError> {
    keyword(word, &[("EX", Timing::EX), ("PX", Timing::PX), ("EXAT", Timing::EXAT), ("PXAT", Timing::PXAT)])
}

/// An option may be repeated, but excludes its alternatives.
fn choose<T: Copy + PartialEq>(chosen: &mut Option<T>, option: T) -> Result<(), ProgramError> {
    if *chosen.get_or_insert(option) == option { Ok(()) } else { Err(ProgramError::Syntax) }
}
