//! Finds commands by their names, in any case.

use hashbrown::HashTable;

/// Commands by name.
pub struct Directory<T>(HashTable<(&'static str, T)>);

impl<T> Directory<T> {
    /// Of two equal names, the first stays.
    pub fn new(commands: impl Iterator<Item = (&'static str, T)>) -> Self {
        let mut table = HashTable::<(&str, T)>::new();
        for (name, command) in commands {
            let entry = table.entry(
                hash(name.as_bytes()),
                |(other, _)| *other == name,
                |(other, _)| hash(other.as_bytes()),
            );
            entry.or_insert((name, command));
        }
        Self(table)
    }

    /// The command of this name, in any case.
    pub fn get(&self, name: &[u8]) -> Option<&T> {
        self.0.find(hash(name), |(known, _)| crate::is(name, known)).map(|(_, command)| command)
    }

    /// All commands, sorted by name.
    pub fn sorted(&self) -> Vec<&T> {
        let mut all: Vec<_> = self.0.iter().collect();
        all.sort_unstable_by_key(|(name, _)| *name);
        all.into_iter().map(|(_, command)| command).collect()
    }
}

/// FNV-1a of the first letters, without the bit of their case. Clients add no names, so they cannot cause collisions.
fn hash(name: &[u8]) -> u64 {
    name.iter().take(16).fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(byte | 0x20)).wrapping_mul(0x100_0000_01b3)
    })
}
