//! Keys that a program uses without declaring them: a script, or `SORT` with a pattern. They must share its slot.
//!
//! A round reads its keys before it runs a program. A program that reaches a further key goes on with the leader's own copy of it, so
//! that one run finds them all. That run is void, and the next round has these keys.

use crate::{Cell, ProgramError, limits, rehearsal::Rehearsal};
use bytes::Bytes;
use shoal_proto::types::{Key, Keyspace, NamedKey, UnixMillis, ValueType};
use std::{
    collections::BTreeMap,
    fmt,
    sync::{Arc, OnceLock},
};

/// The leader's copy of the slot that a program runs in.
pub trait Slot: fmt::Debug + Send + Sync {
    /// Whether `key` belongs to it.
    fn contains(&self, key: &Key) -> bool;

    /// What the leader holds under one of its keys.
    fn read(&self, key: &Key, now: UnixMillis) -> Cell;

    /// How many keys its single-slot database has, if they are too many to walk over.
    fn size(&self) -> Option<u64>;

    /// Whether other owners may hold keys that the leader has had no room for.
    fn lacks_keys(&self) -> bool {
        false
    }

    /// About `count` keys from `cursor` on, and the next cursor, which is 0 at the end.
    ///
    /// # Errors
    /// Unless it holds a whole single-slot database.
    fn list(&self, cursor: u64, count: usize, now: UnixMillis) -> Result<Page, ProgramError>;
}

/// See [`Slot::list`].
pub type Page = (Vec<(Key, ValueType)>, u64);

/// How one round lets a program search for keys.
#[derive(Debug)]
pub(crate) struct Search {
    pub(crate) slot: Arc<dyn Slot>,
    /// Every run draws the same random numbers, since keys may be named after them.
    pub(crate) seed: u64,
    /// The time at which it runs, once its keys seem to be named after that.
    pub(crate) time: Option<UnixMillis>,
    /// An earlier round has lacked keys.
    pub(crate) has_missed: bool,
    /// No program precedes it in its round, so the leader's copy lacks none of their keys.
    pub(crate) is_first: bool,
    /// The keys that this round has lacked, and its time.
    pub(crate) missed: OnceLock<(Vec<NamedKey>, UnixMillis)>,
    /// `None` once it has asked for a ballot, a revision or a list of keys, which a rehearsal cannot foresee.
    pub(crate) rehearsal: OnceLock<Option<Rehearsal>>,
}

/// What one run has found.
#[derive(Debug, Clone, Default)]
pub(crate) struct Findings {
    pub(crate) search: Option<Arc<Search>>,
    /// The undeclared keys, each with the cell that it had before the run.
    pub(crate) keys: Vec<(NamedKey, Cell)>,
    /// Their places in that list, by name.
    pub(crate) places: BTreeMap<Bytes, usize>,
    /// The bytes of those keys.
    bytes: usize,
    /// In a rehearsal, what the programs before this one have changed.
    pub(crate) earlier: BTreeMap<Key, Cell>,
    /// The first key that it has wanted, if it may not search.
    pub(crate) wanted: Option<Bytes>,
    /// It has to be the first of a round.
    pub(crate) is_early: bool,
    /// It has more keys than any round takes, so its error is its answer.
    is_hopeless: bool,
}

/// Why a program is refused for its keys, declared or not.
pub const TOO_MANY_KEYS: &str = "an atomic operation takes at most 16,384 keys of 1 MiB together";
pub(crate) const TOO_MANY: ProgramError = ProgramError::Invalid(TOO_MANY_KEYS);

impl Findings {
    pub(crate) fn is_void(&self) -> bool {
        !self.is_hopeless && (!self.keys.is_empty() || self.wanted.is_some() || self.is_early)
    }

    /// Whether a round that has the keys lets the program do the same.
    pub(crate) fn lacks_only_keys(&self) -> bool {
        !self.is_hopeless && self.wanted.is_none() && !self.is_early
    }

    /// Adds the key that a program with the keys `declared` calls `name`. Returns its cell.
    pub(crate) fn add(
        &mut self,
        declared: &[NamedKey],
        name: &[u8],
        now: UnixMillis,
    ) -> Result<Cell, ProgramError> {
        let name = Bytes::copy_from_slice(name);
        let Some((Search { slot, .. }, first)) = self.search.as_deref().zip(declared.first()) else {
            self.wanted.get_or_insert(name);
            return Err(ProgramError::UndeclaredKey);
        };
        let key = Keyspace::of(first.key.as_bytes()).key(&name).ok().filter(|key| slot.contains(key));
        let key = key.ok_or(ProgramError::UndeclaredKey)?;
        if self.keys.is_empty() {
            self.bytes = declared.iter().map(|named| named.key.as_bytes().len()).sum();
        }
        self.bytes += key.as_bytes().len();
        // One more key marks where the declared ones end.
        let count = declared.len() + self.keys.len() + 2;
        if count > limits::ROUND_KEYS || self.bytes + first.key.as_bytes().len() > limits::ROUND_KEY_BYTES {
            self.is_hopeless = true;
            return Err(TOO_MANY);
        }
        let cell = self.earlier.get(&key).cloned().unwrap_or_else(|| slot.read(&key, now));
        self.places.insert(name.clone(), self.keys.len());
        self.keys.push((NamedKey { name, key }, cell.clone()));
        Ok(cell)
    }

    pub(crate) fn named(&self) -> Vec<NamedKey> {
        self.keys.iter().map(|(named, _)| named.clone()).collect()
    }
}
