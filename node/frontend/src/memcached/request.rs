//! What a frame comes to: commands for the coordinator and how their answers are told, or words at once.

use super::{
    classic, meta,
    parser::{Data, Frame},
    reads::Reads,
    writes::Store,
};
use crate::{
    Command, Denial, Dispatcher, Reply,
    error_map::{memcached_error, memcached_status},
};
use bytes::{Bytes, BytesMut};
use shoal_node_base::{metrics::Ending, quota::Exceeded};
use shoal_node_coordinator::{CoordinatorError, Expiry};
use shoal_proto::types::{Key, UnixMillis};
use std::time::Duration;

/// The longest key of memcached. Other frontends take longer ones.
pub(super) const MAX_KEY_BYTES: usize = 250;
/// Beyond it an expiry is an instant and no longer a time from now.
const MONTH: u64 = 60 * 60 * 24 * 30;

/// What came of a command.
pub(super) type CommandResult = Result<Reply, Fault>;

/// What to do about a frame.
pub(super) enum Prepared {
    /// Run this, and tell what came of it.
    Run(Command, Tell),
    /// Read these, some at a time.
    Read(Reads),
    /// Delete the old value, since the new one is too large.
    Drop(Command),
    /// Drop all keys, at once or later.
    Flush(Expiry),
    /// Say this.
    Say(Bytes),
    /// Tell the node's counters, of this kind.
    Statistics(Option<Bytes>),
    /// Close the connection.
    Quit,
}

/// How answers are told.
pub(super) enum Tell {
    Classic(classic::Tell),
    Meta(meta::Tell),
}

/// Why a request is not carried out.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum Fault {
    /// There is no such command.
    #[error("unknown command")]
    Unknown,
    /// It breaks a rule of the protocol.
    #[error("{0}")]
    Client(&'static str),
    /// What follows it cannot be understood any more.
    #[error("{0}")]
    Broken(String),
    /// It asks for what nodes do not keep or do.
    #[error("{0}")]
    Unsupported(&'static str),
    /// The value is no counter.
    #[error("cannot increment or decrement non-numeric value")]
    NotNumeric,
    /// No value may be so large.
    #[error("object too large for cache")]
    TooLarge,
    /// The client has not shown who it is.
    #[error("{0}")]
    Unproven(&'static str),
    /// The client may not do this.
    #[error("{0}")]
    Refused(Denial),
    /// The coordinator could not do it. The text names the missing owners, if any.
    #[error("{0}{1}")]
    Failed(CoordinatorError, String),
}

impl From<CoordinatorError> for Fault {
    fn from(error: CoordinatorError) -> Self {
        Self::Failed(error, String::new())
    }
}

impl Fault {
    /// An error, with the missing owners of `key`.
    pub(super) fn naming(dispatcher: &Dispatcher, error: CoordinatorError, key: Option<&Key>) -> Self {
        let missing = dispatcher.missing(&error, key);
        Self::Failed(error, missing)
    }

    /// As the text protocol tells it.
    pub(super) fn line(&self) -> String {
        match self {
            Self::Unknown => "ERROR".into(),
            Self::Refused(Denial::Quota(_)) => format!("SERVER_ERROR {self}"),
            Self::Client(_) | Self::Broken(_) | Self::Unproven(_) | Self::Refused(_) | Self::NotNumeric => {
                format!("CLIENT_ERROR {self}")
            }
            Self::Unsupported(_) | Self::TooLarge => format!("SERVER_ERROR {self}"),
            Self::Failed(error, missing) => memcached_error(error) + missing,
        }
    }

    /// As the binary protocol tells it.
    pub(super) fn status(&self) -> u16 {
        match self {
            Self::TooLarge => 0x03,
            Self::Client(_) | Self::Broken(_) => 0x04,
            Self::NotNumeric => 0x06,
            Self::Refused(Denial::Quota(Exceeded::Memory { .. })) => 0x82,
            Self::Refused(Denial::Quota(Exceeded::Requests { .. })) => 0x85,
            Self::Unproven(_) | Self::Refused(_) => 0x20,
            Self::Unknown => 0x81,
            Self::Unsupported(_) => 0x83,
            Self::Failed(error, _) => memcached_status(error),
        }
    }

    /// How the connection ends, if it does.
    pub(super) fn ending(&self) -> Option<Ending> {
        match self {
            Self::Broken(_) => Some(Ending::Protocol),
            Self::Unproven(_) => Some(Ending::Unproven),
            _ => None,
        }
    }
}

/// Turns a frame into what is to be done about it.
pub(super) fn prepare(frame: &Frame) -> Result<Prepared, Fault> {
    let mut words = frame.words();
    let name = words.next().ok_or(Fault::Unknown)?;
    if frame.data == Data::Unsaid {
        return Err(Fault::Client("bad command line format"));
    }
    let arguments: Vec<Bytes> = words.collect();
    match &name[..] {
        b"mg" | b"ms" | b"md" | b"mn" | b"me" | b"ma" => meta::prepare(&name, &arguments, &frame.data),
        _ => classic::prepare(&name, &arguments, frame),
    }
}

impl Prepared {
    pub(super) fn store(store: Store, tell: Tell) -> Self {
        match store {
            Store::Run(command) => Self::Run(command, tell),
            Store::Drop(command) => Self::Drop(command),
        }
    }
}

impl Tell {
    /// Writes what came of the command.
    pub(super) fn write(self, reply: &Reply, output: &mut BytesMut) -> Result<(), Fault> {
        match self {
            Self::Classic(tell) => tell.write(reply, output),
            Self::Meta(tell) => tell.write(reply, output),
        }
    }
}

/// A line that says `text`.
pub(super) fn line(text: &str) -> Bytes {
    format!("{text}\r\n").into()
}

pub(super) fn key(word: &Bytes) -> Result<Key, Fault> {
    let is_allowed = word.len() <= MAX_KEY_BYTES && !word.iter().any(u8::is_ascii_control);
    let key = is_allowed.then(|| Key::new(word.clone()).ok()).flatten();
    key.ok_or(Fault::Client("a key has at most 250 bytes and no control characters"))
}

pub(super) fn number<N: std::str::FromStr>(word: &[u8]) -> Result<N, Fault> {
    let number = std::str::from_utf8(word).ok().and_then(|text| text.parse().ok());
    number.ok_or(Fault::Client("bad command line format"))
}

/// When a value with this `exptime` expires: never, some seconds from now, or at an instant.
pub(super) fn expiry(word: &[u8]) -> Result<Expiry, Fault> {
    number(word).map(expiry_of)
}

pub(super) fn expiry_of(seconds: i64) -> Expiry {
    match u64::try_from(seconds) {
        Ok(0) => Expiry::Never,
        Ok(seconds) if seconds <= MONTH => Expiry::After(Duration::from_secs(seconds)),
        Ok(instant) => Expiry::At(UnixMillis(instant.saturating_mul(1_000))),
        // In the past: it expires at once.
        Err(_) => Expiry::At(UnixMillis(1)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_expiry_is_never_from_now_or_an_instant() {
        for (word, expected) in [
            ("0", Ok(Expiry::Never)),
            ("60", Ok(Expiry::After(Duration::from_secs(60)))),
            ("2592000", Ok(Expiry::After(Duration::from_secs(MONTH)))),
            ("1900000000", Ok(Expiry::At(UnixMillis(1_900_000_000_000)))),
            ("-1", Ok(Expiry::At(UnixMillis(1)))),
            ("soon", Err(Fault::Client("bad command line format"))),
        ] {
            assert_eq!(expiry(word.as_bytes()), expected, "{word}");
        }
    }
}
