//! Changes of when a value expires: a read, a decision, and a write that names the version that was read.
//!
//! The new version stands right above the one that was read: it has its tag and the next touch count or, where that is used
//! up, the next tag there is. So it never beats a write it did not see, and whatever change stands in the end was decided on
//! the very version it follows. Two changes at the same time may both be decided on the same version; both are then
//! acknowledged, and the later expiry stands.
//!
//! The change has a stamp of its own beside the tag: owners that have agreed on everything up to some time take nothing
//! older any more, and a value may be as old as it likes when its expiry is changed.
//!
//! The change is an atomic operation instead if it has a condition, if the value is the result of one, or if a quorum finds nothing.

use super::{
    Coordinator, CoordinatorError, Elements, ExistedReply, Expiry, ExpiryCondition, GetReply, Outcome,
    RequestOptions,
};
use crate::metrics::Operation;
use shoal_commands::touch;
use shoal_proto::types::{Consistency, Entry, Key, Tag, UnixMillis, Value, Version};
use std::{ops::RangeInclusive, sync::Arc};
use tokio::time::Instant;

/// What became of a change.
struct Touched {
    /// The value that was read; `None` on a miss.
    value: Option<Value>,
    /// Its expiry was changed.
    changed: bool,
    outcome: Outcome,
}

/// A change that a client asks for.
#[derive(Clone, Copy)]
struct Change {
    expiry: Expiry,
    condition: Option<ExpiryCondition>,
    /// The level of the read, if the client wants the value.
    read: Option<Consistency>,
    write: Consistency,
}

impl Coordinator {
    /// Changes when a key expires.
    ///
    /// # Errors
    /// As [`Coordinator::set`].
    pub async fn expire(
        &self,
        key: Key,
        expiry: Expiry,
        options: &RequestOptions,
    ) -> Result<ExistedReply, CoordinatorError> {
        let level = self.level(Operation::Expire, &key, options);
        let change = Change { expiry, condition: None, read: None, write: level };
        let touched = self.touch(key, change, options).await?;
        Ok(ExistedReply { existed: touched.value.is_some(), outcome: touched.outcome })
    }

    /// Changes when a key expires if the condition holds; `existed` says that it did. That is an atomic operation, unless it
    /// removes the expiry of a plain write. Then the level is the chosen one, or else QUORUM.
    ///
    /// # Errors
    /// As [`Coordinator::set`].
    pub async fn expire_if(
        &self,
        key: Key,
        expiry: Expiry,
        condition: ExpiryCondition,
        options: &RequestOptions,
    ) -> Result<ExistedReply, CoordinatorError> {
        let level = self.chosen_level(Operation::Expire, &key, options).unwrap_or(Consistency::Quorum);
        let change = Change { expiry, condition: Some(condition), read: None, write: level };
        let touched = self.touch(key, change, options).await?;
        Ok(ExistedReply { existed: touched.changed, outcome: touched.outcome })
    }

    /// Reads a key and then changes when it expires, each at the level for its kind. The value is the one that was read,
    /// whatever has been written since.
    ///
    /// # Errors
    /// As [`Coordinator::get`] and [`Coordinator::set`]: also when the value was read and its expiry not changed.
    pub async fn get_and_expire(
        &self,
        key: Key,
        expiry: Expiry,
        options: &RequestOptions,
    ) -> Result<GetReply, CoordinatorError> {
        let change = Change {
            expiry,
            condition: None,
            read: Some(self.level(Operation::Get, &key, options)),
            write: self.level(Operation::Expire, &key, options),
        };
        let Touched { value, outcome, .. } = self.touch(key.clone(), change, options).await?;
        self.with_elements(
            &key,
            GetReply { value, outcome },
            Elements::UnlessOversized,
            self.deadline(options),
        )
        .await
    }

    async fn touch(
        &self,
        key: Key,
        change: Change,
        options: &RequestOptions,
    ) -> Result<Touched, CoordinatorError> {
        let Change { expiry, condition, write, .. } = change;
        // To remove an expiry has a condition only for the sake of its answer.
        let is_conditional = condition.is_some() && expiry != Expiry::Never;
        let level = match change.read.unwrap_or(write) {
            // The read then spreads what it finds, so that the atomic operation builds on it.
            Consistency::One if is_conditional && self.has_atomic_operations() => Consistency::Quorum,
            level => level,
        };
        let deadline = self.deadline(options);
        let read = self.read_to_change(&key, level, deadline, options).await;
        let read = self.counted(level, read)?;
        let found = read.entry.as_ref().map(Entry::version);
        // The owners that were read may have evicted a value that another one still holds.
        let replicas = self.cluster.glance().record().map_or(0, |record| record.table().replicas());
        let may_be_elsewhere =
            found.is_none() && write.is_quorum(replicas) && usize::from(read.answered) < replicas;
        let reply = self.get_reply(read, level, options);
        let is_collection = reply.value.as_ref().and_then(Value::collection).is_some();
        if is_collection && change.read.is_some() {
            // The frontend refuses such a value, so its expiry stays.
            return Ok(Touched { value: reply.value, changed: false, outcome: reply.outcome });
        }
        let is_edit = |version: Option<Version>| version.is_some_and(|version| version.ballot().is_some());
        let is_atomic = is_conditional || may_be_elsewhere || (is_edit(found) && reply.value.is_some());
        if is_collection || (is_atomic && self.has_atomic_operations()) {
            return self.touch_atomically(key, change, reply.outcome, deadline).await;
        }
        let Some((held, value)) = found.zip(reply.value) else {
            return Ok(Touched { value: None, changed: false, outcome: reply.outcome });
        };
        let expires_at = self.expires_at(expiry, Some(held));
        if condition.is_some_and(|condition| !condition.holds(held.expires_at, expires_at)) {
            return Ok(Touched { value: Some(value), changed: false, outcome: reply.outcome });
        }
        let (tag, touch) = following(held)
            .ok_or_else(|| CoordinatorError::Invalid("the value is of the year 2109".into()))?;
        let (entry, written) = loop {
            let stamp = self.new_tag(&self.cluster.view(), None)?;
            let entry = Entry::live(tag, touch, expires_at, value.clone()).touched_at(stamp);
            match self.write(&key, &entry, write, deadline, false).await {
                // Owners have agreed on everything up to the stamp. Under a later one it is the same change.
                Err(CoordinatorError::TooLate { .. }) => {}
                // What was read is gone.
                Err(CoordinatorError::Flushed { .. }) => {
                    return Ok(Touched { value: None, changed: false, outcome: reply.outcome });
                }
                result => break (entry, self.counted(write, result)?),
            }
        };
        if is_edit(written.superseded_by) && self.has_atomic_operations() {
            return self.touch_atomically(key, change, reply.outcome, deadline).await;
        }
        // To remove no expiry is no event.
        let conclude =
            if held.expires_at.or(expires_at).is_some() { Self::written } else { Self::conclude_write };
        let outcome = conclude(self, &key, &entry, written, write, false);
        Ok(Touched { value: Some(value), changed: true, outcome })
    }

    /// Whether a key that a read has missed is missing for good. A round that may write makes sure, so this asks for a change of
    /// expiry whose condition never holds.
    pub(super) async fn stays_missing(&self, key: &Key, deadline: Instant) -> Result<bool, CoordinatorError> {
        let program = Arc::new(touch::program(key.clone(), None, touch::rank(None)..=0, false));
        Ok(touch::Touched::of(self.perform_by(program, None, deadline).await?).is_none())
    }

    /// Has the key's leader make the change. `read` is the outcome of the read before.
    async fn touch_atomically(
        &self,
        key: Key,
        change: Change,
        read: Outcome,
        deadline: Instant,
    ) -> Result<Touched, CoordinatorError> {
        let wanted = if change.expiry == Expiry::Keep {
            read.expires_at
        } else {
            self.expires_at(change.expiry, None)
        };
        let replaceable = replaceable(change.condition.unwrap_or_default(), wanted);
        let program = Arc::new(touch::program(key, wanted, replaceable, change.read.is_some()));
        let output =
            self.counted(Consistency::Quorum, Box::pin(self.perform_by(program, None, deadline)).await)?;
        let outcome = |expires_at, revision| Outcome {
            expires_at,
            revision,
            ttl: self.ttl(expires_at),
            reached: Consistency::Quorum,
            ..read
        };
        Ok(match touch::Touched::of(output) {
            Some(touch::Touched { is_changed, expires_at, value, revision }) => {
                Touched { value: Some(value), changed: is_changed, outcome: outcome(expires_at, revision) }
            }
            None => Touched { value: None, changed: false, outcome: outcome(None, None) },
        })
    }
}

/// The [ranks](touch::rank) of the expiries that `new` may replace.
fn replaceable(condition: ExpiryCondition, new: Option<UnixMillis>) -> RangeInclusive<i64> {
    let (new, never) = (touch::rank(new), touch::rank(None));
    let (lowest, highest) = match condition.exists {
        Some(true) => (0, never - 1),
        Some(false) => (never, never),
        None => (0, never),
    };
    match condition.later {
        Some(true) => lowest..=highest.min(new - 1),
        Some(false) if new == never => never..=0,
        Some(false) => lowest.max(new + 1)..=highest,
        None => lowest..=highest,
    }
}

/// Tag and touch count of a change that was decided on `held`: right above it. `None` at the end of time.
///
/// Once the count is used up the change has the next tag there is. Whoever knows of the value makes larger ones, so no later
/// write is undone. Only one that was made in the same tick, by the writer with the next id, can have that very tag.
fn following(held: Version) -> Option<(Tag, u16)> {
    match held.touch.checked_add(1).filter(|touch| *touch != Version::EDIT) {
        Some(touch) => Some((held.tag, touch)),
        None => Some((held.tag.next()?, 0)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use shoal_membership::HybridClock;
    use shoal_proto::types::{UnixMillis, WriterId};

    fn arb_writer() -> impl Strategy<Value = WriterId> {
        prop_oneof![
            (1u16..2_048).prop_map(|id| WriterId::member(id).unwrap()),
            (0u64..2_048).prop_map(WriterId::client),
        ]
    }

    fn arb_expiry() -> impl Strategy<Value = Option<UnixMillis>> {
        proptest::option::of((10u64..40).prop_map(UnixMillis))
    }

    /// The entry that a change of `held` to `expires_at` writes at `stamp`.
    fn changed(held: &Entry, expires_at: Option<UnixMillis>, stamp: Tag) -> Entry {
        let (tag, touch) = following(held.version()).unwrap();
        Entry::live(tag, touch, expires_at, held.value().unwrap().clone()).touched_at(stamp)
    }

    proptest! {
        #[test]
        fn a_change_outranks_what_it_was_decided_on_and_no_write_that_knows_of_the_value(
            ticks in 1u64..1 << 40, writer in arb_writer(), other in arb_writer(), now in 0u64..1 << 30,
            touch in u16::MAX - 3..=u16::MAX, expiries in proptest::collection::vec(arb_expiry(), 2..9),
        ) {
            let (clock, value) = (HybridClock::default(), Value::new("v").unwrap());
            let tag = Tag::from_ticks(ticks, writer).unwrap();
            clock.observe(tag);
            // Made by whoever has heard of the value alone.
            let written = Entry::live(clock.tick(UnixMillis(now), other).unwrap(), 0, None, Value::new("new").unwrap());
            let deleted = Entry::tombstone(clock.tick(UnixMillis(now), other).unwrap());
            let mut held = Entry::live(tag, touch, expiries[0], value);
            for expires_at in expiries {
                let next = changed(&held, expires_at, clock.tick(UnixMillis(now), other).unwrap());
                prop_assert!(next > held, "{next:?} is to replace {held:?}");
                prop_assert!(next > held.clone().as_of(UnixMillis(50)), "an owner may have seen it expire");
                prop_assert!(next < written && next < deleted, "{next:?} undoes {written:?}");
                held = next;
            }
        }

        /// Two changes that know nothing of each other: the later expiry stands, as with any others.
        #[test]
        fn of_two_changes_at_once_the_later_expiry_stands(
            touch in u16::MAX - 1..=u16::MAX, one in arb_expiry(), other in arb_expiry(),
        ) {
            let [tag, first, second] = [1, 2, 3].map(|ticks| Tag::from_ticks(ticks, WriterId::client(7)).unwrap());
            let held = Entry::live(tag, touch, None, Value::new("v").unwrap());
            let stands = changed(&held, one, first).max(changed(&held, other, second));
            prop_assert_eq!(stands.rank().expires_at, one.max(other));
        }
    }
}
