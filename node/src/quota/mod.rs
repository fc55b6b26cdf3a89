//! Limits the memory and the requests of key prefixes across the cluster.
//!
//! The node that receives a request decides alone. It goes by the usage that all nodes `exchange` twice a second, so a burst may
//! exceed a quota for that long.

mod exchange;
mod rate;

use crate::metrics::Family;
use arc_swap::ArcSwap;
use bytes::Bytes;
use parking_lot::Mutex;
use rate::Bucket;
use shoal_proto::types::{Keyspace, Quota};
use smallvec::SmallVec;
use std::{collections::BTreeMap, sync::Arc};
use tokio::{sync::Notify, time::Instant};

/// The cluster's quotas, as this node enforces them.
#[derive(Debug, Default)]
pub(crate) struct Quotas {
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
    refused_for_memory: u64,
    refused_for_requests: u64,
}

/// What the keys of a prefix use.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Usage {
    pub(crate) bytes: u64,
    /// Per second, refused ones included.
    pub(crate) requests: u64,
}

/// A quota refuses a request. The Rust client knows it by the first words.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Exceeded {
    #[error("keys with the prefix '{}' have reached their quota of {limit} bytes", prefix.escape_ascii())]
    Memory { prefix: Bytes, limit: u64 },
    #[error("keys with the prefix '{}' have reached their quota of {limit} requests per second", prefix.escape_ascii())]
    Requests { prefix: Bytes, limit: u64 },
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

    pub(crate) fn is_empty(&self) -> bool {
        self.meters.load().is_empty()
    }

    pub(crate) fn covers(&self, key: &[u8]) -> bool {
        self.meters.load().iter().any(|meter| meter.covers(key))
    }

    /// Admits a request as a whole, and counts it once for each key. `may_grow` tells whether it may need more memory.
    pub(crate) fn admit(&self, keys: &[&[u8]], may_grow: &dyn Fn() -> bool) -> Result<(), Exceeded> {
        let meters = self.meters.load();
        let counts =
            meters.iter().map(|meter| (meter, keys.iter().filter(|key| meter.covers(key)).count() as u64));
        let counts: SmallVec<[_; 2]> = counts.filter(|(_, count)| *count > 0).collect();
        // Longer prefixes go first, so that what they refuse is no demand on a shorter one.
        counts.iter().rev().try_for_each(|(meter, count)| meter.check(*count, may_grow))?;
        for (meter, count) in counts.iter().filter(|(meter, _)| meter.quota.requests.is_some()) {
            meter.state.lock().bucket.add(*count);
        }
        Ok(())
    }

    /// Each quota, and what the whole cluster uses of it.
    pub(crate) fn usage(&self) -> Vec<(Bytes, Quota, Usage)> {
        self.meters.load().iter().map(|it| (it.prefix.clone(), it.quota, it.state.lock().cluster)).collect()
    }

    pub(crate) fn families(&self) -> Vec<Family> {
        let mut limits = Family::gauge("quota_limit", "Bytes or requests per second that a prefix may use");
        let mut usage =
            Family::gauge("quota_usage", "Bytes or requests per second of a prefix in the whole cluster");
        let mut refusals =
            Family::counter("quota_refused", "Requests that this node has refused for a quota");
        for Meter { prefix, quota, state } in self.meters.load().iter() {
            // The encoder writes labels as they are.
            let prefix = prefix.escape_ascii().to_string().replace('\\', r"\\").replace('"', "\\\"");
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

impl Meter {
    /// A quota holds in all databases together.
    fn covers(&self, key: &[u8]) -> bool {
        Keyspace::name_of(key).starts_with(&self.prefix)
    }

    fn check(&self, requests: u64, may_grow: &dyn Fn() -> bool) -> Result<(), Exceeded> {
        let state = &mut *self.state.lock();
        state.unreported += requests;
        if let Some(limit) = self.quota.bytes.filter(|limit| state.cluster.bytes >= limit.get() && may_grow())
        {
            state.refused_for_memory += 1;
            return Err(Exceeded::Memory { prefix: self.prefix.clone(), limit: limit.get() });
        }
        let Some(limit) = self.quota.requests else { return Ok(()) };
        let rate = rate::share(limit.get(), state.own_requests, state.cluster.requests - state.own_requests);
        if state.bucket.has_room(rate, state.began.get_or_insert_with(Instant::now).elapsed()) {
            return Ok(());
        }
        state.refused_for_requests += 1;
        Err(Exceeded::Requests { prefix: self.prefix.clone(), limit: limit.get() })
    }
}
