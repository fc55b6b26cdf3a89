//! Bytes in, frames out. Knows nothing of sockets, and of commands only which of them bring data, which may ask not to be
//! answered, and which lines may be of any length.

use bytes::{Buf as _, Bytes, BytesMut};
use shoal_node_base::limits;
use shoal_proto::types::MAX_VALUE_BYTES;

/// A line, and the data that followed it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Frame {
    /// But for a `noreply`.
    line: Bytes,
    /// The client wants no answer, whatever comes of the request.
    pub(super) is_quiet: bool,
    /// The first word of a line that comes in parts, when this is not the first of them.
    command: Option<Bytes>,
    /// More parts of the line follow.
    pub(super) goes_on: bool,
    /// What followed the line.
    pub(super) data: Data,
}

/// What followed a line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Data {
    /// Nothing: the command brings none.
    None,
    /// All of it.
    Whole(Bytes),
    /// More than any value may have. It was thrown away.
    TooLarge,
    /// Nobody knows how much: the line does not say.
    Unsaid,
}

impl Frame {
    fn new(mut line: Bytes, data: Data) -> Self {
        let is_quiet = is_quiet(&line);
        if is_quiet {
            line.truncate(line.trim_ascii_end().len() - NO_REPLY.len());
        }
        Self { line, is_quiet, command: None, goes_on: false, data }
    }

    /// A part of a line that is all keys, whatever they are, but for its command.
    fn part(line: Bytes, command: Option<Bytes>, goes_on: bool) -> Self {
        Self { line, is_quiet: false, command, goes_on, data: Data::None }
    }

    pub(super) fn words(&self) -> impl Iterator<Item = Bytes> {
        let words = words(&self.line).map(|word| self.line.slice_ref(word));
        self.command.iter().cloned().chain(words)
    }

    /// The line began in an earlier frame.
    pub(super) fn continues(&self) -> bool {
        self.command.is_some()
    }
}

fn words(line: &[u8]) -> impl Iterator<Item = &[u8]> {
    line.split(|byte| *byte == b' ').filter(|word| !word.is_empty())
}

/// Whether a line ends with `noreply`, and that is not its key.
fn is_quiet(line: &[u8]) -> bool {
    let mut words = words(line);
    let keys = match words.next() {
        Some(
            b"set" | b"add" | b"replace" | b"append" | b"prepend" | b"cas" | b"delete" | b"touch" | b"incr"
            | b"decr",
        ) => 1,
        Some(b"flush_all" | b"verbosity") => 0,
        _ => return false,
    };
    words.skip(keys).last() == Some(NO_REPLY)
}

const NO_REPLY: &[u8] = b"noreply";

/// The stream cannot be understood any more.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum ProtocolError {
    #[error("line too long")]
    LineTooLong,
    #[error("bad data chunk")]
    BadChunk,
    #[error("object too large for cache")]
    FarTooLarge,
}

/// Takes frames off a buffer that grows at its other end. The same bytes are the same frames, however they are cut.
#[derive(Debug, Default)]
pub(super) struct Parser {
    /// So many bytes of the buffer hold no line end.
    scanned: usize,
    /// A line, and how much of its data is still to be thrown away.
    skipped: Option<(Bytes, usize)>,
    /// The first word of a line that is taken in parts.
    command: Option<Bytes>,
}

impl Parser {
    /// The next frame; `None` when more bytes are needed.
    pub(super) fn next(&mut self, buffer: &mut BytesMut) -> Result<Option<Frame>, ProtocolError> {
        if let Some((line, left)) = self.skipped.take() {
            let gone = left.min(buffer.len());
            buffer.advance(gone);
            if gone == left {
                return Ok(Some(Frame::new(line, Data::TooLarge)));
            }
            self.skipped = Some((line, left - gone));
            return Ok(None);
        }
        let newline = buffer[self.scanned..].iter().position(|byte| *byte == b'\n');
        let newline = newline.map(|at| self.scanned + at);
        if newline.unwrap_or(buffer.len()) > limits::MEMCACHED_LINE_BYTES {
            return self.part(buffer).map(Some);
        }
        let Some(newline) = newline else {
            self.scanned = buffer.len();
            return Ok(None);
        };
        let (start, line) = (newline + 1, &buffer[..newline]);
        let end = line.strip_suffix(b"\r").unwrap_or(line).len();
        if let Some(command) = self.command.take() {
            let line = self.take(buffer, start).slice(..end);
            return Ok(Some(Frame::part(line, Some(command), false)));
        }
        let length = match data_length(&line[..end]) {
            Length::Said(length) => length,
            other => {
                let data = if matches!(other, Length::None) { Data::None } else { Data::Unsaid };
                return Ok(Some(Frame::new(self.take(buffer, start).slice(..end), data)));
            }
        };
        if length > limits::RESP_SKIPPED_BYTES {
            return Err(ProtocolError::FarTooLarge);
        }
        if length > MAX_VALUE_BYTES {
            let line = self.take(buffer, start).slice(..end);
            self.skipped = Some((line, length + 2));
            return self.next(buffer);
        }
        // The line is looked at again when the data is there, and only its end.
        self.scanned = newline;
        match buffer.get(start + length..).unwrap_or_default() {
            [b'\r', b'\n', ..] => {}
            [] | [b'\r'] => return Ok(None),
            _ => return Err(ProtocolError::BadChunk),
        }
        let bytes = self.take(buffer, start + length + 2);
        Ok(Some(Frame::new(bytes.slice(..end), Data::Whole(bytes.slice(start..start + length)))))
    }

    /// What has come of a line that is longer than others may be: whole keys of a `get`.
    fn part(&mut self, buffer: &mut BytesMut) -> Result<Frame, ProtocolError> {
        let begun = &buffer[..limits::MEMCACHED_LINE_BYTES];
        let end = begun.iter().rposition(|byte| *byte == b' ').unwrap_or_default();
        let continued = self.command.clone();
        let (command, has_keys) = {
            let mut words = words(&begun[..end]);
            let command = continued.clone().or_else(|| words.next().map(Bytes::copy_from_slice));
            (command, words.next().is_some())
        };
        let is_read = command.as_ref().is_some_and(|command| command == "get" || command == "gets");
        if !is_read || !has_keys {
            return Err(ProtocolError::LineTooLong);
        }
        self.command = command;
        let line = self.take(buffer, end);
        Ok(Frame::part(line, continued, true))
    }

    /// Whether the request that `buffer` begins with wants no answer, not even that it cannot be understood.
    pub(super) fn is_quiet(buffer: &[u8]) -> bool {
        let line = &buffer[..buffer.len().min(limits::MEMCACHED_LINE_BYTES)];
        line.split(|byte| *byte == b'\n').next().is_some_and(|line| is_quiet(line.trim_ascii_end()))
    }

    /// Whether a request has begun and not ended.
    pub(super) fn is_within(&self, buffer: &BytesMut) -> bool {
        self.skipped.is_some() || self.command.is_some() || !buffer.is_empty()
    }

    /// Whether the buffer begins with a request of which nothing was looked at yet.
    pub(super) fn is_between(&self) -> bool {
        self.skipped.is_none() && self.command.is_none() && self.scanned == 0
    }

    fn take(&mut self, buffer: &mut BytesMut, count: usize) -> Bytes {
        self.scanned = 0;
        buffer.split_to(count).freeze()
    }
}

enum Length {
    /// No data follows.
    None,
    Said(usize),
    /// There should be some, and the line does not say how much.
    Unsaid,
}

/// How much data follows a line.
fn data_length(line: &[u8]) -> Length {
    let mut words = words(line);
    let place = match words.next() {
        Some(b"set" | b"add" | b"replace" | b"append" | b"prepend" | b"cas") => 3,
        Some(b"ms") => 1,
        _ => return Length::None,
    };
    let length = words.nth(place).and_then(|word| std::str::from_utf8(word).ok()?.parse().ok());
    length.map_or(Length::Unsaid, Length::Said)
}

#[cfg(test)]
mod tests {
    use super::{super::fuzzing::frames, *};
    use proptest::prelude::*;

    fn frame(line: &'static str, data: Option<&'static str>) -> Frame {
        Frame::new(line.into(), data.map_or(Data::None, |data| Data::Whole(data.into())))
    }

    #[test]
    fn data_may_hold_anything_and_belongs_to_its_line() {
        let bytes = b"set k 5 0 4\r\na\r\nb\r\nget  k\nms k 0 q\r\n\r\nset k 0 0 many\r\nmn\r\n";
        let expected = vec![
            frame("set k 5 0 4", Some("a\r\nb")),
            frame("get  k", None),
            frame("ms k 0 q", Some("")),
            Frame::new("set k 0 0 many".into(), Data::Unsaid),
            frame("mn", None),
        ];
        assert_eq!(frames(bytes, bytes.len()), (expected, None));
    }

    #[test]
    fn what_is_too_large_is_thrown_away_and_the_stream_goes_on() {
        let length = MAX_VALUE_BYTES + 1;
        let mut bytes = format!("set k 0 0 {length}\r\n").into_bytes();
        bytes.resize(bytes.len() + length, b'x');
        bytes.extend_from_slice(b"\r\nversion\r\n");
        let line = format!("set k 0 0 {length}");
        let too_large = Frame::new(line.into(), Data::TooLarge);
        assert_eq!(frames(&bytes, 100_000).0, [too_large, frame("version", None)]);
        let line = vec![b'x'; limits::MEMCACHED_LINE_BYTES + 1];
        assert_eq!(frames(&line, line.len()).1, Some(ProtocolError::LineTooLong));
        assert_eq!(frames(b"set k 0 0 1\r\nabc", 99).1, Some(ProtocolError::BadChunk));
        assert_eq!(frames(b"set k 0 0 9999999999\r\n", 99).1, Some(ProtocolError::FarTooLarge));
    }

    #[test]
    fn noreply_asks_for_silence_where_it_is_no_key() {
        for (line, expected) in [
            ("set k 0 0 1 noreply", true),
            ("set k x y z  noreply ", true),
            ("add k noreply", true),
            ("delete k noreply", true),
            ("delete noreply noreply", true),
            ("delete noreply", false),
            ("touch noreply 0", false),
            ("flush_all noreply", true),
            ("get k noreply", false),
            ("gat 0 noreply", false),
            ("mg noreply", false),
            ("noreply", false),
        ] {
            let frame = Frame::new(line.into(), Data::None);
            assert_eq!(frame.is_quiet, expected, "{line}");
            let last = frame.words().last();
            let kept = if expected { line.trim().strip_suffix("noreply").unwrap() } else { line };
            assert_eq!(last.as_deref(), kept.split_ascii_whitespace().last().map(str::as_bytes), "{line}");
        }
    }

    #[test]
    fn a_get_of_any_length_comes_in_parts_of_whole_keys() {
        let keys = (0..20_000).map(|n| format!("key-{n}"));
        // Nothing of this is a command or an option.
        let keys: Vec<String> = keys.chain(["delete", "k", "noreply"].map(Into::into)).collect();
        for (name, cut) in [("get", 1_000), ("gets", 70_001), ("get", usize::MAX)] {
            let bytes = format!("{name} {}\r\nmn\r\n", keys.join(" ")).into_bytes();
            let (mut parts, error) = frames(&bytes, cut.min(bytes.len()));
            assert_eq!((parts.pop(), error), (Some(frame("mn", None)), None));
            assert!(
                parts.len() > 2 && parts.iter().all(|part| part.line.len() <= limits::MEMCACHED_LINE_BYTES)
            );
            let mut found = Vec::new();
            for (index, part) in parts.iter().enumerate() {
                assert_eq!((part.continues(), part.goes_on), (index > 0, index + 1 < parts.len()));
                let mut words = part.words();
                assert_eq!(words.next().unwrap(), name);
                found.extend(words);
            }
            assert_eq!(found, keys);
        }
        for line in ["delete ", "get "] {
            let line = format!("{line}{}", "k".repeat(limits::MEMCACHED_LINE_BYTES));
            assert_eq!(frames(line.as_bytes(), 5_000), (vec![], Some(ProtocolError::LineTooLong)));
        }
    }

    proptest! {
        #[test]
        fn however_bytes_are_cut_they_are_the_same_frames(
            parts in proptest::collection::vec(
                prop_oneof!["get [a-c]{1,3}\r\n", "set k 1 0 3\r\n[x\r\n]{3}\r\n", "[a-z \r\n]{0,12}", "ms k 2\r\nab\r\n"], 0..8
            ),
            cut in 1usize..40
        ) {
            let bytes = parts.concat().into_bytes();
            prop_assert_eq!(frames(&bytes, cut), frames(&bytes, bytes.len().max(1)));
        }
    }
}
