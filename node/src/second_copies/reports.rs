//! Reports the keys that become popular here to their partners, and asks the other owners about a sample of all hits.

use super::{IDLE, TIMEOUT, owners};
use crate::{limits, metrics::Metrics, replica::Replicas, store::Hits};
use futures::future::join_all;
use shoal_membership::ClusterView;
use shoal_peer::message::{HashedKey, PopularKey, ReportHits};
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};
use tokio::time::{Instant, sleep};

/// The pause for each report, so that a node sends as few in a large cluster as in a small one.
const PAUSE: Duration = Duration::from_millis(10);

pub(super) async fn send_each(replicas: &Replicas, metrics: &Metrics) {
    let (store, popularity) = (&replicas.local.store, &replicas.local.vnodes.popularity);
    while !replicas.local.cluster_evicts() {
        replicas.peers.cores.ticks.next(IDLE).await;
    }
    let (mut counted_at, mut counted) = (Instant::now(), metrics.requests.hits());
    loop {
        let (hits, now, coordinated) = (store.take_hits().await, Instant::now(), metrics.requests.hits());
        popularity.sole_hits.lock().advance(
            now - counted_at,
            coordinated.saturating_sub(counted),
            hits.served,
        );
        (counted_at, counted) = (now, coordinated);
        match send(replicas, hits).await {
            0 => replicas.peers.cores.ticks.next(IDLE).await,
            sent => sleep(PAUSE * sent).await,
        }
    }
}

/// Returns how many reports it has sent.
async fn send(Replicas { local, peers }: &Replicas, Hits { popular, sampled, .. }: Hits) -> u32 {
    let (view, step) = (local.cluster.view(), sampled.len().div_ceil(limits::REPORTED_SAMPLES).max(1));
    let sampled = Vec::from_iter(sampled.into_iter().step_by(step));
    let reports = reports(&view, popular, &sampled);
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
    let Some(me) = view.my_index() else { return reports };
    if popular.len() > limits::REPORTED_KEYS {
        popular.sort_by_key(|(_, hits)| Reverse(*hits));
    }
    for (key, hits) in popular {
        let Some(partner) = owners::partner(view, key.0, me) else { continue };
        let ReportHits { popular, .. } = reports.entry(partner).or_insert_with(empty);
        if popular.len() < limits::REPORTED_KEYS {
            popular.push(PopularKey { key, hits });
        }
    }
    for key in sampled {
        owners::serving(view, key.0)
            .for_each(|owner| reports.entry(owner).or_insert_with(empty).sampled.push(*key));
    }
    reports
}
