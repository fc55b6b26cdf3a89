//! One key on one machine: what each call may do to it, given its answer.

use crate::{
    atomic::{Exchange, Reply, Request, Sighting},
    evidence::Evidence,
    history::{NEVER, SimTime},
};
use std::{collections::BTreeSet, time::Duration};

/// What a key holds.
pub(super) type State = Option<Held>;

/// A value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Held {
    /// `None` for a lock whose token no client has been told.
    pub(super) value: Option<u64>,
    /// It expires between these times.
    expiry: (SimTime, SimTime),
}

impl Held {
    /// Whether `other` is the same but for a value that is larger by `amount`.
    pub(super) fn has_grown_to(self, other: State, amount: u64) -> bool {
        self.value.is_some_and(|value| other == Some(self.with_value(value + amount)))
    }

    pub(super) fn with_value(self, value: u64) -> Self {
        Self { value: Some(value), ..self }
    }
}

/// The values that the calls on a key ask for or are told.
pub(super) struct Named {
    values: BTreeSet<u64>,
    /// The most that all calls together can add to a value.
    increments: u64,
}

impl Named {
    /// Stands for every value that no call can tell from another.
    const OTHER: u64 = u64::MAX / 2;

    pub(super) fn new(calls: &[&Exchange]) -> Self {
        let (mut values, mut increments) = (BTreeSet::new(), 0);
        for call in calls {
            match call.request {
                Request::Add(amount, _) => increments += amount,
                Request::Swap { old, .. } => values.extend(old.map(|old| old.value)),
                Request::Renew(token, _) | Request::Unlock(token) => values.extend([token]),
                _ => {}
            }
            if let Reply::Number(value) | Reply::Value(Sighting { value, .. }) = call.reply {
                values.insert(value);
            }
        }
        Self { values, increments }
    }

    /// `state`, with one value for all that lead to no named one. A search would otherwise try every increment on each of them.
    pub(super) fn blur(&self, state: State) -> State {
        state.map(|held| Held { value: held.value.map(|value| self.blurred(value)), ..held })
    }

    pub(super) fn blurred(&self, value: u64) -> u64 {
        self.values.range(value..=value.saturating_add(self.increments)).next().map_or(Self::OTHER, |_| value)
    }
}

/// A call, with the exceptions that apply to it.
pub(super) struct Step<'a> {
    pub(super) call: &'a Exchange,
    /// The expiry that it gives a value.
    expiry: (SimTime, SimTime),
    /// It is a plain write below LINEARIZABLE, and an earlier one may have a larger tag.
    may_lose: bool,
    /// It is a plain read, and another call may put off the expiry just as the value expires.
    may_miss: bool,
    /// The owners that it asks may have evicted the value.
    may_be_evicted: bool,
}

impl<'a> Step<'a> {
    /// `calls` are all on its key that may have taken effect.
    pub(super) fn new(evidence: &Evidence, call: &'a Exchange, calls: &[&Exchange]) -> Self {
        let history = &evidence.history;
        // A client that routes makes tags and expiries from a reading of the time that may be as old as a call is long.
        let is_by_client =
            call.via.is_none() && matches!(call.request, Request::Write(..) | Request::Expire(_));
        let skew = history.clock_bound * 2 + if is_by_client { history.call_timeout } else { Duration::ZERO };
        let mut others = calls.iter().filter(|other| other.id != call.id && other.start <= call.end);
        let is_weak_write = matches!(call.request, Request::Write(..)) && !call.level.is_linearizable();
        let is_read = matches!(call.request, Request::Read | Request::Exists | Request::Expire(_));
        Self {
            call,
            expiry: expiry(call, skew),
            may_lose: is_weak_write && others.any(|other| may_outrank(other, call, skew)),
            may_miss: is_read && call.reply == Reply::No && others.any(|other| may_put_off(other, call)),
            may_be_evicted: evidence.evicts,
        }
    }

    /// The states that the call may leave if it takes effect by `now`.
    pub(super) fn outcomes(&self, state: State, now: SimTime) -> impl Iterator<Item = State> {
        let may_be_expired = state.is_some_and(|held| held.expiry.0 <= now);
        let may_stand = state.is_none_or(|held| self.call.start <= held.expiry.1);
        let as_it_is = self.apply(state).filter(|_| may_stand);
        let without = self.apply(None).filter(|_| may_be_expired || self.may_be_evicted);
        // Another owner may still have an evicted value.
        let is_overlooked =
            without == Some(None) && (self.may_miss || (self.may_be_evicted && self.call.reply == Reply::No));
        [as_it_is, without, (self.may_lose || is_overlooked).then_some(state)].into_iter().flatten()
    }

    /// What the call adds to a value, if it is an increment.
    pub(super) fn amount(&self) -> Option<u64> {
        if let Request::Add(amount, _) = self.call.request { Some(amount) } else { None }
    }

    /// The value that the call needs to find.
    pub(super) fn needs(&self) -> Option<u64> {
        match (self.call.request, &self.call.reply) {
            (Request::Add(amount, _), Reply::Number(sum)) => sum.checked_sub(amount),
            (Request::Read, Reply::Value(seen)) => Some(seen.value),
            (Request::Swap { old, .. }, _) => old.map(|old| old.value),
            (Request::Renew(token, _) | Request::Unlock(token), _) => Some(token),
            _ => None,
        }
    }

    /// Whether the call changes nothing and fits `state`. No order gains by placing it later then.
    pub(super) fn only_sees(&self, state: State, now: SimTime) -> bool {
        (matches!(self.call.request, Request::Read | Request::Exists) || self.call.reply == Reply::No)
            && self.outcomes(state, now).any(|after| after == state)
    }

    /// The state after the call; `None` if its answer does not fit `state`.
    fn apply(&self, state: State) -> Option<State> {
        let Exchange { request, reply, .. } = self.call;
        let fresh = |value| Some(Held { value, expiry: self.expiry });
        let store = |new: Option<u64>| new.and(fresh(new));
        let holds = |value| state.is_some_and(|held| held.value == Some(value));
        let only_if = |is_met: bool, then: State| match reply {
            Reply::No => (!is_met).then_some(state),
            _ => is_met.then_some(then),
        };
        let told = if let Reply::Number(number) = reply { Some(*number) } else { None };
        match (*request, reply) {
            (Request::Read, Reply::Value(seen)) => {
                let held = state.filter(|held| held.value.is_none_or(|value| value == seen.value))?;
                Some(Some(Held { value: Some(seen.value), ..held }))
            }
            (Request::Read, _) => state.is_none().then_some(None),
            (Request::Exists, _) => only_if(state.is_some(), state),
            (Request::Write(new, _), _) => Some(store(new)),
            (Request::Flush, _) => Some(None),
            (Request::Expire(_), _) => only_if(state.is_some(), state.and_then(|held| fresh(held.value))),
            (Request::Add(amount, _), _) => {
                let held = state.or(fresh(Some(0)))?;
                let value = Some(held.value? + amount);
                (told.is_none() || told == value).then_some(Some(Held { value, ..held }))
            }
            (Request::Swap { old: None, new, .. }, _) => only_if(state.is_none(), store(new)),
            // A fault may change the revision of a value.
            (Request::Swap { .. }, Reply::No) => Some(state),
            (Request::Swap { old: Some(old), new, .. }, _) => only_if(holds(old.value), store(new)),
            (Request::Lock(_), _) => only_if(state.is_none(), fresh(told)),
            (Request::Renew(token, _), _) => only_if(holds(token), store(Some(token))),
            (Request::Unlock(token), _) => only_if(holds(token), None),
            // The judge of collections turns every command but the removal of a member into one of the above.
            (Request::Typed(..), _) => only_if(state.is_some(), None),
        }
    }
}

fn expiry(call: &Exchange, skew: Duration) -> (SimTime, SimTime) {
    let ttl = match call.request {
        Request::Write(_, ttl) | Request::Expire(ttl) | Request::Add(_, ttl) | Request::Swap { ttl, .. } => {
            ttl
        }
        Request::Lock(ttl) | Request::Renew(_, ttl) => Some(ttl),
        Request::Read | Request::Exists | Request::Flush | Request::Unlock(_) | Request::Typed(..) => None,
    };
    let end = if call.is_in_doubt() { NEVER } else { call.end };
    ttl.map_or((NEVER, NEVER), |ttl| (call.start.plus(ttl.saturating_sub(skew)), end.plus(ttl + skew)))
}

fn may_outrank(other: &Exchange, write: &Exchange, skew: Duration) -> bool {
    // The tags of one node grow, so a pipeline that follows another through it, or a later command of one, has larger ones.
    let is_in_order = other.via == write.via && (other.is_ahead_of(write) || write.is_ahead_of(other));
    matches!(other.request, Request::Write(..))
        && !is_in_order
        && match (&other.reply, &write.reply) {
            (Reply::Written(other), Reply::Written(own)) => other >= own,
            _ => other.end.plus(skew) >= write.start,
        }
}

fn may_put_off(other: &Exchange, read: &Exchange) -> bool {
    matches!(
        other.request,
        Request::Expire(_) | Request::Renew(..) | Request::Swap { old: Some(_), new: Some(_), .. }
    ) && other.reply != Reply::No
        && (other.is_in_doubt()
            || (other.end >= read.start && !other.is_ahead_of(read) && !read.is_ahead_of(other)))
}
