//! A small string has a short header where that can describe it, and reads the same with either.

use super::*;
use shoal_membership::ring;

const DAY: u64 = 86_400_000;
const TODAY: UnixMillis = UnixMillis(20_000 * DAY);

fn store_of_vnodes(vnodes: u16) -> Store {
    let (policy, marker_life) = (EvictionPolicy::Lru, LIFE);
    Store::new(StoreConfig { max_bytes: 1 << 20, policy, vnodes, seed: 7, marker_life, marker_share: 0.1 })
}

fn written_at(millis: u64, expires_at: Option<UnixMillis>, len: usize) -> Entry {
    let tag =
        Tag::from_ticks(Tag::first_tick(UnixMillis(millis)) + 1_023, WriterId::client(u64::MAX)).unwrap();
    Entry::live(tag, 0, expires_at, Value::new(vec![len as u8; len]).unwrap())
}

/// Stores the only entry of `store`, reads it back, and returns its charge.
fn charge(store: &Store, vnode: Vnode, key: &Key, entry: Entry) -> u64 {
    store.put(vnode, key, entry.clone(), Cause::User, TODAY);
    assert_eq!(store.scan(vnode, None, usize::MAX, TODAY).0, [(key.clone(), entry.clone())]);
    assert_eq!(store.peek(vnode, key, TODAY), Some(entry));
    store.stats().bytes
}

#[test]
fn every_length_reads_back_as_a_value_grows_out_of_the_short_header() {
    for key_len in [0, 1, 16, 63, 64] {
        let (store, key) = (store_of_vnodes(4), key(&"k".repeat(key_len)));
        let vnode = ring::vnode_of(key.as_bytes(), 4);
        for len in 0..260 {
            for (step, expires_at) in [(0, None), (1, Some(UnixMillis::MAX))] {
                let entry = written_at(TODAY.0 + 2 * len as u64 + step, expires_at, len);
                assert_eq!(weight(&key, &entry), charge(&store, vnode, &key, entry) + ENTRY_OVERHEAD);
            }
        }
        store.check();
    }
}

#[test]
fn the_short_header_needs_a_tag_near_the_start_and_the_vnode_of_the_key() {
    let key = key("sixteen bytes...");
    let own = ring::vnode_of(key.as_bytes(), 4);
    let charge = |vnode, millis| charge(&store_of_vnodes(4), vnode, &key, written_at(millis, None, 16));
    let by_days =
        [-199, -198, 0, 596, 597].map(|days| charge(own, TODAY.0.saturating_add_signed(days * DAY as i64)));
    assert_eq!(by_days, [57, 49, 49, 49, 57]);
    assert_eq!(charge(Vnode((own.0 + 1) % 4), TODAY.0), 57);
}

#[test]
fn vnodes_that_share_a_table_keep_their_short_entries_apart() {
    let (store, key) = (store_of_vnodes(2_048), key("k"));
    let own = ring::vnode_of(key.as_bytes(), 2_048);
    charge(&store, own, &key, written_at(TODAY.0, None, 16));
    let neighbour = Vnode(own.0 ^ 1_024);
    assert_eq!(store.peek(neighbour, &key, TODAY), None);
    assert_eq!(store.scan(neighbour, None, usize::MAX, TODAY).0, []);
}
