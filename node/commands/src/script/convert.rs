//! Redis's conversions between replies and values of Lua.

use super::meter::{self, BYTES_PER_STEP, Tab, VALUE_STEPS};
use crate::{float, limits};
use bytes::Bytes;
use mlua::{Lua, Result, Table, Value};
use shoal_proto::types::Output;

/// A transaction puts the output of a script into an array of its own.
const DEPTH: usize = Output::MAX_DEPTH - 1;

/// Text from a script as one line of a reply.
pub(super) fn line(text: &[u8]) -> String {
    crate::word::line(text, limits::SCRIPT_LINE_BYTES)
}

/// The reply of a command, as a script sees it.
pub(super) fn to_lua(tab: &mut Tab<'_>, output: &Output, is_resp3: bool) -> Result<Value> {
    let lua = tab.lua;
    tab.spend(VALUE_STEPS + if let Output::Bulk(bytes) = output { bytes.len() / BYTES_PER_STEP } else { 0 })?;
    let tagged = |tag, value: Value| lua.create_table_from([(tag, value)]).map(Value::Table);
    Ok(match output {
        Output::Nil | Output::NilArray if is_resp3 => Value::Nil,
        Output::Nil | Output::NilArray => Value::Boolean(false),
        Output::Integer(number) => Value::Number(*number as f64),
        Output::Bulk(bytes) => Value::String(lua.create_string(bytes)?),
        Output::Status(text) => Value::Table(lua.create_table_from([("ok", text.as_str())])?),
        Output::Error(text) => Value::Table(lua.create_table_from([("err", text.as_str())])?),
        Output::Double(text) if is_resp3 => {
            tagged("double", Value::Number(text.parse().unwrap_or_default()))?
        }
        Output::Double(text) => Value::String(lua.create_string(text)?),
        Output::Set(items) if is_resp3 => {
            let set = lua.create_table()?;
            items.iter().try_for_each(|member| set.raw_set(to_lua(tab, member, true)?, true))?;
            tagged("set", Value::Table(set))?
        }
        Output::Map(items) if is_resp3 => {
            let map = lua.create_table()?;
            for [name, value] in items.as_chunks().0 {
                map.raw_set(to_lua(tab, name, true)?, to_lua(tab, value, true)?)?;
            }
            tagged("map", Value::Table(map))?
        }
        Output::Pairs(items) if is_resp3 => {
            let pairs = lua.create_table()?;
            items.chunks(2).try_for_each(|pair| pairs.raw_push(sequence(tab, pair, true)?))?;
            Value::Table(pairs)
        }
        Output::Array(items) | Output::Set(items) | Output::Map(items) | Output::Pairs(items) => {
            Value::Table(sequence(tab, items, is_resp3)?)
        }
    })
}

fn sequence(tab: &mut Tab<'_>, items: &[Output], is_resp3: bool) -> Result<Table> {
    let table = tab.lua.create_table_with_capacity(items.len(), 0)?;
    for (at, item) in items.iter().enumerate() {
        table.raw_set(at + 1, to_lua(tab, item, is_resp3)?)?;
    }
    Ok(table)
}

/// A script's result as a reply. The types of RESP3 take the form that Redis gives them in RESP2.
pub(super) fn to_output(lua: &Lua, value: &Value, is_resp3: bool) -> Result<Output> {
    meter::self_limited(lua, || Conversion { tab: Tab::new(lua), is_resp3, bytes: 0 }.value(value, 0))
}

struct Conversion<'a> {
    tab: Tab<'a>,
    is_resp3: bool,
    bytes: usize,
}

impl Conversion<'_> {
    fn value(&mut self, value: &Value, depth: usize) -> Result<Output> {
        let output = match value {
            Value::Boolean(truth) if *truth || self.is_resp3 => Output::Integer((*truth).into()),
            Value::Integer(number) => Output::Integer(*number),
            Value::Number(number) => Output::Integer(*number as i64),
            Value::String(text) => bulk(text),
            Value::Table(table) => match scalar(table)? {
                Some(output) => output,
                None if depth == DEPTH => Output::Error("ERR reached lua stack limit".into()),
                None => return self.array(table, depth + 1),
            },
            _ => Output::Nil,
        };
        self.count(output.bytes()).map(|()| output)
    }

    fn array(&mut self, table: &Table, depth: usize) -> Result<Output> {
        self.count(Output::Nil.bytes())?;
        let mut items = Vec::new();
        if let Value::Table(map) = table.raw_get("map")? {
            for pair in map.pairs() {
                let (key, value) = pair?;
                items.extend([self.value(&key, depth)?, self.value(&value, depth)?]);
            }
        } else if let Value::Table(set) = table.raw_get("set")? {
            for pair in set.pairs::<Value, Value>() {
                items.push(self.value(&pair?.0, depth)?);
            }
        } else {
            for item in table.sequence_values() {
                items.push(self.value(&item?, depth)?);
            }
        }
        Ok(Output::Array(items))
    }

    fn count(&mut self, bytes: usize) -> Result<()> {
        self.bytes += bytes;
        meter::check_size(self.tab.lua, self.bytes)?;
        self.tab.spend(2 * VALUE_STEPS + bytes / BYTES_PER_STEP)
    }
}

/// The reply that a table such as `{ok = 'PONG'}` stands for.
fn scalar(table: &Table) -> Result<Option<Output>> {
    for field in ["err", "ok", "double", "big_number", "verbatim_string"] {
        return Ok(Some(match (field, table.raw_get(field)?) {
            ("err", Value::String(text)) => Output::Error(line(&text.as_bytes())),
            ("ok", Value::String(text)) => Output::Status(line(&text.as_bytes())),
            ("double", Value::Integer(number)) => Output::Bulk(float::text(number as f64).into()),
            ("double", Value::Number(number)) => Output::Bulk(float::text(number).into()),
            ("big_number", Value::String(text)) => Output::Bulk(line(&text.as_bytes()).into()),
            ("verbatim_string", Value::Table(verbatim)) => match verbatim.raw_get("string")? {
                Value::String(text) => bulk(&text),
                _ => continue,
            },
            _ => continue,
        }));
    }
    Ok(None)
}

fn bulk(text: &mlua::String) -> Output {
    Output::Bulk(Bytes::copy_from_slice(&text.as_bytes()))
}

/// A number as an argument of a command, which has no -0. Lua's own text keeps only 14 digits.
pub(super) fn decimal(number: f64) -> Bytes {
    float::text(number + 0.0).into()
}
