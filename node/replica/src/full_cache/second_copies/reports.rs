//! Reports the keys that become popular here to their partners and to other regions. Asks the other owners about a sample of all hits,
//! and about the keys that this one may have lost.

use super::{IDLE, TIMEOUT, partner};
use crate::{Replicas, full_cache::homes, pacing::pause_for, region::Regions};
use futures::future::join_all;
use shoal_membership::ClusterView;
use shoal_node_base::{limits, metrics::Metrics};
use shoal_peer::message::{HashedKey, PopularKey, ReportHits};
use shoal_store::{Hits, Store};
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
    time::Duration,
};
use tokio::time::{Instant, sleep};

/// The pause for each report, so that a node sends as few in a large cluster as in a small one.
const PAUSE: RangeInclusive<Duration> = Duration::from_millis(10)..=Duration::from_millis(50);
/// Within those bounds, a report waits for so many hits. The fewer requests a node serves, the longer extra copies stay on its partners.
const HITS_PER_REPORT: u64 = 512;

pub(super) async fn send_each(replicas: &Replicas, regions: Option<&Regions>, metrics: &Metrics) {
    let (store, popularity) = (&replicas.local.store, &replicas.local.vnodes.popularity);
    // Another region may have less memory than this one.
    while regions.is_none() && !replicas.local.cluster_evicts() {
        replicas.peers.cores.ticks.next(IDLE).await;
    }
    let (mut counted_at, mut counted) = (Instant::now(), metrics.requests.hits());
    loop {
        let (hits, now, coordinated) = (store.take_hits().await, Instant::now(), metrics.requests.hits());
        let (elapsed, new) = (now - counted_at, coordinated.saturating_sub(counted));
        (counted_at, counted) = (now, coordinated);
        regions.iter().for_each(|regions| tell_regions(regions, store, &hits, elapsed));
        if !replicas.local.cluster_evicts() {
            replicas.peers.cores.ticks.next(IDLE).await;
            continue;
        }
        popularity.sole_hits.lock().advance(elapsed, new, hits.served);
        let pause = match hits.missed.len() > limits::REPORTED_SAMPLES / 2 {
            true => *PAUSE.start(),
            false => pause_for(HITS_PER_REPORT, (hits.served, elapsed), PAUSE),
        };
        match send(replicas, hits).await {
            0 => replicas.peers.cores.ticks.next(IDLE).await,
            sent => sleep(pause * sent).await,
        }
    }
}

/// Reports as many keys as the time that has `elapsed` allows. The others are reported again if they stay popular.
fn tell_regions(regions: &Regions, store: &Store, hits: &Hits, elapsed: Duration) {
    let allowed = (elapsed.as_secs_f64().min(1.0) * limits::REGION_REPORTED_KEYS as f64) as usize;
    let keys = BTreeSet::from_iter(hits.popular.iter().map(|(key, _)| *key));
    let step = keys.len().div_ceil(allowed.max(1)).max(1);
    let keys = keys.into_iter().step_by(step).filter_map(|(vnode, hash)| store.key_of(vnode, hash));
    keys.for_each(|key| regions.note_popular(&key));
}

/// Returns how many reports it has sent.
async fn send(Replicas { local, peers }: &Replicas, Hits { popular, sampled, mut missed, .. }: Hits) -> u32 {
    let (view, step) = (local.cluster.view(), sampled.len().div_ceil(limits::REPORTED_SAMPLES).max(1));
    let sampled = Vec::from_iter(sampled.into_iter().step_by(step));
    missed.truncate(limits::REPORTED_SAMPLES);
    let reports = reports(&view, popular, &[&sampled[..], &missed].concat());
    let asked =
        reports.iter().map(|(to, report)| peers.ask(&view.member(*to).node_id, report.clone(), TIMEOUT));
    let replies = join_all(Vec::from_iter(asked)).await;
    let (mut held, mut unknown) = (BTreeSet::<&HashedKey>::new(), BTreeSet::<&HashedKey>::new());
    for (report, reply) in reports.values().zip(replies) {
        match reply {
            Ok(holds) => held.extend(report.sampled.iter().zip(holds).filter(|it| it.1).map(|it| it.0)),
            Err(_) => unknown.extend(&report.sampled),
        }
    }
    let lost = missed.iter().filter(|key| !held.contains(key) && !unknown.contains(key));
    lost.for_each(|(_, hash)| local.store.note_loss(*hash));
    let mut sole_hits = local.vnodes.popularity.sole_hits.lock();
    sampled.iter().filter(|key| !unknown.contains(key)).for_each(|key| sole_hits.sample(!held.contains(key)));
    reports.len() as u32
}

/// The report for each member that gets one.
fn reports(
    view: &ClusterView,
    mut popular: Vec<(HashedKey, u8)>,
    sampled: &[HashedKey],
) -> BTreeMap<u16, ReportHits> {
    let (mut reports, empty) = (BTreeMap::new(), || ReportHits { popular: Vec::new(), sampled: Vec::new() });
    if popular.len() > limits::REPORTED_KEYS {
        popular.sort_by_key(|(_, hits)| Reverse(*hits));
    }
    for (key, hits) in popular {
        let Some(partner) = partner(view, key.0) else { continue };
        let ReportHits { popular, .. } = reports.entry(partner).or_insert_with(empty);
        if popular.len() < limits::REPORTED_KEYS {
            popular.push(PopularKey { key, hits });
        }
    }
    for key in sampled {
        homes::others_serving(view, key.0)
            .for_each(|owner| reports.entry(owner).or_insert_with(empty).sampled.push(*key));
    }
    reports
}
