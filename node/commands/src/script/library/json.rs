//! `cjson` with its default settings. Its strings are any bytes, which libraries for JSON in Rust refuse.

use super::{Buffer, Natives, Tab, VALUE_STEPS, deeper, fail, shape};
use crate::limits;
use mlua::{RegistryKey, Result, String as Text, Table, Value};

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
        let mut encoder = Encoder { json: Buffer::new(lua), postponed: Vec::new() };
        encoder.stage(value, 0)?;
        encoder.json.finish()
    })?;
    natives.add("json_decode", |lua, json: Text| {
        let json = json.as_bytes();
        let mut decoder = Decoder { tab: Tab::new(lua), rest: &json, length: json.len() };
        decoder.tab.spend(json.len() / 4)?;
        let value = decoder.document()?;
        if decoder.rest.trim_ascii_start().is_empty() { Ok(value) } else { decoder.expected("the end") }
    })
}

/// It recurs for [`limits::SCRIPT_NESTING`] levels at a time, since a thread's stack may not hold more.
struct Encoder<'a> {
    json: Buffer<'a>,
    /// The tables that lie deeper, each with its offset in the text.
    postponed: Vec<(usize, RegistryKey)>,
}

impl Encoder<'_> {
    fn stage(&mut self, value: Value, depth: usize) -> Result<()> {
        self.value(value, depth)?;
        let postponed = std::mem::take(&mut self.postponed);
        let Some(&(start, _)) = postponed.first() else { return Ok(()) };
        let (rest, mut copied) = (self.json.bytes.split_off(start), 0);
        for (offset, table) in postponed {
            self.json.push(&rest[copied..offset - start])?;
            copied = offset - start;
            self.stage(self.json.tab.lua.registry_value(&table)?, depth + limits::SCRIPT_NESTING)?;
            self.json.tab.lua.remove_registry_value(table)?;
        }
        self.json.push(&rest[copied..])
    }

    fn value(&mut self, value: Value, depth: usize) -> Result<()> {
        let Value::Table(table) = &value else { return encode_scalar(&mut self.json, value) };
        let depth = deeper(depth, limits::SCRIPT_JSON_NESTING)?;
        match shape(&mut self.json.tab, table)? {
            (count, Some(length)) if length > 10 && length > 2 * count => {
                fail("Cannot serialise table: excessively sparse array")
            }
            (_, Some(length @ 1..)) => self.array(table, length, depth),
            _ => self.object(table, depth),
        }
    }

    fn array(&mut self, table: &Table, length: usize, depth: usize) -> Result<()> {
        for at in 1..=length {
            self.json.push(if at == 1 { b"[" } else { b"," })?;
            self.member(table.raw_get(at)?, depth)?;
        }
        self.json.push(b"]")
    }

    fn object(&mut self, table: &Table, depth: usize) -> Result<()> {
        self.json.push(b"{")?;
        let mut separator = "";
        table.for_each(|key, value| {
            let Some(key) = self.json.tab.lua.coerce_string(key)? else {
                return fail("Cannot serialise table: table key must be a number or string");
            };
            self.json.push(std::mem::replace(&mut separator, ",").as_bytes())?;
            encode_string(&mut self.json, &key.as_bytes())?;
            self.json.push(b":")?;
            self.member(value, depth)
        })?;
        self.json.push(b"}")
    }

    fn member(&mut self, value: Value, depth: usize) -> Result<()> {
        if !value.is_table() || !depth.is_multiple_of(limits::SCRIPT_NESTING) {
            return self.value(value, depth);
        }
        self.json.tab.spend(4 * VALUE_STEPS)?;
        self.postponed.push((self.json.bytes.len(), self.json.tab.lua.create_registry_value(value)?));
        Ok(())
    }
}

fn encode_scalar(json: &mut Buffer<'_>, value: Value) -> Result<()> {
    match value {
        Value::Nil | Value::LightUserData(_) => json.push(b"null"),
        Value::Boolean(truth) => json.push(if truth { b"true" } else { b"false" }),
        Value::Number(number) if !number.is_finite() => {
            fail("Cannot serialise number: must not be NaN or Inf")
        }
        Value::Integer(_) | Value::Number(_) => json.push_value(value, "JSON"),
        Value::String(text) => encode_string(json, &text.as_bytes()),
        other => fail(format!("Cannot serialise {}: type not supported", other.type_name())),
    }
}

fn encode_string(json: &mut Buffer<'_>, mut text: &[u8]) -> Result<()> {
    json.tab.spend(text.len() / 4)?;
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
    tab: Tab<'a>,
    rest: &'a [u8],
    length: usize,
}

impl Decoder<'_> {
    fn document(&mut self) -> Result<Value> {
        // The tables that have begun, each with the token that ends it and the number of its values.
        let mut open: Vec<(Table, &str, i64)> = Vec::new();
        let (root, end) = self.value()?;
        open.extend(root.as_table().map(|table| (table.clone(), end, 0)));
        while let Some((table, end, count)) = open.last_mut() {
            if self.skip(end) {
                open.pop();
                continue;
            }
            *count += 1;
            let (key, (value, end)) = (self.key(end, *count)?, self.value()?);
            table.raw_set(key, &value)?;
            if let Value::Table(inner) = value {
                deeper(open.len(), limits::SCRIPT_JSON_NESTING)?;
                open.push((inner, end, 0));
            }
        }
        Ok(root)
    }

    /// A table is still empty, and comes with the token that ends it.
    fn value(&mut self) -> Result<(Value, &'static str)> {
        self.tab.spend(2 * VALUE_STEPS)?;
        Ok(match () {
            () if self.skip("\"") => (Value::String(self.string()?), ""),
            () if self.skip("{") => (Value::Table(self.tab.lua.create_table()?), "}"),
            () if self.skip("[") => (Value::Table(self.tab.lua.create_table()?), "]"),
            () if self.skip("null") => (Value::NULL, ""),
            () if self.skip("true") => (Value::Boolean(true), ""),
            () if self.skip("false") => (Value::Boolean(false), ""),
            () => (self.number()?, ""),
        })
    }

    /// Reads what precedes the value at `place` of an array or an object.
    fn key(&mut self, end: &str, place: i64) -> Result<Value> {
        if place > 1 && !self.skip(",") {
            return self.expected("comma or end");
        }
        if end == "]" {
            return Ok(Value::Integer(place));
        }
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
            let length = memchr::memchr2(b'"', b'\\', self.rest).unwrap_or(self.rest.len());
            let plain = self.rest.split_off(..length).unwrap_or_default();
            match self.rest.split_off_first() {
                Some(b'"') if text.is_empty() => return self.tab.lua.create_string(plain),
                Some(b'"') => return self.tab.lua.create_string([&text, plain].concat()),
                Some(_) => match self.escaped() {
                    Some(character) => {
                        text.extend(plain.iter().chain(character.encode_utf8(&mut [0; 4]).as_bytes()))
                    }
                    None => return self.expected("escape code"),
                },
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
