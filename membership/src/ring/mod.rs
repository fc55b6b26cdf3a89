//! Pure: placement and agreement, without clock, task or socket.

pub mod ballot;
pub mod change;
#[doc(hidden)]
pub mod recovery;
pub mod table;

use crc::{CRC_16_XMODEM, Crc, Table};
use prost::Message as _;
use shoal_proto::{types::RingRecord, types::Vnode, wire::ring::v1 as wire};
use xxhash_rust::xxh3::xxh3_64;

/// Hash slots, as many as Redis Cluster has.
pub const SLOTS: u16 = 16_384;

/// The hash slot of a key, exactly as Redis Cluster computes it (CRC16-XMODEM of the hash tag or the whole key), so
/// that cluster-aware clients route to an owner by themselves.
/// Source: <https://redis.io/docs/latest/operate/oss_and_stack/reference/cluster-spec/>.
#[must_use]
pub fn slot(key: &[u8]) -> u16 {
    // The checksum begins at 0, so leading zeros leave it alone. With them all bytes take the tables for 16 at once.
    let tag = hash_tag(key);
    let (odd, whole) = tag.split_at(tag.len() % 16);
    let (mut digest, mut first) = (HASH.digest(), [0; 16]);
    if !odd.is_empty() {
        first[16 - odd.len()..].copy_from_slice(odd);
        digest.update(&first);
    }
    digest.update(whole);
    digest.finalize() % SLOTS
}

/// With tables for 16 bytes at once: every request takes this hash.
static HASH: Crc<u16, Table<16>> = Crc::<u16, Table<16>>::new(&CRC_16_XMODEM);

/// The part of a key between its first `{` and the next `}`, if that is not empty; otherwise the whole key.
#[must_use]
pub fn hash_tag(key: &[u8]) -> &[u8] {
    let Some(open) = memchr::memchr(b'{', key) else { return key };
    let rest = &key[open + 1..];
    match memchr::memchr(b'}', rest) {
        Some(close) if close > 0 => &rest[..close],
        _ => key,
    }
}

/// The vnode of a slot in a ring of `vnodes` (a power of two up to [`SLOTS`]): a block of neighbouring slots.
#[must_use]
pub fn vnode_of_slot(slot: u16, vnodes: u16) -> Vnode {
    // Dividing by a constant takes a shift.
    Vnode((u32::from(slot) * u32::from(vnodes) / u32::from(SLOTS)) as u16)
}

/// The vnode of a key.
#[must_use]
pub fn vnode_of(key: &[u8], vnodes: u16) -> Vnode {
    vnode_of_slot(slot(key), vnodes)
}

/// The hash that stands for a record in gossip.
#[must_use]
pub fn digest(record: &RingRecord) -> u64 {
    xxh3_64(&wire::RingRecord::from(record.clone()).encode_to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn padding_changes_no_slot() {
        let key: Vec<u8> = (1..50).collect();
        for len in 0..key.len() {
            assert_eq!(slot(&key[..len]), HASH.checksum(&key[..len]) % SLOTS, "{len}");
        }
    }

    #[test]
    fn slots_are_those_of_redis_cluster() {
        // The specification's own test vector, and keys checked with CLUSTER KEYSLOT.
        assert_eq!(HASH.checksum(b"123456789"), 0x31C3);
        for (key, expected) in [
            ("", 0),
            ("foo", 12_182),
            ("{user1000}.following", 3_443),
            ("foo{}{bar}", 8_363),
            ("foo{{bar}}zap", 4_015),
        ] {
            assert_eq!(slot(key.as_bytes()), expected, "{key}");
        }
        assert_eq!(slot(b"{user1000}.followers"), slot(b"user1000"));
    }

    #[test]
    fn vnodes_are_blocks_of_neighbouring_slots() {
        for vnodes in [1, 2, 1024, SLOTS] {
            let mut last = 0;
            for slot in 0..SLOTS {
                let Vnode(vnode) = vnode_of_slot(slot, vnodes);
                assert!(vnode == last || vnode == last + 1);
                last = vnode;
            }
            assert_eq!(last, vnodes - 1);
        }
    }

    #[test]
    fn a_key_has_the_same_slot_in_every_keyspace() {
        for keyspace in shoal_proto::types::Keyspace::all() {
            for name in ["", "a", "user:1", "{tag}a", "a{tag}", "a}", "{}a", "{a", "a}{b}"].map(str::as_bytes)
            {
                assert_eq!(slot(keyspace.key(name).unwrap().as_bytes()), slot(name), "{keyspace:?} {name:?}");
            }
        }
    }
}
