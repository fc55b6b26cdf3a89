//! Pure: the packed form of plain reads and writes, of rounds of edits, and of their answers.
//!
//! A batch is a sequence of [`Op`]s, and its reply has one [`Answer`] for each, in order. Numbers are little-endian, and 0 stands
//! for an absent tag or expiry. An owner answers [`Answer::Apart`] wherever it has more to say than an answer holds.
//!
//! ```text
//! op      length:u32 kind:u8 vnode:u16 fence:u64 key_length:u32 key body
//! answer  length:u32 kind:u8 body
//! ```
//!
//! An owner answers `Apart` to a kind that it does not know. So a later protocol can add kinds.
//!
//! A batch has one deadline. Writes acknowledged at ONE gather for up to 1 ms, and so do the edits of a single-slot database for
//! an owner that their round does not need. A write tells whether its level is above ONE. Each operation carries a hash of its
//! fence; if that differs, the answer is `Apart`. So it is for a touch whose value the owner lacks.
//!
//! Protocol 3 has no query, delete or touch, so these travel apart. Where a proxy refuses frames, reads travel one by one.

mod answer;
mod change;
mod compact;
mod edits;
mod op;
mod packed;
mod rounds;

pub use answer::{Answer, Answers, AnswersMut, Held, Verdict};
pub use change::{Change, Touch};
pub use edits::{Edits, EditsMut};
pub(crate) use op::OpsMut;
pub use op::{Action, Guess, Op, Ops, Phase};
pub use packed::{Packed, Source};
pub use rounds::{Packet, RoundMessage, Rounds};

use shoal_membership::{ClusterView, hooks::mutant};
use shoal_proto::types::{Tag, UnixMillis, Vnode};

/// One number for the [stamp](ClusterView::stamp) of a vnode. Nodes with the same number believe the same of its owners.
#[must_use]
#[inline]
pub fn fence(view: &ClusterView, vnode: Vnode) -> u64 {
    let Some(record) = view.record() else { return 0 };
    // Both nodes compute it for every operation. Each step is a bijection, so one number that differs always shows.
    let mix = |hash: u64, number: u64| (hash ^ number).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(31);
    let of_ring = mix(mix(0, record.epoch()), record.phase().number().into());
    let of = |holders: &[u16]| holders.iter().map(|owner| view.member(*owner).generation).fold(of_ring, mix);
    match () {
        () if mutant::active("fence_without_generations") => of_ring,
        () if view.is_changing(vnode) => of(&view.holders(vnode)),
        () => of(view.owners(vnode)),
    }
}

/// The bytes that are still to be read. Every method returns `None` where they are malformed.
struct Unread<'a>(&'a [u8]);

impl<'a> Unread<'a> {
    #[inline]
    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (first, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(*first)
    }

    #[inline]
    fn byte(&mut self) -> Option<u8> {
        self.array().map(u8::from_le_bytes)
    }

    #[inline]
    fn number(&mut self) -> Option<u64> {
        self.array().map(u64::from_le_bytes)
    }

    #[inline]
    fn tag(&mut self) -> Option<Option<Tag>> {
        self.number().map(Tag::from_bits)
    }

    #[inline]
    fn expiry(&mut self) -> Option<Option<UnixMillis>> {
        let at = self.number().map(UnixMillis).filter(|at| *at <= UnixMillis::MAX)?;
        Some((at.0 != 0).then_some(at))
    }

    /// Bytes behind their length.
    #[inline]
    fn counted(&mut self) -> Option<&'a [u8]> {
        let len = self.array().map(u32::from_le_bytes)?;
        self.0.split_off(..len as usize)
    }
}

/// An expiry at the epoch is as past as one a millisecond later, and 0 means none.
fn expiry_bytes(expires_at: Option<UnixMillis>) -> [u8; 8] {
    expires_at.map_or(0, |at| at.0.max(1)).to_le_bytes()
}

fn tag_bytes(tag: Option<Tag>) -> [u8; 8] {
    tag.map_or(0, Tag::to_bits).to_le_bytes()
}

/// Appends what `write` appends, behind its length.
#[inline]
fn counted(bytes: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>)) {
    bytes.extend_from_slice(&[0; 4]);
    let start = bytes.len();
    write(bytes);
    let len = (bytes.len() - start) as u32;
    bytes[start - 4..start].copy_from_slice(&len.to_le_bytes());
}

#[cfg(test)]
mod tests;
