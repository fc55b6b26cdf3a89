//! Takes the readings by which this node judges itself.

use super::{NodeFacts, Parts};
use shoal_membership::{ClusterView, node_info::RingDigest};
use shoal_node_base::{
    admin::ClusterInfo as _,
    diagnosis::{Counts, Readings, SLOW_READ},
    metrics::Refused,
};
use shoal_peer::message::Troubles;
use shoal_proto::types::RegionStatus;
use std::{collections::VecDeque, time::Duration};

const SAMPLE_EVERY: Duration = Duration::from_secs(10);
const SAMPLES_PER_MINUTE: usize = 6;
const SAMPLES: usize = 10 * SAMPLES_PER_MINUTE + 1;

/// What a node remembers for its readings. Times are its uptime.
#[derive(Default)]
pub(super) struct Trends {
    /// The newest first.
    samples: VecDeque<(Duration, Counts)>,
    /// Its ring record, a living node that has another, and since when there has been one.
    other_ring: Option<(RingDigest, String, Duration)>,
    refused_files: Vec<String>,
    lacks_tokens: bool,
}

impl Trends {
    fn is_due(&self, now: Duration) -> bool {
        self.samples.front().is_none_or(|(at, _)| now >= *at + SAMPLE_EVERY)
    }

    fn note(&mut self, counts: Counts, now: Duration) {
        self.samples.push_front((now, counts));
        self.samples.truncate(SAMPLES);
    }

    /// The growth up to `counts` in the last ten minutes, and that in the last whole minute.
    fn growth(&self, counts: &Counts) -> (Counts, Counts) {
        let at = |place| self.samples.get(place).map(|(_, counts)| *counts);
        let minute = at(0).zip(at(SAMPLES_PER_MINUTE)).map(|(last, first)| last.since(&first));
        (counts.since(&at(SAMPLES - 1).unwrap_or_default()), minute.unwrap_or_default())
    }

    /// While the records keep changing, a difference is no trouble.
    fn compare_rings(&mut self, view: &ClusterView, own: Option<RingDigest>, now: Duration) {
        let mut others = view.nodes().values().filter(|node| node.live && node.node_id != *view.me());
        let other = others.find(|node| node.ring.is_some() && node.ring != own);
        let since =
            self.other_ring.take().filter(|(ring, ..)| Some(*ring) == own).map_or(now, |(.., since)| since);
        self.other_ring = own.zip(other).map(|(own, other)| (own, other.node_id.to_string(), since));
    }
}

impl NodeFacts {
    /// See [`crate::RunningNode::note_files`].
    pub(crate) fn note_files(&self, refused: Vec<String>, lacks_tokens: bool) {
        let trends = &mut self.pulse.lock().trends;
        (trends.refused_files, trends.lacks_tokens) = (refused, lacks_tokens);
    }

    /// Takes a sample, if one is due.
    pub(super) fn follow_trends(&self, uptime: Duration) {
        if !self.pulse.lock().trends.is_due(uptime) {
            return;
        }
        let (counts, cluster) = (self.trouble_counts(&self.regions()), &self.parts.cluster);
        let (view, own) = (cluster.view(), cluster.me().ring);
        let trends = &mut self.pulse.lock().trends;
        trends.note(counts, uptime);
        trends.compare_rings(&view, own, uptime);
    }

    fn trouble_counts(&self, regions: &[RegionStatus]) -> Counts {
        let Parts { local, metrics, .. } = &self.parts;
        let (tiers, (reads, slow_reads)) =
            (local.store.tier_stats(), metrics.requests.reads_beyond(SLOW_READ));
        Counts {
            reads,
            slow_reads,
            misses_without_home: local.vnodes.misses.without_home().0,
            flash_reads: tiers.flash_reads,
            flash_read_nanos: tiers.flash_read_nanos,
            flash_errors: tiers.flash_read_errors + tiers.flash_write_errors,
            flash_refused: tiers.flash_refused,
            dropped_tombstones: local.store.stats().markers_dropped,
            dropped_hints: metrics.hints_dropped.get() + metrics.hints_expired.get(),
            region_gaps: regions.iter().map(|region| region.gaps).sum(),
            wrong_passwords: metrics
                .auth_refused
                .sum_of(&[Refused::Wrong, Refused::Revoked].map(Refused::name)),
        }
    }

    pub(super) fn own_troubles(&self) -> Troubles {
        let Parts { local, metrics, cluster, tls, hot, resp, failover, .. } = &self.parts;
        let (now, uptime) = (Duration::from_millis(local.now().0), self.started.elapsed());
        let regions = self.regions();
        let counts = self.trouble_counts(&regions);
        let mut readings = Readings {
            uptime,
            certificate_left: tls
                .as_ref()
                .filter(|tls| tls.due_at(shoal_node_base::diagnosis::EXPIRES_SOON) <= now.as_secs())
                .map(|tls| Duration::from_secs(tls.expires_at()).saturating_sub(now)),
            regions,
            misses_members: cluster.view().members().iter().any(|member| !member.live),
            tombstone_pressure: local.store.guarded_pressure(),
            limits_writes: local
                .vnodes
                .write_limits
                .is_set_by(cluster.view().me(), tokio::time::Instant::now()),
            hot_keys: hot.count(),
            late_home: local.vnodes.misses.without_home().1.map(|node| node.to_string()),
            ..Readings::default()
        };
        {
            let trends = &self.pulse.lock().trends;
            (readings.ten_minutes, readings.minute) = trends.growth(&counts);
            (readings.refused_files, readings.lacks_tokens) =
                (trends.refused_files.clone(), trends.lacks_tokens);
            readings.other_ring = trends
                .other_ring
                .as_ref()
                .map(|(_, node, since)| (node.clone(), uptime.saturating_sub(*since)));
        }
        let [taken_at, interval] = [&metrics.backup_taken_at, &metrics.backup_interval]
            .map(|it| Duration::from_secs(it.get().cast_unsigned()));
        let backup =
            (!taken_at.is_zero() && !interval.is_zero()).then(|| (now.saturating_sub(taken_at), interval));
        let (dotnet_hosts, has_sentinel) =
            (resp.dotnet_hosts.connected(), failover.config.sentinel.is_some());
        Troubles { found: readings.troubles(), backup, dotnet_hosts, has_sentinel }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_membership::NodeInfo;
    use shoal_node_base::testing::{cluster_of, node_id};
    use shoal_proto::types::Phase;

    #[test]
    fn an_event_shows_at_once_and_for_ten_minutes_and_a_rate_after_a_whole_minute() {
        let (mut trends, counts) =
            (Trends::default(), |n| Counts { flash_errors: 1, reads: n, ..Counts::default() });
        for sample in 0..=SAMPLES as u32 {
            let now = SAMPLE_EVERY * sample;
            assert!(trends.is_due(now));
            trends.note(counts(sample.into()), now);
            assert!(!trends.is_due(now + SAMPLE_EVERY / 2));
            let (ten_minutes, minute) = trends.growth(&counts(sample.into()));
            assert_eq!(ten_minutes.flash_errors, u64::from(now < Duration::from_secs(600)));
            assert_eq!(minute.reads, if now < Duration::from_secs(60) { 0 } else { 6 });
        }
    }

    #[test]
    fn another_ring_counts_from_the_last_change_of_the_own() {
        let (cluster, mut trends) = (cluster_of(2, 2, 8), Trends::default());
        let ring = |epoch| Some(RingDigest { epoch, phase: Phase::Old, digest: 0 });
        cluster.observe_nodes([NodeInfo { node_id: node_id(1), ring: ring(1), live: true, ..cluster.me() }]);
        for (now, own, since) in
            [(1, 1, None), (2, 2, Some(2)), (3, 2, Some(2)), (4, 3, Some(4)), (5, 1, None)]
        {
            trends.compare_rings(&cluster.view(), ring(own), Duration::from_secs(now));
            assert_eq!(trends.other_ring.as_ref().map(|(.., since)| since.as_secs()), since);
        }
    }
}
