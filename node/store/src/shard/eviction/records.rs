//! A value that is evicted before all owners have confirmed it leaves an eviction record: the hash of its key, and its
//! version. The record stands for the value when owners compare, and keeps older versions out.

use crate::{Role, shard::*};
use shoal_membership::hooks::sometimes;

impl Shard {
    /// The version that was evicted under a key that is not held.
    pub(in crate::shard) fn eviction_record(&self, place: Place<'_>) -> Option<Version> {
        // A hidden value has to outrank older ones on other owners, as it will if it is evicted.
        let at = self.find_eviction_record(place.vnode, place.hash);
        at.or_else(|| self.hidden(place.vnode, place.hash)).map(|at| self.entries.rank(at))
    }

    pub(in crate::shard) fn find_eviction_record(&self, vnode: Vnode, hash: u64) -> Option<Loc> {
        if self.eviction_records.count == 0 { None } else { self.entries.find_eviction_record(vnode, hash) }
    }

    /// Takes over another owner's eviction record: it removes what is older, and stands where nothing is held. Of the very value that
    /// is held, it changes the expiry: an owner may never have had that value, and take it for one that it has evicted.
    pub(crate) fn put_eviction_record(
        &mut self,
        vnode: Vnode,
        hash: u64,
        version: Version,
        holders: Holders,
        now: UnixMillis,
    ) {
        self.refetches.cancel(hash);
        if self.refetches.has_overtaken(hash, version.stamp()) {
            self.agreement.digests.doubt(vnode, version.stamp());
        }
        let here = self.entries.find_by_hash(vnode, hash).or_else(|| self.find_eviction_record(vnode, hash));
        let eviction_record = Fields {
            vnode,
            tag: version.tag,
            touch: version.touch,
            expires_at: version.expires_at,
            touched_at: version.touched_at,
            kind: Kind::EvictionRecord { hash },
            is_guarded: self.guard(vnode, here, &version, holders),
            is_quorum: false,
            key_len: 0,
            value_len: 0,
        };
        let is_known = self.agreement.marks.of(vnode).confirmed >= Some(version.stamp())
            && !self.agreement.retains(&eviction_record);
        // Anti-entropy also sends one for a tombstone that was dropped after it was listed. Nothing was evicted then.
        if !is_known || version.is_live(now) {
            self.agreement.note_gap();
        }
        if is_known {
            return;
        }
        if let Some(at) = here {
            let held = self.entries.fields(at);
            if record::due(self.entries.head(at)).is_some_and(|due| due <= now) {
                self.expire_value(at, now);
                return self.put_eviction_record(vnode, hash, version, holders, now);
            }
            if held.rank() >= eviction_record.rank() {
                return;
            }
            if held.kind == Kind::Value && held.rank().revision() == version.revision() {
                let key = self.entries.key(at);
                let outcome = self.held(at).in_memory().map(|held| {
                    let entry = touched(&held, version).as_of(now);
                    self.put(
                        Place { vnode, hash, key: &key },
                        (&entry, &Body::of(entry.value())),
                        Cause::Round,
                        holders,
                        now,
                    )
                });
                if matches!(outcome, None | Some(PutOutcome::Full { .. } | PutOutcome::TooLarge { .. })) {
                    // It lies on flash, or there is no room to note when it expires. It must not outlive the others.
                    self.evict_for(Need::Value, at, hash);
                    if self.find_eviction_record(vnode, hash).is_some() {
                        self.put_eviction_record(vnode, hash, version, holders, now);
                    }
                }
                return;
            }
            self.report(at, CopyFate::Removed);
            self.displace(at, vnode, hash);
        }
        let new = New::without_value(hash, eviction_record, &[]);
        if self.would_drop_first(&new) {
            self.agreement.marks.note_dropped(vnode, version.stamp());
            self.agreement.note_drop(&eviction_record);
            self.counters.eviction_records_dropped += 1;
            return;
        }
        self.add(&new, Cause::Round);
        self.shed(EVICTIONS, Need::Tombstone);
    }

    /// Whether there is no room for an eviction record, and newer ones have gone already. To store it would drop yet another, which
    /// the next pass of anti-entropy would have to bring back.
    fn would_drop_first(&self, new: &New<'_>) -> bool {
        !new.fields.is_guarded
            && Some(new.fields.rank().stamp()) <= self.newest_dropped_record
            && self.entries.tombstones().bytes + self.entries.cost(new) > self.limits.tombstone_bytes
    }

    /// `entry` with the later expiry of the two, if it is the value of the eviction record.
    pub(in crate::shard) fn revived(
        &self,
        eviction_record: Loc,
        entry: &Entry,
        now: UnixMillis,
    ) -> Option<Entry> {
        let eviction_record = self.entries.rank(eviction_record);
        let is_same = entry.value().is_some() && entry.rank().revision() == eviction_record.revision();
        is_same.then(|| {
            if entry.rank() < eviction_record {
                touched(entry, eviction_record).as_of(now)
            } else {
                entry.clone()
            }
        })
    }

    /// The outcome of a put under the key of an eviction record, unless the put is newer.
    pub(in crate::shard) fn haunted(&self, eviction_record: Loc, entry: &Entry) -> Option<PutOutcome> {
        let by = self.entries.rank(eviction_record);
        match entry.rank().cmp(&by) {
            Ordering::Less => Some(PutOutcome::Superseded { by, was_live: false }),
            Ordering::Equal => Some(PutOutcome::Unchanged { was_live: false }),
            Ordering::Greater => None,
        }
    }

    /// The outcome of a put that comes too late.
    pub(in crate::shard) fn closed(
        &mut self,
        vnode: Vnode,
        entry: &Entry,
        cause: Cause,
        was_live: bool,
    ) -> Option<PutOutcome> {
        let change_tag = entry.rank().stamp();
        let through = self.agreement.marks.sealed(vnode).filter(|through| change_tag <= *through)?;
        let is_confirmed = self.agreement.marks.of(vnode).confirmed >= Some(change_tag);
        match cause {
            Cause::Rebuild => None,
            // A comparison with another region reaches the owners one by one, long after they have confirmed its time.
            Cause::Round | Cause::Repair
                if self
                    .agreement
                    .region_marks(vnode)
                    .is_some_and(|it| was_live || it.forgotten() < Some(change_tag)) =>
            {
                None
            }
            // This owner has seen it pass.
            Cause::Round | Cause::Repair if is_confirmed => Some(PutOutcome::Unchanged { was_live }),
            // What another owner held when it was read or listed, it held before it was sealed.
            Cause::Round | Cause::Repair => None,
            Cause::User | Cause::Hint => {
                self.counters.refused.sealed += 1;
                Some(PutOutcome::Sealed { through })
            }
        }
    }

    /// Whether `entry` is the tombstone of the very value that is held: it may take its place at any time, as time alone would
    /// put it there.
    pub(in crate::shard) fn is_tombstone_of(&self, held: Option<Loc>, entry: &Entry) -> bool {
        let tombstone = entry.rank();
        tombstone.dead
            && tombstone.expires_at.is_some()
            && held.map(|at| self.entries.rank(at)).is_some_and(|value| {
                !value.dead && (value.revision(), value.touch) == (tombstone.revision(), tombstone.touch)
            })
    }

    /// Whether `entry` changes the expiry of a value that is not held here although this owner has confirmed that it has
    /// all of that time: it was evicted or deleted since, and neither need have left a trace. Where something older is left,
    /// held or as an eviction record, the value cannot have been here.
    pub(in crate::shard) fn lacks_value_of(&self, vnode: Vnode, known: Option<Loc>, entry: &Entry) -> bool {
        let version = entry.rank();
        let was_evicted =
            |at| record::is_eviction_record(self.entries.head(at)) && self.entries.tag(at) == version.tag;
        known.is_none_or(was_evicted)
            && version.touched_at.is_some()
            && !version.dead
            && self.agreement.marks.of(vnode).confirmed >= Some(version.tag)
            && !self.agreement.remembers(vnode, version.tag)
    }

    /// Evicts a value or a stub, and counts that.
    pub(super) fn evict_for(&mut self, need: Need, at: Loc, hash: u64) {
        if self.is_stub(at) {
            return self.evict_stub(at);
        }
        self.report_eviction(at);
        self.counters.evicted(self.entries.list(at), need);
        self.evict(at, hash);
    }

    /// Evicts a value. It leaves no eviction record if it is settled, or if its vnode was never sealed.
    pub(in crate::shard) fn evict(&mut self, at: Loc, hash: u64) {
        sometimes("value evicted");
        self.agreement.note_gap();
        let value = self.entries.fields(at);
        if self.agreement.roles.of(value.vnode) == Role::Home {
            self.agreement.evicted_quorums.note_eviction(value.is_quorum, || self.values().count);
        }
        let is_open = self.agreement.marks.settled(value.vnode) < Some(value.rank().stamp())
            || self.agreement.retains(&value);
        if !is_open || self.agreement.marks.sealed(value.vnode).is_none() || fault::active("forget_ghost") {
            return self.remove_for_room(at, &value, hash);
        }
        let fields = Fields { kind: Kind::EvictionRecord { hash }, key_len: 0, value_len: 0, ..value };
        let list = self.entries.list(at);
        self.unlink(at, &value, hash);
        self.prefetch_last(list);
        // It counts as held all the same.
        if !self.insert(&New::without_value(hash, fields, &[]), Cause::Repair) {
            self.agreement.digests.remove(hash, &fields);
            self.agreement.note_drop(&fields);
            self.counters.eviction_records_dropped += 1;
        }
        self.shed_tombstones();
    }
}

/// The value of `entry`, which expires as `version` says.
fn touched(entry: &Entry, version: Version) -> Entry {
    let Version { tag, touch, expires_at, touched_at, .. } = version;
    match entry.value() {
        Some(value) => Entry::live(tag, touch, expires_at, value.clone())
            .touched_at(touched_at)
            .with_quorum_mark(entry.quorum_mark()),
        None => entry.clone(),
    }
}
