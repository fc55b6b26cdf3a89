//! Finds commands by their names, in any case.

use crate::is;
use hashbrown::HashTable;

/// Commands by name.
pub struct Directory<T>(HashTable<(Prefix, &'static str, T)>);

/// The length of a name and its first letters in capitals. One comparison of these decides for most names.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Prefix(u64);

impl<T> Directory<T> {
    /// The names must differ.
    pub fn new(commands: impl Iterator<Item = (&'static str, T)>) -> Self {
        let mut table = HashTable::new();
        for (name, command) in commands {
            let prefix = Prefix::of(name.as_bytes());
            table.insert_unique(prefix.hash(), (prefix, name, command), |(other, ..)| other.hash());
        }
        Self(table)
    }

    /// The command of this name, in any case.
    #[inline]
    pub fn get(&self, name: &[u8]) -> Option<&T> {
        let (prefix, is_short) = (Prefix::of(name), name.len() <= Prefix::LETTERS);
        let found =
            self.0.find(prefix.hash(), |(other, known, _)| *other == prefix && (is_short || is(name, known)));
        found.map(|(.., command)| command)
    }

    /// All commands, sorted by name.
    pub fn sorted(&self) -> Vec<&T> {
        let mut all: Vec<_> = self.0.iter().collect();
        all.sort_unstable_by_key(|(_, name, _)| *name);
        all.into_iter().map(|(.., command)| command).collect()
    }
}

impl Prefix {
    const LETTERS: usize = 7;

    #[inline]
    fn of(name: &[u8]) -> Self {
        let letters = name.iter().take(Self::LETTERS);
        Self(
            letters.fold(name.len() as u64, |prefix, letter| {
                prefix << 8 | u64::from(letter.to_ascii_uppercase())
            }),
        )
    }

    /// Clients add no names, so they cannot cause collisions.
    #[inline]
    fn hash(self) -> u64 {
        let product = self.0.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        product ^ product >> 32
    }
}
