//! Redis's numbered databases. Each number names a keyspace, and the keys of all keyspaces but the first carry a prefix.

use super::{Key, KeyTooLong};
use bytes::Bytes;
use crc::{CRC_16_XMODEM, Crc};
use std::fmt;

/// How many databases a cluster has.
pub const DATABASES: usize = 16;

/// Bytes of the prefix of every keyspace but the first.
const PREFIX_BYTES: usize = 8;
/// Begins every prefix. No UTF-8 text contains it.
const MARK: u8 = 0xff;

/// A prefix ends in its own CRC16, which brings the checksum back to its initial 0. So it leaves a key in its hash slot.
static PREFIXES: [[u8; PREFIX_BYTES]; DATABASES - 1] = {
    let mut prefixes = [[0; PREFIX_BYTES]; DATABASES - 1];
    let mut number = 1;
    while number < DATABASES as u8 {
        let (tens, ones) = (b'0' + number / 10, b'0' + number % 10);
        let crc = Crc::<u16>::new(&CRC_16_XMODEM).checksum(&[MARK, b'd', b'b', tens, ones, MARK]);
        let [high, low] = crc.to_be_bytes();
        prefixes[number as usize - 1] = [MARK, b'd', b'b', tens, ones, MARK, high, low];
        number += 1;
    }
    prefixes
};

/// The number that a Redis client selects.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Database(u8);

impl Database {
    /// The database with this number, if there is one.
    pub fn new(number: impl TryInto<u8>) -> Option<Self> {
        number.try_into().ok().filter(|number| usize::from(*number) < DATABASES).map(Self)
    }

    /// The inverse of [`Database::new`].
    #[must_use]
    pub fn number(self) -> u8 {
        self.0
    }

    /// All databases, in order.
    pub fn all() -> impl Iterator<Item = Self> {
        (0..DATABASES as u8).map(Self)
    }
}

impl fmt::Display for Database {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The keys of one database. They stay in their keyspace when `SWAPDB` gives them another database number.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Keyspace(u8);

impl Keyspace {
    /// The keys without a prefix, which every frontend serves.
    pub const FIRST: Self = Self(0);

    /// The keyspace with this [index](Keyspace::index), if there is one.
    pub fn new(index: impl TryInto<u8>) -> Option<Self> {
        Database::new(index).map(|database| Self(database.0))
    }

    /// All keyspaces, in order.
    pub fn all() -> impl Iterator<Item = Self> {
        (0..DATABASES as u8).map(Self)
    }

    /// Its place among all keyspaces.
    #[must_use]
    pub fn index(self) -> usize {
        self.0.into()
    }

    /// The keyspace of a stored key.
    #[must_use]
    #[inline]
    pub fn of(key: &[u8]) -> Self {
        if key.first() != Some(&MARK) {
            return Self::FIRST;
        }
        let place = PREFIXES.iter().position(|prefix| key.starts_with(prefix));
        place.map_or(Self::FIRST, |place| Self(place as u8 + 1))
    }

    /// What clients call a stored key.
    #[must_use]
    #[inline]
    pub fn name_of(key: &[u8]) -> &[u8] {
        &key[Self::of(key).prefix().len()..]
    }

    /// How its stored keys begin.
    #[must_use]
    #[inline]
    pub fn prefix(self) -> &'static [u8] {
        self.index().checked_sub(1).map_or(&[], |place| &PREFIXES[place])
    }

    /// The stored key that clients of this keyspace call `name`.
    ///
    /// # Errors
    /// When the name and the prefix together are too long.
    pub fn key(self, name: &[u8]) -> Result<Key, KeyTooLong> {
        Key::new([self.prefix(), name].concat())
    }

    /// What clients call a stored key; `None` if it belongs to another keyspace.
    #[must_use]
    pub fn name(self, key: Key) -> Option<Key> {
        let bytes: Bytes = Some(key.into_bytes()).filter(|bytes| Self::of(bytes) == self)?;
        Key::new(bytes.slice(self.prefix().len()..)).ok()
    }
}

/// Which keyspace each database names.
///
/// Four bits for each database hold its number XOR its keyspace's. So a cluster without swaps has 0, which the wire leaves out.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Databases(u64);

impl Databases {
    /// The inverse of [`Databases::to_bits`]. Bits from the network must also pass [`Databases::is_one_to_one`].
    #[must_use]
    pub fn from_bits(bits: u64) -> Self {
        Self(bits)
    }

    /// The mapping as one number.
    #[must_use]
    pub fn to_bits(self) -> u64 {
        self.0
    }

    /// Whether each keyspace has exactly one database.
    #[must_use]
    pub fn is_one_to_one(self) -> bool {
        Keyspace::all().all(|keyspace| Database::all().any(|database| self.keyspace(database) == keyspace))
    }

    /// The keyspace that `database` names.
    #[must_use]
    pub fn keyspace(self, database: Database) -> Keyspace {
        Keyspace((self.0 >> (4 * database.0)) as u8 & 0xf ^ database.0)
    }

    /// The mapping in which two databases have each other's keys.
    #[must_use]
    pub fn swapped(self, a: Database, b: Database) -> Self {
        let difference = u64::from(self.keyspace(a).0 ^ self.keyspace(b).0);
        Self(self.0 ^ (difference << (4 * a.0)) ^ (difference << (4 * b.0)))
    }
}

/// How many values of one keyspace a node holds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct KeyspaceSize {
    /// All values.
    pub entries: u64,
    /// Those that expire.
    pub expiring: u64,
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::{collection::vec, prelude::*};

    proptest! {
        #[test]
        fn a_key_has_its_name_in_its_own_keyspace_only(name in vec(any::<u8>(), 0..12), index in 0..DATABASES) {
            let keyspace = Keyspace::new(index).unwrap();
            let key = keyspace.key(&name).unwrap();
            prop_assert_eq!(Keyspace::name_of(key.as_bytes()), &name);
            for other in Keyspace::all() {
                let expected = (other == keyspace).then(|| Key::new(name.clone()).unwrap());
                prop_assert_eq!(other.name(key.clone()), expected);
            }
        }

        #[test]
        fn databases_swap_as_the_elements_of_an_array_do(swaps in vec((0..DATABASES, 0..DATABASES), 0..20)) {
            let (mut databases, mut model) = (Databases::default(), Vec::from_iter(Keyspace::all()));
            for (a, b) in swaps {
                databases = databases.swapped(Database::new(a).unwrap(), Database::new(b).unwrap());
                model.swap(a, b);
            }
            prop_assert_eq!(Vec::from_iter(Database::all().map(|it| databases.keyspace(it))), model);
            prop_assert!(databases.is_one_to_one());
            prop_assert!(!Databases::from_bits(databases.to_bits() ^ 1).is_one_to_one());
        }
    }

    #[test]
    fn a_key_that_only_resembles_a_prefix_is_in_the_first_keyspace() {
        let prefix = Keyspace(1).prefix();
        for key in [&b"\xff"[..], &prefix[..7], b"\xffdb01\xff\0\0", b"\xffdb16\xff\0\0"] {
            assert_eq!((Keyspace::of(key), Keyspace::name_of(key)), (Keyspace::FIRST, key));
        }
    }
}
