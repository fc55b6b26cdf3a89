//! Pure: a message as parts that need no IP fragments, and the parts as a message again.
//!
//! ```text
//! a message with some of the entries and a piece of the rest | sender (24) | serial (2) | index (1) | count (1) | 0xff
//! ```
//!
//! The entries of a part are of use without the other parts, so a lost datagram costs only its own heartbeats.

use super::message::{FRAME_BYTES, Kind, Message, NO_DELTA, take};
use std::{
    collections::{BTreeMap, VecDeque},
    net::SocketAddr,
    time::Duration,
};

/// The most bytes of a part. With its seal and the headers of UDP and IPv6 it has 1,400.
pub(super) const PART_BYTES: usize = 1_400 - 48 - 68;
const TRAILER_BYTES: usize = 29;
/// No message of chitchat ends with this byte.
const MARK: u8 = 0xff;
/// Messages whose parts are awaited at once.
const MAX_PENDING: usize = 64;

/// What every part says of the process that sent it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Sender {
    /// The id of its cluster; zero while it knows none.
    pub(super) cluster_id: u64,
    /// The number of its start.
    pub(super) number: u64,
    /// How long it has run.
    pub(super) age: Duration,
}

/// Where a datagram came from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Origin {
    /// The address that its sender advertises.
    pub(super) address: SocketAddr,
    /// The address that the network names.
    pub(super) source: SocketAddr,
}

/// The parts of one message, as far as they have come.
#[derive(Debug)]
pub(super) struct Arrival {
    pub(super) origin: Origin,
    pub(super) sender: Sender,
    serial: u16,
    count: u8,
    parts: BTreeMap<u8, Vec<u8>>,
    began: Duration,
}

/// Why a datagram is dropped.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum BadPart {
    #[error("its sender runs 0.1.2 or older, which is too old: upgrade every node to 0.1.3 first")]
    NoTrailer,
    #[error("malformed part")]
    Malformed,
}

/// Collects parts.
#[derive(Debug)]
pub(super) struct Assembly {
    /// How long the other parts are awaited after the first.
    patience: Duration,
    /// The oldest first.
    pending: VecDeque<Arrival>,
}

/// `message` as one part, however long.
pub(super) fn whole(message: &Message, sender: Sender) -> Vec<u8> {
    with_trailer(message.encode(), sender, 0, [0, 1])
}

/// `message` as parts of at most [`PART_BYTES`]. `serial` tells it from the sender's other recent messages.
pub(super) fn split(message: &Message, sender: Sender, serial: u16) -> Vec<Vec<u8>> {
    let cover = cover();
    let (mut entries, mut rest) = (&message.entries[..], message.rest);
    let mut parts = Vec::new();
    while parts.is_empty() || !entries.is_empty() || !rest.is_empty() {
        let full = PART_BYTES - TRAILER_BYTES - cover.len() - FRAME_BYTES;
        let (piece, later) = rest.split_at(rest.len().min(full));
        let mut room = full - piece.len();
        let fitting = entries.iter().map_while(|it| room.checked_sub(it.bytes()).map(|left| room = left));
        // The roster admits no name that is too long for a part.
        let (these, others) = entries.split_at(fitting.count());
        let part = Message { kind: message.kind, entries: these.to_vec(), rest: piece }.encode();
        parts.push(if parts.is_empty() { part } else { [&cover[..], &part].concat() });
        (entries, rest) = (others, later);
    }
    // A digest and a delta have at most 64 KiB each, which is about a hundred parts.
    let count = parts.len() as u8;
    (0..count).zip(parts).map(|(index, part)| with_trailer(part, sender, serial, [index, count])).collect()
}

/// The empty ACK that each later part begins with. Release 0.1.3 drops a part without it.
fn cover() -> Vec<u8> {
    Message { kind: Kind::Ack, entries: Vec::new(), rest: NO_DELTA }.encode()
}

fn with_trailer(mut part: Vec<u8>, sender: Sender, serial: u16, [index, count]: [u8; 2]) -> Vec<u8> {
    for number in [sender.cluster_id, sender.number, sender.age.as_micros() as u64] {
        part.extend_from_slice(&number.to_le_bytes());
    }
    part.extend_from_slice(&serial.to_le_bytes());
    part.extend_from_slice(&[index, count, MARK]);
    part
}

impl Arrival {
    /// What one datagram with a trailer brings.
    fn of(origin: Origin, mut payload: Vec<u8>, began: Duration) -> Option<Self> {
        let trailer = payload.split_off(payload.len().checked_sub(TRAILER_BYTES)?);
        let trailer = &mut &trailer[..];
        let mut next = || take(trailer).map(u64::from_le_bytes);
        let sender = Sender { cluster_id: next()?, number: next()?, age: Duration::from_micros(next()?) };
        let (serial, [index, count]) = (u16::from_le_bytes(take(trailer)?), take(trailer)?);
        if index >= count || (count > 1 && payload.len() > PART_BYTES) {
            return None;
        }
        let part = if index == 0 { payload } else { payload.strip_prefix(&cover()[..])?.to_vec() };
        Some(Self { origin, sender, serial, count, parts: [(index, part)].into(), began })
    }

    pub(super) fn is_whole(&self) -> bool {
        self.parts.len() == usize::from(self.count)
    }

    /// The message, with its rest put together in `rest`. Unless it [is whole](Self::is_whole), that has holes.
    pub(super) fn message<'a>(&'a self, rest: &'a mut Vec<u8>) -> Option<Message<'a>> {
        let (mut kind, mut entries) = (None, Vec::new());
        for part in self.parts.values() {
            let part = Message::decode(part)?;
            kind = Some(part.kind);
            entries.extend(part.entries);
            rest.extend_from_slice(part.rest);
        }
        Some(Message { kind: kind?, entries, rest })
    }
}

impl Assembly {
    pub(super) fn new(patience: Duration) -> Self {
        Self { patience, pending: VecDeque::new() }
    }

    /// Takes the payload of a datagram.
    pub(super) fn add(&mut self, origin: Origin, payload: Vec<u8>, now: Duration) -> Result<(), BadPart> {
        if payload.last() != Some(&MARK) {
            return Err(BadPart::NoTrailer);
        }
        let new = Arrival::of(origin, payload, now).ok_or(BadPart::Malformed)?;
        let key = |it: &Arrival| (it.origin, it.sender, it.serial, it.count);
        match self.pending.iter_mut().find(|pending| key(pending) == key(&new)) {
            Some(pending) => pending.parts.extend(new.parts),
            None => self.pending.push_back(new),
        }
        Ok(())
    }

    /// The next message that is whole, or whose other parts are awaited no longer.
    pub(super) fn next(&mut self, now: Duration) -> Option<Arrival> {
        let is_full = self.pending.len() > MAX_PENDING;
        let is_due = |it: &Arrival| is_full || it.is_whole() || now - it.began >= self.patience;
        self.pending.remove(self.pending.iter().position(is_due)?)
    }
}
