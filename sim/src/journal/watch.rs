//! Looks at every node again and again, to see how it is and how much it holds.

use crate::{
    cluster::{Cluster, RecordNumber, metric},
    evidence::{Change, Health, Peak, Tenure},
    history::SimTime,
    journal::Journal,
    judges::Event,
    timeline::{Entry, Kind},
};
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    sync::Arc,
    time::Duration,
};
use tokio::time::sleep;

/// Time between two looks.
const LOOK: Duration = Duration::from_millis(50);
/// While a large value displaces many small ones, a node may exceed its limit by one part in so many, but not at two looks in a row.
const SLACK_PART: u64 = 32;

/// What was seen so far.
#[derive(Default)]
pub(crate) struct Watch(Mutex<Sightings>);

#[derive(Default)]
struct Sightings {
    health: BTreeMap<usize, Health>,
    changes: Vec<Change>,
    peaks: BTreeMap<usize, Peak>,
    record: Option<RecordNumber>,
    looks: u64,
    /// How many vnodes each node had given up when its health last changed.
    given_up: BTreeMap<usize, u64>,
    /// The nodes that were beyond their limit at the last look.
    beyond: BTreeSet<usize>,
    tenures: Vec<Tenure>,
}

impl Watch {
    /// Looks until the run ends, at all that the invariants need.
    pub(crate) fn start(cluster: Arc<Cluster>, journal: Arc<Journal>) {
        madsim::task::spawn(async move {
            loop {
                journal.watch.0.lock().look(&cluster, &journal);
                sleep(LOOK).await;
            }
        });
    }

    /// Hands out what was seen.
    pub(crate) fn close(&self) -> (Vec<Change>, BTreeMap<usize, Peak>, Vec<Tenure>) {
        let seen = mem::take(&mut *self.0.lock());
        (seen.changes, seen.peaks, seen.tenures)
    }
}

/// Adds the losses to the history that no copy on its way has undone since the last look.
fn note_losses(cluster: &Cluster, journal: &Journal) {
    let losses = cluster.take_losses(SimTime(journal.now().0.saturating_sub(LOOK.as_micros() as u64)));
    let had_room = !losses.is_empty() && cluster.has_room();
    for loss in losses {
        let key = String::from_utf8_lossy(&loss.key).into_owned();
        let drops = loss.earlier.iter().chain([&loss.last]);
        let drops =
            Vec::from_iter(drops.map(|it| format!("{:?} on machine {} at {}", it.cause, it.machine, it.at)));
        let what = format!("{key:.60}, written at {}, is lost: {}", loss.written, drops.join(", then "));
        let entry = Entry::new(Kind::Note, "log", loss.last.at, loss.last.at, &what);
        journal.add_unshown(Entry { key: Some(key), ..entry }, Event::Lost { loss, had_room });
    }
}

impl Sightings {
    fn look(&mut self, cluster: &Cluster, journal: &Journal) {
        let now = journal.now();
        for (node, health) in (0..cluster.size()).map(|node| (node, cluster.health(node))) {
            if self.health.insert(node, health) != Some(health) {
                let last = self.changes.iter().rfind(|it| it.node == node).map_or(now, |it| it.at);
                self.changes.push(Change { at: now, node, to: health });
                let running = cluster.node(node).filter(|_| cluster.nodes().contains(&node));
                let given_up = running.map_or(0, |it| metric(&it, "shoal_rebuild_lost_vnodes_total"));
                if given_up > self.given_up.insert(node, given_up).unwrap_or(0) {
                    journal.add_since(
                        SimTime(last.0.saturating_sub(LOOK.as_micros() as u64)),
                        Event::GaveUp(node),
                    );
                }
            }
        }
        if let Some((record, owners)) = cluster.owners_unless(self.record) {
            self.record = Some(record);
            self.tenures.push(Tenure { from: now, owners });
        }
        note_losses(cluster, journal);
        // Statistics are dear.
        self.looks += 1;
        for node in (0..cluster.size()).filter(|_| self.looks % 4 == 1) {
            let Some(mut held) = cluster.held(node) else { continue };
            let stats = cluster.node(node).map(|it| it.local().store.stats());
            if stats.is_some_and(|it| 100 * (it.marker_bytes + it.ghost_bytes) > 45 * it.max_bytes) {
                journal.add_since(now, Event::Crowded);
            }
            if held.bytes <= held.max_bytes {
                self.beyond.remove(&node);
            } else if self.beyond.insert(node) {
                held.bytes -= held.max_bytes / SLACK_PART;
            }
            // Limits change during a run, so the look counts that was nearest to its own.
            let peak = self.peaks.entry(node).or_insert(held);
            if held.bytes + peak.max_bytes > peak.bytes + held.max_bytes {
                (peak.bytes, peak.max_bytes) = (held.bytes, held.max_bytes);
            }
            if held.hint_bytes + peak.max_hint_bytes > peak.hint_bytes + held.max_hint_bytes {
                (peak.hint_bytes, peak.max_hint_bytes) = (held.hint_bytes, held.max_hint_bytes);
            }
        }
    }
}
