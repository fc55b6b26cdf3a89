//! Looks at every node again and again, to see how it is and how much it holds.

use crate::{
    cluster::{Cluster, RecordNumber},
    evidence::{Change, Health, Peak, Tenure},
    journal::Journal,
};
use std::{
    collections::BTreeMap,
    mem,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};
use tokio::time::sleep;

/// Time between two looks.
const LOOK: Duration = Duration::from_millis(50);

/// What was seen so far.
#[derive(Clone, Default)]
pub(crate) struct Watch(Arc<Mutex<Sightings>>);

#[derive(Default)]
struct Sightings {
    health: BTreeMap<usize, Health>,
    changes: Vec<Change>,
    peaks: BTreeMap<usize, Peak>,
    record: Option<RecordNumber>,
    tenures: Vec<Tenure>,
}

impl Watch {
    /// Looks until the run ends.
    pub(crate) fn start(cluster: Arc<Cluster>, journal: Arc<Journal>) -> Self {
        let watch = Self::default();
        let watching = watch.clone();
        madsim::task::spawn(async move {
            loop {
                watching.look(&cluster, &journal);
                sleep(LOOK).await;
            }
        });
        watch
    }

    fn look(&self, cluster: &Cluster, journal: &Journal) {
        let mut seen = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((record, owners)) = cluster.owners_unless(seen.record) {
            seen.record = Some(record);
            seen.tenures.push(Tenure { from: journal.now(), owners });
        }
        for node in 0..cluster.size() {
            let health = cluster.health(node);
            if seen.health.insert(node, health) != Some(health) {
                seen.changes.push(Change { at: journal.now(), node, to: health });
            }
            let Some(held) = cluster.held(node) else { continue };
            let peak = seen.peaks.entry(node).or_default();
            *peak = Peak {
                bytes: peak.bytes.max(held.bytes),
                hint_bytes: peak.hint_bytes.max(held.hint_bytes),
                ..held
            };
        }
    }

    /// Hands out what was seen.
    pub(crate) fn close(&self) -> (Vec<Change>, BTreeMap<usize, Peak>, Vec<Tenure>) {
        let seen = mem::take(&mut *self.0.lock().unwrap_or_else(PoisonError::into_inner));
        (seen.changes, seen.peaks, seen.tenures)
    }
}
