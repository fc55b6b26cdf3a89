//! Pure: the short header of a small string. It saves what follows from the entry's surroundings.
//!
//! ```text
//! flags and padding 1 | use 1 | list 6 | tag and key length 8 | expiry 6 and wheel 6, if it expires
//! ```
//!
//! The vnode follows from the key. The value ends with the slot, but for the padding. The tag counts from the shard's first tag, in
//! 58 bits that span two years. Any entry that these rules do not describe has the long header.

use super::{EXPIRY, Fields, GUARDED_VALUE, Kind, LINKS, MILLIS, QUORUM, SHORT, TAG_AT, USE_AT, number};
use crate::{body::Form, class};
use shoal_membership::ring;
use shoal_proto::types::{Tag, UnixMillis, Version, Vnode, WriterId};

pub(super) const FIXED: usize = 16;
/// The padding takes the place of the flags that only long headers have.
const PADDING_SHIFT: u32 = 2;
const MAX_PADDING: u8 = 7;
const KEY_BITS: u32 = 6;
/// Tags from a rebuild or a snapshot may be older than the shard. The first tag lies so far back: 200 days.
const PAST_MILLIS: u64 = 1 << 34;

/// What the short headers of a shard leave out.
#[derive(Clone, Copy)]
pub(crate) struct Basis {
    first_tag: u64,
    vnodes: u16,
}

impl Basis {
    pub(crate) fn new(vnodes: u16) -> Self {
        Self { first_tag: 0, vnodes }
    }

    /// Covers the tags around `now`. Call it only while the shard is empty.
    pub(crate) fn begin_at(&mut self, now: UnixMillis) {
        self.first_tag = Tag::first_tick(UnixMillis(now.0.saturating_sub(PAST_MILLIS))) << WriterId::BITS;
    }

    #[inline]
    pub(crate) fn covers(self, tag: Tag) -> bool {
        tag.to_bits().wrapping_sub(self.first_tag).leading_zeros() >= KEY_BITS
    }

    pub(crate) fn vnode_of(self, key: &[u8]) -> Vnode {
        ring::vnode_of(key, self.vnodes)
    }
}

/// The bytes of the entry with a short header, if that can describe its version, form and lengths.
#[inline]
pub(crate) fn len(version: &Version, form: Form, key_len: usize, value_len: usize) -> Option<usize> {
    let is_plain =
        form == Form::String && !version.dead && version.touch == 0 && version.touched_at.is_none();
    let len = header_len(version.expires_at.is_some()) + key_len + value_len;
    (is_plain && key_len < 1 << KEY_BITS && class::FINEST.contains(&len)).then_some(len)
}

/// Writes the header of an entry that is in no list yet; returns its length.
#[inline]
pub(crate) fn write(slot: &mut [u8], fields: &Fields, basis: Basis) -> usize {
    debug_assert_eq!(fields.kind, Kind::Value);
    let header_len = header_len(fields.expires_at.is_some());
    let padding = (slot.len() - header_len - fields.key_len - fields.value_len) as u8;
    slot[0] = if fields.is_guarded { GUARDED_VALUE } else { 0 } | padding << PADDING_SHIFT;
    slot[USE_AT] = SHORT | if fields.is_quorum { QUORUM } else { 0 };
    let word = fields.tag.to_bits().wrapping_sub(basis.first_tag) << KEY_BITS | fields.key_len as u64;
    slot[TAG_AT..FIXED].copy_from_slice(&word.to_le_bytes());
    if let Some(expires_at) = fields.expires_at {
        slot[0] |= EXPIRY;
        slot[FIXED..FIXED + MILLIS].copy_from_slice(&expires_at.0.to_le_bytes()[..MILLIS]);
    }
    header_len
}

#[inline]
pub(super) fn tag_bits(slot: &[u8], basis: Basis) -> u64 {
    (number::<8>(slot, TAG_AT) >> KEY_BITS).wrapping_add(basis.first_tag)
}

#[inline]
pub(super) fn key_len(slot: &[u8]) -> usize {
    usize::from(slot[TAG_AT]) % (1 << KEY_BITS)
}

#[inline]
pub(super) fn value_len(slot: &[u8]) -> usize {
    let padding = usize::from(slot[0] >> PADDING_SHIFT & MAX_PADDING);
    slot.len() - padding - header_len(slot[0] & EXPIRY != 0) - key_len(slot)
}

#[inline]
pub(super) fn header_len(expires: bool) -> usize {
    FIXED + if expires { MILLIS + LINKS } else { 0 }
}
