//! Rate limits by the generic cell rate algorithm (GCRA).
//!
//! The value is `limit:<instant>`: when the whole burst is available again. It expires then, so idle limits take no memory.

use crate::{
    Item, ProgramError, Typed, Workspace, is,
    limits::{RATE_MS, RATE_UNITS},
    table::prelude::*,
    typed::{decimal, pack, unpack, within},
};
use bytes::Bytes;
use shoal_proto::types::{Key, Output, Program, UnixMillis, Value};

const NAME: &str = "SHOAL.LIMIT";
const PREFIX: &str = "limit:";
/// Times count in attoseconds, so that rounding changes the highest rate by at most a thousandth.
const MILLISECOND: u128 = 10u128.pow(15);

pub(crate) const COMMANDS: &[Command] = &[Command::write(NAME, -4, Event::SET, limit)
    .doc("key rate burst [PERIOD milliseconds] [COST units]", "Takes units of a rate limit")
    .flags(STRING | DENY_OOM)];

/// A limit, and what one request takes of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Demand {
    /// Units that become available in each period.
    pub rate: u64,
    /// The most units that are available at once.
    pub burst: u64,
    /// The period; a second by default.
    pub period_ms: Option<u64>,
    /// Units to take; one by default. 0 only looks.
    pub cost: Option<u64>,
}

/// The answer to a [`Demand`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Admission {
    /// The units were taken.
    pub is_allowed: bool,
    /// Units that are available now.
    pub remaining: u64,
    /// The wait until the same demand is allowed; 0 if it was.
    pub retry_after_ms: u64,
    /// The wait until the whole burst is available.
    pub reset_after_ms: u64,
}

/// Takes units if enough are available.
#[must_use]
pub fn take(key: Key, demand: Demand) -> Typed<Admission> {
    let options = [("PERIOD", demand.period_ms), ("COST", demand.cost)];
    let options = options.into_iter().filter_map(|(name, number)| Some([name.into(), decimal(number?)]));
    let arguments = [demand.rate, demand.burst].map(decimal).into_iter().chain(options.flatten());
    Typed::new(Program::on(key, NAME, arguments), |output| {
        let [allowed, remaining, retry_after_ms, reset_after_ms] = unpack(output)?;
        Some(Admission { is_allowed: allowed == 1, remaining, retry_after_ms, reset_after_ms })
    })
}

/// A demand, as the times in which its amounts become available.
struct Times {
    unit: u128,
    burst: u128,
    cost: u128,
}

impl Times {
    fn parse(arguments: &[Bytes]) -> Result<Self, ProgramError> {
        let rate = within(&arguments[2], "the rate", 1..=RATE_UNITS)?;
        let burst = within(&arguments[3], "the burst", 1..=RATE_UNITS)?;
        let (mut period_ms, mut cost) = (1_000, 1);
        for option in arguments[4..].chunks(2) {
            match option {
                [name, text] if is(name, "PERIOD") => {
                    period_ms = within(text, "the period in milliseconds", 1..=RATE_MS)?;
                }
                [name, text] if is(name, "COST") => cost = within(text, "the cost", 0..=burst)?,
                _ => return Err(ProgramError::Syntax),
            }
        }
        let unit = fine(period_ms) / u128::from(rate);
        let most = u64::try_from(fine(RATE_MS) / unit).unwrap_or(u64::MAX);
        if burst > most {
            return Err(ProgramError::NotWithin("the burst at this rate", 1..=most));
        }
        Ok(Self { unit, burst: unit * u128::from(burst), cost: unit * u128::from(cost) })
    }
}

/// `SHOAL.LIMIT key rate burst [PERIOD milliseconds] [COST units]`
fn limit(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    let (key, times, now) = (&arguments[1], Times::parse(arguments)?, fine(workspace.now().0));
    let full_at = workspace.get(key)?.map_or(Some(now), full_at).ok_or(ProgramError::NotA("rate limit"))?;
    let mut debt = full_at.saturating_sub(now).min(fine(RATE_MS));
    let wait = (debt + times.cost).saturating_sub(times.burst);
    if wait == 0 && times.cost > 0 {
        debt += times.cost;
        let value = Value::new(format!("{PREFIX}{}", now + debt))?;
        workspace.set(key, Item { value, expires_at: Some(UnixMillis(millis(now + debt))) })?;
    }
    let remaining = times.burst.saturating_sub(debt) / times.unit;
    Ok(pack([(wait == 0).into(), remaining as u64, millis(wait), millis(debt)]))
}

fn full_at(item: &Item) -> Option<u128> {
    let digits = item.value.as_bytes().strip_prefix(PREFIX.as_bytes());
    // A long value is no limit, and a script must not have it scanned again and again.
    let digits = digits.filter(|digits| digits.len() <= u128::MAX.ilog10() as usize)?;
    str::from_utf8(digits).ok()?.parse().ok()
}

fn fine(millis: u64) -> u128 {
    u128::from(millis) * MILLISECOND
}

fn millis(fine: u128) -> u64 {
    fine.div_ceil(MILLISECOND) as u64
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Keyspace;
    use proptest::prelude::*;

    fn ask(keyspace: &mut Keyspace, [rate, burst, period_ms, cost]: [u64; 4]) -> Result<Admission, String> {
        let demand = Demand { rate, burst, period_ms: Some(period_ms), cost: Some(cost) };
        take(Key::new("k").unwrap(), demand).run(keyspace)
    }

    proptest! {
        #[test]
        fn it_answers_like_a_token_bucket(
            rate in 1..50u64, burst in 3..20u64, period in 1..2_000u64,
            steps in proptest::collection::vec((0..100u64, 0..=3u64), 1..40),
        ) {
            // The bucket counts in parts of a unit, of which `rate` come in each millisecond.
            let (mut keyspace, full) = (Keyspace::default(), burst * period);
            let mut level = full;
            for (pause, cost) in steps {
                keyspace.now.0 += pause;
                level = full.min(level + pause * rate);
                let lack = (cost * period).saturating_sub(level);
                level -= if lack == 0 { cost * period } else { 0 };
                let expected = Admission {
                    is_allowed: lack == 0,
                    remaining: level / period,
                    retry_after_ms: lack.div_ceil(rate),
                    reset_after_ms: (full - level).div_ceil(rate),
                };
                prop_assert_eq!(ask(&mut keyspace, [rate, burst, period, cost]), Ok(expected));
                prop_assert_eq!(keyspace.items.is_empty(), level == full);
            }
        }
    }

    #[test]
    fn numbers_are_served_up_to_their_bounds_and_named_beyond_them() {
        for most in [
            [RATE_UNITS, RATE_UNITS, 1, RATE_UNITS],
            [RATE_UNITS, RATE_UNITS, RATE_MS, 1],
            [1, 1, RATE_MS, 1],
        ] {
            assert_eq!(ask(&mut Keyspace::default(), most).unwrap().remaining, most[1] - most[3]);
        }
        for (numbers, named) in [
            ([0, 1, 1, 1], "the rate"),
            ([u64::MAX, 1, 1, 1], "the rate"),
            ([1, 0, 1, 0], "the burst"),
            ([1, RATE_UNITS, RATE_MS, 1], "the burst at this rate must be a whole number from 1 to 1"),
            ([1, 1, 0, 1], "the period"),
            ([1, 1, RATE_MS + 1, 1], "the period"),
            ([1, 2, 1, 3], "the cost must be a whole number from 0 to 2"),
        ] {
            let error = ask(&mut Keyspace::default(), numbers).unwrap_err();
            assert!(error.starts_with(named), "{error}");
        }
    }
}
