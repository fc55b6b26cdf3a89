//! What the owners of a key tell each other of its reads, so that each evicts the right copies. `shard/eviction/copy_order.rs` has the rules.

use crate::{
    Role, Store,
    shards::{Chore, VISITED_AT_ONCE},
};
use shoal_proto::types::{Key, Keyspace, UnixMillis, Version, Vnode};
use tokio::task::yield_now;

/// What clients have lately found in a store.
#[derive(Debug, Default)]
pub struct Hits {
    /// The vnodes and hashes of the keys that have become popular, or have proved to be so still, with their recent hits.
    pub popular: Vec<((Vnode, u64), u8)>,
    /// The vnodes and hashes of one hit in [`HITS_SAMPLED`](crate::limits::HITS_SAMPLED).
    pub sampled: Vec<(Vnode, u64)>,
    /// The keys that the policy had rejected before their first read, and that nobody has stored again after a miss here. Another owner may
    /// have served that read.
    pub missed: Vec<(Vnode, u64)>,
    /// How many hits there were.
    pub served: u64,
}

#[doc(hidden)]
impl Store {
    /// Tells the store that its keys have other owners too, and its role in each vnode. It does
    /// nothing unless the policy evicts by use.
    pub fn share_keys(&self, role: impl Fn(Vnode) -> Role) {
        self.share_keys_as_stand_in(&role, &role);
    }

    /// [Shares its keys](Self::share_keys) while it may stand in for absent owners. It has the `lasting` roles once those are back.
    pub fn share_keys_as_stand_in(&self, role: impl Fn(Vnode) -> Role, lasting: impl Fn(Vnode) -> Role) {
        let Some(lists) = self.layout.policy.copy_lists() else { return };
        self.agreement.lasting_roles.set(lasting);
        self.agreement.roles.set(role);
        self.shares_keys
            .get_or_init(|| self.shards.lock_each().for_each(|mut shard| shard.share_keys(lists)));
    }

    /// Makes the value with this hash an extra copy, unless this owner's present role keeps it.
    pub fn demote(&self, vnode: Vnode, hash: u64) {
        self.lock_shard(hash).demote(vnode, hash);
    }

    /// About which part of the values of `keyspace` lies in the `chosen` vnodes; `None` if a sample has too few to tell.
    /// A full store holds more keys of a vnode whose home it is than of any other.
    #[must_use]
    pub fn share_of_values(&self, keyspace: Keyspace, chosen: impl Fn(Vnode) -> bool) -> Option<f64> {
        // Each shard has its part of every vnode.
        self.shards.look(0).share_of_values(keyspace, chosen)
    }

    /// The key of the value with this hash.
    #[must_use]
    pub fn key_of(&self, vnode: Vnode, hash: u64) -> Option<Key> {
        self.shards.look(self.shard_number(hash)).key_of(vnode, hash)
    }

    /// When the entry with this hash was last written or edited.
    #[must_use]
    pub fn changed_at(&self, vnode: Vnode, hash: u64) -> Option<UnixMillis> {
        self.shards.look(self.shard_number(hash)).changed_at(vnode, hash)
    }

    /// The hits since the last call. The store collects them from the first call on.
    pub async fn take_hits(&self) -> Hits {
        let mut hits = Hits::default();
        for (visited, number) in (1..).zip(self.shards.listed(Chore::Report, 0)) {
            let has_grown = {
                let mut shard = self.shards.lock_quietly(number);
                self.shards.strike(Chore::Report, number, &shard);
                shard.take_hits(&mut hits)
            };
            if has_grown {
                self.shards.lock_for_chore(number).shed_for_table();
            }
            if visited % VISITED_AT_ONCE == 0 {
                yield_now().await;
            }
        }
        hits
    }

    /// Tells the policy that no other owner holds one of the [missed](Hits::missed) keys.
    pub fn note_loss(&self, hash: u64) {
        self.lock_shard(hash).note_loss();
    }

    /// Counts the `hits` that a client's copy of a value has served.
    pub fn count_hits_on_copies(&self, vnode: Vnode, hash: u64, hits: u32) {
        self.lock_shard(hash).count_hits_on_copies(vnode, hash, hits.try_into().unwrap_or(u8::MAX));
    }

    /// Makes a key popular with its next hit, because hot copies on other nodes serve most of its reads.
    pub fn note_hot(&self, hash: u64) {
        self.lock_shard(hash).note_hot(hash);
    }

    /// Keeps a key that is popular on another owner. It `is_inherited` if the reason is a change among the owners, and no hit.
    /// Returns whether the store lacks it.
    #[must_use]
    pub fn note_popular(&self, key: (Vnode, u64), hits: u8, is_inherited: bool) -> bool {
        self.lock_shard(key.1).note_popular(key, hits, is_inherited)
    }

    /// The recent hits of the key with this hash, if it is popular.
    #[must_use]
    pub fn popular_hits(&self, hash: u64) -> Option<u8> {
        self.lock_shard(hash).popular_hits(hash)
    }

    /// Whether a plain write that the store lacks would have been an extra copy, of which not even an eviction record is left by now.
    #[must_use]
    pub fn would_have_evicted(&self, vnode: Vnode, hash: u64, version: &Version) -> bool {
        self.lock_shard(hash).would_have_evicted(vnode, hash, version)
    }

    /// Whether the key with this hash has a value, in memory or on flash.
    #[must_use]
    pub fn holds(&self, vnode: Vnode, hash: u64) -> bool {
        self.lock_shard(hash).holds(vnode, hash)
    }

    /// Whether the shard of this hash takes further values without evicting others.
    #[must_use]
    pub fn has_room_at(&self, hash: u64) -> bool {
        self.shards.look(self.shard_number(hash)).has_room()
    }

    /// Whether the key with this hash has a value that was last changed through a quorum.
    #[must_use]
    pub fn holds_value_of_quorum(&self, vnode: Vnode, hash: u64) -> bool {
        self.shards.look(self.shard_number(hash)).holds_value_of_quorum(vnode, hash)
    }
}
