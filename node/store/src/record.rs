//! Pure: how an entry is laid out in bytes: a header, the key, the value. Most small strings have a [`short`] header.
//! This is the long one:
//!
//! ```text
//! flags 1 | use 1 | list 6 | tag 8 | vnode and form 2 | key and value length 4
//!         | next piece 3, if cut | expiry 6, if any | wheel 6, if a value that expires | since 6, if a tombstone
//!         | hash 8, if an eviction record | touch 2 and its tag 8, if any
//! ```
//!
//! An eviction record is a tombstone with a hash in place of its key. A flag in the byte of use marks it, since only
//! values count uses.
//!
//! A held lock is marked in the highest bit of its expiry, and a value that a quorum has written in its byte of use.
//!
//! Pieces behind the first begin with 7 bytes: [`TAIL`], where the piece before lies, where the next one.

pub(super) mod short;

use super::{
    arena::Loc,
    body::Form,
    limits,
    order::{GUARDED, STUBS, TOMBSTONES},
};
use shoal_proto::types::{Tag, UnixMillis, Version, Vnode};
use short::Basis;

/// Beyond the byte of flags: an eviction record.
const EVICTION_RECORD: u16 = 1 << 8;
/// In the byte of use of a tombstone: it is an eviction record.
const EVICTION_RECORD_USE: u8 = 1;
/// There, too: it stands in the list of guarded tombstones.
const GUARDED_USE: u8 = 2;

/// No header begins so, since only values have [`GUARDED_VALUE`].
pub(super) const TAIL: u8 = u8::MAX;

const GUARDED_VALUE: u8 = 1;
const TOMBSTONE: u8 = 4;
const EXPIRY: u8 = 2;
const CUT: u8 = 8;
const TOUCH: u8 = 16;
const LIST_SHIFT: u32 = 5;
/// In the byte of use: the header is short.
const SHORT: u8 = 0x80;
/// There, too: the value was last changed through a quorum.
const QUORUM: u8 = 0x40;
/// The bits that are left there to count use.
pub(super) const USES: u8 = QUORUM - 1;

const USE_AT: usize = 1;
pub(super) const LIST_AT: usize = 2;
const TAG_AT: usize = 8;
const VNODE_AT: usize = 16;
/// The form takes the bits above those of the vnode.
const FORM_SHIFT: u32 = 14;
const _: () = assert!(shoal_proto::types::MAX_VNODES <= 1 << FORM_SHIFT);
const LENGTHS_AT: usize = 18;
/// The key's length takes the bits above those of the value's. Longer values lie on the shelf.
const VALUE_BITS: u32 = 15;
const _: () = assert!(shoal_proto::types::MAX_KEY_BYTES < 1 << (u32::BITS - VALUE_BITS));
const _: () = assert!(shoal_pages::PAGE + limits::SMALL_COLLECTION_BYTES < 1 << VALUE_BITS);
/// No key is so long. Added to the key's length, it is the third bit of the form, which cold strings have.
const COLD: usize = (1 << (u32::BITS - VALUE_BITS)) - limits::COLD_KEY_BYTES;
const _: () = assert!(shoal_proto::types::MAX_KEY_BYTES < COLD);
const FIXED: usize = 22;
const MILLIS: usize = 6;
/// In the expiry of a value: it is a held lock.
const LOCK: u64 = 1 << (8 * MILLIS - 1);
const _: () = assert!(UnixMillis::MAX.0 < LOCK);
const HASH: usize = 8;
const TOUCH_LEN: usize = 2 + 8;
pub(super) const LINKS: usize = 2 * Loc::BYTES;

pub(super) const TAIL_PREV_AT: usize = 1;
pub(super) const TAIL_NEXT_AT: usize = 4;

/// The fields of a header, without the links.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Fields {
    pub(super) vnode: Vnode,
    pub(super) tag: Tag,
    pub(super) touch: u16,
    pub(super) expires_at: Option<UnixMillis>,
    /// The tag of the last change of expiry.
    pub(super) touched_at: Option<Tag>,
    /// Whether it is a value, a tombstone or an eviction record.
    pub(super) kind: Kind,
    /// Its tombstone or eviction record must stay until it is settled.
    pub(super) is_guarded: bool,
    /// See [`Entry::quorum_mark`](shoal_proto::types::Entry::quorum_mark). Only a value keeps it.
    pub(super) is_quorum: bool,
    pub(super) key_len: usize,
    pub(super) value_len: usize,
}

/// The kind of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Value,
    /// The trace of a deletion or of an expired value.
    Tombstone {
        since: UnixMillis,
    },
    /// The trace of an evicted value. It has no key.
    EvictionRecord {
        hash: u64,
    },
}

impl Fields {
    /// The fields of an entry of this vnode.
    #[inline]
    pub(super) fn read(bytes: &[u8], vnode: Vnode, basis: Basis) -> Self {
        let Version { tag, touch, expires_at, touched_at, .. } = rank(bytes, basis);
        let kind = match (is_value(bytes), is_eviction_record(bytes)) {
            (true, _) => Kind::Value,
            (false, false) => Kind::Tombstone { since: UnixMillis(number::<MILLIS>(bytes, kind_at(bytes))) },
            (false, true) => Kind::EvictionRecord { hash: eviction_record_hash(bytes) },
        };
        let (key_len, value_len) = (key_len(bytes), value_len(bytes));
        Self {
            vnode,
            tag,
            touch,
            expires_at,
            touched_at,
            kind,
            is_guarded: is_guarded(bytes),
            is_quorum: is_quorum(bytes),
            key_len,
            value_len,
        }
    }

    /// The version, but for the hash of the value: that is computed when it is needed, and a local read or write does without.
    #[inline]
    pub(super) fn rank(&self) -> Version {
        Version {
            tag: self.tag,
            touch: self.touch,
            expires_at: self.expires_at,
            touched_at: self.touched_at,
            dead: matches!(self.kind, Kind::Tombstone { .. }),
            value_hash: 0,
        }
    }

    fn flags(&self, cut: bool) -> u16 {
        let flag = |present: bool, flag: u8| u16::from(if present { flag } else { 0 });
        flag(self.is_guarded && self.kind == Kind::Value, GUARDED_VALUE)
            | flag(self.kind != Kind::Value, TOMBSTONE)
            | flag(self.expires_at.is_some(), EXPIRY)
            | flag(cut, CUT)
            | flag(self.touch != 0 || self.touched_at.is_some(), TOUCH)
            | if matches!(self.kind, Kind::EvictionRecord { .. }) { EVICTION_RECORD } else { 0 }
    }

    /// Bytes of the long header.
    pub(super) fn header_len(&self, cut: bool) -> usize {
        header_len(self.flags(cut))
    }

    /// Writes a new expiry into the header of a value that has an expiry and a touch count already.
    pub(super) fn write_expiry(&self, bytes: &mut [u8]) {
        let (expiry_at, touch_at) = (expiry_at(bytes), header_len_of(bytes) - TOUCH_LEN);
        bytes[0] = bytes[0] & !GUARDED_VALUE | if self.is_guarded { GUARDED_VALUE } else { 0 };
        bytes[expiry_at..][..MILLIS]
            .copy_from_slice(&self.expires_at.unwrap_or_default().0.to_le_bytes()[..MILLIS]);
        self.write_touch(&mut bytes[touch_at..]);
    }

    fn write_touch(&self, bytes: &mut [u8]) {
        bytes[..2].copy_from_slice(&self.touch.to_le_bytes());
        bytes[2..TOUCH_LEN].copy_from_slice(&self.touched_at.map_or(0, Tag::to_bits).to_le_bytes());
    }

    /// Writes the long header of an entry that is in no list yet; returns its length.
    pub(super) fn write(&self, bytes: &mut [u8], cut: bool, form: Form) -> usize {
        let flags = self.flags(cut);
        bytes[..FIXED].fill(0);
        bytes[0] = flags as u8;
        bytes[USE_AT] = match self.kind {
            Kind::Value if self.is_quorum => QUORUM,
            Kind::EvictionRecord { .. } => EVICTION_RECORD_USE,
            _ => 0,
        };
        bytes[TAG_AT..TAG_AT + 8].copy_from_slice(&self.tag.to_bits().to_le_bytes());
        bytes[VNODE_AT..VNODE_AT + 2]
            .copy_from_slice(&(self.vnode.0 | (form as u16 % 4) << FORM_SHIFT).to_le_bytes());
        let key_len = self.key_len + if form.is_cold() { COLD } else { 0 };
        let lengths = (key_len << VALUE_BITS | self.value_len) as u32;
        bytes[LENGTHS_AT..FIXED].copy_from_slice(&lengths.to_le_bytes());
        let mut at = FIXED;
        if cut {
            Loc::NONE.write(&mut bytes[at..]);
            at += Loc::BYTES;
        }
        if let Some(expires_at) = self.expires_at {
            bytes[at..at + MILLIS].copy_from_slice(&expires_at.0.to_le_bytes()[..MILLIS]);
            at += MILLIS + if self.kind == Kind::Value { LINKS } else { 0 };
        }
        match self.kind {
            Kind::Value => {}
            Kind::Tombstone { since } => {
                bytes[at..at + MILLIS].copy_from_slice(&since.0.to_le_bytes()[..MILLIS]);
                at += MILLIS;
            }
            Kind::EvictionRecord { hash } => {
                bytes[at..at + HASH].copy_from_slice(&hash.to_le_bytes());
                at += HASH;
            }
        }
        if flags & u16::from(TOUCH) != 0 {
            self.write_touch(&mut bytes[at..]);
        }
        header_len(flags)
    }
}

/// The entry's [`Fields::rank`].
#[inline]
pub(super) fn rank(bytes: &[u8], basis: Basis) -> Version {
    let flags = flags(bytes);
    let (touch, touched_at) = if flags & TOUCH == 0 {
        (0, None)
    } else {
        let at = header_len_of(bytes) - TOUCH_LEN;
        (number::<2>(bytes, at) as u16, Tag::from_bits(number::<8>(bytes, at + 2)))
    };
    Version {
        tag: tag(bytes, basis),
        touch,
        expires_at: (flags & EXPIRY != 0).then(|| expiry(bytes)),
        touched_at,
        dead: !is_value(bytes) && !is_eviction_record(bytes),
        value_hash: 0,
    }
}

/// Bytes of an entry in one piece, with a long header and so many of key and value.
pub(super) fn len(version: &Version, payload: usize) -> usize {
    let flag = |present: bool, flag: u8| if present { flag } else { 0 };
    let flags = flag(version.dead, TOMBSTONE)
        | flag(version.expires_at.is_some(), EXPIRY)
        | flag(version.touch != 0 || version.touched_at.is_some(), TOUCH);
    header_len(flags.into()) + payload
}

/// Bytes of the entry with its header, without the headers of further pieces.
#[inline]
pub(super) fn len_of(bytes: &[u8]) -> usize {
    header_len_of(bytes) + key_len(bytes) + value_len(bytes)
}

pub(super) fn is_head(bytes: &[u8]) -> bool {
    bytes[0] != TAIL
}

/// See [`Fields::is_guarded`].
#[inline]
pub(super) fn is_guarded(bytes: &[u8]) -> bool {
    if is_value(bytes) { bytes[0] & GUARDED_VALUE != 0 } else { bytes[USE_AT] & GUARDED_USE != 0 }
}

/// Guards a value. A tombstone changes its list instead.
pub(super) fn guard(bytes: &mut [u8]) {
    bytes[0] |= GUARDED_VALUE;
}

/// See [`Fields::is_quorum`].
#[inline]
pub(super) fn is_quorum(bytes: &[u8]) -> bool {
    bytes[USE_AT] & QUORUM != 0
}

/// Marks a value so.
pub(super) fn mark_quorum(bytes: &mut [u8]) {
    bytes[USE_AT] |= QUORUM;
}

#[inline]
pub(super) fn is_short(bytes: &[u8]) -> bool {
    bytes[USE_AT] & SHORT != 0
}

#[inline]
fn flags(bytes: &[u8]) -> u8 {
    bytes[0] & if is_short(bytes) { EXPIRY } else { u8::MAX }
}

/// Whether its version is an edit or a change of expiry.
#[inline]
pub(super) fn is_touched(bytes: &[u8]) -> bool {
    flags(bytes) & TOUCH != 0
}

/// Whether it is a value.
#[inline]
pub(super) fn is_value(bytes: &[u8]) -> bool {
    flags(bytes) & TOMBSTONE == 0
}

/// Whether it is an eviction record.
#[inline]
pub(super) fn is_eviction_record(bytes: &[u8]) -> bool {
    !is_value(bytes) && bytes[USE_AT] & EVICTION_RECORD_USE != 0
}

/// The hash that an eviction record has in the place of a key.
pub(super) fn eviction_record_hash(bytes: &[u8]) -> u64 {
    number::<HASH>(bytes, kind_at(bytes))
}

/// Where a tombstone has its time, and an eviction record its hash.
fn kind_at(bytes: &[u8]) -> usize {
    expiry_at(bytes) + if bytes[0] & EXPIRY != 0 { MILLIS } else { 0 }
}

/// Whether the entry has more than one piece.
#[inline]
pub(super) fn is_cut(bytes: &[u8]) -> bool {
    flags(bytes) & CUT != 0
}

/// Where the location of the second piece stands, in an entry that is cut.
pub(super) const SECOND_AT: usize = FIXED;

#[inline]
fn expiry_at(bytes: &[u8]) -> usize {
    if is_short(bytes) { short::FIXED } else { FIXED + if is_cut(bytes) { Loc::BYTES } else { 0 } }
}

/// When the value expires; `None` for a tombstone too.
#[inline]
pub(super) fn due(bytes: &[u8]) -> Option<UnixMillis> {
    (flags(bytes) & (EXPIRY | TOMBSTONE) == EXPIRY).then(|| expiry(bytes))
}

#[inline]
fn expiry(bytes: &[u8]) -> UnixMillis {
    UnixMillis(number::<MILLIS>(bytes, expiry_at(bytes)) & !LOCK)
}

/// Whether the value is a held lock.
#[inline]
pub(super) fn is_lock(bytes: &[u8]) -> bool {
    flags(bytes) & (EXPIRY | TOUCH) == EXPIRY | TOUCH && number::<MILLIS>(bytes, expiry_at(bytes)) & LOCK != 0
}

/// Marks an edit that expires as a held lock.
pub(super) fn mark_lock(bytes: &mut [u8]) {
    let (at, marked) = (expiry_at(bytes), expiry(bytes).0 | LOCK);
    bytes[at..at + MILLIS].copy_from_slice(&marked.to_le_bytes()[..MILLIS]);
}

/// Where a value that expires has its links in the wheel.
pub(super) fn wheel_at(bytes: &[u8]) -> usize {
    expiry_at(bytes) + MILLIS
}

#[inline]
pub(super) fn tag(bytes: &[u8], basis: Basis) -> Tag {
    let bits = if is_short(bytes) { short::tag_bits(bytes, basis) } else { number::<8>(bytes, TAG_AT) };
    Tag::from_bits(bits).expect("was a tag when it was stored")
}

/// A short header costs a hash of the key.
#[inline]
pub(super) fn vnode(bytes: &[u8], basis: Basis) -> Vnode {
    if is_short(bytes) {
        return basis.vnode_of(&bytes[header_len_of(bytes)..][..key_len(bytes)]);
    }
    Vnode(number::<2>(bytes, VNODE_AT) as u16 % (1 << FORM_SHIFT))
}

#[inline]
pub(super) fn form(bytes: &[u8]) -> Form {
    if is_short(bytes) {
        return Form::String;
    }
    match (is_cold(bytes), number::<2>(bytes, VNODE_AT) >> FORM_SHIFT) {
        (false, 0) => Form::String,
        (false, 1) => Form::Encoded,
        (false, 2) => Form::Shelved,
        (false, _) => Form::Paged,
        (true, 0) => Form::Compressed,
        (true, 1) => Form::Stub,
        (true, _) => Form::CompressedPaged,
    }
}

/// See [`Form::is_cold`].
#[inline]
pub(super) fn is_cold(bytes: &[u8]) -> bool {
    !is_short(bytes) && number::<4>(bytes, LENGTHS_AT) as usize >> VALUE_BITS >= COLD
}

#[inline]
pub(super) fn key_len(bytes: &[u8]) -> usize {
    if is_short(bytes) {
        return short::key_len(bytes);
    }
    let len = number::<4>(bytes, LENGTHS_AT) as usize >> VALUE_BITS;
    len.checked_sub(COLD).unwrap_or(len)
}

/// The bytes of the value that lie in the record. `bytes` must end with the slot.
#[inline]
pub(super) fn value_len(bytes: &[u8]) -> usize {
    if is_short(bytes) {
        return short::value_len(bytes);
    }
    number::<4>(bytes, LENGTHS_AT) as usize % (1 << VALUE_BITS)
}

/// The list the entry stands in. Those of stubs and guarded tombstones share the last number of three bits.
#[inline]
pub(super) fn list(bytes: &[u8]) -> usize {
    match usize::from(bytes[0] >> LIST_SHIFT) {
        TOMBSTONES if bytes[0] & TOMBSTONE == 0 => STUBS,
        TOMBSTONES if bytes[USE_AT] & GUARDED_USE != 0 => GUARDED,
        list => list,
    }
}

pub(super) fn set_list(bytes: &mut [u8], list: usize) {
    bytes[0] = bytes[0] & ((1 << LIST_SHIFT) - 1) | (list.min(TOMBSTONES) as u8) << LIST_SHIFT;
    match list {
        TOMBSTONES => bytes[USE_AT] &= !GUARDED_USE,
        GUARDED => bytes[USE_AT] |= GUARDED_USE,
        _ => {}
    }
}

/// The entry's neighbours in its list.
pub(super) fn list_links(bytes: &[u8]) -> [u8; LINKS] {
    let mut links = [0; LINKS];
    links.copy_from_slice(&bytes[LIST_AT..LIST_AT + LINKS]);
    links
}

pub(super) fn set_list_links(bytes: &mut [u8], links: [u8; LINKS]) {
    bytes[LIST_AT..LIST_AT + LINKS].copy_from_slice(&links);
}

/// Six bits in which a policy may count use.
#[inline]
pub(super) fn uses(bytes: &[u8]) -> u8 {
    bytes[USE_AT] & USES
}

pub(super) fn set_uses(bytes: &mut [u8], uses: u8) {
    bytes[USE_AT] = bytes[USE_AT] & !USES | uses & USES;
}

#[inline]
pub(super) fn header_len_of(bytes: &[u8]) -> usize {
    if is_short(bytes) {
        return short::header_len(bytes[0] & EXPIRY != 0);
    }
    header_len(u16::from(bytes[0]) | if is_eviction_record(bytes) { EVICTION_RECORD } else { 0 })
}

#[inline]
fn header_len(flags: u16) -> usize {
    let eviction_record = if flags & EVICTION_RECORD != 0 { HASH - MILLIS } else { 0 };
    usize::from(HEADER_LENS[usize::from(flags) % HEADER_LENS.len()]) + eviction_record
}

/// Lengths of all headers but those of eviction records, by the flags.
const HEADER_LENS: [u8; 1 << LIST_SHIFT] = {
    let mut lens = [FIXED as u8; 1 << LIST_SHIFT];
    let mut flags = 0;
    while flags < lens.len() {
        let parts = [(CUT, Loc::BYTES), (EXPIRY, MILLIS + LINKS), (TOMBSTONE, MILLIS), (TOUCH, TOUCH_LEN)];
        let mut n = 0;
        while n < parts.len() {
            if flags as u8 & parts[n].0 != 0 {
                lens[flags] += parts[n].1 as u8;
            }
            n += 1;
        }
        if flags as u8 & (EXPIRY | TOMBSTONE) == EXPIRY | TOMBSTONE {
            lens[flags] -= LINKS as u8;
        }
        flags += 1;
    }
    lens
};

/// The number in so many bytes.
#[inline]
fn number<const LEN: usize>(bytes: &[u8], at: usize) -> u64 {
    let mut number = [0; 8];
    number[..LEN].copy_from_slice(&bytes[at..at + LEN]);
    u64::from_le_bytes(number)
}
