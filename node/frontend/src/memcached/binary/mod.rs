//! The binary protocol: packets in place of lines, and a status in place of words.
//!
//! ```text
//! bytes -> packet -> request -> coordinator -> request (tells) -> packet -> bytes
//! ```

mod dialogue;
mod packet;
mod request;

#[cfg(any(test, fuzzing))]
pub(super) use packet::{Broken, Packet};
pub(super) use packet::{Head, MAGIC, Parser};
#[cfg(any(test, fuzzing))]
pub(super) use request::prepare;
