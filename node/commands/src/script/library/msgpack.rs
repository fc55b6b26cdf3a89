//! `cmsgpack`: MessagePack without extension types.

use super::{
    BYTES_PER_STEP, Buffer, Natives, Tab, VALUE_STEPS, deeper, fail, float, shape, signed, unsigned,
};
use crate::limits;
use mlua::{Lua, Result, String as Text, Table, Value};

/// Redis packs tables that lie deeper as nil.
const PACKED_DEPTH: usize = 16;

pub(super) fn add(natives: &Natives<'_>) -> Result<()> {
    natives.add("msgpack_pack", |lua, (list, count): (Table, usize)| {
        let mut packed = Buffer::new(lua);
        (1..=count).try_for_each(|at| pack(&mut packed, list.raw_get(at)?, 0))?;
        if count == 0 { fail("MessagePack pack needs input.") } else { packed.finish() }
    })?;
    natives.add("msgpack_unpack", unpack)
}

fn pack(packed: &mut Buffer<'_>, value: Value, depth: usize) -> Result<()> {
    packed.tab.spend(VALUE_STEPS)?;
    match value {
        Value::Boolean(truth) => packed.push(&[0xc2 + u8::from(truth)]),
        Value::Integer(number @ -32..128) => packed.push(&[number as u8]),
        Value::Integer(number @ 0..) => pack_unsigned(packed, 0xcc, 0, number.cast_unsigned()),
        Value::Integer(number) => {
            let order = order((!number).cast_unsigned() << 1);
            pack_bits(packed, 0xd0 + order, order, number.cast_unsigned())
        }
        Value::Number(number) if f64::from(number as f32) == number => {
            pack_bits(packed, 0xca, 2, (number as f32).to_bits().into())
        }
        Value::Number(number) => pack_bits(packed, 0xcb, 3, number.to_bits()),
        Value::String(text) => {
            match text.as_bytes().len() {
                length @ ..32 => packed.push(&[0xa0 + length as u8])?,
                length => pack_unsigned(packed, 0xd9, 0, length as u64)?,
            }
            packed.push(&text.as_bytes())
        }
        Value::Table(table) if depth < PACKED_DEPTH => pack_table(packed, &table, depth + 1),
        _ => packed.push(&[0xc0]),
    }
}

fn pack_table(packed: &mut Buffer<'_>, table: &Table, depth: usize) -> Result<()> {
    let (count, largest) = shape(&mut packed.tab, table)?;
    let is_array = largest == Some(count);
    let (short, long) = if is_array { (0x90, 0xdc) } else { (0x80, 0xde) };
    match count {
        ..16 => packed.push(&[short + count as u8])?,
        _ => pack_unsigned(packed, long, 1, count as u64)?,
    }
    if is_array {
        return table.sequence_values().try_for_each(|value| pack(packed, value?, depth));
    }
    table.for_each(|key, value| {
        pack(packed, key, depth)?;
        pack(packed, value, depth)
    })
}

/// Chooses among markers that follow each other. The first takes two to the power of `least` bytes, and each next one twice as many.
fn pack_unsigned(packed: &mut Buffer<'_>, first: u8, least: u8, number: u64) -> Result<()> {
    let order = order(number).max(least);
    pack_bits(packed, first + order - least, order, number)
}

fn pack_bits(packed: &mut Buffer<'_>, marker: u8, order: u8, bits: u64) -> Result<()> {
    packed.push(&[marker])?;
    packed.push(&bits.to_be_bytes()[8 - (1 << order)..])
}

/// The number takes two to this power in bytes.
fn order(number: u64) -> u8 {
    (0..3).find(|order| number >> (8 << order) == 0).unwrap_or(3)
}

/// A list of the next offset (-1 at the end) and the values, and its length.
fn unpack(lua: &Lua, (data, most, offset): (Text, Option<usize>, Option<usize>)) -> Result<(Table, usize)> {
    let (data, list, mut count) = (data.as_bytes(), lua.create_table()?, 0);
    let Some(rest) = data.get(offset.unwrap_or(0)..) else {
        return fail("Start offset greater than input length.");
    };
    let mut unpacker = Unpacker { tab: Tab::new(lua), rest };
    while !unpacker.rest.is_empty() && most != Some(count) {
        count += 1;
        list.raw_set(count + 1, unpacker.value(0)?)?;
    }
    list.raw_set(1, if unpacker.rest.is_empty() { -1 } else { (data.len() - unpacker.rest.len()) as i64 })?;
    Ok((list, count + 1))
}

struct Unpacker<'a> {
    tab: Tab<'a>,
    rest: &'a [u8],
}

impl<'a> Unpacker<'a> {
    fn value(&mut self, depth: usize) -> Result<Value> {
        let marker = self.take(1)?[0];
        let length = match marker {
            0x80..=0x9f => u64::from(marker % 16),
            0xa0..=0xbf => u64::from(marker % 32),
            0xc4..=0xc6 => unsigned(self.take(1 << (marker - 0xc4))?),
            0xd9..=0xdb => unsigned(self.take(1 << (marker - 0xd9))?),
            0xdc..=0xdf => unsigned(self.take(2 << (marker % 2))?),
            _ => 0,
        };
        Ok(match marker {
            0x00..=0x7f | 0xe0..=0xff => Value::Number(marker.cast_signed().into()),
            0x80..=0x8f | 0xde | 0xdf => self.table(length, true, deeper(depth, limits::SCRIPT_NESTING)?)?,
            0x90..=0x9f | 0xdc | 0xdd => self.table(length, false, deeper(depth, limits::SCRIPT_NESTING)?)?,
            0xa0..=0xbf | 0xc4..=0xc6 | 0xd9..=0xdb => {
                Value::String(self.tab.lua.create_string(self.take(length as usize)?)?)
            }
            0xc0 => Value::Nil,
            0xc2 | 0xc3 => Value::Boolean(marker == 0xc3),
            0xca | 0xcb => Value::Number(float(self.take(4 << (marker - 0xca))?)),
            0xcc..=0xcf => Value::Number(unsigned(self.take(1 << (marker - 0xcc))?) as f64),
            0xd0..=0xd3 => Value::Number(signed(self.take(1 << (marker - 0xd0))?) as f64),
            _ => return fail("Bad data format in input."),
        })
    }

    fn table(&mut self, length: u64, has_keys: bool, depth: usize) -> Result<Value> {
        let table = self.tab.lua.create_table()?;
        for at in 1..=length {
            let key = if has_keys { self.value(depth)? } else { Value::Number(at as f64) };
            table.raw_set(key, self.value(depth)?)?;
        }
        Ok(Value::Table(table))
    }

    fn take(&mut self, count: usize) -> Result<&'a [u8]> {
        let Some(taken) = self.rest.split_off(..count) else { return fail("Missing bytes in input.") };
        self.tab.spend(VALUE_STEPS + count / BYTES_PER_STEP).map(|()| taken)
    }
}
