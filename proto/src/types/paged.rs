//! A long string in pages, which its versions and the store share. So an edit costs the pages that it touches.

use bytes::Bytes;
use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
};
use xxhash_rust::xxh3::Xxh3Default;

/// The bytes of a page.
#[doc(hidden)]
pub const PAGE_BYTES: usize = 16 * 1024;

/// The whole pages of one string, as a store keeps them.
#[doc(hidden)]
pub struct Pages {
    whole: Box<[Bytes]>,
    /// That of the string, which may go on behind its whole pages.
    hash: OnceLock<u64>,
}

impl Pages {
    pub(super) fn new(whole: Box<[Bytes]>) -> Self {
        Self { whole, hash: OnceLock::new() }
    }

    /// The pages in their order.
    #[must_use]
    #[inline]
    pub fn whole(&self) -> &[Bytes] {
        &self.whole
    }
}

/// A stored string, or what edits have made of it.
#[derive(Clone)]
pub(super) struct PagedString {
    stored: Arc<Pages>,
    /// The pages that are not among those, by number. The last one may be short.
    own: BTreeMap<usize, Bytes>,
    len: usize,
    is_edited: bool,
    /// A copy in one piece, once somebody has asked for it.
    joined: OnceLock<Bytes>,
}

impl PagedString {
    pub(super) fn new(stored: Arc<Pages>, rest: Bytes) -> Self {
        let (count, joined) = (stored.whole.len(), OnceLock::new());
        Self {
            len: count * PAGE_BYTES + rest.len(),
            stored,
            own: [(count, rest)].into(),
            is_edited: false,
            joined,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// Empty past the end.
    pub(super) fn page(&self, number: usize) -> &[u8] {
        self.own.get(&number).or(self.stored.whole.get(number)).map_or(&[], |page| page)
    }

    /// The page, if it is still the one in the store.
    pub(super) fn stored_page(&self, number: usize) -> Option<&Bytes> {
        self.stored.whole.get(number).filter(|_| !self.own.contains_key(&number))
    }

    /// The pages in the store, if it is still that string.
    pub(super) fn unedited(&self) -> Option<&Arc<Pages>> {
        (!self.is_edited).then_some(&self.stored)
    }

    pub(super) fn has_base_of(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.stored, &other.stored)
    }

    #[cold]
    pub(super) fn joined(&self) -> &Bytes {
        self.joined.get_or_init(|| self.join())
    }

    pub(super) fn join(&self) -> Bytes {
        self.pages().collect::<Vec<_>>().concat().into()
    }

    /// A stored string is hashed once.
    pub(super) fn hash(&self) -> u64 {
        let hash = || {
            let mut hasher = Xxh3Default::new();
            self.pages().for_each(|page| hasher.update(page));
            hasher.digest()
        };
        self.unedited().map_or_else(hash, |stored| *stored.hash.get_or_init(hash))
    }

    /// Puts `part` at `offset`, behind zeros if that lies past the end.
    pub(super) fn overwrite(&mut self, offset: usize, part: &[u8]) {
        let (start, end) = (offset.min(self.len), offset + part.len());
        (self.len, self.is_edited, self.joined) = (self.len.max(end), true, OnceLock::new());
        for number in start / PAGE_BYTES..end.div_ceil(PAGE_BYTES) {
            let base = number * PAGE_BYTES;
            let mut page = self.own.remove(&number).map_or_else(|| self.page(number).to_vec(), Vec::from);
            page.resize(PAGE_BYTES.min(self.len - base), 0);
            let (from, to) = (offset.max(base), end.min(base + PAGE_BYTES));
            if from < to {
                page[from - base..to - base].copy_from_slice(&part[from - offset..to - offset]);
            }
            self.own.insert(number, page.into());
        }
    }

    fn pages(&self) -> impl Iterator<Item = &[u8]> {
        (0..self.len.div_ceil(PAGE_BYTES)).map(|number| self.page(number))
    }
}

#[cfg(test)]
mod tests {
    use super::{
        super::{Entry, Key, Patch, Tag, Value},
        *,
    };
    use proptest::prelude::*;

    /// The value as a store returns it.
    fn stored(value: &Value) -> Value {
        let rest = Bytes::copy_from_slice(value.page(value.size() / PAGE_BYTES));
        Value::from_pages(value.to_pages(Bytes::copy_from_slice), rest)
    }

    /// Mostly near the border of a page.
    fn place() -> impl Strategy<Value = usize> {
        (0..6_usize, -3..300_isize).prop_map(|(page, off)| (page * PAGE_BYTES).saturating_add_signed(off))
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn a_paged_string_is_edited_hashed_and_patched_as_one_in_one_piece(
            len in place(),
            edits in prop::collection::vec((place(), prop_oneof![0..400_usize, place()], any::<u8>()), 0..4),
        ) {
            let mut plain = Value::new(Vec::from_iter((0..len).map(|at| at as u8))).unwrap();
            let entry = |value: &Value| Entry::live(Tag::FIRST, 0, None, value.clone());
            let (old_plain, old) = (entry(&plain), entry(&stored(&plain)));
            let mut paged = old.value().unwrap().clone();
            for (offset, len, byte) in &edits {
                let part = vec![*byte; *len];
                plain = plain.overwritten(*offset, &part).unwrap();
                paged = paged.overwritten(*offset, &part).unwrap();
                prop_assert_eq!(paged.read(*offset..offset + len + 9), plain.read(*offset..offset + len + 9));
            }
            for value in [&paged, &stored(&paged)] {
                prop_assert!(value.as_bytes() == plain.as_bytes() && *value == plain);
                prop_assert_eq!((value.size(), value.hash()), (plain.size(), plain.hash()));
            }
            prop_assert_eq!(old.value().cmp(&Some(&paged)), old_plain.value().cmp(&Some(&plain)));
            let patch = Patch::between(&Key::new("k").unwrap(), &old, &entry(&paged)).unwrap();
            for base in [&old, &old_plain] {
                prop_assert!(patch.builds_on(&patch.key, base.version()));
                prop_assert!(patch.apply(base, Tag::FIRST).unwrap().value().unwrap().as_bytes() == plain.as_bytes());
            }
        }
    }

    #[test]
    fn edits_at_both_ends_share_the_pages_between_them_and_make_a_short_patch() {
        let old = stored(&Value::new(vec![1; 10 * PAGE_BYTES + 5]).unwrap());
        let new = old.clone().overwritten(3, b"x").unwrap().overwritten(old.size(), b"y").unwrap();
        let kept = stored(&new);
        let shared = (0..=10).filter(|number| std::ptr::eq(kept.page(*number), old.page(*number)));
        assert_eq!(Vec::from_iter(shared), Vec::from_iter(1..10));
        let [old, new] = [old, new].map(|value| Entry::live(Tag::FIRST, 0, None, value));
        let patch = Patch::between(&Key::new("k").unwrap(), &old, &new).unwrap();
        assert_eq!(Vec::from_iter(patch.splices.iter().map(|it| &it.inserted[..])), [b"x", b"y"]);
    }
}
