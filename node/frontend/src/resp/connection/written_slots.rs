//! Pure: the slots of a connection's plain writes since it last waited for their owners.
//!
//! Where order is kept only within a slot, a command waits for these owners only if another key of its slot was written. A write of
//! its own key cannot be overtaken.

use shoal_node_base::limits;
use std::collections::BTreeMap;
use xxhash_rust::xxh3::xxh3_64;

#[derive(Default)]
pub(super) struct WrittenSlots {
    /// Each with the hash of its key, unless it has several.
    slots: BTreeMap<u16, Option<u64>>,
}

impl WrittenSlots {
    /// Notes a write. False if there is no room for it.
    #[must_use]
    pub(super) fn note(&mut self, slot: u16, key: &[u8]) -> bool {
        let hash = xxh3_64(key);
        self.slots.entry(slot).or_insert(Some(hash)).take_if(|only| *only != hash);
        self.slots.len() <= limits::RESP_BATCH
    }

    /// Whether the slot has a write of any key but `own`.
    pub(super) fn has_other(&self, slot: u16, own: Option<&[u8]>) -> bool {
        self.slots.get(&slot).is_some_and(|only| only.is_none() || *only != own.map(xxh3_64))
    }

    pub(super) fn forget(&mut self, slot: u16) {
        self.slots.remove(&slot);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_other_keys_of_a_slot_count_and_the_slots_are_bounded() {
        let mut written = WrittenSlots::default();
        assert!(written.note(1, b"a") && written.note(1, b"a"));
        assert!(!written.has_other(1, Some(b"a")) && !written.has_other(2, None));
        assert!(written.has_other(1, Some(b"b")) && written.has_other(1, None));
        assert!(written.note(1, b"b") && written.note(1, b"a") && written.has_other(1, Some(b"a")));
        written.forget(1);
        assert!(!written.has_other(1, None));
        assert_eq!((0..).take_while(|slot| written.note(*slot, b"a")).count(), limits::RESP_BATCH);
    }
}
