//! Keys are `key:` and a number of 12 digits. The lower half of the numbers is stored, and the upper half never is.

use crate::resp::{self, Reply};
use anyhow::{Context as _, Result, ensure};
use clap::ValueEnum;
use crc::{CRC_16_XMODEM, Crc};
use std::cell::Cell;

pub(crate) const PREFIX: &str = "key:";
pub(crate) const DIGITS: usize = 12;
const SLOTS: usize = 16_384;

#[derive(Clone, Copy, PartialEq, ValueEnum)]
pub(crate) enum Share {
    /// Any key, as a plain client does
    All,
    /// Keys whose first owner it is, as a cluster client does
    Own,
    /// Keys of which it has no copy
    Foreign,
    /// An equal part of the keys, as a client of memcached does
    Part,
}

/// The numbers of the keys that one port is asked for. Neither list is empty.
pub(crate) struct Keys {
    pub(crate) stored: Vec<u32>,
    pub(crate) missing: Vec<u32>,
    /// The stored keys of all ports.
    pub(crate) count: u32,
    /// How many of `stored` a fill has taken.
    written: Cell<usize>,
}

impl Keys {
    pub(crate) fn of(port: u16, ports: &[u16], count: u32, share: Share) -> Result<Self> {
        let (stored, missing) = ((0..count).collect(), (count..2 * count).collect());
        let mut keys = Self { stored, missing, count, written: Cell::new(0) };
        let is_asked = match share {
            Share::All => return Ok(keys),
            Share::Part => ports.iter().cycle().take(SLOTS).map(|its| *its == port).collect(),
            Share::Own | Share::Foreign => {
                let ranges = resp::call(&mut resp::connect(port)?, &["CLUSTER", "SLOTS"])?;
                slots(&ranges, port, share).context("CLUSTER SLOTS has an unknown form")?
            }
        };
        for numbers in [&mut keys.stored, &mut keys.missing] {
            numbers.retain(|&number| is_asked[slot(number)]);
            ensure!(!numbers.is_empty(), "port {port} has no such keys");
        }
        Ok(keys)
    }

    pub(crate) fn take_unwritten(&self, most: usize) -> &[u32] {
        let first = self.written.get();
        self.written.set(self.stored.len().min(first + most));
        &self.stored[first..self.written.get()]
    }
}

pub(crate) fn digits(mut number: u32) -> [u8; DIGITS] {
    let mut digits = [b'0'; DIGITS];
    for digit in digits.iter_mut().rev() {
        *digit += (number % 10) as u8;
        number /= 10;
    }
    digits
}

fn slot(number: u32) -> usize {
    static CRC: Crc<u16> = Crc::<u16>::new(&CRC_16_XMODEM);
    let mut digest = CRC.digest();
    digest.update(PREFIX.as_bytes());
    digest.update(&digits(number));
    usize::from(digest.finalize()) % SLOTS
}

/// For each slot, whether it is in the share of `port`.
fn slots(ranges: &Reply, port: u16, share: Share) -> Option<Vec<bool>> {
    let is_port = |owner: &Reply| match owner {
        Reply::Array(fields) => matches!(fields[..], [_, Reply::Integer(its), ..] if its == i64::from(port)),
        _ => false,
    };
    let Reply::Array(ranges) = ranges else { return None };
    let mut slots = vec![false; SLOTS];
    for range in ranges {
        let Reply::Array(range) = range else { return None };
        let [Reply::Integer(first), Reply::Integer(last), owners @ ..] = &range[..] else { return None };
        let rank = owners.iter().position(is_port);
        let is_asked = if share == Share::Own { rank == Some(0) } else { rank.is_none() };
        slots.get_mut(*first as usize..=*last as usize)?.fill(is_asked);
    }
    Some(slots)
}
