//! Turns the plain calls that clients and faults draw into atomic ones, by the role of their key.

use super::{Exchange, Reply, Request, Sighting, collection::Collection};
use crate::{
    content::{KeyId, WriteId},
    history::Action,
};
use rand::{RngExt, rngs::StdRng};
use std::{collections::BTreeMap, ops::Range, time::Duration};
use xxhash_rust::xxh3::xxh3_64;

/// Longer than clocks differ, so that judges can tell when a lock must still be held.
const LEASE: Duration = Duration::from_secs(3);
const BRIEF: Duration = Duration::from_millis(400);
/// More than the calls of a client.
const SPACING: u64 = 10_000;
/// An increment is one of these powers of two plus some noise. The powers tell the judge quickly what a sum consists of.
const POWERS: Range<u64> = 20..43;
/// The bound of the noise. It keeps the sums of different calls apart, which the calls' numbers would not.
const NOISE: u64 = 1 << 18;

/// What clients use a key for, unless it holds a collection. They read keys of every role.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// Increments, compare-and-set, plain writes and deletions.
    Mixed,
    /// Increments alone.
    Counter,
    /// A lock.
    Lock,
    /// Increments and changes of expiry.
    Window,
    /// Compare-and-set, plain writes and deletions of values that may be large.
    Document,
}

impl Role {
    /// The role of `key`.
    #[must_use]
    pub fn of(key: KeyId) -> Self {
        let first = [Self::Mixed, Self::Counter, Self::Lock, Self::Window];
        first.get(usize::from(key.0)).copied().unwrap_or(Self::Document)
    }
}

/// What clients last heard of each key. They share it, so that they compete for one revision or token.
#[derive(Debug)]
pub struct Hearsay {
    heard: BTreeMap<KeyId, Sighting>,
    collections: BTreeMap<KeyId, Collection>,
}

impl Hearsay {
    /// Clients know only which keys hold collections.
    #[must_use]
    pub fn new(collections: BTreeMap<KeyId, Collection>) -> Self {
        Self { heard: BTreeMap::new(), collections }
    }

    /// Takes note of an answer.
    pub fn hear(&mut self, exchange: &Exchange) {
        let key = exchange.id.key;
        match (exchange.request, &exchange.reply) {
            (_, Reply::Value(seen)) => self.heard.insert(key, *seen),
            (Request::Lock(_), Reply::Number(token)) => {
                self.heard.insert(key, Sighting { value: *token, revision: 0 })
            }
            (Request::Write(Some(value), _), Reply::Written(tag)) => {
                self.heard.insert(key, Sighting { value, revision: tag.to_bits() })
            }
            (Request::Read, Reply::No) | (Request::Unlock(_) | Request::Swap { .. }, Reply::Yes) => {
                self.heard.remove(&key)
            }
            _ => None,
        };
    }

    /// The request that stands for `action` in the call `id`.
    pub fn request(&self, id: WriteId, action: Action, rng: &mut StdRng) -> Request {
        let (unique, amount) = (number(id) * SPACING, amount(id));
        if let Some(collection) = self.collections.get(&id.key) {
            return collection.request(action, unique, rng);
        }
        let (new, ttl) = match action {
            Action::Read => return Request::Read,
            Action::Flush => return Request::Flush,
            Action::Write { ttl } | Action::Touch { ttl } => (Some(unique), ttl),
            Action::Delete => (None, None),
        };
        // Locks have few different TTLs, because the judge tries only one of several equal calls in doubt.
        let brief = ttl.and(Some(BRIEF));
        let (old, lease) = (self.heard.get(&id.key).copied(), brief.unwrap_or(LEASE));
        match (Role::of(id.key), old, rng.random_range(0..100)) {
            (Role::Counter, ..) => Request::Add(amount, None),
            (Role::Lock, Some(held), 0..45) => Request::Unlock(held.value),
            (Role::Lock, Some(held), 45..65) => Request::Renew(held.value, lease),
            (Role::Lock, ..) => Request::Lock(lease),
            (Role::Window, _, 0..30) => Request::Expire(brief),
            (Role::Window, ..) | (Role::Mixed, _, 65..) => Request::Add(amount, brief),
            (.., 0..25) => Request::Write(new, ttl),
            (.., 25..35) => Request::Swap { old: None, new, ttl },
            _ => Request::Swap { old, new, ttl },
        }
    }
}

fn number(id: WriteId) -> u64 {
    u64::from(id.client) * SPACING + u64::from(id.sequence)
}

/// What the call `id` adds to a counter. Amounts differ, so that a doubled increment does not pass for a late one.
pub(super) fn amount(id: WriteId) -> u64 {
    let noise = xxh3_64(&number(id).to_le_bytes()) % NOISE;
    noise + (1 << (POWERS.start + number(id) % (POWERS.end - POWERS.start)))
}
