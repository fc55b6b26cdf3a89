//! Values as arrays of bits. Bit 0 is the highest of the first byte, and zeros follow the last byte.

use crate::{
    ProgramError, Workspace,
    expiry::Expiry,
    flag, is, keyword,
    number::integer,
    string::{clamped, range, store},
    table::prelude::*,
};
use bytes::Bytes;
use shoal_proto::types::{Output, PAGE_BYTES, Value};
use std::ops::Range;

const PAGE_BITS: usize = 8 * PAGE_BYTES;

pub(crate) const COMMANDS: &[Command] = &[
    Command::read("BITCOUNT", -2, bitcount)
        .doc("key [start end [BYTE | BIT]]", "Counts the set bits of a value")
        .flags(BITMAP | COMPUTES),
    Command::read("BITPOS", -3, bitpos)
        .doc("key bit [start [end [BYTE | BIT]]]", "Finds the first set or clear bit")
        .flags(BITMAP | COMPUTES),
    Command::read("GETBIT", 3, getbit).doc("key offset", "Reads one bit of a value").flags(BITMAP | FAST),
    Command::write("BITOP", -4, Event::SET, bitop)
        .doc("AND|OR|XOR|NOT|DIFF|DIFF1|ANDOR|ONE destkey key [key ...]", "Combines values bit by bit")
        .on(FROM_SECOND)
        .uses_each(KeyUse::Overwrite, KeyUse::Read)
        .flags(BITMAP | DENY_OOM | COMPUTES),
    Command::write("SETBIT", 4, Event::string("setbit"), setbit)
        .doc("key offset value", "Sets or clears one bit of a value")
        .flags(BITMAP | DENY_OOM | BATCHABLE | REPLAYABLE),
];

pub(crate) fn bit(bytes: &[u8], at: usize) -> bool {
    bytes.get(at / 8).is_some_and(|byte| byte & mask(at) != 0)
}

pub(crate) fn set_bit(bytes: &mut [u8], at: usize, is_set: bool) {
    if bit(bytes, at) != is_set {
        bytes[at / 8] ^= mask(at);
    }
}

fn mask(at: usize) -> u8 {
    0x80 >> (at % 8)
}

/// The place of a bit, given in units of `width` bits.
pub(crate) fn offset(text: &[u8], width: usize) -> Result<usize, ProgramError> {
    let offset = integer(text).ok().and_then(|units| u32::try_from(units.checked_mul(width as i64)?).ok());
    Ok(offset.ok_or(ProgramError::Invalid("bit offset is not an integer or out of range"))? as usize)
}

/// `GETBIT key offset`
fn getbit(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    let at = offset(&arguments[2], 1)?;
    Ok(flag(bit(workspace.string(&arguments[1])?.page(at / PAGE_BITS), at % PAGE_BITS)))
}

/// `SETBIT key offset bit`
fn setbit(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    let at = offset(&arguments[2], 1)?;
    let is_set = binary(&arguments[3], "bit is not an integer or out of range")?;
    let held = workspace.string(&arguments[1])?.page(at / PAGE_BITS).get(at % PAGE_BITS / 8).copied();
    let mut byte = [held.unwrap_or(0)];
    let was_set = bit(&byte, at % 8);
    if was_set != is_set || held.is_none() {
        set_bit(&mut byte, at % 8, is_set);
        workspace.write(&arguments[1], at / 8, &byte)?;
    }
    Ok(flag(was_set))
}

fn binary(text: &[u8], error: &'static str) -> Result<bool, ProgramError> {
    keyword(text, &[("0", false), ("1", true)]).or(Err(ProgramError::Invalid(error)))
}

/// `BITCOUNT key [start end [BYTE | BIT]]`
fn bitcount(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    if arguments.len() == 3 {
        return Err(ProgramError::Syntax);
    }
    let (value, bits) = span(workspace, &arguments[1], &arguments[2..], range)?;
    workspace.charge(bits.len() / 8)?;
    let counts = pages(&value, bits).map(|(_, page, bits)| {
        let (head, words, tail) = split(page, bits);
        let ones: i64 = words.iter().map(|word| i64::from(u64::from_ne_bytes(*word).count_ones())).sum();
        ones + head.chain(tail).filter(|at| bit(page, *at)).count() as i64
    });
    Ok(Output::Integer(counts.sum()))
}

/// `BITPOS key bit [start [end [BYTE | BIT]]]`
fn bitpos(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    integer(&arguments[2])?;
    let wanted = binary(&arguments[2], "The bit argument must be 1 or 0.")?;
    if let [start, _, unit] = &arguments[3..] {
        // Redis reads the unit before the end.
        integer(start).and(unit_bits(unit))?;
    }
    let (value, bits) = span(workspace, &arguments[1], &arguments[3..], clamped)?;
    for (first, page, bits) in pages(&value, bits.clone()) {
        workspace.charge(bits.len() / 8)?;
        let (head, words, tail) = split(page, bits);
        let unwanted = [if wanted { 0 } else { u8::MAX }; 8];
        let rest = head.end + 64 * words.iter().take_while(|word| **word == unwanted).count()..tail.end;
        if let Some(at) = head.chain(rest).find(|at| bit(page, *at) == wanted) {
            return Ok(Output::Integer((first + at) as i64));
        }
    }
    // The zeros behind a value count unless the range names its end.
    let is_padded = workspace.get(&arguments[1])?.is_none() || (arguments.len() < 5 && !bits.is_empty());
    Ok(Output::Integer(if is_padded && !wanted { bits.end as i64 } else { -1 }))
}

/// The value of a key, and the bits that `[start [end [BYTE | BIT]]]` names in it.
fn span(
    workspace: &Workspace<'_>,
    key: &[u8],
    arguments: &[Bytes],
    range: fn(usize, i64, i64) -> Range<usize>,
) -> Result<(Value, Range<usize>), ProgramError> {
    if arguments.len() > 3 {
        return Err(ProgramError::Syntax);
    }
    let number = |at: usize, default| arguments.get(at).map_or(Ok(default), |text| integer(text));
    let (start, end) = (number(0, 0)?, number(1, -1)?);
    let width = arguments.get(2).map_or(Ok(8), |unit| unit_bits(unit))?;
    let value = workspace.string(key)?;
    let units = range(value.size() * 8 / width, start, end);
    Ok((value, units.start * width..units.end * width))
}

/// The pages that `bits` lie in: the place of each one's first bit, its bytes, and those of `bits` in it.
fn pages(value: &Value, bits: Range<usize>) -> impl Iterator<Item = (usize, &[u8], Range<usize>)> {
    (bits.start / PAGE_BITS..bits.end.div_ceil(PAGE_BITS)).map(move |number| {
        let first = number * PAGE_BITS;
        (first, value.page(number), bits.start.saturating_sub(first)..PAGE_BITS.min(bits.end - first))
    })
}

fn unit_bits(unit: &[u8]) -> Result<usize, ProgramError> {
    keyword(unit, &[("BYTE", 8), ("BIT", 1)])
}

/// The whole words within `bits`, and the bits before and behind them.
fn split(bytes: &[u8], bits: Range<usize>) -> (Range<usize>, &[[u8; 8]], Range<usize>) {
    let start = bits.start.next_multiple_of(8).min(bits.end);
    let (words, _) = bytes[start / 8..bits.end / 8].as_chunks();
    (bits.start..start, words, start + 64 * words.len()..bits.end)
}

/// `BITOP operator destination source...`
fn bitop(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    let (destination, sources) = (&arguments[2], &arguments[3..]);
    let result = match &arguments[1] {
        name if is(name, "AND") => fold(workspace, sources, u8::MAX, |a, b| a & b),
        name if is(name, "OR") => fold(workspace, sources, 0, |a, b| a | b),
        name if is(name, "XOR") => fold(workspace, sources, 0, |a, b| a ^ b),
        name if is(name, "ONE") => tally(workspace, sources, |_, once, twice| once & !twice),
        name if sources.len() == 1 && ["DIFF", "DIFF1", "ANDOR"].iter().any(|word| is(name, word)) => {
            let name = name.to_ascii_uppercase();
            Err(ProgramError::Described(format!(
                "BITOP {} must be called with at least two source keys.",
                name.escape_ascii()
            )))
        }
        name if is(name, "DIFF") => tally(workspace, sources, |first, _, twice| first & !twice),
        name if is(name, "DIFF1") => tally(workspace, sources, |first, once, _| once & !first),
        name if is(name, "ANDOR") => tally(workspace, sources, |first, _, twice| first & twice),
        name if !is(name, "NOT") => Err(ProgramError::Syntax),
        _ if sources.len() == 1 => fold(workspace, sources, 0, |_, b| !b),
        _ => Err(ProgramError::Invalid("BITOP NOT must be called with a single source key.")),
    }?;
    let len = result.len();
    match len {
        0 => drop(workspace.delete(destination)?),
        _ => store(workspace, destination, result, Expiry::Never)?,
    }
    Ok(Output::Integer(len as i64))
}

/// Lets `combine` choose among the bits of the first value, those of at least one, and those of at least two.
fn tally(
    workspace: &mut Workspace<'_>,
    keys: &[Bytes],
    combine: impl Fn(u8, u8, u8) -> u8,
) -> Result<Vec<u8>, ProgramError> {
    let counts = fold(workspace, keys, (0, 0), |(once, twice), byte| (once | byte, twice | once & byte))?;
    let first = workspace.bytes(&keys[0])?.into_iter().chain(std::iter::repeat(0));
    Ok(first.zip(counts).map(|(first, (once, twice))| combine(first, once, twice)).collect())
}

/// Combines the values of `keys` byte by byte, each as long as the longest.
fn fold<T: Copy>(
    workspace: &mut Workspace<'_>,
    keys: &[Bytes],
    neutral: T,
    combine: impl Fn(T, u8) -> T,
) -> Result<Vec<T>, ProgramError> {
    let sources: Vec<_> = keys.iter().map(|key| workspace.bytes(key)).collect::<Result<_, _>>()?;
    let len = sources.iter().map(Bytes::len).max().unwrap_or(0);
    workspace.charge(len.saturating_mul(sources.len()))?;
    let mut result = vec![neutral; len];
    for source in &sources {
        let (covered, padded) = result.split_at_mut(source.len());
        covered.iter_mut().zip(source).for_each(|(byte, other)| *byte = combine(*byte, *other));
        padded.iter_mut().for_each(|byte| *byte = combine(*byte, 0));
    }
    Ok(result)
}
