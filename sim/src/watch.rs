//! Looks at every node again and again, to see how it is and how much it holds.

use crate::{
    cluster::{Cluster, RecordNumber},
    evidence::{Change, Health, Peak, Tenure},
    history::SimTime,
    journal::Journal,
};
use parking_lot::Mutex;
use std::{collections::BTreeMap, mem, slice, sync::Arc, time::Duration};
use tokio::time::sleep;

/// Time between two looks.
const LOOK: Duration = Duration::from_millis(50);

/// What was seen so far.
#[derive(Default)]
pub(crate) struct Watch(Mutex<Sightings>);

#[derive(Default)]
struct Sightings {
    health: BTreeMap<usize, Health>,
    changes: Vec<Change>,
    peaks: BTreeMap<usize, Peak>,
    record: Option<RecordNumber>,
    tenures: Vec<Tenure>,
}

impl Watch {
    /// Looks until the run ends, at all that the invariants need.
    pub(crate) fn start(cluster: Arc<Cluster>, journal: Arc<Journal>) {
        Self::repeat(journal, move |seen, now| {
            seen.note_health(slice::from_ref(&cluster), now);
            seen.note_contents(&cluster, now);
        });
    }

    /// Looks only at the health of the nodes, for the timeline. They are numbered through all `clusters`.
    pub(crate) fn health(clusters: Vec<Arc<Cluster>>, journal: Arc<Journal>) {
        Self::repeat(journal, move |seen, now| seen.note_health(&clusters, now));
    }

    /// Hands out what was seen.
    pub(crate) fn close(&self) -> (Vec<Change>, BTreeMap<usize, Peak>, Vec<Tenure>) {
        let seen = mem::take(&mut *self.0.lock());
        (seen.changes, seen.peaks, seen.tenures)
    }

    fn repeat(journal: Arc<Journal>, look: impl Fn(&mut Sightings, SimTime) + Send + 'static) {
        madsim::task::spawn(async move {
            loop {
                look(&mut journal.watch.0.lock(), journal.now());
                sleep(LOOK).await;
            }
        });
    }
}

impl Sightings {
    fn note_health(&mut self, clusters: &[Arc<Cluster>], at: SimTime) {
        let nodes = clusters.iter().flat_map(|cluster| (0..cluster.size()).map(|node| cluster.health(node)));
        for (node, health) in nodes.enumerate() {
            if self.health.insert(node, health) != Some(health) {
                self.changes.push(Change { at, node, to: health });
            }
        }
    }

    fn note_contents(&mut self, cluster: &Cluster, now: SimTime) {
        if let Some((record, owners)) = cluster.owners_unless(self.record) {
            self.record = Some(record);
            self.tenures.push(Tenure { from: now, owners });
        }
        for node in 0..cluster.size() {
            let Some(held) = cluster.held(node) else { continue };
            let peak = self.peaks.entry(node).or_default();
            *peak = Peak {
                bytes: peak.bytes.max(held.bytes),
                hint_bytes: peak.hint_bytes.max(held.hint_bytes),
                ..held
            };
        }
    }
}
