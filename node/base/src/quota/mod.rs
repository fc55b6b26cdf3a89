//! Limits the memory and the requests of key prefixes across the cluster.
//!
//! The node that receives a request decides alone. It goes by the usage that all nodes `report` twice a second, so a burst may
//! exceed a quota for that long. The leader that runs a script counts its undeclared keys, and decides whether its changes fit.
//!
//! Beyond a memory quota, pops, trims and changes of expiry work, and so do moves unless they bring data into the prefix. A
//! script that calls a growing command is refused and changes nothing. As in Redis, it may do so after another write, or with the
//! flag `allow-oom`: each node lets such scripts add 256 KiB until the usage falls.

mod rate;
mod report;

use crate::{limits, metrics::Family};
use arc_swap::ArcSwap;
use bytes::Bytes;
use parking_lot::Mutex;
use rate::Bucket;
use shoal_proto::types::{Key, Keyspace, Output, Quota};
use smallvec::SmallVec;
use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};
use tokio::{sync::Notify, time::Instant};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// The cluster's quotas, as this node enforces them.
#[derive(Debug, Default)]
pub struct Quotas {
    /// Sorted by prefix.
    meters: ArcSwap<Vec<Meter>>,
    changed: Notify,
}

#[derive(Debug)]
struct Meter {
    prefix: Bytes,
    quota: Quota,
    /// It outlasts changes of the limits.
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    bucket: Bucket,
    /// The bucket's time counts from the first request.
    began: Option<Instant>,
    /// Requests at this node since its last report, refused ones included.
    unreported: u64,
    /// Requests per second in that report.
    own_requests: u64,
    /// The last report of each peer, by its id.
    reports: BTreeMap<Bytes, (Instant, Usage)>,
    cluster: Usage,
    /// What scripts that this node has led have added beyond the quota.
    reserve_used: u64,
    /// The last of them, each with its bytes. A script runs again if its round fails, and must not pay twice.
    charged: VecDeque<(u64, u64)>,
    /// The cluster's bytes before the first of them. The reserve is whole again when the usage falls below that.
    bytes_before_reserve: u64,
    refused_for_memory: u64,
    refused_for_requests: u64,
}

/// What the keys of a prefix use.
#[derive(Debug, Clone, Copy, Default)]
pub struct Usage {
    pub bytes: u64,
    /// Per second, refused ones included.
    pub requests: u64,
}

/// What a program does to one key.
#[derive(Debug, Clone, Copy)]
pub struct Growth<'a> {
    pub key: &'a Key,
    /// Negative if it shrinks.
    pub bytes: i64,
    /// Redis would refuse the change without free memory.
    pub needs_room: bool,
}

/// A quota refuses a request. The Rust client knows it by the first words.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Exceeded {
    #[error("keys with the prefix '{}' have reached their quota of {limit} bytes", prefix.escape_ascii())]
    Memory { prefix: Bytes, limit: u64 },
    #[error("keys with the prefix '{}' have reached their quota of {limit} requests per second", prefix.escape_ascii())]
    Requests { prefix: Bytes, limit: u64 },
}

impl From<Exceeded> for Output {
    fn from(why: Exceeded) -> Self {
        Self::Error(match why {
            Exceeded::Memory { .. } => format!("OOM {why}"),
            Exceeded::Requests { .. } => format!("TRYAGAIN {why}"),
        })
    }
}

impl Quotas {
    pub(crate) fn replace(&self, quotas: &BTreeMap<Bytes, Quota>) {
        let before = self.meters.load();
        let meter = |(prefix, quota): (&Bytes, &Quota)| {
            let kept = before.iter().find(|meter| meter.prefix == prefix).map(|meter| meter.state.clone());
            Meter { prefix: prefix.clone(), quota: *quota, state: kept.unwrap_or_default() }
        };
        self.meters.store(Arc::new(quotas.iter().map(meter).collect()));
        self.changed.notify_one();
    }

    pub fn is_empty(&self) -> bool {
        self.meters.load().is_empty()
    }

    pub fn covers(&self, key: &[u8]) -> bool {
        self.meters.load().iter().any(|meter| meter.covers(key))
    }

    /// Admits a request as a whole, and counts it once for each key. `adds_to` tells whether it may add data under a prefix.
    pub fn admit(&self, keys: &[&[u8]], adds_to: &dyn Fn(&[u8]) -> bool) -> Result<(), Exceeded> {
        let meters = self.meters.load();
        let counts =
            meters.iter().map(|meter| (meter, keys.iter().filter(|key| meter.covers(key)).count() as u64));
        let counts: SmallVec<[_; 2]> = counts.filter(|(_, count)| *count > 0).collect();
        // Longer prefixes go first, so that what they refuse is no demand on a shorter one.
        counts.iter().rev().try_for_each(|(meter, count)| meter.check(*count, adds_to))?;
        for (meter, count) in counts.iter().filter(|(meter, _)| meter.quota.requests.is_some()) {
            meter.state.lock().bucket.add(*count);
        }
        Ok(())
    }

    /// The same for keys that only count as requests.
    pub fn admit_requests<'a>(&self, keys: impl IntoIterator<Item = &'a [u8]>) -> Result<(), Exceeded> {
        self.admit(&SmallVec::<[_; 4]>::from_iter(keys), &|_| false)
    }

    /// Admits the changes of a script that has run. All its runs have the same `operation`.
    pub fn admit_script(&self, operation: Option<u128>, changes: &[Growth<'_>]) -> Result<(), Exceeded> {
        // A client may choose the number, and owners refuse its reuse only on the same keys.
        let script = operation
            .zip(changes.first())
            .map(|(id, first)| xxh3_64_with_seed(&id.to_le_bytes(), xxh3_64(first.key.as_bytes())));
        self.meters.load().iter().rev().try_for_each(|meter| meter.check_script(script, changes))
    }

    /// Each quota, and what the whole cluster uses of it.
    pub fn usage(&self) -> Vec<(Bytes, Quota, Usage)> {
        self.meters.load().iter().map(|it| (it.prefix.clone(), it.quota, it.state.lock().cluster)).collect()
    }

    /// The requests that this node has refused for the present quotas.
    pub fn refused(&self) -> u64 {
        let meters = self.meters.load();
        meters
            .iter()
            .map(|meter| meter.state.lock())
            .map(|it| it.refused_for_memory + it.refused_for_requests)
            .sum()
    }

    pub fn families(&self) -> Vec<Family> {
        let mut limits = Family::gauge("quota_limit", "Bytes or requests per second that a prefix may use");
        let mut usage =
            Family::gauge("quota_usage", "Bytes or requests per second of a prefix in the whole cluster");
        let mut refusals =
            Family::counter("quota_refused", "Requests that this node has refused for a quota");
        for Meter { prefix, quota, state } in self.meters.load().iter() {
            let prefix = label(prefix);
            let state = state.lock();
            for (resource, limit, used, refused) in [
                ("memory", quota.bytes, state.cluster.bytes, state.refused_for_memory),
                ("requests", quota.requests, state.cluster.requests, state.refused_for_requests),
            ] {
                let labels = || vec![("prefix", prefix.clone()), ("resource", resource.to_owned())];
                usage = usage.labelled(labels(), used);
                if let Some(limit) = limit {
                    limits = limits.labelled(labels(), limit.get());
                    refusals = refusals.labelled(labels(), refused);
                }
            }
        }
        vec![limits, usage, refusals]
    }
}

/// Whether `key` counts against the quota of `prefix`. A quota holds in all databases together.
pub fn covers(prefix: &[u8], key: &[u8]) -> bool {
    Keyspace::name_of(key).starts_with(prefix)
}

/// A prefix as text for the encoder, which escapes quotes itself. Other bytes than UTF-8 read as in `\xff`.
fn label(prefix: &[u8]) -> String {
    prefix.utf8_chunks().map(|chunk| format!("{}{}", chunk.valid(), chunk.invalid().escape_ascii())).collect()
}

impl Meter {
    fn covers(&self, key: &[u8]) -> bool {
        covers(&self.prefix, key)
    }

    /// Refuses a request if the prefix has reached its quota and the request `needs_room`.
    fn check_memory(
        &self,
        state: &mut State,
        needs_room: impl FnOnce(&mut State) -> bool,
    ) -> Result<(), Exceeded> {
        let Some(limit) =
            self.quota.bytes.filter(|limit| state.cluster.bytes >= limit.get() && needs_room(state))
        else {
            return Ok(());
        };
        state.refused_for_memory += 1;
        Err(Exceeded::Memory { prefix: self.prefix.clone(), limit: limit.get() })
    }

    /// Growth that Redis allows without free memory comes out of a reserve, or a script could ignore the quota.
    fn check_script(&self, script: Option<u64>, changes: &[Growth<'_>]) -> Result<(), Exceeded> {
        let mut covered = changes.iter().filter(|change| self.covers(change.key.as_bytes()));
        let added = u64::try_from(covered.clone().map(|change| change.bytes).sum::<i64>()).unwrap_or(0);
        self.check_memory(&mut self.state.lock(), |state| {
            covered.any(|change| change.needs_room) || !state.take_reserve(script, added)
        })
    }

    fn check(&self, requests: u64, adds_to: &dyn Fn(&[u8]) -> bool) -> Result<(), Exceeded> {
        let state = &mut *self.state.lock();
        state.unreported += requests;
        self.check_memory(state, |_| adds_to(&self.prefix))?;
        let Some(limit) = self.quota.requests else { return Ok(()) };
        let rate = rate::share(limit.get(), state.own_requests, state.cluster.requests - state.own_requests);
        if state.bucket.has_room(rate, state.began.get_or_insert_with(Instant::now).elapsed()) {
            return Ok(());
        }
        state.refused_for_requests += 1;
        Err(Exceeded::Requests { prefix: self.prefix.clone(), limit: limit.get() })
    }
}

impl State {
    /// Takes `bytes` of the reserve if it has them, less what earlier runs of `script` have taken.
    fn take_reserve(&mut self, script: Option<u64>, bytes: u64) -> bool {
        if self.reserve_used == 0 {
            self.bytes_before_reserve = self.cluster.bytes;
            self.charged.clear();
        }
        let earlier = self.charged.iter().find(|(other, _)| Some(*other) == script);
        let due = bytes.saturating_sub(earlier.map_or(0, |(_, bytes)| *bytes));
        if self.reserve_used + due > limits::QUOTA_RESERVE_BYTES {
            return false;
        }
        self.reserve_used += due;
        if let Some(script) = script.filter(|_| due > 0) {
            self.charged.push_front((script, bytes));
            self.charged.truncate(limits::QUOTA_CHARGED_SCRIPTS);
        }
        true
    }

    fn refill_reserve(&mut self, quota: Quota) {
        if quota.bytes.is_none_or(|limit| self.cluster.bytes < limit.get().max(self.bytes_before_reserve)) {
            self.reserve_used = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_encoder_gets_prefixes_as_they_are() {
        assert_eq!([&b"caf\xc3\xa9:"[..], b"a\"b\\", b"\xff:"].map(label), ["café:", "a\"b\\", r"\xff:"]);
    }

    #[test]
    fn a_script_that_runs_again_pays_once() {
        let quotas = Quotas::default();
        quotas.replace(&[("a".into(), Quota::new(1000, 0))].into());
        quotas.meters.load()[0].state.lock().cluster.bytes = 5000;
        let admits = |(operation, key, bytes): (u128, &'static str, i64)| {
            let growth = Growth { key: &Key::new(key).unwrap(), bytes, needs_room: false };
            quotas.admit_script(Some(operation), &[growth]).is_ok()
        };
        assert_eq!(
            [(1, "a", 100_000), (1, "a", 100_000), (2, "a", 100_000), (1, "a", 110_000)].map(admits),
            [true; 4]
        );
        assert_eq!([(3, "a", 100_000), (1, "ab", 100_000), (1, "a", 200_000)].map(admits), [false; 3]);
    }

    #[test]
    fn the_reserve_of_scripts_returns_only_when_the_usage_falls() {
        let (mut state, quota) = (State::default(), Quota::new(1000, 0));
        state.cluster.bytes = 5000;
        assert!(state.take_reserve(None, limits::QUOTA_RESERVE_BYTES) && state.take_reserve(None, 0));
        for (bytes, has_returned) in [(9000, false), (5000, false), (4999, true)] {
            state.cluster.bytes = bytes;
            state.refill_reserve(quota);
            assert_eq!(state.take_reserve(None, 1), has_returned, "at {bytes}");
        }
    }
}
