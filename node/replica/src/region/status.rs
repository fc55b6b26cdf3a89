//! What operators see of regions.

use super::{
    Regions,
    link::{Link, Stats},
};
use shoal_node_base::metrics::{Family, Value};
use shoal_proto::types::{RegionStatus, Tag};
use std::time::Duration;

impl Regions {
    pub fn status(&self) -> Vec<RegionStatus> {
        self.links.iter().map(|link| self.status_of(link)).collect()
    }

    fn status_of(&self, link: &Link) -> RegionStatus {
        let Stats { lag, gaps, .. } = *link.stats.lock();
        let problem = link.session.lock().clone().err();
        let backlog_bytes = link.outbox.lock().bytes as u64;
        RegionStatus { name: link.name.clone(), problem, lag, behind: self.behind(link), backlog_bytes, gaps }
    }

    /// Of the vnode that lags most; zero on a gateway.
    fn behind(&self, link: &Link) -> Option<Duration> {
        let local = &self.replicas.local;
        local.cluster.view().my_vnodes().into_iter().try_fold(Duration::ZERO, |most, vnode| {
            let received =
                local.store.region_marks(vnode)?.received(link.id).filter(|tag| *tag > Tag::FIRST)?;
            Some(most.max(local.now().saturating_since(received.millis())))
        })
    }
}

/// The metrics of all links.
pub fn families(regions: Option<&Regions>) -> Vec<Family> {
    let uptime = regions.map(|regions| regions.started.elapsed()).unwrap_or_default();
    let links =
        regions.iter().flat_map(|it| it.links.iter().map(|link| (it.status_of(link), *link.stats.lock())));
    let links: Vec<(RegionStatus, Stats)> = links.collect();
    let each = |family: Family, value: &dyn Fn(&RegionStatus, &Stats) -> Value| {
        links.iter().fold(family, |family, (status, stats)| {
            family.labelled(vec![("region", status.name.clone())], value(status, stats))
        })
    };
    let gauge = |name, help, value| each(Family::gauge(name, help), value);
    let counter = |name, help, value: fn(&Stats) -> u64| {
        each(Family::counter(name, help), &|_, stats| value(stats).into())
    };
    let behind =
        |status: &RegionStatus, _: &Stats| Value::Real(status.behind.unwrap_or(uptime).as_secs_f64());
    vec![
        gauge("region_up", "Whether the link to a region is up", &|it, _| it.problem.is_none().into()),
        gauge("region_behind_seconds", "The node has all of a region's changes that are older", &behind),
        gauge("region_backlog_bytes", "Copies that a region has not acknowledged", &|it, _| {
            it.backlog_bytes.into()
        }),
        gauge("region_clock_offset_seconds", "How far a region's time is ahead at least", &|_, it| {
            Value::Real(it.clock_ahead_us as f64 / 1e6)
        }),
        counter("region_bytes", "Compressed bytes, both ways, on the stream that this node dials", |it| {
            it.bytes
        }),
        counter("region_copies", "Copies that a region has acknowledged", |it| it.copies),
        counter("region_copies_missed", "Copies that were dropped or late, and left to comparisons", |it| {
            it.missed_copies
        }),
        counter("region_repaired", "Changes that comparisons have brought from a region", |it| it.repaired),
        counter("region_gaps", "Vnodes whose deletions a region dropped before they arrived", |it| it.gaps),
    ]
}
