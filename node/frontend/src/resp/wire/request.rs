use bytes::Bytes;
use shoal_commands::table::{self, Command, flags::Flags};
use shoal_node_base::limits;
use smallvec::SmallVec;

/// Where an argument lies in its request; requests are far shorter than 4 GiB.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::resp) struct Span {
    pub(in crate::resp) start: u32,
    pub(in crate::resp) end: u32,
}

/// The arguments' places, in order. Most commands have at most five.
pub(in crate::resp) type Spans = SmallVec<[Span; 5]>;

/// One command as it was sent: a name and its arguments, in one shared buffer.
#[derive(Debug, Clone, Default)]
pub struct Request {
    bytes: Bytes,
    spans: Spans,
    /// Arguments in front that were dealt with already.
    skipped: usize,
    /// Its row in the table of commands. Nothing else in the frontend looks the name up.
    command: Option<&'static Command>,
}

impl Request {
    pub(in crate::resp) fn new(bytes: Bytes, spans: Spans) -> Self {
        debug_assert!(spans.iter().all(|span| span.start <= span.end && span.end as usize <= bytes.len()));
        let mut request = Self { bytes, spans, skipped: 0, command: None };
        request.look_up();
        request
    }

    /// The same for a caller that has found its row.
    pub(in crate::resp) fn of_row(row: &'static Command, bytes: Bytes, spans: Spans) -> Self {
        Self { bytes, spans, skipped: 0, command: Some(row) }
    }

    /// The request with these arguments.
    pub(in crate::resp) fn of_arguments(arguments: &[Bytes]) -> Self {
        let spans = arguments.iter().scan(0, |end, argument| {
            let start = *end;
            *end += argument.len() as u32;
            Some(Span { start, end: *end })
        });
        Self::new(arguments.concat().into(), spans.collect())
    }

    #[inline]
    fn look_up(&mut self) {
        let select = |row: &'static Command| {
            if row.subcommands.is_empty() { row } else { row.select(self.argument(1)) }
        };
        self.command = table::get(self.argument(0)).map(select);
    }

    /// The row of its subcommand if it has a known one, or else that of its name.
    pub(in crate::resp) fn command(&self) -> Option<&'static Command> {
        self.command
    }

    /// Whether its row has any of `flags`.
    pub(in crate::resp) fn has(&self, flags: Flags) -> bool {
        self.command.is_some_and(|row| row.has(flags))
    }

    /// The name of its subcommand in capitals; empty without a known one.
    pub(in crate::resp) fn subcommand(&self) -> &'static str {
        self.command.map_or("", |row| row.subcommand)
    }

    /// How many arguments there are, the command's name included.
    #[must_use]
    pub fn len(&self) -> usize {
        self.spans.len() - self.skipped
    }

    /// Whether there is not even a name. The parser yields no such request.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The argument at `index`; 0 is the command's name. Empty past the end.
    #[must_use]
    pub fn argument(&self, index: usize) -> &[u8] {
        self.spans
            .get(self.skipped + index)
            .map_or(&[], |span| &self.bytes[span.start as usize..span.end as usize])
    }

    /// The argument at `index`, sharing the request's buffer. Empty past the end.
    #[must_use]
    pub fn shared(&self, index: usize) -> Bytes {
        let span = self.spans.get(self.skipped + index);
        span.map_or_else(Bytes::new, |span| self.bytes.slice(span.start as usize..span.end as usize))
    }

    /// The arguments in order, the name first.
    pub fn arguments(&self) -> impl ExactSizeIterator<Item = &[u8]> {
        (0..self.len()).map(|index| self.argument(index))
    }

    /// The arguments in order, sharing the request's buffer.
    pub(in crate::resp) fn to_vec(&self) -> Vec<Bytes> {
        (0..self.len()).map(|index| self.shared(index)).collect()
    }

    /// The request, to be kept for a while: a short one no longer shares the buffer that it was read into.
    pub(in crate::resp) fn detached(self) -> Self {
        let is_short = self.bytes.len() < limits::RESP_SHARED_BYTES;
        let bytes = if is_short { Bytes::copy_from_slice(&self.bytes) } else { self.bytes };
        Self { bytes, ..self }
    }

    /// Memory it takes, as far as it shares none.
    pub(in crate::resp) fn held_bytes(&self) -> usize {
        let spilled = if self.spans.spilled() { self.spans.capacity() * size_of::<Span>() } else { 0 };
        size_of::<Self>() + self.bytes.len() + spilled
    }

    /// Forgets the first `count` arguments, so that the next one is the command's name.
    pub(in crate::resp) fn skip(&mut self, count: usize) {
        self.skipped = (self.skipped + count).min(self.spans.len());
        self.look_up();
    }
}

/// Two requests are the same when their arguments are, however they were sent.
impl PartialEq for Request {
    fn eq(&self, other: &Self) -> bool {
        self.arguments().eq(other.arguments())
    }
}

impl Eq for Request {}
