//! Long collections. Beside the version that it holds, the store keeps some [`versions`] from which and to which nodes transfer.
//! A collection that may outgrow its shard gets [`room`] from all shards.

mod borrowing;
mod missed;
mod versions;

use super::{Holders, Store, limits};
use parking_lot::Mutex;
use shoal_proto::types::{Collection, Entry, Key, Patch, Splice, Tag, UnixMillis, Value, Vnode};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use versions::{Reason, Versions};

pub(super) use borrowing::Loans;

/// How often unused versions are looked for.
const SWEEP: Duration = Duration::from_secs(1);

/// The versions of all keys, and when they were last swept. A shard's lock may be taken under it.
#[derive(Default)]
pub(super) struct Kept(Mutex<(BTreeMap<Key, Versions>, UnixMillis)>);

#[doc(hidden)]
impl Store {
    /// Keeps a version for a while, because a message refers to it.
    pub fn pin(&self, vnode: Vnode, key: &Key, (ballot, long): (Tag, &Collection), now: UnixMillis) {
        self.change_versions(vnode, key, |versions| versions.pin(ballot, long, Reason::Referred, now));
    }

    /// The same, because its chunks travel or have arrived.
    pub fn pin_transferred(
        &self,
        vnode: Vnode,
        key: &Key,
        (ballot, long): (Tag, &Collection),
        now: UnixMillis,
    ) {
        self.change_versions(vnode, key, |versions| versions.pin(ballot, long, Reason::Transferred, now));
    }

    /// Drops the pinned versions that no transfer needs now. Under scattered edits, each soon shares nothing with the others.
    pub fn drop_idle_pins(&self, now: UnixMillis) {
        self.kept.0.lock().0.values_mut().for_each(|versions| versions.drop_idle_pins(now));
    }

    /// The collection that the round of `ballot` has made of `key`, if it is held or kept.
    #[must_use]
    pub fn version_of(&self, vnode: Vnode, key: &Key, ballot: Tag, now: UnixMillis) -> Option<Collection> {
        // In this order, because an edit keeps the old version before it replaces it.
        let held = self.held_collection(vnode, key, now).filter(|(held, _)| *held == ballot.exported());
        held.map(|(_, held)| held).or_else(|| self.kept.0.lock().0.get(key)?.get(ballot).cloned())
    }

    /// The versions of `key` to which a transfer may add, by their ballots.
    #[must_use]
    pub fn bases_of(&self, vnode: Vnode, key: &Key, now: UnixMillis) -> BTreeMap<Tag, Collection> {
        let mut bases = BTreeMap::from_iter(self.held_collection(vnode, key, now));
        bases.extend(self.kept.0.lock().0.get(key).into_iter().flat_map(Versions::bases));
        bases
    }

    /// Keeps a patch of the round of `ballot` that this owner has refused, if its key holds a large collection.
    pub fn keep_missed(&self, vnode: Vnode, ballot: Tag, patch: &Patch, now: UnixMillis) {
        if let Some(most) = self.room_for_missed(vnode, &patch.key, now) {
            self.change_versions(vnode, &patch.key, |versions| versions.missed.add(ballot, patch, most, now));
        }
    }

    /// Whether such patches fill so much of their room that a transfer may end too late for them.
    #[must_use]
    pub fn misses_much(&self, vnode: Vnode, key: &Key, now: UnixMillis) -> bool {
        let bytes = self.kept.0.lock().0.get(key).map_or(0, |versions| versions.missed.bytes);
        self.room_for_missed(vnode, key, now).is_some_and(|most| bytes > most / 4)
    }

    /// A version of `key`, and the kept patches that make that of `ballot` of it.
    #[must_use]
    pub fn patches_to(
        &self,
        vnode: Vnode,
        key: &Key,
        ballot: Tag,
        now: UnixMillis,
    ) -> Option<(Collection, Vec<Arc<[Splice]>>)> {
        let bases = self.bases_of(vnode, key, now);
        let (base, patches) = self.kept.0.lock().0.get(key)?.missed.path(&bases, ballot)?;
        Some((base.clone(), patches))
    }
}

impl Store {
    /// Makes room for `entry`, and keeps the version that it is about to replace. False if it gets no loan, and for a reference,
    /// which no store may hold.
    #[inline]
    pub(super) fn prepare_put(
        &self,
        vnode: Vnode,
        key: &Key,
        entry: &Entry,
        holders: Holders,
        now: UnixMillis,
    ) -> bool {
        let Some(new) = entry.value().and_then(Value::collection) else { return true };
        let keeps_past = holders != Holders::One || self.has_regions();
        let is_plain =
            new.size() <= limits::WITHOUT_PAST_BYTES || !(keeps_past || borrowing::needed(new).is_some());
        !new.is_reference() && (is_plain || self.prepare_long_put(vnode, key, (entry, new), keeps_past, now))
    }

    fn prepare_long_put(
        &self,
        vnode: Vnode,
        key: &Key,
        (entry, new): (&Entry, &Collection),
        keeps_past: bool,
        now: UnixMillis,
    ) -> bool {
        let held = self.peek(vnode, key, now);
        if held.as_ref().is_some_and(|held| held.rank() >= entry.rank()) {
            return true;
        }
        let old = held.as_ref().and_then(|held| Some((held.rank().revision(), held.value()?.collection()?)));
        let has_room = self.lend(vnode, key, new, old.is_some_and(|(_, old)| new.size() <= old.size()), now);
        if let Some(old) = old.filter(|_| has_room && keeps_past) {
            self.change_versions(vnode, key, |versions| versions.replace(old, new, now));
        }
        has_room
    }

    /// Gives a collection of a snapshot the loan that it had, whatever others have borrowed.
    pub(super) fn lend_back(&self, vnode: Vnode, key: &Key, collection: &Collection, now: UnixMillis) {
        let is_granted = self.lend(vnode, key, collection, true, now);
        debug_assert!(is_granted);
    }

    /// Drops the versions that are of no more use. Those of keys that the store does not hold share no memory with it, and go sooner.
    pub(super) fn sweep_versions(&self, now: UnixMillis) {
        let (keys, swept) = &mut *self.kept.0.lock();
        if now.saturating_since(*swept) < SWEEP {
            return;
        }
        *swept = now;
        let mut room = self.unlent() / limits::PINNED_PART;
        keys.retain(|key, versions| {
            let mut life = limits::VERSION_LIFE;
            if self.held_collection(versions.vnode, key, now).is_none() {
                versions.forget_past();
                match room.checked_sub(versions.memory() as u64) {
                    Some(left) => room = left,
                    None => life = limits::CROWDED_VERSION_LIFE,
                }
            }
            versions.expire(life, now);
            versions.used().is_some()
        });
    }

    /// Drops the versions of `key` that nobody uses at the moment. Returns false, and drops none, during a transfer.
    pub(super) fn drop_idle_versions(&self, key: &Key, now: UnixMillis) -> bool {
        self.kept.0.lock().0.get_mut(key).is_none_or(|versions| versions.drop_idle(now))
    }

    fn room_for_missed(&self, vnode: Vnode, key: &Key, now: UnixMillis) -> Option<usize> {
        let size = self.held_collection(vnode, key, now)?.1.size();
        let most = (size / limits::MISSED_PART).clamp(*limits::PAST_BYTES.start(), *limits::PAST_BYTES.end());
        (size > limits::WITHOUT_PAST_BYTES).then_some(most)
    }

    fn held_collection(&self, vnode: Vnode, key: &Key, now: UnixMillis) -> Option<(Tag, Collection)> {
        let held = self.peek(vnode, key, now)?;
        Some((held.rank().revision().exported(), held.value()?.long()?.clone()))
    }

    fn change_versions(&self, vnode: Vnode, key: &Key, change: impl FnOnce(&mut Versions)) {
        let (keys, _) = &mut *self.kept.0.lock();
        if let Some(versions) = keys.get_mut(key) {
            return change(versions);
        }
        if keys.len() >= limits::KEYS_WITH_VERSIONS {
            let stalest = keys.iter().min_by_key(|(_, versions)| versions.used()).map(|(key, _)| key.clone());
            stalest.iter().for_each(|key| drop(keys.remove(key)));
        }
        change(keys.entry(detached(key)).or_insert_with(|| Versions::new(vnode)));
    }
}

/// A key may share the memory of its message.
fn detached(key: &Key) -> Key {
    Key::new(key.as_bytes().to_vec()).expect("is as long as a key")
}
