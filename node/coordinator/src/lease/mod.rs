//! Leases: of all callers that miss a key, one loads its value.
//!
//! The first living owner grants them (`node/replica/src/leases/`), and answers at once. The coordinator reads, waits and writes.

mod api;
mod queues;

pub use api::{LeaseCommand, LeaseReply, LeaseState, LeaseTerms};
pub(super) use queues::Queues;

use crate::{
    Coordinator, CoordinatorError, Expiry, Job, Outcome, Plan, RequestOptions, atomic::leaders,
    quorum::is_late,
};
use shoal_node_base::{limits, metrics::Operation, mutant};
use shoal_node_replica::ReplicaError;
use shoal_proto::types::{
    Consistency, Entry, Key, LeaseAnswer, LeaseOp, LeaseToken, ReplicaAnswer, ReplicaOp, Tag, Value,
};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// The pause between two questions about a load that is under way.
const POLL: Duration = Duration::from_millis(10);
/// The longest pause while the owner is busy. Then requests wait for many keys at once.
const BUSY_POLL: Duration = Duration::from_millis(250);

/// The coordinator's part in leases.
struct Leasing<'a> {
    coordinator: &'a Coordinator,
}

impl Coordinator {
    /// Serves a request about the lease of `key`.
    ///
    /// # Errors
    /// As [`Coordinator::get`] and [`Coordinator::set`], and when a time is out of range.
    pub async fn lease(
        &self,
        key: &Key,
        command: LeaseCommand,
        options: &RequestOptions,
    ) -> Result<LeaseReply, CoordinatorError> {
        let leasing = Leasing { coordinator: self };
        let reply = match command {
            LeaseCommand::Acquire(terms) => leasing.acquire(key, terms, *options).await?,
            LeaseCommand::Fill(token, value, expiry) => {
                leasing.fill(key, token, value, expiry, options).await?
            }
            LeaseCommand::Extend(token, for_ms) => {
                leasing.extend(key, token, duration(for_ms)?, options).await?
            }
            LeaseCommand::Release(token) => leasing.extend(key, token, 0, options).await?,
        };
        let metrics = &self.metrics;
        match &reply {
            LeaseReply::Read { state: LeaseState::Granted(_), .. } => metrics.leases_granted.inc(),
            LeaseReply::Read { state: LeaseState::Taken, .. } => metrics.leases_taken.inc(),
            LeaseReply::Read { state: LeaseState::Busy, .. } => metrics.leases_busy.inc(),
            LeaseReply::Filled(Outcome { superseded_by: Some(_), .. }) => metrics.leases_superseded.inc(),
            LeaseReply::Lost => metrics.leases_lost.inc(),
            _ => 0,
        };
        Ok(reply)
    }
}

impl Leasing<'_> {
    async fn acquire(
        &self,
        key: &Key,
        terms: LeaseTerms,
        mut options: RequestOptions,
    ) -> Result<LeaseReply, CoordinatorError> {
        let (for_ms, until) = (duration(terms.for_ms)?, Instant::now() + wait(terms.wait_ms)?);
        let (mut seen, mut waited) = (None, Duration::ZERO);
        loop {
            let found = match terms.touch {
                Some(expiry) => {
                    Box::pin(self.coordinator.get_and_expire(key.clone(), expiry, &options)).await?
                }
                None => self.coordinator.get(key.clone(), &options).await?,
            };
            if !terms.is_due(&found) {
                return Ok(LeaseReply::Read { found, state: LeaseState::Hit, waited });
            }
            seen = found.outcome.revision.max(seen);
            let op = LeaseOp::Acquire { for_ms, seen, ends_on_write: terms.ends_on_write };
            let mut answer = match self.ask_grantor(key, op, self.coordinator.deadline(&options)).await {
                Err(_) if found.value.is_some() => LeaseAnswer::Busy,
                answer => answer?,
            };
            let began = Instant::now();
            if found.value.is_none() && must_wait(answer) && began < until {
                answer = self.await_load(key, op, seen, until, &options).await?.unwrap_or(answer);
                waited += began.elapsed();
            }
            let state = match answer {
                LeaseAnswer::Present(version)
                    if Instant::now() < until + self.coordinator.timeout(&options) =>
                {
                    // This node's own copy may lag.
                    self.coordinator.hot.invalidate(key);
                    (options.session.at_least, seen) = (Some(version.tag), Some(version.revision()));
                    continue;
                }
                LeaseAnswer::Held(token) => LeaseState::Granted(token),
                LeaseAnswer::Busy => LeaseState::Busy,
                _ => LeaseState::Taken,
            };
            return Ok(LeaseReply::Read { found, state, waited });
        }
    }

    /// Repeats `op` until it brings the lease, or a value newer than `seen`. `None` if its turn does not come in time.
    async fn await_load(
        &self,
        key: &Key,
        op: LeaseOp,
        seen: Option<Tag>,
        until: Instant,
        options: &RequestOptions,
    ) -> Result<Option<LeaseAnswer>, CoordinatorError> {
        let waiter = self
            .coordinator
            .lease_queues
            .join(key)
            .ok_or(CoordinatorError::Overloaded("too many requests wait for loads"))?;
        self.coordinator.metrics.lease_waits.inc();
        let left = || until.saturating_duration_since(Instant::now());
        let Ok(mut arrived) = timeout(left(), waiter.queue.lock()).await else { return Ok(None) };
        let mut pause = POLL;
        loop {
            if let Some(version) = arrived.filter(|version| Some(version.revision()) > seen) {
                return Ok(Some(LeaseAnswer::Present(version)));
            }
            sleep(pause.min(left())).await;
            match self.ask_grantor(key, op, self.coordinator.deadline(options)).await? {
                LeaseAnswer::Present(version) if Some(version.revision()) > seen => *arrived = Some(version),
                answer if !must_wait(answer) || left().is_zero() => return Ok(Some(answer)),
                LeaseAnswer::Busy => pause = BUSY_POLL.min(pause * 2),
                _ => pause = POLL,
            }
        }
    }

    async fn fill(
        &self,
        key: &Key,
        token: LeaseToken,
        value: Option<Value>,
        expiry: Expiry,
        options: &RequestOptions,
    ) -> Result<LeaseReply, CoordinatorError> {
        // A write at LINEARIZABLE would outrank the changes since the grant.
        let level = self.coordinator.level(Operation::Set, key, options);
        let level = if level.is_linearizable() { Consistency::Quorum } else { level };
        let deadline = self.coordinator.deadline(options);
        self.coordinator.know_time(deadline).await?;
        let tag = loop {
            match self.ask_grantor(key, LeaseOp::Redeem(token), deadline).await? {
                LeaseAnswer::Store(_) if mutant::active("tag_after_load") => {
                    break self.coordinator.new_tag(&self.coordinator.cluster.view(), None)?;
                }
                LeaseAnswer::Store(tag) => break tag,
                LeaseAnswer::Busy if Instant::now() + 2 * POLL < deadline => sleep(POLL).await,
                LeaseAnswer::Busy => return Err(CoordinatorError::TooLate { maybe: false }),
                LeaseAnswer::Superseded(by) => return Ok(LeaseReply::Filled(superseded(by))),
                _ => return Ok(LeaseReply::Lost),
            }
        };
        let entry = match value {
            Some(value) => Entry::live(tag, 0, self.coordinator.expires_at(expiry, None), value),
            None => Entry::tombstone(tag),
        };
        let at_level = RequestOptions { consistency: Some(level), ..options.until(deadline) };
        let written =
            self.coordinator.run(key.clone(), Job::Store(Box::new(entry)), &at_level).await.existed(0);
        if written.is_err() {
            // If this fails too, the lease expires.
            let _ = self.extend(key, token, 0, &options.until(deadline)).await;
        }
        Ok(LeaseReply::Filled(written?.outcome))
    }

    async fn extend(
        &self,
        key: &Key,
        token: LeaseToken,
        for_ms: u32,
        options: &RequestOptions,
    ) -> Result<LeaseReply, CoordinatorError> {
        let answer =
            self.ask_grantor(key, LeaseOp::Extend(token, for_ms), self.coordinator.deadline(options)).await?;
        Ok(if answer == LeaseAnswer::Unknown { LeaseReply::Lost } else { LeaseReply::Done })
    }

    /// Asks the owners in turn. It passes over those that are down, rebuild, or do not know the token.
    ///
    /// A slow owner counts as busy until it counts as dead: a stampede makes it slow, and the next owner would grant again.
    async fn ask_grantor(
        &self,
        key: &Key,
        op: LeaseOp,
        deadline: Instant,
    ) -> Result<LeaseAnswer, CoordinatorError> {
        let (view, began) = (&self.coordinator.cluster.view(), Instant::now());
        let plan = Plan::new(view, key, Consistency::One)?;
        let mut result = Err(plan.unavailable(0, false));
        for owner in leaders(&self.coordinator.replicas, view, plan.vnode)
            .into_iter()
            .filter(|owner| self.coordinator.replicas.can_ask(view, *owner))
        {
            let question = vec![(owner, ReplicaOp::Lease(key.clone(), op))];
            let answer =
                self.coordinator.replicas.ask_each(view, None, question, deadline).await.pop().flatten();
            match answer.filter(|answer| !is_late(answer)) {
                Some(Ok(ReplicaAnswer::Lease(LeaseAnswer::Unknown))) => result = Ok(LeaseAnswer::Unknown),
                Some(Ok(ReplicaAnswer::Lease(answer))) => return Ok(answer),
                None | Some(Err(ReplicaError::Overloaded)) => {
                    return match op {
                        LeaseOp::Acquire { .. } => Ok(LeaseAnswer::Busy),
                        _ => self
                            .coordinator
                            .counted(Consistency::One, Err(plan.timed_out(began.elapsed(), false))),
                    };
                }
                Some(_) => {}
            }
        }
        self.coordinator.counted(Consistency::One, result)
    }
}

fn must_wait(answer: LeaseAnswer) -> bool {
    matches!(answer, LeaseAnswer::Taken | LeaseAnswer::Busy)
}

fn duration(millis: u64) -> Result<u32, CoordinatorError> {
    match millis {
        1..=limits::LEASE_MS => Ok(millis as u32),
        _ => Err(CoordinatorError::Invalid(format!("a lease lasts 1 to {} ms", limits::LEASE_MS))),
    }
}

fn wait(millis: u64) -> Result<Duration, CoordinatorError> {
    match millis {
        0..=limits::LEASE_WAIT_MS => Ok(Duration::from_millis(millis)),
        _ => Err(CoordinatorError::Invalid(format!(
            "a request waits at most {} ms for a load",
            limits::LEASE_WAIT_MS
        ))),
    }
}

/// The outcome of a fill that the granting owner has stopped.
fn superseded(by: Tag) -> Outcome {
    Outcome {
        tag: None,
        revision: None,
        expires_at: None,
        ttl: None,
        reached: Consistency::One,
        asked: 1,
        answered: 1,
        superseded_by: Some(by),
        repaired: false,
        hinted: false,
        degraded: false,
        unknown: false,
        session_unknown: false,
    }
}
