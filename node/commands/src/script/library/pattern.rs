//! Lua's patterns. Its own matcher takes exponential time and unbounded stack, out of the meter's sight.

use super::{BYTES_PER_STEP, Tab, VALUE_STEPS, fail};
use crate::limits;
use mlua::{Lua, Result, Value};
use std::ops::Range;

/// As many as Lua allows.
const CAPTURES: usize = 32;

#[derive(Debug, Clone, Copy)]
enum Capture {
    Open(usize),
    Closed(usize, usize),
    Position(usize),
}

/// Finds the matches of a pattern in a text, one after another.
pub(super) struct Matcher<'a> {
    tab: Tab<'a>,
    text: &'a [u8],
    pattern: &'a [u8],
    /// Where the next match may begin.
    starts: Range<usize>,
    captures: Vec<Capture>,
}

impl<'a> Matcher<'a> {
    pub(super) fn new(lua: &'a Lua, text: &'a [u8], pattern: &'a [u8], from: usize) -> Self {
        let (pattern, last) = pattern.strip_prefix(b"^").map_or((pattern, text.len()), |rest| (rest, from));
        Self { tab: Tab::new(lua), text, pattern, starts: from..last + 1, captures: Vec::new() }
    }

    pub(super) fn next_match(&mut self) -> Result<Option<Range<usize>>> {
        let mut found = None;
        while found.is_none()
            && let Some(start) = self.starts.next()
        {
            self.captures.clear();
            found = self.end(start, self.pattern, 0)?.map(|end| start..end);
        }
        self.starts.start = self.starts.start.max(found.as_ref().map_or(0, |found| found.end));
        Ok(found)
    }

    /// Where the next match may begin.
    pub(super) fn next_start(&self) -> usize {
        self.starts.start
    }

    /// The captures of the last match; `whole` if the pattern has none.
    pub(super) fn captures(&mut self, whole: Option<Range<usize>>) -> Result<Vec<Value>> {
        let whole = whole.filter(|_| self.captures.is_empty()).map(|it| Capture::Closed(it.start, it.end));
        let value = |capture: &Capture| match *capture {
            Capture::Open(_) => fail("unfinished capture"),
            Capture::Position(at) => Ok(Value::Number((at + 1) as f64)),
            Capture::Closed(start, end) => {
                self.tab.spend(VALUE_STEPS + (end - start) / BYTES_PER_STEP)?;
                self.tab.lua.create_string(&self.text[start..end]).map(Value::String)
            }
        };
        self.captures.iter().chain(&whole).map(value).collect()
    }

    /// Where a match of `pattern` ends that begins at `at`.
    fn end(&mut self, mut at: usize, mut pattern: &[u8], depth: usize) -> Result<Option<usize>> {
        if depth > limits::SCRIPT_NESTING {
            return fail("pattern too complex");
        }
        loop {
            self.tab.spend(1)?;
            let (next, rest) = match pattern {
                [] => return Ok(Some(at)),
                [b'$'] => return Ok((at == self.text.len()).then_some(at)),
                [b'(', b')', rest @ ..] => return self.open(Capture::Position(at), at, rest, depth + 1),
                [b'(', rest @ ..] => return self.open(Capture::Open(at), at, rest, depth + 1),
                [b')', rest @ ..] => return self.close(at, rest, depth + 1),
                [b'%', b'b', open, close, rest @ ..] => (self.balanced(at, *open, *close)?, rest),
                [b'%', b'b', ..] => return fail("unbalanced pattern"),
                [b'%', b'f', b'[', ..] => {
                    let (set, rest) = self.split_class(&pattern[2..])?;
                    let is_in = |at: usize| accepts(set, self.text.get(at).copied().unwrap_or(0));
                    ((!is_in(at.wrapping_sub(1)) && is_in(at)).then_some(at), rest)
                }
                [b'%', b'f', ..] => return fail("missing '[' after '%f' in pattern"),
                [b'%', digit @ b'0'..=b'9', rest @ ..] => (self.repeated(at, *digit)?, rest),
                _ => match self.split_class(pattern)? {
                    (class, [b'?', rest @ ..]) => return self.longest(at, class, (0, 1), rest, depth + 1),
                    (class, [b'*', rest @ ..]) => {
                        return self.longest(at, class, (0, usize::MAX), rest, depth + 1);
                    }
                    (class, [b'+', rest @ ..]) => {
                        return self.longest(at, class, (1, usize::MAX), rest, depth + 1);
                    }
                    (class, [b'-', rest @ ..]) => return self.shortest(at, class, rest, depth + 1),
                    (class, rest) => (self.is_at(at, class)?.then_some(at + 1), rest),
                },
            };
            let Some(next) = next else { return Ok(None) };
            (at, pattern) = (next, rest);
        }
    }

    fn longest(
        &mut self,
        at: usize,
        class: &[u8],
        (least, most): (usize, usize),
        rest: &[u8],
        depth: usize,
    ) -> Result<Option<usize>> {
        let mut count = 0;
        while count < most && self.is_at(at + count, class)? {
            count += 1;
        }
        (least..=count).rev().find_map(|count| self.end(at + count, rest, depth).transpose()).transpose()
    }

    fn shortest(&mut self, mut at: usize, class: &[u8], rest: &[u8], depth: usize) -> Result<Option<usize>> {
        loop {
            let end = self.end(at, rest, depth)?;
            if end.is_some() || !self.is_at(at, class)? {
                return Ok(end);
            }
            at += 1;
        }
    }

    fn open(&mut self, capture: Capture, at: usize, rest: &[u8], depth: usize) -> Result<Option<usize>> {
        if self.captures.len() == CAPTURES {
            return fail("too many captures");
        }
        self.captures.push(capture);
        let end = self.end(at, rest, depth)?;
        self.captures.pop_if(|_| end.is_none());
        Ok(end)
    }

    fn close(&mut self, at: usize, rest: &[u8], depth: usize) -> Result<Option<usize>> {
        let innermost =
            self.captures.iter().copied().enumerate().rfind(|(_, it)| matches!(it, Capture::Open(_)));
        let Some((place, Capture::Open(start))) = innermost else { return fail("invalid pattern capture") };
        self.captures[place] = Capture::Closed(start, at);
        let end = self.end(at, rest, depth)?;
        if end.is_none() {
            self.captures[place] = Capture::Open(start);
        }
        Ok(end)
    }

    /// `%b()`
    fn balanced(&mut self, at: usize, open: u8, close: u8) -> Result<Option<usize>> {
        let Some(inner) = self.text[at..].strip_prefix(&[open]) else { return Ok(None) };
        let mut unclosed = 1;
        let length = inner.iter().position(|byte| {
            unclosed += if *byte == close { -1 } else { i64::from(*byte == open) };
            unclosed == 0
        });
        self.tab.spend(length.unwrap_or(inner.len()))?;
        Ok(length.map(|length| at + length + 2))
    }

    /// `%1`
    fn repeated(&mut self, at: usize, digit: u8) -> Result<Option<usize>> {
        match self.captures.get(usize::from(digit.wrapping_sub(b'1'))).copied() {
            Some(Capture::Closed(start, end)) => {
                self.tab.spend((end - start) / BYTES_PER_STEP)?;
                Ok(self.text[at..].starts_with(&self.text[start..end]).then_some(at + end - start))
            }
            Some(Capture::Position(_)) => Ok(None),
            _ => fail("invalid capture index"),
        }
    }

    /// The first class of characters in a pattern that is not empty, and what follows it.
    fn split_class<'p>(&mut self, pattern: &'p [u8]) -> Result<(&'p [u8], &'p [u8])> {
        let mut length = match pattern {
            [b'%'] => return fail("malformed pattern (ends with '%')"),
            [b'%', ..] => return Ok(pattern.split_at(2)),
            [b'[', b'^', ..] => 2,
            [b'[', ..] => 1,
            _ => return Ok(pattern.split_at(1)),
        };
        while let Some(byte) = pattern.get(length) {
            self.tab.spend(1)?;
            length += if *byte == b'%' { 2 } else { 1 };
            if pattern.get(length) == Some(&b']') {
                return Ok(pattern.split_at(length + 1));
            }
        }
        fail("malformed pattern (missing ']')")
    }

    fn is_at(&mut self, at: usize, class: &[u8]) -> Result<bool> {
        self.tab.spend(class.len().div_ceil(4))?;
        Ok(self.text.get(at).is_some_and(|byte| accepts(class, *byte)))
    }
}

fn accepts(class: &[u8], byte: u8) -> bool {
    match class {
        [b'.'] => true,
        [b'%', letter] => is_named(*letter, byte),
        [b'[', b'^', set @ .., b']'] => !is_in_set(set, byte),
        [b'[', set @ .., b']'] => is_in_set(set, byte),
        _ => class == [byte],
    }
}

fn is_in_set(mut set: &[u8], byte: u8) -> bool {
    let mut is_found = false;
    while !is_found {
        (is_found, set) = match set {
            [] => break,
            [b'%', letter, rest @ ..] => (is_named(*letter, byte), rest),
            [low, b'-', high, rest @ ..] => ((*low..=*high).contains(&byte), rest),
            [one, rest @ ..] => (*one == byte, rest),
        };
    }
    is_found
}

/// Whether `byte` is of the class `%letter`.
fn is_named(letter: u8, byte: u8) -> bool {
    let is_member = match letter.to_ascii_lowercase() {
        b'a' => byte.is_ascii_alphabetic(),
        b'c' => byte.is_ascii_control(),
        b'd' => byte.is_ascii_digit(),
        b'l' => byte.is_ascii_lowercase(),
        b'p' => byte.is_ascii_punctuation(),
        b's' => matches!(byte, b'\t'..=b'\r' | b' '),
        b'u' => byte.is_ascii_uppercase(),
        b'w' => byte.is_ascii_alphanumeric(),
        b'x' => byte.is_ascii_hexdigit(),
        b'z' => byte == 0,
        _ => return letter == byte,
    };
    is_member == letter.is_ascii_lowercase()
}
