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
//! The change is an atomic operation instead if it has a condition, if the value is the result of one, or if an owner that was
//! not heard may hold the only copy.

use crate::{
    Coordinator, CoordinatorError, Expiry, ExpiryCondition, Outcome, RequestOptions,
    last_write_wins::expires_at,
    quorum::{Found, Written},
};
use shoal_commands::touch;
use shoal_peer::batch::Touch;
use shoal_proto::types::{Consistency, Key, Output, Program, Tag, UnixMillis, Value, Version};
use std::{ops::RangeInclusive, sync::Arc};
use tokio::time::Instant;

/// A change that a client asks for.
#[derive(Debug, Clone, Copy)]
pub struct Expire {
    pub expiry: Expiry,
    pub condition: Option<ExpiryCondition>,
    /// The client wants the value.
    pub reads: bool,
}

/// What follows the read.
pub(crate) enum Decision {
    Nothing,
    /// This write, once it has its stamp.
    Touch(Touch),
    Atomic,
}

impl Expire {
    /// To remove an expiry has a condition only for the sake of its answer.
    pub(crate) fn is_conditional(&self) -> bool {
        self.condition.is_some() && self.expiry != Expiry::Never
    }

    /// The change as an atomic operation on `key`, whose expiry was `held`.
    pub(crate) fn program(&self, key: Key, held: Option<UnixMillis>, now: UnixMillis) -> Arc<Program> {
        let wanted = if self.expiry == Expiry::Keep { held } else { expires_at(self.expiry, None, || now) };
        Arc::new(touch::program(
            key,
            wanted,
            replaceable(self.condition.unwrap_or_default(), wanted),
            self.reads,
        ))
    }

    /// Decides on what a read has `found`. `may_be_elsewhere` says that it has found no value, although an owner may hold one.
    #[inline]
    pub(crate) fn decide(
        &self,
        found: &Found,
        may_be_elsewhere: bool,
        now: UnixMillis,
    ) -> Result<Decision, CoordinatorError> {
        let held = match found.version {
            // The frontend refuses such a value, so its expiry stays.
            _ if found.is_collection && self.reads => return Ok(Decision::Nothing),
            _ if found.is_collection || self.is_conditional() => return Ok(Decision::Atomic),
            _ if may_be_elsewhere => return Ok(Decision::Atomic),
            Some(held) if !held.dead && held.ballot().is_some() => return Ok(Decision::Atomic),
            Some(held) if !held.dead => held,
            _ => return Ok(Decision::Nothing),
        };
        let expires_at = expires_at(self.expiry, Some(held), || now);
        if self.condition.is_some_and(|condition| !condition.holds(held.expires_at, expires_at)) {
            return Ok(Decision::Nothing);
        }
        let (tag, count) = following(held)
            .ok_or_else(|| CoordinatorError::Invalid("the value is of the year 2109".into()))?;
        Ok(Decision::Touch(Touch { tag, count, expires_at, stamp: tag, value_hash: held.value_hash }))
    }
}

impl Coordinator {
    /// Whether a key that a read has missed is missing for good. A round that may write makes sure, so this asks for a change of
    /// expiry whose condition never holds.
    pub(crate) async fn stays_missing(&self, key: &Key, deadline: Instant) -> Result<bool, CoordinatorError> {
        let program = Arc::new(touch::program(key.clone(), None, touch::rank(None)..=0, false));
        Ok(touch::Touched::of(self.perform_by(program, None, deadline).await?).is_none())
    }

    /// Has the key's leader make the change. `read` is the outcome of the read before. Returns the value too, if that is wanted.
    pub(crate) async fn expire_atomically(
        &self,
        key: Key,
        expire: Expire,
        read: Outcome,
        (options, deadline): (&RequestOptions, Instant),
    ) -> Result<(Written, Option<Value>), CoordinatorError> {
        let program = expire.program(key, read.expires_at, self.now());
        let performed = self
            .perform_by(program.clone(), None, crate::atomic::Conditions::of(options, deadline, false))
            .await;
        let output = self.counted(Consistency::Quorum, performed)?;
        let mut read = Outcome { reached: Consistency::Quorum, ..read };
        if let Some(reached) = self.await_level(&program, options) {
            read = Outcome { tag: read.tag, ..reached.await };
        }
        Ok(self.touched(output, read))
    }

    /// What the `output` of [`Expire::program`] means after a `read`.
    pub(crate) fn touched(&self, output: Output, read: Outcome) -> (Written, Option<Value>) {
        // A write may have come between the read and the round.
        let tag = touch::changed_tag(&output).or(read.tag);
        let (existed, expires_at, value, revision) = match touch::Touched::of(output) {
            Some(it) => (it.is_changed, it.expires_at, Some(it.value), it.revision),
            None => (false, None, None, None),
        };
        let outcome = Outcome { tag, expires_at, revision, ttl: self.ttl(expires_at), ..read };
        (Written { outcome, existed }, value)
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
    use crate::testing::TestNode;
    use proptest::prelude::*;
    use shoal_membership::HybridClock;
    use shoal_node_base::limits;
    use shoal_proto::types::{Entry, UnixMillis, WriterId};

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

    #[tokio::test]
    async fn an_atomic_change_tells_the_tag_of_a_write_that_came_after_its_read() {
        let (node, key, options) =
            (TestNode::cluster(3, 3).await, Key::new("k").unwrap(), RequestOptions::default());
        let (coordinator, deadline) = (node[0].coordinator(), Instant::now() + limits::REQUEST_TIMEOUT);
        let set = async || {
            coordinator
                .set(key.clone(), Value::new("v").unwrap(), Expiry::Never, &options)
                .await
                .unwrap()
                .outcome
        };
        let (read, written) = (set().await, set().await);
        let expire = Expire { expiry: Expiry::At(UnixMillis::MAX), condition: None, reads: false };
        let (changed, _) =
            coordinator.expire_atomically(key, expire, read, (&options, deadline)).await.unwrap();
        assert_eq!((changed.existed, changed.outcome.tag), (true, written.tag));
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
