//! `cjson` with its default settings. Its strings are any bytes, which libraries for JSON in Rust refuse.

use super::{Buffer, Natives, VALUE_STEPS, deeper, fail, meter, shape};
use mlua::{Lua, Result, String as Text, Table, Value};

/// Characters, and the letters that stand for them after a backslash.
const ESCAPES: [(u8, u8); 8] = [
    (b'"', b'"'),
    (b'\\', b'\\'),
    (b'/', b'/'),
    (0x08, b'b'),
    (0x0c, b'f'),
    (b'\n', b'n'),
    (b'\r', b'r'),
    (b'\t', b't'),
];

pub(super) fn add(natives: &Natives<'_>) -> Result<()> {
    natives.table.raw_set("null", Value::NULL)?;
    natives.add("json_encode", |lua, value| {
        let mut json = Buffer::new(lua);
        encode(&mut json, value, 0)?;
        json.finish()
    })?;
    natives.add("json_decode", |lua, json: Text| {
        let json = json.as_bytes();
        meter::charge(lua, json.len() / 4)?;
        let mut decoder = Decoder { lua, rest: &json, length: json.len() };
        let value = decoder.value(0)?;
        if decoder.rest.trim_ascii_start().is_empty() { Ok(value) } else { decoder.expected("the end") }
    })
}

fn encode(json: &mut Buffer<'_>, value: Value, depth: usize) -> Result<()> {
    match value {
        Value::Nil | Value::LightUserData(_) => json.push(b"null"),
        Value::Boolean(truth) => json.push(if truth { b"true" } else { b"false" }),
        Value::Number(number) if !number.is_finite() => {
            fail("Cannot serialise number: must not be NaN or Inf")
        }
        Value::Integer(_) | Value::Number(_) => json.push_value(value, "JSON"),
        Value::String(text) => encode_string(json, &text.as_bytes()),
        Value::Table(table) => match shape(json.lua, &table)? {
            (count, Some(length)) if length > 10 && length > 2 * count => {
                fail("Cannot serialise table: excessively sparse array")
            }
            (_, Some(length @ 1..)) => encode_array(json, &table, length, deeper(depth)?),
            _ => encode_object(json, &table, deeper(depth)?),
        },
        other => fail(format!("Cannot serialise {}: type not supported", other.type_name())),
    }
}

fn encode_array(json: &mut Buffer<'_>, table: &Table, length: usize, depth: usize) -> Result<()> {
    for at in 1..=length {
        json.push(if at == 1 { b"[" } else { b"," })?;
        encode(json, table.raw_get(at)?, depth)?;
    }
    json.push(b"]")
}

fn encode_object(json: &mut Buffer<'_>, table: &Table, depth: usize) -> Result<()> {
    json.push(b"{")?;
    for (at, pair) in table.pairs().enumerate() {
        let (key, value) = pair?;
        let Some(key) = json.lua.coerce_string(key)? else {
            return fail("Cannot serialise table: table key must be a number or string");
        };
        json.push(if at == 0 { b"" } else { b"," })?;
        encode_string(json, &key.as_bytes())?;
        json.push(b":")?;
        encode(json, value, depth)?;
    }
    json.push(b"}")
}

fn encode_string(json: &mut Buffer<'_>, mut text: &[u8]) -> Result<()> {
    meter::charge(json.lua, text.len() / 4)?;
    json.push(b"\"")?;
    while let Some(at) = text.iter().position(|byte| matches!(byte, 0..0x20 | 0x7f | b'"' | b'\\' | b'/')) {
        json.push(&text[..at])?;
        match ESCAPES.iter().find(|(character, _)| *character == text[at]) {
            Some((_, letter)) => json.push(&[b'\\', *letter])?,
            None => json.push(format!("\\u{:04x}", text[at]).as_bytes())?,
        }
        text = &text[at + 1..];
    }
    json.push(text)?;
    json.push(b"\"")
}

struct Decoder<'a> {
    lua: &'a Lua,
    rest: &'a [u8],
    length: usize,
}

impl Decoder<'_> {
    fn value(&mut self, depth: usize) -> Result<Value> {
        meter::charge(self.lua, 2 * VALUE_STEPS)?;
        match () {
            () if self.skip("\"") => self.string().map(Value::String),
            () if self.skip("{") => self.table("}", deeper(depth)?, Self::key),
            () if self.skip("[") => self.table("]", deeper(depth)?, |_, at| Ok(Value::Integer(at))),
            () if self.skip("null") => Ok(Value::NULL),
            () if self.skip("true") => Ok(Value::Boolean(true)),
            () if self.skip("false") => Ok(Value::Boolean(false)),
            () => self.number(),
        }
    }

    fn table(&mut self, end: &str, depth: usize, key: fn(&mut Self, i64) -> Result<Value>) -> Result<Value> {
        let (table, mut count) = (self.lua.create_table()?, 0);
        while !self.skip(end) {
            if count > 0 && !self.skip(",") {
                return self.expected("comma or end");
            }
            count += 1;
            table.raw_set(key(self, count)?, self.value(depth)?)?;
        }
        Ok(Value::Table(table))
    }

    fn key(&mut self, _: i64) -> Result<Value> {
        let key = if self.skip("\"") { self.string() } else { self.expected("object key string") }?;
        if self.skip(":") { Ok(Value::String(key)) } else { self.expected("colon") }
    }

    fn number(&mut self) -> Result<Value> {
        let digits =
            self.rest.iter().take_while(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(byte));
        let (digits, rest) = self.rest.split_at(digits.count());
        let Ok(number) = String::from_utf8_lossy(digits).parse() else { return self.expected("value") };
        self.rest = rest;
        Ok(Value::Number(number))
    }

    fn string(&mut self) -> Result<Text> {
        let mut text = Vec::new();
        loop {
            match self.rest.split_off_first() {
                Some(b'"') => return self.lua.create_string(text),
                Some(b'\\') => match self.escaped() {
                    Some(character) => text.extend(character.encode_utf8(&mut [0; 4]).bytes()),
                    None => return self.expected("escape code"),
                },
                Some(byte) => text.push(*byte),
                None => return self.expected("end of string"),
            }
        }
    }

    fn escaped(&mut self) -> Option<char> {
        let letter = *self.rest.split_off_first()?;
        if letter != b'u' {
            return ESCAPES.iter().find(|escape| escape.1 == letter).map(|escape| escape.0.into());
        }
        let first = self.code_unit()?;
        char::from_u32(first.into()).or_else(|| {
            self.rest = self.rest.strip_prefix(b"\\u")?;
            char::decode_utf16([first, self.code_unit()?]).next()?.ok()
        })
    }

    fn code_unit(&mut self) -> Option<u16> {
        let digits = self.rest.split_off(..4)?;
        digits.iter().try_fold(0, |unit, digit| Some(unit << 4 | char::from(*digit).to_digit(16)? as u16))
    }

    /// Skips blanks, and `token` if it follows.
    fn skip(&mut self, token: &str) -> bool {
        self.rest = self.rest.trim_ascii_start();
        self.rest.strip_prefix(token.as_bytes()).inspect(|rest| self.rest = rest).is_some()
    }

    fn expected<T>(&self, what: &str) -> Result<T> {
        fail(format!(
            "Expected {what} but found invalid token at character {}",
            self.length - self.rest.len() + 1
        ))
    }
}
