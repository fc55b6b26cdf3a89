//! Logs what has become of hints. They end by the thousand, so a line sums them up.

use parking_lot::Mutex;
use shoal_proto::types::NodeId;
use std::{collections::BTreeMap, time::Duration};
use tokio::time::Instant;

/// The least time between two lines about the same target and fate.
const SPACING: Duration = Duration::from_secs(5);

/// How a hint has ended.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fate {
    Replayed,
    /// With the reason.
    Dropped(&'static str),
}

#[derive(Default)]
pub(super) struct Log(Mutex<BTreeMap<(NodeId, Fate), Sum>>);

/// The hints since the last line.
#[derive(Default)]
struct Sum {
    hints: u64,
    bytes: usize,
    logged: Option<Instant>,
}

impl Log {
    pub(super) fn note(&self, target: &NodeId, fate: Fate, hints: u64, bytes: usize) {
        let mut sums = self.0.lock();
        let sum = sums.entry((target.clone(), fate)).or_default();
        sum.hints += hints;
        sum.bytes += bytes;
    }

    /// Whether no line waits, and none was written lately.
    pub(super) fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }

    /// Writes the lines that are due.
    pub(super) fn write_due(&self) {
        self.write(SPACING);
    }

    pub(super) fn write_all(&self) {
        self.write(Duration::ZERO);
    }

    fn write(&self, spacing: Duration) {
        let (mut sums, now) = (self.0.lock(), Instant::now());
        let mut due =
            Vec::from_iter(sums.extract_if(.., |_, sum| sum.logged.is_none_or(|at| at + spacing <= now)));
        due.retain(|(_, sum)| sum.hints > 0);
        sums.extend(
            due.iter().map(|(about, _)| (about.clone(), Sum { logged: Some(now), ..Sum::default() })),
        );
        // A slow reader of the log must not hold up writes.
        drop(sums);
        for ((member, fate), Sum { hints, bytes, .. }) in due {
            match fate {
                Fate::Replayed => tracing::info!(%member, hints, bytes, "hints replayed"),
                Fate::Dropped(why) => tracing::warn!(%member, hints, bytes, why, "hints dropped"),
            }
        }
    }
}
