//! Reports this node's usage of each quota, and adds up the reports of its peers.

use super::{Meter, Quotas, State, Usage};
use crate::limits;
use bytes::Bytes;
use shoal_proto::types::Message;
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;
use xxhash_rust::xxh3::xxh3_64;

/// The quotas at one moment, so that a report covers the prefixes that were measured for it.
pub struct Meters(Arc<Vec<Meter>>);

impl Meters {
    pub fn prefixes(&self) -> impl Iterator<Item = &Bytes> {
        self.0.iter().map(|meter| &meter.prefix)
    }

    /// Updates the cluster's usage with this node's `bytes` under each prefix, and returns the report for its peers. Each key
    /// has so many `copies`, and the last report was `elapsed` ago.
    pub fn report(&self, bytes: Vec<u64>, copies: u64, elapsed: Duration) -> Vec<u8> {
        let mut report = Vec::new();
        for (meter, bytes) in self.0.iter().zip(bytes) {
            let mut state = meter.state.lock();
            let requests = state.sum_up(bytes, copies, elapsed);
            state.refill_reserve(meter.quota);
            report.extend([xxh3_64(&meter.prefix), bytes, requests].map(u64::to_be_bytes).as_flattened());
        }
        report
    }
}

impl Quotas {
    pub fn meters(&self) -> Meters {
        Meters(self.meters.load_full())
    }

    /// Waits until the quotas are replaced.
    pub async fn changed(&self) {
        self.changed.notified().await;
    }

    /// Takes the report of a peer.
    pub fn receive(&self, report: &Message) {
        let meters = self.meters.load();
        for numbers in report.payload.as_chunks::<8>().0.as_chunks::<3>().0 {
            let [hash, bytes, requests] = numbers.map(u64::from_be_bytes);
            if let Some(meter) = meters.iter().find(|meter| xxh3_64(&meter.prefix) == hash) {
                meter
                    .state
                    .lock()
                    .reports
                    .insert(report.channel.clone(), (Instant::now(), Usage { bytes, requests }));
            }
        }
    }
}

impl State {
    /// Updates the cluster's usage with the `bytes` of this node. Returns this node's requests per second.
    fn sum_up(&mut self, bytes: u64, copies: u64, elapsed: Duration) -> u64 {
        self.own_requests =
            (std::mem::take(&mut self.unreported) as f64 / elapsed.as_secs_f64()).round() as u64;
        self.reports.retain(|_, (received, _)| received.elapsed() < limits::QUOTA_REPORT_LIFE);
        let reports = || self.reports.values().map(|(_, usage)| usage);
        self.cluster = Usage {
            bytes: reports().map(|it| it.bytes).fold(bytes, u64::saturating_add) / copies,
            requests: reports().map(|it| it.requests).fold(self.own_requests, u64::saturating_add),
        };
        self.own_requests
    }
}
