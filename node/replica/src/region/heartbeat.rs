//! Heartbeats check that two regions fit together, and carry their flushes and clocks.

use super::{
    Regions,
    frames::{self, UNEXPECTED, text},
    link::{Link, Session},
};
use crate::{handshake::Proven, timekeeper::Timekeeper};
use sha2::{Digest as _, Sha256};
use shoal_node_base::{limits, mutant};
use shoal_proto::{
    types::{RingRecord, Settings},
    wire::region::v1::{Heartbeat, envelope::Body},
};
use std::{convert::Infallible, sync::Arc, time::Duration};
use tokio::time::{Instant, sleep};
use xxhash_rust::xxh3::xxh3_64;

const OTHER_SLOTS: &str = "the regions differ in their single-slot databases: if that lasts, upgrade the other region, or \
    run 'shoal database set' there";
const EVERY: Duration = Duration::from_millis(500);
/// Regions whose times differ by less leave them alone.
const TOLERATED_US: i64 = 50_000;
/// How far a region moves its time per second at most.
const DRIFT_US: i64 = 1_000;

impl Regions {
    /// Keeps the link up for as long as both regions accept each other's heartbeats.
    pub(super) async fn send_heartbeats(
        &self,
        link: &Link,
        session: &Arc<Session>,
        proven: &Proven,
    ) -> Result<Infallible, String> {
        let identity = frames::identity(&self.config)?;
        while identity.accepts(proven) {
            let ours = self.heartbeat();
            let Body::Heartbeat(theirs) = session.call(Body::Heartbeat(ours.clone())).await? else {
                return Err(UNEXPECTED.into());
            };
            let ahead_us = certain_offset(ours.unix_us, theirs.unix_us, self.replicas.local.time.now_us().0);
            let settings = theirs.settings.clone().map(Settings::try_from).transpose().map_err(text)?;
            if let Some(settings) = &settings {
                self.founding.send_replace(Some(settings.shared()));
            }
            check_fit(&ours, &theirs)?;
            link.stats.lock().clock_ahead_us = ahead_us;
            if u128::from(ahead_us.unsigned_abs()) > limits::REGION_CLOCK_OFFSET.as_micros() {
                return Err(format!("the regions' clocks differ by {} ms", ahead_us.unsigned_abs() / 1_000));
            }
            let settings = settings.ok_or(UNEXPECTED)?;
            self.adopt_flushes(&settings).await?;
            let view = self.replicas.local.cluster.view();
            if view.record().is_some_and(|ours| ours.settings().single_slots() != settings.single_slots()) {
                return Err(OTHER_SLOTS.into());
            }
            link.stats.lock().cluster_id = theirs.cluster_id;
            if std::mem::replace(&mut *link.session.lock(), Ok(session.clone())).is_err() {
                tracing::info!(region = link.name, "linked to a region");
            }
            sleep(EVERY).await;
        }
        Err("the region secret was replaced".into())
    }

    /// The answer to a heartbeat of the region behind `link`.
    pub(super) fn answer_heartbeat(&self, link: &Link, theirs: &Heartbeat) -> Heartbeat {
        let ours = self.heartbeat();
        let is_namesake = link.is_up() && link.stats.lock().cluster_id != theirs.cluster_id;
        let refusal = match check_fit(theirs, &ours) {
            Ok(()) if is_namesake => format!("two clusters have the region name {}", link.name),
            fit => fit.err().unwrap_or_default(),
        };
        Heartbeat { refusal, ..ours }
    }

    fn heartbeat(&self) -> Heartbeat {
        let (view, (unix_us, knows_time)) =
            (self.replicas.local.cluster.view(), self.replicas.local.time.now_us());
        let name = &self.config.name;
        let refusal = if view.record().is_none() || !knows_time {
            format!("region {name} is starting")
        } else if 2 * view.living().len() < view.members().len() {
            format!("{} reaches too few members of region {name}", view.me())
        } else {
            String::new()
        };
        Heartbeat {
            cluster_id: view.record().map_or(0, |record| record.cluster_id()),
            vnodes: self.vnodes.into(),
            settle_step_ms: self.settle_step.as_millis() as u64,
            settings: view.record().map(|record| record.settings().shared().into()),
            unix_us,
            refusal,
        }
    }

    async fn adopt_flushes(&self, theirs: &Settings) -> Result<(), String> {
        let failed = |why: String| format!("a flush cannot be taken over: {why}");
        let view = self.replicas.local.cluster.view();
        let Some(ours) = view.record().map(|record| record.settings()) else { return Ok(()) };
        if ours.with_flushes_of(theirs).map_err(text).map_err(failed)? == *ours
            || mutant::active("flush_one_region")
        {
            return Ok(());
        }
        let flushed = |record: &RingRecord| {
            let merged = record.settings().with_flushes_of(theirs).ok();
            Some(record.with_settings(merged.filter(|merged| merged != record.settings())?))
        };
        let edited = self.editor.edit(flushed, Instant::now() + limits::ROUND_ANSWER).await;
        edited.map(drop).map_err(text).map_err(failed)
    }

    /// Where no region has told its hash seed, the secret gives one. So regions that are founded at once agree.
    pub(super) fn found_alone_if_all_asked(&self) {
        if self.founding.borrow().is_none() && self.links.iter().all(|link| link.stats.lock().was_asked) {
            let secret = self.config.secrets.current().first().cloned().unwrap_or_default();
            let seed = xxh3_64(&Sha256::digest(format!("shoal hash seed {secret}")));
            self.founding.send_replace(Some(Settings::founding(seed)));
        }
    }

    pub(super) async fn follow_clocks(&self, timekeeper: &Timekeeper) {
        loop {
            sleep(EVERY).await;
            let linked = self.links.iter().filter(|link| link.is_up());
            timekeeper.set_drift(drift_us(linked.map(|link| link.stats.lock().clock_ahead_us).collect()));
        }
    }
}

/// Says why two regions cannot exchange data.
fn check_fit(ours: &Heartbeat, theirs: &Heartbeat) -> Result<(), String> {
    let shared = |heartbeat: &Heartbeat| heartbeat.settings.as_ref().map(|it| (it.hash_seed, it.databases));
    Err(if let Some(refusal) = [&ours.refusal, &theirs.refusal].into_iter().find(|it| !it.is_empty()) {
        refusal.clone()
    } else if ours.vnodes != theirs.vnodes {
        format!("vnodes is {} here and {} there", ours.vnodes, theirs.vnodes)
    } else if ours.settle_step_ms != theirs.settle_step_ms {
        format!("settle_step is {} ms here and {} ms there", ours.settle_step_ms, theirs.settle_step_ms)
    } else if ours.cluster_id == theirs.cluster_id {
        "both regions are the same cluster".into()
    } else if shared(ours) != shared(theirs) {
        "the regions differ in hash seed or swapped databases: start one of them with empty state directories"
            .into()
    } else {
        return Ok(());
    })
}

/// How far a clock that read `theirs` between two readings of ours is ahead at least. Negative is behind.
fn certain_offset(sent: u64, theirs: u64, received: u64) -> i64 {
    theirs.checked_signed_diff(theirs.min(received).max(sent)).unwrap_or(i64::MAX)
}

/// Moves towards the median of all regions' times; of two medians towards the smaller.
fn drift_us(mut ahead_us: Vec<i64>) -> i64 {
    ahead_us.push(0);
    ahead_us.sort_unstable();
    let median = ahead_us[(ahead_us.len() - 1) / 2];
    if median.saturating_abs() > TOLERATED_US { median.signum() * DRIFT_US } else { 0 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_answer_is_no_clock_offset() {
        assert_eq!([90, 100, 150, 230].map(|theirs| certain_offset(100, theirs, 200)), [-10, 0, 0, 30]);
    }

    #[test]
    fn regions_drift_towards_the_median() {
        let far = 2 * TOLERATED_US;
        let others = [vec![], vec![far], vec![-far], vec![-TOLERATED_US], vec![far, far], vec![-far, 0]];
        assert_eq!(others.map(drift_us), [0, 0, -DRIFT_US, 0, DRIFT_US, 0]);
    }
}
