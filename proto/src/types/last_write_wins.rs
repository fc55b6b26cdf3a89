//! Last write wins: tags, and the order of the versions of a key. Every owner keeps the largest version that it has seen.
//!
//! The upper 52 bits are a reading of a hybrid clock: the cluster's time, with its microseconds in the counter, or one more than
//! the largest reading made or seen if that is ahead. Writers 1 to 2047 are members; the upper half are hashes of clients. A
//! member gives one tag to the plain writes of several keys, for up to 16 microseconds. So most writes only read the clock, and
//! it keeps time at 20 million writes/s.
//!
//! Versions compare by these fields, in this order:
//!
//! - `tag`.
//! - `touch`: how often the expiry was changed. After 65,534 changes the next one takes the next tag. 65,535 marks an edit; edits
//!   compare by `touched_at` next.
//! - `expires_at`, in Unix milliseconds. No expiry orders first.
//! - `touched_at`: the tag of the last change of expiry, or the ballot of an edit.
//! - `dead`: a tombstone. That of an expired value ranks just above the value.
//! - The value's xxh3 hash, then its bytes.
//!
//! Owners turn expired values into tombstones by themselves. An owner that missed a `PERSIST` does so too early. Its tombstone
//! must lose to the persisted value.
//!
//! **Rejected:** ranking tombstones above all versions with the same timestamp. That undid acknowledged changes of expiry.
//!
//! **Cost:** a change of expiry that is under way while the value expires can bring back a value that a reader has already
//! missed.

use super::{UnixMillis, Value};
use std::{cmp::Ordering, fmt, sync::OnceLock};

/// Who made a tag: a member's id from the ring record, or a hash of a client.
///
/// 12 bits. Members have 1 to 2047, so 0 is nobody; the upper half belongs to clients, whose hashes may collide:
/// two equal tags are then ordered by the rest of the [`Version`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WriterId(u16);

impl WriterId {
    /// Bits of a tag that name the writer.
    pub const BITS: u32 = 12;
    const CLIENT: u16 = 1 << (Self::BITS - 1);

    /// The writer id of a member; `None` outside 1..=2047.
    #[must_use]
    pub fn member(id: u16) -> Option<Self> {
        (1..Self::CLIENT).contains(&id).then_some(Self(id))
    }

    /// The writer id of a client, from any hash of its identity.
    #[must_use]
    pub fn client(hash: u64) -> Self {
        Self(Self::CLIENT | (hash as u16 & (Self::CLIENT - 1)))
    }

    /// Whether a client made it.
    #[must_use]
    pub fn is_client(self) -> bool {
        self.0 & Self::CLIENT != 0
    }

    /// The 12 bits.
    #[must_use]
    pub fn get(self) -> u16 {
        self.0
    }
}

/// A hybrid clock reading in 8 bytes, with the writer's id in its low bits:
/// 42 bits of Unix milliseconds, 10 bits of counter, 12 bits of writer. Never zero.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Tag(u64);

impl Tag {
    const COUNTER_BITS: u32 = 10;

    /// The smallest tag, under that of every write.
    pub const FIRST: Self = Self(1);

    /// The tag with these 64 bits; `None` for zero, which the wire uses for "no tag".
    #[must_use]
    pub fn from_bits(bits: u64) -> Option<Self> {
        (bits != 0).then_some(Self(bits))
    }

    /// The 64 bits.
    #[must_use]
    pub fn to_bits(self) -> u64 {
        self.0
    }

    /// A tag of `writer` from the ticks of a hybrid clock (see [`Tag::ticks`]); `None` when they exceed 52 bits.
    #[must_use]
    pub fn from_ticks(ticks: u64, writer: WriterId) -> Option<Self> {
        let shifted = ticks.checked_shl(WriterId::BITS).filter(|s| s >> WriterId::BITS == ticks)?;
        Self::from_bits(shifted | u64::from(writer.get()))
    }

    /// Clock ticks without the writer: milliseconds times 1024 plus the counter.
    #[must_use]
    pub fn ticks(self) -> u64 {
        self.0 >> WriterId::BITS
    }

    /// The tick at which millisecond `at` begins.
    #[must_use]
    pub fn first_tick(at: UnixMillis) -> u64 {
        at.0 << Self::COUNTER_BITS
    }

    /// The tag's milliseconds.
    #[must_use]
    pub fn millis(self) -> UnixMillis {
        UnixMillis(self.ticks() >> Self::COUNTER_BITS)
    }

    /// The smallest tag above this one; `None` above the largest.
    #[must_use]
    pub fn next(self) -> Option<Self> {
        self.0.checked_add(1).map(Self)
    }

    /// This ballot as other regions hold it.
    #[doc(hidden)]
    #[must_use]
    pub fn exported(self) -> Self {
        Self(self.0 | u64::from(WriterId::CLIENT))
    }

    /// The writer in the tag's low bits.
    #[must_use]
    pub fn writer(self) -> WriterId {
        WriterId((self.0 & ((1 << WriterId::BITS) - 1)) as u16)
    }
}

impl fmt::Debug for Tag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let counter = self.ticks() & ((1 << Self::COUNTER_BITS) - 1);
        write!(f, "{}.{}@{}", self.millis().0, counter, self.writer().0)
    }
}

/// Everything that orders two states of a key, except the value's bytes. Replicas keep the larger.
///
/// The fields are compared in this order: tag, touch count, expiry, stamp of the last touch, `dead`, value hash. So the
/// tombstone of an expired version stands right above that version and below everything that outranks it: a replica that
/// expires what it holds never gets ahead of a change of the expiry that it has not heard of.
///
/// The result of an atomic operation is an *edit*: it has the touch count [`Version::EDIT`], and its ballot in `touched_at`.
/// Edits of one tag compare by their ballots first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Version {
    /// When and by whom the value was written or deleted.
    pub tag: Tag,
    /// How often the expiry was changed since the value was written.
    pub touch: u16,
    /// When the value expires; `None` never. `None` orders first.
    pub expires_at: Option<UnixMillis>,
    /// When the expiry was last changed; `None` if it never was.
    pub touched_at: Option<Tag>,
    /// Deleted or expired: there is no value.
    pub dead: bool,
    /// [`Value::hash`]; zero when dead.
    pub value_hash: u64,
}

impl Ord for Version {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        let rest = |it: &Self| (it.touch, it.ballot(), it.expires_at, it.touched_at, it.dead, it.value_hash);
        self.tag.cmp(&other.tag).then_with(|| rest(self).cmp(&rest(other)))
    }
}

impl PartialOrd for Version {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Version {
    /// The touch count of an edit, which outranks every change of expiry of the write that it builds on.
    pub const EDIT: u16 = u16::MAX;

    /// The ballot of the round that made this version, if it is an edit.
    #[must_use]
    #[inline]
    pub fn ballot(&self) -> Option<Tag> {
        self.touched_at.filter(|_| self.touch == Self::EDIT)
    }

    /// The ballot, if a round of this region made the edit. Edits of other regions are decided, and spread like plain writes.
    #[must_use]
    #[inline]
    pub fn local_ballot(&self) -> Option<Tag> {
        self.ballot().filter(|ballot| !ballot.writer().is_client())
    }

    /// This version as other regions hold it. The ballot of an edit gets the bit of clients, who never make ballots.
    #[must_use]
    pub fn exported(self) -> Self {
        Self { touched_at: self.ballot().map(Tag::exported).or(self.touched_at), ..self }
    }

    /// Names the value among all that its key ever has: the tag of a plain write, or the ballot of an edit.
    #[must_use]
    #[inline]
    pub fn revision(&self) -> Tag {
        self.ballot().unwrap_or(self.tag)
    }

    /// When the version came to be: when the expiry was last changed, or else the tag. Where owners agree on everything
    /// up to some time, it is this that counts, since a change of expiry keeps the tag of the value, however old.
    #[must_use]
    pub fn stamp(&self) -> Tag {
        self.touched_at.map_or(self.tag, |at| at.max(self.tag))
    }

    /// Whether there is a value at `now`.
    #[must_use]
    pub fn is_live(&self, now: UnixMillis) -> bool {
        !self.dead && !self.is_past(now)
    }

    /// Whether the expiry has passed at `now`.
    #[must_use]
    pub fn is_past(&self, now: UnixMillis) -> bool {
        self.expires_at.is_some_and(|at| at <= now)
    }

    /// What it says of its key.
    #[must_use]
    pub fn state(&self) -> CopyState {
        match (self.dead, self.expires_at) {
            (false, _) => CopyState::Value,
            (true, None) => CopyState::Tombstone,
            (true, Some(_)) => CopyState::Expired,
        }
    }

    /// This version as of `now`: itself, or its tombstone's once the expiry has passed.
    #[must_use]
    pub fn as_of(self, now: UnixMillis) -> Self {
        if self.is_past(now) { self.expired() } else { self }
    }

    /// The version of the tombstone that stands for this one once it has expired.
    #[must_use]
    pub fn expired(self) -> Self {
        Self { dead: true, value_hash: 0, ..self }
    }
}

/// What a replica holds under a key, in a word.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CopyState {
    /// Nothing: it never saw the key or forgot it.
    Absent,
    /// A value.
    Value,
    /// The mark of a deletion.
    Tombstone,
    /// The mark of a value that has expired.
    Expired,
    /// The eviction record of a value: it was evicted before all owners had confirmed it.
    Evicted,
}

/// A version together with its value: what a replica stores under a key.
#[derive(Debug, Clone)]
pub struct Entry {
    /// The version, but for the hash of the value.
    rank: Version,
    value: Option<Value>,
    /// That hash, once it was asked for: most entries are stored and read without it.
    value_hash: OnceLock<u64>,
    quorum_mark: Option<bool>,
}

/// The parts do not make an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum InvalidEntry {
    /// The tag is zero.
    #[error("entry without a tag")]
    NoTag,
    /// A dead entry carries value bytes.
    #[error("deleted or expired entry with a value")]
    DeadWithValue,
    /// The expiry lies past [`UnixMillis::MAX`].
    #[error("expiry {0} is out of range")]
    ExpiryOutOfRange(u64),
}

impl Entry {
    /// A live value.
    #[must_use]
    pub fn live(tag: Tag, touch: u16, expires_at: Option<UnixMillis>, value: Value) -> Self {
        let rank = Version { tag, dead: false, touch, expires_at, touched_at: None, value_hash: 0 };
        Self { rank, value: Some(value), value_hash: OnceLock::new(), quorum_mark: None }
    }

    /// The result of an atomic operation: a value with its key's expiry, or a deletion.
    #[must_use]
    pub fn edit(tag: Tag, ballot: Tag, value: Option<(Value, Option<UnixMillis>)>) -> Self {
        let entry = match value {
            Some((mut value, key_expiry)) => {
                let last_field = value.collection().and_then(super::Collection::last_expiry);
                let kept = last_field.and(key_expiry);
                if value.collection().is_some_and(|it| it.key_expiry != kept) {
                    value.collection_mut().into_iter().for_each(|collection| collection.key_expiry = kept);
                }
                Self::live(tag, Version::EDIT, key_expiry.into_iter().chain(last_field).min(), value)
            }
            None => Self::marker(tag, Version::EDIT, None),
        };
        entry.touched_at(ballot)
    }

    /// A tombstone: the key was deleted at `tag`.
    #[must_use]
    pub fn tombstone(tag: Tag) -> Self {
        Self::marker(tag, 0, None)
    }

    /// A tombstone, of a deletion or an expiry. It keeps the touch count and the expiry of what it stands for.
    #[must_use]
    pub fn marker(tag: Tag, touch: u16, expires_at: Option<UnixMillis>) -> Self {
        let rank = Version { tag, dead: true, touch, expires_at, touched_at: None, value_hash: 0 };
        Self { rank, value: None, value_hash: OnceLock::new(), quorum_mark: None }
    }

    /// The same entry, its expiry last changed at `stamp`.
    #[must_use]
    pub fn touched_at(mut self, stamp: impl Into<Option<Tag>>) -> Self {
        self.rank.touched_at = stamp.into();
        self
    }

    /// The entry that has arrived with this [mark](Value::lock_mark).
    #[doc(hidden)]
    #[must_use]
    #[inline]
    pub fn with_lock_mark(self, mark: Option<bool>) -> Self {
        Self { value: self.value.map(|value| value.with_lock_mark(mark, &self.rank)), ..self }
    }

    /// Whether its value was last changed through a quorum, so that a full cache keeps two copies. It is no part of the version.
    ///
    /// `None` if its source does not say, as 0.1.5 does not. That counts as a quorum: a needless copy does less harm than a missing one.
    #[doc(hidden)]
    #[must_use]
    #[inline]
    pub fn quorum_mark(&self) -> Option<bool> {
        self.quorum_mark
    }

    /// Sets [that mark](Self::quorum_mark). A tombstone takes none.
    #[doc(hidden)]
    #[inline]
    pub fn set_quorum_mark(&mut self, mark: impl Into<Option<bool>>) {
        self.quorum_mark = mark.into().filter(|_| self.value.is_some());
    }

    /// Gives the entry a [quorum mark](Self::quorum_mark).
    #[doc(hidden)]
    #[must_use]
    #[inline]
    pub fn with_quorum_mark(mut self, mark: impl Into<Option<bool>>) -> Self {
        self.set_quorum_mark(mark);
        self
    }

    /// Puts together what was stored or sent apart; the hash in `version` is trusted.
    #[must_use]
    pub fn from_parts(version: Version, value: Option<Value>) -> Option<Self> {
        let rank = Version { value_hash: 0, ..version };
        (version.dead == value.is_none()).then(|| Self {
            rank,
            value,
            value_hash: version.value_hash.into(),
            quorum_mark: None,
        })
    }

    /// Its place in the order of versions. The first call reads the whole value: see [`Entry::rank`].
    #[must_use]
    pub fn version(&self) -> Version {
        let hash = || self.value.as_ref().map_or(0, Value::hash);
        Version { value_hash: *self.value_hash.get_or_init(hash), ..self.rank }
    }

    /// The version with 0 in the place of the value's hash, which is all that most want to know.
    #[must_use]
    pub fn rank(&self) -> Version {
        self.rank
    }

    /// The expiry that users have given the key. The entry of a hash expires sooner if all its fields do.
    #[must_use]
    #[inline]
    pub fn key_expiry(&self) -> Option<UnixMillis> {
        let expiring = self.value().and_then(Value::collection).filter(|it| it.all_expire());
        expiring.map_or(self.rank.expires_at, |hash| hash.key_expiry)
    }

    /// The [size](Value::size) of its value, or 0.
    #[must_use]
    #[inline]
    pub fn value_size(&self) -> usize {
        self.value().map_or(0, Value::size)
    }

    /// The value, unless dead.
    #[must_use]
    pub fn value(&self) -> Option<&Value> {
        self.value.as_ref()
    }

    /// The value, unless dead.
    #[must_use]
    pub fn into_value(self) -> Option<Value> {
        self.value
    }

    /// The value, to swap a long collection for its reference or back. That keeps the version.
    #[doc(hidden)]
    pub fn value_mut(&mut self) -> Option<&mut Value> {
        self.value.as_mut()
    }

    /// This entry as of `now`: itself, or its tombstone once the expiry has passed.
    #[must_use]
    pub fn as_of(self, now: UnixMillis) -> Self {
        if !self.rank.is_past(now) {
            return self;
        }
        Self { rank: self.rank.expired(), value: None, value_hash: OnceLock::new(), quorum_mark: None }
    }
}

/// By version, then by the value's bytes: total, so replicas always agree.
impl Ord for Entry {
    fn cmp(&self, other: &Self) -> Ordering {
        // The hash stands last among the parts of a version.
        let by_hash = || self.version().cmp(&other.version()).then_with(|| self.value.cmp(&other.value));
        self.rank.cmp(&other.rank).then_with(by_hash)
    }
}

impl PartialEq for Entry {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Entry {}

impl PartialOrd for Entry {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn tag(ticks: u64, writer: u16) -> Tag {
        Tag::from_ticks(ticks, WriterId::member(writer).unwrap()).unwrap()
    }

    fn live(t: Tag, touch: u16, expires_at: Option<u64>, value: &'static str) -> Entry {
        Entry::live(t, touch, expires_at.map(UnixMillis), Value::new(value).unwrap())
    }

    #[test]
    fn a_tag_gives_back_its_parts() {
        let at = UnixMillis(1_700_000_000_123);
        let t = tag(Tag::first_tick(at) + 7, 42);
        assert_eq!((t.millis(), t.ticks() & 1023, t.writer().get()), (at, 7, 42));
        assert!(!t.writer().is_client());
        assert!(WriterId::client(u64::MAX).is_client() && WriterId::client(0).is_client());
        assert_eq!(WriterId::member(0), None);
        assert_eq!(WriterId::member(2048), None);
        assert_eq!(Tag::from_ticks(1 << 52, WriterId::client(1)), None);
    }

    #[test]
    fn later_tag_wins_then_touch_then_expiry_then_stamp_then_death_then_value() {
        let tombstone = |touch, at| Entry::marker(tag(1, 2), touch, Some(UnixMillis(at)));
        let ascending = [
            live(tag(1, 1), 9, Some(9), "z"),
            live(tag(1, 2), 0, None, "a"),
            Entry::tombstone(tag(1, 2)),
            live(tag(1, 2), 0, Some(5), "a"),
            tombstone(0, 5),
            live(tag(1, 2), 0, Some(6), "a"),
            tombstone(0, 6),
            live(tag(1, 2), 1, None, "a"),
            live(tag(1, 2), 1, Some(5), "a").touched_at(tag(5, 1)),
            tombstone(1, 5).touched_at(tag(5, 1)),
            live(tag(1, 2), 1, Some(5), "a").touched_at(tag(6, 1)),
            live(tag(2, 1), 0, None, "a"),
        ];
        assert!(ascending.is_sorted_by(|a, b| a < b));
    }

    fn arb_entry() -> impl Strategy<Value = Entry> {
        let touches = (0u16..3, proptest::option::of(10u64..13), proptest::option::of(3u64..5));
        (1u64..3, any::<bool>(), touches, "[ab]{0,1}").prop_map(
            |(ticks, dead, (touch, expires_at, touched_at), value)| {
                let expires_at = expires_at.map(UnixMillis);
                let entry = if dead {
                    Entry::marker(tag(ticks, 1), touch, expires_at)
                } else {
                    Entry::live(tag(ticks, 1), touch, expires_at, Value::new(value).unwrap())
                };
                entry.touched_at(touched_at.map(|ticks| tag(ticks, 1)))
            },
        )
    }

    proptest! {
        #[test]
        fn the_order_is_total(a in arb_entry(), b in arb_entry(), c in arb_entry()) {
            prop_assert_eq!(a.cmp(&b), b.cmp(&a).reverse());
            prop_assert_eq!(a == b, a.cmp(&b).is_eq());
            if a <= b && b <= c {
                prop_assert!(a <= c);
            }
        }

        #[test]
        fn an_expiry_outranks_what_it_ends_and_nothing_that_outranks_that(
            held in arb_entry(), other in arb_entry(), now in 9u64..14
        ) {
            let expired = held.clone().as_of(UnixMillis(now));
            prop_assert!(expired >= held);
            // Alike in all else are only values of writers whose tags collide; they end together.
            let of = |entry: &Entry| Version { dead: false, value_hash: 0, ..entry.version() };
            if other > held && of(&other) != of(&held) {
                prop_assert!(other > expired);
            }
        }

        #[test]
        fn replicas_agree_whenever_each_of_them_expires_what_it_holds(
            a in arb_entry(), b in arb_entry(), early in 9u64..14, now in 9u64..14
        ) {
            let (early, now) = (UnixMillis(early.min(now)), UnixMillis(now));
            let eager = a.clone().as_of(early).max(b.clone()).as_of(now);
            prop_assert_eq!(eager, a.max(b).as_of(now));
        }
    }

    #[test]
    fn a_change_of_expiry_counts_at_its_own_stamp_in_the_value_and_in_its_tombstone() {
        let written = live(tag(3, 1), 0, None, "v");
        let touched = live(tag(3, 1), 1, Some(100), "v").touched_at(tag(9, 1));
        assert_eq!((written.version().stamp(), touched.version().stamp()), (tag(3, 1), tag(9, 1)));
        assert_eq!(touched.as_of(UnixMillis(100)).version().stamp(), tag(9, 1));
    }

    #[test]
    fn an_expired_value_is_a_tombstone_with_the_same_tag_that_beats_it() {
        let value = live(tag(3, 1), 2, Some(100), "v");
        assert_eq!(value.clone().as_of(UnixMillis(99)), value);
        let tombstone = value.clone().as_of(UnixMillis(100));
        assert_eq!(tombstone, Entry::marker(tag(3, 1), 2, Some(UnixMillis(100))));
        assert!(tombstone > value);
        assert_eq!(value.version().as_of(UnixMillis(99)), value.version());
        assert_eq!(value.version().as_of(UnixMillis(100)), tombstone.version());
    }

    #[test]
    fn a_tombstone_with_an_expiry_is_that_of_an_expired_value() {
        let value = live(tag(3, 1), 2, Some(100), "v");
        assert_eq!(value.version().state(), CopyState::Value);
        assert_eq!(value.as_of(UnixMillis(100)).version().state(), CopyState::Expired);
        assert_eq!(Entry::tombstone(tag(4, 1)).version().state(), CopyState::Tombstone);
    }
}
