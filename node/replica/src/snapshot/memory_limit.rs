//! The limit and the policy under which a snapshot was written, and whether they had cost the store any value.

use super::SnapshotError;
use prost::Message;
use shoal_store::{EvictionPolicy, MemoryPolicy, RoomSince, Store};

/// Fields that follow those of the head.
#[derive(Message)]
struct HeadAppendix {
    #[prost(uint64, optional, tag = "101")]
    max_bytes: Option<u64>,
    #[prost(string, tag = "102")]
    policy: String,
    /// The opposite of [`Store::may_have_evicted`].
    #[prost(bool, tag = "103")]
    is_whole: bool,
    /// [`Store::lacks_evicted_values`]. 0.1.4 does not write it.
    #[prost(bool, optional, tag = "104")]
    lacks_evicted: Option<bool>,
}

impl HeadAppendix {
    fn lacks_evicted_values(&self) -> bool {
        let evicts = |policy| policy != MemoryPolicy::AllKeys(EvictionPolicy::NoEviction);
        self.lacks_evicted.unwrap_or(!self.is_whole && MemoryPolicy::named(&self.policy).is_some_and(evicts))
    }
}

/// The appendix of the head.
pub(super) fn save(store: &Store) -> Vec<u8> {
    of(store).encode_to_vec()
}

/// Compares `store` with the one that has written `head`, whose gaps it inherits.
pub(super) fn load(head: &[u8], store: &Store) -> Result<RoomSince, SnapshotError> {
    let (then, now) = (HeadAppendix::decode(head)?, of(store));
    if then.lacks_evicted_values() {
        store.note_earlier_evictions();
    } else if !then.is_whole {
        store.note_gap();
    }
    Ok(match then.max_bytes {
        None => RoomSince::Unknown,
        limit if limit <= now.max_bytes && then.policy == now.policy => RoomSince::NoLess,
        Some(_) => RoomSince::Changed,
    })
}

fn of(store: &Store) -> HeadAppendix {
    HeadAppendix {
        max_bytes: Some(store.stats().max_bytes),
        policy: store.memory_policy().name().into(),
        is_whole: !store.may_have_evicted(),
        lacks_evicted: Some(store.lacks_evicted_values()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_gaps_of_an_older_snapshot_are_evictions_only_if_it_names_a_policy_that_evicts() {
        let lacks_evicted = |(policy, is_whole): (&str, bool)| {
            HeadAppendix { policy: policy.into(), is_whole, ..HeadAppendix::default() }.lacks_evicted_values()
        };
        let heads = [("lru", false), ("lru", true), ("noeviction", false), ("", false)];
        assert_eq!(heads.map(lacks_evicted), [true, false, false, false]);
    }
}
