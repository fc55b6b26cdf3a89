//! `INCREX`: an increment within bounds, which may change the expiry, too.

use crate::{
    ProgramError, Workspace,
    expiry::{Expiry, Timing},
    float::Decimal,
    is,
    number::integer,
    options::timing,
    string::store,
    words,
};
use bytes::Bytes;
use shoal_proto::types::Output;
use std::{
    fmt::Display,
    ops::{Add, Sub},
};

pub(super) const SYNTAX: &str = "key [BYFLOAT float | BYINT integer] [SATURATE] [LBOUND min] [UBOUND max] \
    [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | PERSIST] [ENX]";

/// `INCREX key [option...]`. It returns the number and the amount that it has added.
pub(super) fn run(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    let options = Options::parse(&arguments[2..])?;
    match options.amount.unwrap_or(Amount::Integer(1)) {
        Amount::Integer(amount) => options.add(workspace, &arguments[1], amount),
        Amount::Decimal(amount) => options.add(workspace, &arguments[1], amount),
    }
}

/// The options of `INCREX`. The bounds stay text until the amount shows their kind.
#[derive(Default)]
struct Options<'a> {
    amount: Option<Amount>,
    min: Option<&'a [u8]>,
    max: Option<&'a [u8]>,
    timed: Option<(Timing, &'a [u8])>,
    /// A sum beyond a bound becomes the bound. Without this it changes nothing.
    saturates: bool,
    persists: bool,
    /// An expiry stays if there is one.
    keeps_expiry: bool,
}

#[derive(Clone, Copy)]
enum Amount {
    Integer(i128),
    Decimal(Decimal),
}

impl<'a> Options<'a> {
    fn parse(arguments: &'a [Bytes]) -> Result<Self, ProgramError> {
        let (mut options, mut words) = (Self::default(), words(arguments));
        while let Some(word) = words.next() {
            let mut operand = || words.next().ok_or(ProgramError::Syntax);
            let is_repeated = match word {
                // Redis reports the repetition before a bad number.
                _ if options.amount.is_some() && (is(word, "BYINT") || is(word, "BYFLOAT")) => true,
                _ if is(word, "BYINT") => {
                    options.amount.replace(Amount::Integer(amount(operand()?)?)).is_some()
                }
                _ if is(word, "BYFLOAT") => {
                    options.amount.replace(Amount::Decimal(amount(operand()?)?)).is_some()
                }
                _ if is(word, "LBOUND") => options.min.replace(operand()?).is_some(),
                _ if is(word, "UBOUND") => options.max.replace(operand()?).is_some(),
                _ if is(word, "SATURATE") => std::mem::replace(&mut options.saturates, true),
                _ if is(word, "PERSIST") => std::mem::replace(&mut options.persists, true),
                _ if is(word, "ENX") => std::mem::replace(&mut options.keeps_expiry, true),
                _ => options.timed.replace((timing(word)?, operand()?)).is_some(),
            };
            if is_repeated || (options.persists && (options.timed.is_some() || options.keeps_expiry)) {
                return Err(ProgramError::Syntax);
            }
        }
        Ok(options)
    }

    fn add<N: Number>(
        &self,
        workspace: &mut Workspace<'_>,
        key: &[u8],
        amount: N,
    ) -> Result<Output, ProgramError> {
        let min = self.min.map_or(Ok(N::MIN), |text| read(text, "LBOUND"))?;
        let max = self.max.map_or(Ok(N::MAX), |text| read(text, "UBOUND"))?;
        if min > max {
            return Err(ProgramError::Invalid("LBOUND can't be greater than UBOUND"));
        }
        if self.keeps_expiry && self.timed.is_none() {
            return Err(ProgramError::Invalid("ENX flag requires an expiration"));
        }
        let timed =
            self.timed.map(|(timing, time)| timing.positive(time, workspace.now(), "INCREX")).transpose()?;

        let item = workspace.get(key)?;
        let (exists, expires) = (item.is_some(), item.is_some_and(|item| item.expires_at.is_some()));
        let held: N = read(item.map_or(b"0", |item| item.value.as_bytes()), "value")?;
        if !held.fits() {
            return Err(ProgramError::Invalid("value cannot be Infinity"));
        }
        let (sum, added) = match held + amount {
            sum if sum.fits() && (min..=max).contains(&sum) => (sum, amount),
            _ if !self.saturates => return Ok(Output::Array(vec![held.output(), N::ZERO.output()])),
            sum if sum < min => (min, min - held),
            _ => (max, max - held),
        };
        if !added.fits() {
            return Err(ProgramError::Invalid("applied increment would overflow"));
        }
        let [plain, expiring, persisting] = N::EVENTS;
        let (expiry, events) = match timed {
            Some(expiry) if !(self.keeps_expiry && expires) => (expiry, expiring),
            None if self.persists && expires => (Expiry::Never, persisting),
            _ => (Expiry::Keep, plain),
        };
        store(workspace, key, sum.to_string(), expiry)?;
        // An expiry in the past has deleted the key, and `del` is then the only event.
        match workspace.item(key)? {
            Some(_) => workspace.report(key, events),
            None if exists => workspace.report(key, &[]),
            None => {}
        }
        Ok(Output::Array(vec![sum.output(), added.output()]))
    }
}

/// The number in `text`. An error calls it `name`.
fn read<N: Number>(text: &[u8], name: &str) -> Result<N, ProgramError> {
    N::parse(text).ok_or_else(|| ProgramError::Described(format!("{name} {}", N::INVALID)))
}

fn amount<N: Number>(text: &[u8]) -> Result<N, ProgramError> {
    let amount = Some(read::<N>(text, "Increment")?).filter(|amount| amount.fits());
    amount.ok_or(ProgramError::Invalid("BYFLOAT increment cannot be Infinity"))
}

/// A kind of number for `INCREX`. Its sums never overflow; they may cease to fit a value.
trait Number: Copy + PartialOrd + Add<Output = Self> + Sub<Output = Self> + Display {
    const ZERO: Self;
    const MIN: Self;
    const MAX: Self;
    /// Ends the error for a text that is no such number.
    const INVALID: &str;
    /// The events of a change that keeps the expiry, of one that sets it, and of one that removes it.
    const EVENTS: [&[&str]; 3];

    fn parse(text: &[u8]) -> Option<Self>;
    fn output(self) -> Output;

    fn fits(self) -> bool {
        (Self::MIN..=Self::MAX).contains(&self)
    }
}

impl Number for i128 {
    const ZERO: Self = 0;
    const MIN: Self = i64::MIN as Self;
    const MAX: Self = i64::MAX as Self;
    const INVALID: &str = "is not an integer or out of range";
    const EVENTS: [&[&str]; 3] = [&["incrby"], &["incrby", "expire"], &["incrby", "persist"]];

    fn parse(text: &[u8]) -> Option<Self> {
        integer(text).ok().map(Self::from)
    }

    fn output(self) -> Output {
        Output::Integer(self as i64)
    }
}

impl Number for Decimal {
    const ZERO: Self = Self::from_double(0.0);
    const MIN: Self = Self::from_double(f64::MIN);
    const MAX: Self = Self::from_double(f64::MAX);
    const INVALID: &str = "is not a valid float";
    const EVENTS: [&[&str]; 3] = [&["incrbyfloat"], &["incrbyfloat", "expire"], &["incrbyfloat", "persist"]];

    fn parse(text: &[u8]) -> Option<Self> {
        Self::parse(text)
    }

    fn output(self) -> Output {
        Output::Double(self.to_string())
    }
}
