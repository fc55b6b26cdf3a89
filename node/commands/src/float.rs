//! Decimal numbers as text, and the sums of `INCRBYFLOAT`.
//!
//! Redis adds long doubles and prints 17 decimals, so 0.1 and 0.2 make 0.3. Doubles would not. Sums are therefore exact
//! to 17 decimals as far as 128 bits hold them, which is up to 10^21. Larger ones are sums of doubles.

use crate::{ProgramError, limits};
use std::{
    cmp::Ordering,
    fmt,
    ops::{Add, Sub},
};

const DECIMALS: usize = 17;
const ONE: u128 = 10_u128.pow(DECIMALS as u32);
const NOT_FLOAT: ProgramError = ProgramError::Invalid("value is not a valid float");

/// A double other than NaN. Infinity must be spelled out.
pub(crate) fn double(text: &[u8]) -> Result<f64, ProgramError> {
    let is_valid =
        |number: &f64| number.is_finite() || (number.is_infinite() && !text.iter().any(u8::is_ascii_digit));
    std::str::from_utf8(text).ok().and_then(|text| text.parse().ok()).filter(is_valid).ok_or(NOT_FLOAT)
}

/// A bound of scores. Redis reads it as C does: blanks may lead, a NUL ends it, nothing is 0, and too much is infinite.
pub(crate) fn bound(text: &[u8]) -> Option<f64> {
    match text.split(|byte| *byte == 0).next()? {
        [] => Some(0.0),
        text => {
            std::str::from_utf8(text.trim_ascii_start()).ok()?.parse().ok().filter(|it: &f64| !it.is_nan())
        }
    }
}

/// A double as Redis prints it: an integer up to 2^62 in full, and else the fewest digits that read back as `number`. These get an
/// exponent if more than seven zeros would follow them, or if they have seven decimals and lie outside of 0.001 to 10,000.
pub(crate) fn text(number: f64) -> String {
    const INTEGERS: f64 = (1_u64 << 62) as f64;
    if number.fract() == 0.0 && number.abs() <= INTEGERS {
        // Printing an integer is several times quicker, but loses the sign of zero.
        return if number == 0.0 { number.to_string() } else { (number as i64).to_string() };
    }
    let scientific = format!("{number:e}");
    let Some((mantissa, Ok(exponent))) =
        scientific.split_once('e').map(|(head, tail)| (head, tail.parse::<i32>()))
    else {
        return scientific.to_ascii_lowercase();
    };
    let zeros = exponent + 1 - mantissa.bytes().filter(u8::is_ascii_digit).count() as i32;
    if (-6..=7).contains(&zeros) || exponent.abs() < 4 {
        number.to_string()
    } else {
        format!("{mantissa}e{exponent:+}")
    }
}

/// The sum without an exponent or trailing zeros.
pub(crate) fn sum(a: &[u8], b: &[u8]) -> Result<String, ProgramError> {
    let (a, b) = Decimal::parse(a).zip(Decimal::parse(b)).ok_or(NOT_FLOAT)?;
    let sum = Some(a + b).filter(|sum| sum.rounded.is_finite());
    Ok(sum.ok_or(ProgramError::Invalid("increment would produce NaN or Infinity"))?.to_string())
}

/// A number that is exact where it can be.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Decimal {
    rounded: f64,
    /// In units of the last decimal, if that fits.
    units: Option<i128>,
}

impl Decimal {
    /// A number that is only as exact as a double.
    pub(crate) const fn from_double(rounded: f64) -> Self {
        Self { rounded, units: None }
    }

    pub(crate) fn parse(text: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(Some(text).filter(|text| text.len() <= limits::FLOAT_BYTES)?).ok()?;
        let rounded = text.parse().ok().filter(|number: &f64| !number.is_nan())?;
        Some(Self { units: units(text), ..Self::from_double(rounded) })
    }
}

impl Add for Decimal {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        let units = self.units.zip(other.units).and_then(|(a, b)| a.checked_add(b));
        Self { rounded: self.rounded + other.rounded, units }
    }
}

impl Sub for Decimal {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        let units = self.units.zip(other.units).and_then(|(a, b)| a.checked_sub(b));
        Self { rounded: self.rounded - other.rounded, units }
    }
}

impl PartialOrd for Decimal {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        match self.units.zip(other.units) {
            Some((a, b)) => Some(a.cmp(&b)),
            None => self.rounded.partial_cmp(&other.rounded),
        }
    }
}

impl PartialEq for Decimal {
    fn eq(&self, other: &Self) -> bool {
        self.partial_cmp(other) == Some(Ordering::Equal)
    }
}

/// Without an exponent or trailing zeros.
impl fmt::Display for Decimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.units {
            Some(units) => f.write_str(&print(units)),
            None => self.rounded.fmt(f),
        }
    }
}

fn units(text: &str) -> Option<i128> {
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits: i128 = [whole, fraction].concat().parse().ok()?;
    let shift = exponent.parse::<i32>().ok()?.checked_add(DECIMALS as i32 - fraction.len() as i32)?;
    match 10_i128.checked_pow(shift.unsigned_abs()) {
        scale if shift >= 0 => digits.checked_mul(scale?),
        Some(scale) => Some(digits.checked_add(digits.signum() * scale / 2)? / scale),
        None => Some(0),
    }
}

fn print(units: i128) -> String {
    let (sign, size) = (if units < 0 { "-" } else { "" }, units.unsigned_abs());
    let text = format!("{sign}{}.{:0DECIMALS$}", size / ONE, size % ONE);
    text.trim_end_matches('0').trim_end_matches('.').into()
}
