//! Renews the expiry of a string in its header. Sessions get one such change with each request, and their value need not move.

use super::*;

impl Shard {
    /// See [`Store::renew`](crate::Store::renew). `None` if it has changed nothing.
    pub(crate) fn renew(
        &mut self,
        place: Place<'_>,
        version: &Version,
        holders: Holders,
        now: UnixMillis,
    ) -> Option<()> {
        let Place { vnode, hash, key } = place;
        let Some(at) = self.find(place, now) else { return self.renew_evicted(place, version, holders, now) };
        let at = Some(at).filter(|at| self.is_live(*at) && !record::is_cold(self.entries.head(*at)))?;
        let (old, seen) = (
            self.entries.fields_in(at, vnode),
            Seen { entries: &self.entries, at, expanded: &OnceLock::new() },
        );
        // With these fields in both versions, the header keeps its length.
        let ((old_due, _), (due, stamp)) =
            (old.expires_at.zip(old.touched_at)?, version.expires_at.zip(version.touched_at)?);
        let is_next = old.tag == version.tag && old.touch < version.touch && version.ballot().is_none();
        let is_in_time = due > now && self.agreement.marks.sealed(vnode) < Some(stamp);
        (is_next && is_in_time && seen.is_string() && seen.value_hash() == version.value_hash)
            .then_some(())?;

        let is_guarded = self.guard(vnode, Some(at), version, holders);
        let new = Fields {
            touch: version.touch,
            expires_at: Some(due),
            touched_at: Some(stamp),
            is_guarded,
            ..old
        };
        let stays_due = self.wheel.shares_bucket(due, old_due);
        if !stays_due {
            self.forget_due(at);
        }
        self.entries.renew(at, &new);
        if !stays_due {
            self.wheel.add(&mut self.entries, at);
        }
        self.agreement.digests.replace(hash, Some(&old), Some(&new));
        self.notify_change(&New::without_value(hash, new, key));
        self.note_shared_use(at, hash, 1);
        self.edited.note(hash, false);
        Some(())
    }

    /// Notes a new expiry of a value that this owner has evicted. Otherwise each renewal of a cold key would have to bring its value.
    #[cold]
    fn renew_evicted(
        &mut self,
        place: Place<'_>,
        version: &Version,
        holders: Holders,
        now: UnixMillis,
    ) -> Option<()> {
        let marks = self.agreement.marks.of(place.vnode);
        let was_evicted = match self.eviction_record(place) {
            Some(evicted) => evicted.tag == version.tag && evicted.touch < version.touch,
            None => marks.confirmed >= Some(version.tag),
        };
        let is_in_time = version.expires_at? > now && marks.sealed? < version.stamp();
        (was_evicted && is_in_time && self.agreement.evicts_shared_keys() && !self.is_crowded)
            .then_some(())?;
        self.put_eviction_record(
            place.vnode,
            place.hash,
            Version { value_hash: 0, ..*version },
            holders,
            now,
        );
        // A client may have read the value from another owner.
        if let Some(listener) = self.listening.listener() {
            listener.changed(place.hash, place.key);
        }
        Some(())
    }
}
