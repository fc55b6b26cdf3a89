//! Pure: chitchat's messages, read as far as their digests.
//!
//! ```text
//! magic (2) | version (1) | kind (1) | count (2) | entries | rest
//! ```
//!
//! Chitchat keeps the fields of a digest to itself, so they are read from its bytes. Only a SYN and a SYN-ACK have a digest. The rest
//! is the cluster's name in a SYN, and a delta otherwise.

use std::net::{IpAddr, SocketAddr};

/// Chitchat's magic number and the version of its format.
const HEAD: [u8; 3] = [0x53, 0xb0, 0];
/// A delta that tells nothing.
pub(super) const NO_DELTA: &[u8] = &[0];
/// What a message takes besides its entries and its rest.
pub(super) const FRAME_BYTES: usize = HEAD.len() + 3;

/// The steps of an exchange.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Syn = 0,
    SynAck = 1,
    Ack = 2,
}

/// One start of a node, beside its name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Start {
    /// Later starts have larger numbers, unless a state file was lost or copied.
    pub(super) number: u64,
    /// Where it gossips.
    pub(super) address: SocketAddr,
}

/// What a digest says of one start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Entry<'a> {
    pub(super) name: &'a str,
    pub(super) start: Start,
    /// Zero if the sender does not vouch that it lives.
    pub(super) heartbeat: u64,
    /// Up to which version deleted keys are forgotten.
    pub(super) collected: u64,
    /// Up to which version the sender has its keys.
    pub(super) version: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Message<'a> {
    pub(super) kind: Kind,
    pub(super) entries: Vec<Entry<'a>>,
    pub(super) rest: &'a [u8],
}

impl<'a> Entry<'a> {
    /// Names a start, without vouching for it or asking for its keys.
    pub(super) fn mention(name: &'a str, start: Start) -> Self {
        Self { name, start, heartbeat: 0, collected: 0, version: u64::MAX }
    }

    /// The bytes that it takes in a digest.
    pub(super) fn bytes(&self) -> usize {
        self.name.len() + if self.start.address.is_ipv4() { 41 } else { 53 }
    }

    fn decode(bytes: &mut &'a [u8]) -> Option<Self> {
        let len = u16::from_le_bytes(take(bytes)?);
        let name = str::from_utf8(bytes.split_off(..usize::from(len))?).ok()?;
        let number = u64::from_le_bytes(take(bytes)?);
        let ip = match take(bytes)? {
            [4] => IpAddr::from(take::<4>(bytes)?),
            [6] => IpAddr::from(take::<16>(bytes)?),
            _ => return None,
        };
        let start = Start { number, address: SocketAddr::new(ip, u16::from_le_bytes(take(bytes)?)) };
        let mut next = || take(bytes).map(u64::from_le_bytes);
        Some(Self { name, start, heartbeat: next()?, collected: next()?, version: next()? })
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&(self.name.len() as u16).to_le_bytes());
        out.extend_from_slice(self.name.as_bytes());
        out.extend_from_slice(&self.start.number.to_le_bytes());
        write_ip(out, self.start.address.ip());
        out.extend_from_slice(&self.start.address.port().to_le_bytes());
        for number in [self.heartbeat, self.collected, self.version] {
            out.extend_from_slice(&number.to_le_bytes());
        }
    }
}

/// Appends the family of an address, and its octets.
pub(super) fn write_ip(out: &mut Vec<u8>, ip: IpAddr) {
    match ip {
        IpAddr::V4(ip) => {
            out.push(4);
            out.extend_from_slice(&ip.octets());
        }
        IpAddr::V6(ip) => {
            out.push(6);
            out.extend_from_slice(&ip.octets());
        }
    }
}

impl<'a> Message<'a> {
    pub(super) fn decode(bytes: &'a [u8]) -> Option<Self> {
        let mut rest = bytes.strip_prefix(&HEAD)?;
        let kind = match take(&mut rest)? {
            [0] => Kind::Syn,
            [1] => Kind::SynAck,
            [2] => Kind::Ack,
            _ => return None,
        };
        let count = if kind == Kind::Ack { 0 } else { u16::from_le_bytes(take(&mut rest)?) };
        let entries = (0..count).map(|_| Entry::decode(&mut rest)).collect::<Option<_>>()?;
        Some(Self { kind, entries, rest })
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.bytes());
        out.extend_from_slice(&HEAD);
        out.push(self.kind as u8);
        if self.kind != Kind::Ack {
            out.extend_from_slice(&(self.entries.len() as u16).to_le_bytes());
            self.entries.iter().for_each(|entry| entry.encode(&mut out));
        }
        out.extend_from_slice(self.rest);
        out
    }

    /// The most bytes that it takes.
    pub(super) fn bytes(&self) -> usize {
        FRAME_BYTES + self.entries.iter().map(Entry::bytes).sum::<usize>() + self.rest.len()
    }
}

/// The rest of a SYN in the cluster of this name.
pub(super) fn rest_of_syn(cluster: &str) -> Vec<u8> {
    [&(cluster.len() as u16).to_le_bytes(), cluster.as_bytes()].concat()
}

/// The next `N` bytes.
pub(super) fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    let (first, rest) = bytes.split_first_chunk()?;
    *bytes = rest;
    Some(*first)
}
