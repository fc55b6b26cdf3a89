//! The options of `SET`, `GETEX` and `EXPIRE`, for programs and plain commands alike.

use super::{
    Item, ProgramError,
    expiry::{Expiry, ExpiryCondition, Timing},
    is, keyword,
};
use shoal_proto::types::UnixMillis;

/// What follows the value of `SET`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SetOptions<'a> {
    pub(crate) condition: Option<Condition<'a>>,
    /// The answer is the old value.
    pub(crate) gets: bool,
    pub(crate) expiry: Expiry,
}

/// What must hold of the old value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Condition<'a> {
    Missing,
    Exists,
    Equals(&'a [u8]),
}

impl Condition<'_> {
    pub(super) fn holds(self, held: Option<&Item>) -> bool {
        match self {
            Self::Missing => held.is_none(),
            Self::Exists => held.is_some(),
            Self::Equals(value) => held.is_some_and(|item| item.value.as_bytes() == value),
        }
    }
}

impl<'a> SetOptions<'a> {
    pub(crate) fn parse(
        mut words: impl Iterator<Item = &'a [u8]>,
        now: UnixMillis,
    ) -> Result<Self, ProgramError> {
        let (mut condition, mut gets, mut expiry) = (None, false, ExpiryOption::default());
        while let Some(word) = words.next() {
            match word {
                _ if is(word, "NX") => choose(&mut condition, Condition::Missing)?,
                _ if is(word, "XX") => choose(&mut condition, Condition::Exists)?,
                _ if is(word, "IFEQ") && condition.is_none() => {
                    condition = Some(Condition::Equals(words.next().ok_or(ProgramError::Syntax)?));
                }
                _ if is(word, "GET") => gets = true,
                _ if is(word, "KEEPTTL") => choose(&mut expiry.form, Form::Fixed(Expiry::Keep))?,
                _ => expiry.timed(word, words.next())?,
            }
        }
        Ok(Self { condition, gets, expiry: expiry.or(Expiry::Never, now, "SET")? })
    }
}

/// What follows the key of `GETEX`.
pub(crate) fn getex_expiry<'a>(
    mut words: impl Iterator<Item = &'a [u8]>,
    now: UnixMillis,
) -> Result<Expiry, ProgramError> {
    let mut expiry = ExpiryOption::default();
    while let Some(word) = words.next() {
        match is(word, "PERSIST") {
            true => choose(&mut expiry.form, Form::Fixed(Expiry::Never))?,
            false => expiry.timed(word, words.next())?,
        }
    }
    expiry.or(Expiry::Keep, now, "GETEX")
}

/// `NX`, `XX`, `GT` and `LT` of `EXPIRE`, if there are any.
pub(crate) fn expiry_condition<'a>(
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
pub(crate) fn timing(word: &[u8]) -> Result<Timing, ProgramError> {
    keyword(word, &[("EX", Timing::EX), ("PX", Timing::PX), ("EXAT", Timing::EXAT), ("PXAT", Timing::PXAT)])
}

/// An option may be repeated, but excludes its alternatives.
fn choose<T: Copy + PartialEq>(chosen: &mut Option<T>, option: T) -> Result<(), ProgramError> {
    if *chosen.get_or_insert(option) == option { Ok(()) } else { Err(ProgramError::Syntax) }
}
