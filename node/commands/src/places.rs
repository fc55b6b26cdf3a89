//! Finds keys among those of a program that has many.

use shoal_proto::types::NamedKey;
use std::collections::BTreeMap;

/// Up to so many keys, comparing them all is quicker than an index.
pub(crate) const FEW: usize = 32;

/// A bit for each of the first [`FEW`] keys that repeats an earlier one.
#[inline]
pub(crate) fn repeats(keys: &[NamedKey]) -> u32 {
    let is_repeat = |place: &usize| keys[..*place].iter().any(|other| other.key == keys[*place].key);
    (1..keys.len().min(FEW)).filter(is_repeat).fold(0, |bits, place| bits | 1 << place)
}

/// An index of a program's keys.
#[derive(Debug, Clone)]
pub(crate) struct Places<'a> {
    by_name: BTreeMap<&'a [u8], usize>,
    by_key: BTreeMap<&'a [u8], usize>,
}

impl<'a> Places<'a> {
    /// `None` for few keys.
    #[inline]
    pub(crate) fn of(keys: &'a [NamedKey]) -> Option<Box<Self>> {
        (keys.len() > FEW).then(|| {
            let (mut by_name, mut by_key) = (BTreeMap::new(), BTreeMap::new());
            for (place, named) in keys.iter().enumerate() {
                let first = *by_key.entry(named.key.as_bytes()).or_insert(place);
                by_name.entry(&named.name[..]).or_insert(first);
            }
            Box::new(Self { by_name, by_key })
        })
    }

    /// The first place of the key with this name.
    pub(crate) fn of_name(&self, name: &[u8]) -> Option<usize> {
        self.by_name.get(name).copied()
    }

    /// The first place of this key.
    pub(crate) fn of_key(&self, named: &NamedKey) -> Option<usize> {
        self.by_key.get(named.key.as_bytes()).copied()
    }
}
