//! `struct`: binary records. Sizes and the default byte order are those of x86-64 on every machine.

use super::{BYTES_PER_STEP, Buffer, Natives, VALUE_STEPS, fail, float, meter, signed, unsigned};
use mlua::{Lua, Result, String as Text, Table, Value};

pub(super) fn add(natives: &Natives<'_>) -> Result<()> {
    natives.add("struct_pack", pack)?;
    natives.add("struct_unpack", unpack)?;
    natives.add("struct_size", |lua, format: Text| {
        fields(lua, &format.as_bytes())?.iter().try_fold(0_usize, |at, field| match field.size {
            0 => fail("options 'c0' and 's' have undefined sizes"),
            size => Ok(at.next_multiple_of(field.alignment) + size),
        })
    })
}

struct Field {
    letter: u8,
    /// 0 if the value decides.
    size: usize,
    alignment: usize,
    is_big_endian: bool,
}

impl Field {
    /// Converts between big-endian bytes and those of the field.
    fn ordered(&self, bytes: &[u8]) -> Vec<u8> {
        if self.is_big_endian { bytes.to_vec() } else { bytes.iter().rev().copied().collect() }
    }

    fn encode(&self, number: f64) -> Vec<u8> {
        let bits = match self.letter {
            b'f' => (number as f32).to_bits().into(),
            b'd' => number.to_bits(),
            _ => number as i128 as u64,
        };
        self.ordered(&bits.to_be_bytes()[8 - self.size..])
    }

    fn decode(&self, bytes: &[u8]) -> f64 {
        let bytes = self.ordered(bytes);
        match self.letter {
            b'f' | b'd' => float(&bytes),
            b'a'..=b'z' => signed(&bytes) as f64,
            _ => unsigned(&bytes) as f64,
        }
    }
}

fn fields(lua: &Lua, format: &[u8]) -> Result<Vec<Field>> {
    meter::charge(lua, format.len() * VALUE_STEPS)?;
    let (mut fields, mut is_big_endian, mut widest) = (Vec::new(), false, 1);
    for option in format.chunk_by(|_, next| next.is_ascii_digit()) {
        let (letter, digits) = (option[0], String::from_utf8_lossy(&option[1..]));
        let Ok(number) = (!digits.is_empty()).then(|| digits.parse::<u32>()).transpose() else {
            return fail("integral size overflow");
        };
        let mut push = |size: u32| {
            let alignment = if letter == b'c' { 1 } else { size.clamp(1, widest) as usize };
            fields.push(Field { letter, size: size as usize, alignment, is_big_endian });
        };
        match (letter, number) {
            (b's', None) => push(0),
            (b'b' | b'B' | b'c' | b'x', None) => push(1),
            (b'h' | b'H', None) => push(2),
            (b'i' | b'I' | b'f', None) => push(4),
            (b'l' | b'L' | b'T' | b'd', None) => push(8),
            (b'i' | b'I', Some(size @ 1..=8)) | (b'c', Some(size)) => push(size),
            (b'<' | b'>', None) => is_big_endian = letter == b'>',
            (b'!', _) if number.is_none_or(u32::is_power_of_two) => widest = number.unwrap_or(8),
            (b' ', None) => {}
            _ => return fail(format!("invalid format option '{}'", option.escape_ascii())),
        }
    }
    Ok(fields)
}

fn pack(lua: &Lua, (format, values): (Text, Table)) -> Result<Text> {
    let (mut packed, mut at) = (Buffer::new(lua), 0);
    for field in fields(lua, &format.as_bytes())? {
        packed.bytes.resize(packed.bytes.len().next_multiple_of(field.alignment), 0);
        at += usize::from(field.letter != b'x');
        match (field.letter, field.size) {
            (b'x', _) => packed.push(&[0])?,
            (b's', _) => packed.push(&values.raw_get::<Text>(at)?.as_bytes_with_nul())?,
            (b'c', 0) => packed.push_value(values.raw_get(at)?, "'pack'")?,
            (b'c', size) => match values.raw_get::<Text>(at)?.as_bytes().get(..size) {
                Some(text) => packed.push(text)?,
                None => return fail("string too short"),
            },
            _ => packed.push(&field.encode(values.raw_get(at)?))?,
        }
    }
    packed.finish()
}

/// A list of the values and the position after them, and its length.
fn unpack(lua: &Lua, (format, data, position): (Text, Text, Option<u32>)) -> Result<(Table, usize)> {
    let (data, list) = (data.as_bytes(), lua.create_table()?);
    let Some(mut at) = (position.unwrap_or(1) as usize).checked_sub(1) else {
        return fail("offset must be 1 or greater");
    };
    for field in fields(lua, &format.as_bytes())? {
        at = at.next_multiple_of(field.alignment);
        let rest = data.get(at..).unwrap_or_default();
        let size = match (field.letter, field.size) {
            (b's', _) => memchr::memchr(0, rest).unwrap_or(rest.len()) + 1,
            (b'c', 0) => list.raw_pop()?,
            (_, size) => size,
        };
        meter::charge(lua, size.min(rest.len()) / BYTES_PER_STEP)?;
        let Some(bytes) = rest.get(..size) else { return fail("data string too short") };
        at += size;
        list.raw_push(match field.letter {
            b'x' => continue,
            b's' => Value::String(lua.create_string(&bytes[..size - 1])?),
            b'c' => Value::String(lua.create_string(bytes)?),
            _ => Value::Number(field.decode(bytes)),
        })?;
    }
    list.raw_push(at + 1)?;
    let length = list.raw_len();
    Ok((list, length))
}
