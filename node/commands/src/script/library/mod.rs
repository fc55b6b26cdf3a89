//! The functions in Rust from which `sandbox.lua` builds the libraries of a script. Each charges the meter for its work.

mod bit;
mod json;
mod msgpack;
mod pattern;
mod random;
mod record;
mod string;

pub(super) use random::seed;

use super::{
    LOG_TARGET, convert,
    header::FLAGS,
    meter::{self, BYTES_PER_STEP, Tab, VALUE_STEPS},
};
use crate::{REDIS_VERSION, digest};
use mlua::{
    ChunkMode, Error, FromLuaMulti, Function, IntoLuaMulti, Lua, Result, String as Text, Table, Value,
};

/// Steps for raising and catching an error, for a line in the log, or for starting the compiler.
const REPORT_STEPS: usize = 64;
/// Lua writes whole numbers below this with all their digits.
const EXACT_BELOW: u64 = 100_000_000_000_000;
/// A script's own frame is at most so far below a function of the library.
const LIBRARY_FRAMES: usize = 12;

/// The table that `sandbox.lua` calls `native`.
pub(super) fn natives(lua: &Lua) -> Result<Table> {
    let natives = Natives { lua, table: lua.create_table()? };
    for add in [add, bit::add, json::add, msgpack::add, random::add, record::add, string::add] {
        add(&natives)?;
    }
    Ok(natives.table)
}

struct Natives<'a> {
    lua: &'a Lua,
    table: Table,
}

impl Natives<'_> {
    fn add<A: FromLuaMulti, R: IntoLuaMulti>(
        &self,
        name: &str,
        function: impl Fn(&Lua, A) -> Result<R> + 'static,
    ) -> Result<()> {
        self.add_quick(name, move |lua, arguments| meter::self_limited(lua, || function(lua, arguments)))
    }

    /// A function on numbers that takes constant time. The instructions of its call pay for it.
    fn add_quick<A: FromLuaMulti, R: IntoLuaMulti>(
        &self,
        name: &str,
        function: impl Fn(&Lua, A) -> Result<R> + 'static,
    ) -> Result<()> {
        self.table.raw_set(name, self.lua.create_function(function)?)
    }
}

fn add(natives: &Natives<'_>) -> Result<()> {
    let Natives { lua, table } = natives;
    table.raw_set("flags", lua.create_table_from(FLAGS.map(|flag| (flag, true)))?)?;
    // Free of charge, since an error handler must not fail.
    table.raw_set("line", lua.create_function(|lua, ()| Ok(caller(lua).and_then(|(_, line)| line)))?)?;
    natives.add_quick("charge", |lua, steps: f64| meter::charge(lua, steps as usize))?;
    natives.add_quick("clock", |lua, ()| Ok(meter::elapsed(lua).as_secs_f64()))?;
    table.raw_set("version", REDIS_VERSION)?;
    natives.add("caught", |lua, error| {
        caught(lua, error, || caller(lua).map_or("user_script".into(), |(file, line)| place(&file, line)))
    })?;
    natives.add("sha1hex", |lua, text: Text| {
        meter::charge(lua, 64 + text.as_bytes().len() / 2).map(|()| digest(&text.as_bytes()))
    })?;
    natives.add("log", |lua, text: Text| {
        tracing::debug!(target: LOG_TARGET, text = ?convert::line(&text.as_bytes()), "a script logs");
        meter::charge(lua, REPORT_STEPS)
    })?;
    // The compiler does not charge for its memory, so it stays under the allocator's limit.
    let loadstring = lua.create_function(|lua, (source, globals): (Text, Table)| {
        // The compiler takes quadratic time for long chains of conditions.
        let length = source.as_bytes().len();
        meter::charge(lua, REPORT_STEPS + length.saturating_mul(8 + length / 64))?;
        Ok(compile(lua, &source.as_bytes(), "string", globals))
    })?;
    table.raw_set("loadstring", loadstring)
}

/// Compiles text, never bytecode: Lua does not verify that.
pub(super) fn compile(
    lua: &Lua,
    code: &[u8],
    file: &str,
    globals: Table,
) -> std::result::Result<Function, String> {
    let chunk = lua.load(code).set_name(format!("@{file}")).set_mode(ChunkMode::Text);
    chunk.set_environment(globals).into_function().map_err(|error| message(&error))
}

/// An error as a script sees it: one of the library becomes a string that names `place`. Fails if the script must end.
pub(super) fn caught(lua: &Lua, error: Value, place: impl FnOnce() -> String) -> Result<Value> {
    meter::charge(lua, REPORT_STEPS)?;
    let why = match &error {
        Value::Error(error) => message(error),
        Value::String(text) if *text == meter::NO_MEMORY => meter::NO_MEMORY.into(),
        Value::String(text) if text.as_bytes().starts_with(b"sandbox:") => {
            convert::line(&text.as_bytes()).split_once(' ').unwrap_or_default().1.into()
        }
        _ => return Ok(error),
    };
    if why == meter::NO_MEMORY {
        return Err(meter::stop(lua, meter::out_of_memory()));
    }
    lua.create_string(format!("{}: {why}", place())).map(Value::String)
}

/// The text of an error, without mlua's traceback.
pub(super) fn message(error: &Error) -> String {
    match error {
        Error::CallbackError { cause, .. } => message(cause),
        Error::MemoryError(_) => meter::NO_MEMORY.into(),
        Error::RuntimeError(message) | Error::SyntaxError { message, .. } => message.clone(),
        other => other.to_string(),
    }
}

/// `file:line`. A tail call leaves no line.
pub(super) fn place(file: &str, line: Option<usize>) -> String {
    line.map_or_else(|| file.into(), |line| format!("{file}:{line}"))
}

/// The file and line at which the script stands.
fn caller(lua: &Lua) -> Option<(String, Option<usize>)> {
    (1..=LIBRARY_FRAMES).find_map(|level| {
        lua.inspect_stack(level, |frame| {
            let file = frame.source().short_src.filter(|file| file.starts_with("user_"))?;
            Some((file.into_owned(), frame.current_line()))
        })?
    })
}

fn fail<T>(why: impl std::fmt::Display) -> Result<T> {
    Err(Error::runtime(why))
}

/// The depth within one more array or map.
fn deeper(depth: usize, most: usize) -> Result<usize> {
    if depth < most { Ok(depth + 1) } else { fail("Found too many nested data structures") }
}

/// How many keys a table has, and the largest if all are positive integers.
fn shape(tab: &mut Tab<'_>, table: &Table) -> Result<(usize, Option<usize>)> {
    let (mut count, mut largest) = (0, Some(0));
    table.for_each(|key: Value, _: Value| {
        let index = key.as_usize().filter(|index| *index > 0);
        (count, largest) = (count + 1, largest.zip(index).map(|(largest, index)| index.max(largest)));
        tab.spend(VALUE_STEPS)
    })?;
    Ok((count, largest))
}

/// A string in the making, within the script's limits.
struct Buffer<'a> {
    tab: Tab<'a>,
    bytes: Vec<u8>,
}

impl<'a> Buffer<'a> {
    fn new(lua: &'a Lua) -> Self {
        Self { tab: Tab::new(lua), bytes: Vec::new() }
    }

    fn push(&mut self, bytes: &[u8]) -> Result<()> {
        meter::check_size(self.tab.lua, self.bytes.len() + bytes.len())?;
        self.tab.spend(2 + bytes.len() / BYTES_PER_STEP)?;
        self.bytes.extend_from_slice(bytes);
        Ok(())
    }

    /// Appends a string or a number. `purpose` names the use in the error for another type.
    fn push_value(&mut self, value: Value, purpose: &str) -> Result<()> {
        let kind = value.type_name();
        self.tab.spend(VALUE_STEPS)?;
        if let Some(number) =
            value.as_integer().filter(|number| (1..EXACT_BELOW).contains(&number.unsigned_abs()))
        {
            return self.push(number.to_string().as_bytes());
        }
        match self.tab.lua.coerce_string(value)? {
            Some(text) => self.push(&text.as_bytes()),
            None => fail(format!("invalid value (a {kind}) for {purpose}")),
        }
    }

    fn finish(self) -> Result<Text> {
        self.tab.lua.create_string(self.bytes)
    }
}

/// A number from at most eight bytes, the most significant first.
fn unsigned(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0, |number, byte| number << 8 | u64::from(*byte))
}

/// The same in two's complement, from at least one byte.
fn signed(bytes: &[u8]) -> i64 {
    let unused = 64 - 8 * bytes.len();
    (unsigned(bytes) << unused).cast_signed() >> unused
}

/// The same in IEEE 754, from four or eight bytes.
fn float(bytes: &[u8]) -> f64 {
    let bits = unsigned(bytes);
    if bytes.len() == 4 { f32::from_bits(bits as u32).into() } else { f64::from_bits(bits) }
}
