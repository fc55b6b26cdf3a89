//! `BITFIELD`: integers of any width at any bit of a value.

use crate::{
    ProgramError, Workspace,
    bitmap::{bit, offset, set_bit},
    is, keyword,
    number::integer,
    table::prelude::*,
};
use bytes::Bytes;
use shoal_proto::types::Output;
use std::ops::Range;

const BITFIELD_SYNTAX: &str = "key [GET type offset | SET type offset value | INCRBY type offset increment | OVERFLOW WRAP|SAT|FAIL ...]";

pub(crate) const COMMANDS: &[Command] = &[
    Command::write("BITFIELD", -2, Event::string("setbit"), |workspace, arguments| {
        run(workspace, &arguments[1], &parse(&arguments[2..])?)
    })
    .doc(BITFIELD_SYNTAX, "Reads and changes integers within a value")
    .uses_by_options(key_use)
    .flags(BITMAP | DENY_OOM | REPLAYABLE),
    Command::read("BITFIELD_RO", -2, |workspace, arguments| {
        let steps = parse(&arguments[2..])?;
        if steps.iter().any(|step| step.change.is_some()) {
            return Err(ProgramError::Invalid("BITFIELD_RO only supports the GET subcommand"));
        }
        run(workspace, &arguments[1], &steps)
    })
    .doc("key [GET type offset ...]", "Reads integers within a value")
    .flags(BITMAP | FAST),
];

fn key_use(options: &[Bytes]) -> KeyUse {
    if options.iter().any(|word| is(word, "SET") || is(word, "INCRBY")) { KeyUse::Edit } else { KeyUse::Read }
}

/// One subcommand.
struct Step {
    field: Field,
    change: Option<Change>,
    overflow: Overflow,
}

struct Field {
    bits: Range<usize>,
    is_signed: bool,
}

#[derive(Clone, Copy)]
enum Change {
    Set(i64),
    Add(i64),
}

#[derive(Clone, Copy)]
enum Overflow {
    Wrap,
    Saturate,
    Fail,
}

fn parse(mut arguments: &[Bytes]) -> Result<Vec<Step>, ProgramError> {
    let (mut steps, mut overflow) = (Vec::new(), Overflow::Wrap);
    loop {
        arguments = match arguments {
            [] => return Ok(steps),
            [name, mode, rest @ ..] if is(name, "OVERFLOW") => {
                let modes = [("WRAP", Overflow::Wrap), ("SAT", Overflow::Saturate), ("FAIL", Overflow::Fail)];
                overflow = keyword(mode, &modes)
                    .or(Err(ProgramError::Invalid("Invalid OVERFLOW type specified")))?;
                rest
            }
            [name, kind, at, rest @ ..] if is(name, "GET") => {
                steps.push(Step { field: Field::parse(kind, at)?, change: None, overflow });
                rest
            }
            [name, kind, at, number, rest @ ..] => {
                let change =
                    keyword::<fn(i64) -> Change>(name, &[("SET", Change::Set), ("INCRBY", Change::Add)])?;
                let field = Field::parse(kind, at)?;
                steps.push(Step { field, change: Some(change(integer(number)?)), overflow });
                rest
            }
            _ => return Err(ProgramError::Syntax),
        };
    }
}

fn run(workspace: &mut Workspace<'_>, key: &[u8], steps: &[Step]) -> Result<Output, ProgramError> {
    let (len, written) = (workspace.string(key)?.size(), steps.iter().filter(|step| step.change.is_some()));
    let needed = written.map(|step| step.field.bytes().end).max();
    if let Some(needed) = needed {
        // As in Redis, the value grows even if every step fails.
        workspace.write(key, needed, &[])?;
    }
    let (mut outputs, mut is_changed) = (Vec::new(), false);
    for step in steps {
        let (places, grows) = (step.field.bytes(), needed > Some(len));
        let before = workspace.string(key)?.read(places.clone());
        let mut bytes = before.clone();
        let answer = step.apply(&mut bytes);
        if bytes != before {
            workspace.write(key, places.start, &bytes)?;
        }
        is_changed |= step.change.and(answer).is_some() && (grows || bytes != before);
        outputs.push(answer.map_or(Output::Nil, |number| Output::Integer(number as i64)));
    }
    if needed.is_some() && !is_changed {
        workspace.report(key, &[]);
    }
    Ok(Output::Array(outputs))
}

impl Step {
    /// `INCRBY` answers the new number, the others the old one. `None` if an overflow fails. It is given the [bytes](Field::bytes)
    /// of its field.
    fn apply(&self, bytes: &mut [u8]) -> Option<i128> {
        let Self { field, change, overflow } = self;
        let old = field.read(bytes);
        let wanted = match *change {
            None => return Some(old),
            Some(Change::Add(amount)) => old + i128::from(amount),
            Some(Change::Set(number)) if field.is_signed => number.into(),
            Some(Change::Set(number)) => number.cast_unsigned().into(),
        };
        let numbers = field.numbers();
        let new = match overflow {
            Overflow::Wrap => field.wrap(wanted),
            Overflow::Saturate => wanted.clamp(numbers.start, numbers.end - 1),
            Overflow::Fail => numbers.contains(&wanted).then_some(wanted)?,
        };
        field.write(bytes, new);
        Some(if matches!(change, Some(Change::Add(_))) { new } else { old })
    }
}

impl Field {
    /// A type such as `u8`, and an offset in bits or, after `#`, in fields.
    fn parse(kind: &[u8], at: &[u8]) -> Result<Self, ProgramError> {
        const BAD_TYPE: &str =
            "Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.";
        let (is_signed, width) = match kind.split_first().map(|(sign, width)| (sign, integer(width))) {
            Some((b'i', Ok(width @ 1..=64))) => (true, width as usize),
            Some((b'u', Ok(width @ 1..=63))) => (false, width as usize),
            _ => return Err(ProgramError::Invalid(BAD_TYPE)),
        };
        let start = at.strip_prefix(b"#").map_or_else(|| offset(at, 1), |index| offset(index, width))?;
        Ok(Self { bits: start..start + width, is_signed })
    }

    /// The numbers that it can hold.
    fn numbers(&self) -> Range<i128> {
        let count = 1_i128 << self.bits.len();
        if self.is_signed { -count / 2..count / 2 } else { 0..count }
    }

    fn wrap(&self, number: i128) -> i128 {
        let Range { start, end } = self.numbers();
        (number - start).rem_euclid(end - start) + start
    }

    /// The places of the bytes that it touches.
    fn bytes(&self) -> Range<usize> {
        self.bits.start / 8..self.bits.end.div_ceil(8)
    }

    /// Its bits within those bytes.
    fn own_bits(&self) -> Range<usize> {
        self.bits.start % 8..self.bits.start % 8 + self.bits.len()
    }

    fn read(&self, bytes: &[u8]) -> i128 {
        self.wrap(self.own_bits().fold(0, |number, at| number << 1 | i128::from(bit(bytes, at))))
    }

    fn write(&self, bytes: &mut [u8], number: i128) {
        for (shift, at) in self.own_bits().rev().enumerate() {
            set_bit(bytes, at, number >> shift & 1 == 1);
        }
    }
}
