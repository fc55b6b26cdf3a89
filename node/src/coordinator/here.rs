//! Requests that this node answers at once, by its own copy alone.

use super::{
    Coordinator, CoordinatorError, Expiry, GetReply, RequestOptions, SetReply, floor,
    read::ReadOutcome,
    route::{Access, Route},
    tags::expires_at,
    write::WriteOutcome,
};
use crate::metrics::Operation;
use shoal_membership::ClusterView;
use shoal_proto::types::{Consistency, Entry, Key, Refusal, UnixMicros, UnixMillis, Value, Vnode};
use std::sync::Arc;

impl Coordinator {
    /// Answers a read at once if this node can alone; `None` when others must be asked (use [`Coordinator::get`]). What has
    /// expired by `now` is not found: many reads in a row may take the time once.
    #[must_use]
    pub fn try_get(
        &self,
        key: &Key,
        options: &RequestOptions,
        now: UnixMillis,
    ) -> Option<Result<GetReply, CoordinatorError>> {
        let view = self.cluster.glance();
        let level =
            options.consistency.unwrap_or_else(|| self.level_by(&view, Operation::Get, key.as_bytes()));
        let Route::Here(vnode) = Route::new(&view, Access::Read, key.as_bytes(), level) else {
            return self.read_copy(&*self.copied_spot(key.as_bytes(), level)?, key, level, options).map(Ok);
        };
        let has_others = view.owners(vnode).len() > 1;
        let entry = self.replicas.local.read_alone(&view, vnode, key, now)?;
        let held = entry.as_ref().map(Entry::rank);
        if (held.is_none() && has_others) || !floor(&view, key.as_bytes(), options).is_met_by(held) {
            // A miss asks one more owner, and a session all of them if it must.
            return None;
        }
        if let Some(held) = entry.as_ref().filter(|_| has_others) {
            self.samples.read(key.as_bytes(), || held.version());
        }
        let outcome = ReadOutcome { entry, asked: 1, answered: 1, repaired: false, forgotten: false };
        Some(Ok(self.get_reply(outcome, level, options)))
    }

    /// Stores a value at once if one acknowledgement is enough and this node can give it; the other owners get theirs
    /// in the background. `None` when others must be waited for (use [`Coordinator::set`]).
    #[must_use]
    pub fn try_set(
        &self,
        key: &Key,
        value: &Value,
        expiry: Expiry,
        options: &RequestOptions,
    ) -> Option<Result<SetReply, CoordinatorError>> {
        self.try_set_at(key, value, expiry, options, self.known_micros()?)
    }

    /// The same at a [`Coordinator::known_micros`], which the writes of one pipeline share.
    #[inline]
    pub(crate) fn try_set_at(
        &self,
        key: &Key,
        value: &Value,
        expiry: Expiry,
        options: &RequestOptions,
        now: UnixMicros,
    ) -> Option<Result<SetReply, CoordinatorError>> {
        let view = self.cluster.glance();
        let level =
            options.consistency.unwrap_or_else(|| self.level_by(&view, Operation::Set, key.as_bytes()));
        let Route::Here(vnode) = Route::new(&view, Access::Write, key.as_bytes(), level) else { return None };
        self.set_here(&view, vnode, (key, value, expiry), level, options, now)
    }

    /// The same for a caller that has found the route.
    #[inline]
    pub(super) fn set_here(
        &self,
        view: &Arc<ClusterView>,
        vnode: Vnode,
        (key, value, expiry): (&Key, &Value, Expiry),
        level: Consistency,
        options: &RequestOptions,
        now: UnixMicros,
    ) -> Option<Result<SetReply, CoordinatorError>> {
        if expiry == Expiry::Keep
            || !self.replicas.local.takes_writes(vnode)
            || self.copies_outlive(view, key, level).is_some()
        {
            return None;
        }
        self.move_past(options);
        let (tag, now) = (self.tag_at(view, Some(key), options.tag, now), now.millis());
        let entry = match tag {
            Ok(tag) => Entry::live(tag, 0, expires_at(expiry, None, || now), value.clone()),
            Err(error) => return Some(Err(error)),
        };
        Some(self.write_here(view, vnode, key, &entry, level, now).transpose()?.map(|outcome| {
            self.write_later(view, vnode, key, &entry);
            SetReply { outcome: self.written(key, &entry, outcome, level, false) }
        }))
    }

    /// Writes to this node's own copy alone. `None` when it does not take it: the ring has changed meanwhile.
    #[inline]
    pub(super) fn write_here(
        &self,
        view: &Arc<ClusterView>,
        vnode: Vnode,
        key: &Key,
        entry: &Entry,
        level: Consistency,
        now: UnixMillis,
    ) -> Result<Option<WriteOutcome>, CoordinatorError> {
        if view.flushes(key.as_bytes(), entry.rank().tag) {
            return Err(CoordinatorError::Flushed { maybe: false });
        }
        let local = &self.replicas.local;
        match local.write_for_user(view, vnode, key, entry, level != Consistency::One, now) {
            Ok(answer) => {
                let asked = view.owners(vnode).len() as u8;
                let mut outcome = WriteOutcome { asked, ..WriteOutcome::default() };
                outcome.count(answer);
                Ok(Some(outcome))
            }
            Err(Refusal::Invalid(why)) => Err(CoordinatorError::Invalid(why)),
            Err(Refusal::Full) => Err(CoordinatorError::Full { maybe: false }),
            Err(Refusal::Sealed { through }) => {
                local.clock.observe(through);
                self.metrics.sealed_writes.inc(level);
                Ok(None)
            }
            Err(_) => Ok(None),
        }
    }
}
