//! The task behind a stream: it owns the connection, gathers waiting calls into messages and hands answers back.

use crate::ClientError;
use crate::call::{Answer, Call, Job};
use crate::config::{BATCH_BYTES, BATCH_CALLS, CALLS_IN_FLIGHT, KEEP_ALIVE, PATIENCE};
use crate::copies::{Pending, StreamCopies};
use crate::heard::Heard;
use crate::link::{Dialler, Link};
use crate::waits::Waits;
use shoal_membership::Lateness;
use shoal_proto::copies::ReadHints;
use shoal_proto::wire::kv::v1::{Operation, PipelineRequest, PipelineResponse, operation::Op};
use std::collections::BTreeMap;
use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until};

/// How soon after its last answer a late node is probed.
const PROBE_AFTER: Duration = Duration::from_millis(10);

/// Serves `jobs` until every sender is dropped, and answers what was sent by then. A link is opened when a job comes and
/// none is there, because there never was one or it broke. `lateness` is there if the client avoids late nodes.
pub(crate) async fn run(
    mut dialler: Dialler,
    mut link: Option<Link>,
    jobs: mpsc::Receiver<Job>,
    heard: Arc<Heard>,
    lateness: Option<Arc<Lateness>>,
) {
    let (mut queue, waits) = (Queue { put_back: None, jobs }, Waits { lateness, heard: heard.clone() });
    loop {
        let open = match link.take() {
            Some(link) => link,
            None => match dial(&mut dialler, &mut queue, &waits).await {
                Some(link) => link,
                None => return,
            },
        };
        if Conversation::new(open, heard.clone(), waits.clone()).hold(&mut queue).await == End::NoMoreJobs {
            return;
        }
        waits.end(Instant::now());
    }
}

/// Opens a link for the next job; `None` when there is none any more. While nobody answers, jobs fail as they come.
async fn dial(dialler: &mut Dialler, queue: &mut Queue, waits: &Waits) -> Option<Link> {
    loop {
        let job = queue.next().await?;
        if job.is_abandoned() {
            continue;
        }
        waits.begin(Instant::now());
        let dialled = dialler.dial().await;
        waits.end(Instant::now());
        match dialled {
            Ok(link) => {
                queue.put_back = Some(job);
                return Some(link);
            }
            Err(error) => {
                job.fail(error.clone());
                while let Some(job) = queue.try_next() {
                    job.fail(error.clone());
                }
            }
        }
    }
}

/// Jobs in the order they came.
struct Queue {
    put_back: Option<Job>,
    jobs: mpsc::Receiver<Job>,
}

impl Queue {
    /// Loses nothing when dropped before it is done.
    async fn next(&mut self) -> Option<Job> {
        match self.put_back.take() {
            Some(job) => Some(job),
            None => self.jobs.recv().await,
        }
    }

    /// Loses nothing when dropped before it is done, either.
    async fn next_until(&mut self, until: Option<Instant>) -> Next {
        tokio::select! {
            biased;
            job = self.next() => job.map_or(Next::NoMoreJobs, Next::Job),
            () = async { sleep_until(until.unwrap_or_else(Instant::now)).await }, if until.is_some() => Next::TimeIsUp,
        }
    }

    fn try_next(&mut self) -> Option<Job> {
        self.put_back.take().or_else(|| self.jobs.try_recv().ok())
    }
}

/// What a wait for the next job has come to.
enum Next {
    Job(Job),
    TimeIsUp,
    NoMoreJobs,
}

/// Why a conversation ended.
#[derive(Debug, PartialEq, Eq)]
enum End {
    NoMoreJobs,
    Broken,
}

/// What goes on over one link. Dropping it fails the calls that have no answer yet.
struct Conversation {
    link: Link,
    outstanding: BTreeMap<u64, Outstanding>,
    next_id: u64,
    /// When the node last sent anything.
    heard_at: Instant,
    /// When overdue calls were last looked for.
    checked_at: Instant,
    clock: NodeClock,
    copies: StreamCopies,
    heard: Arc<Heard>,
    waits: Waits,
}

/// A call that was sent.
struct Outstanding {
    /// `None` for a probe.
    reply: Option<oneshot::Sender<Result<Answer, ClientError>>>,
    sent_at: Instant,
    fetch: Option<Box<Pending>>,
    deadline: Instant,
}

impl Conversation {
    fn new(link: Link, heard: Arc<Heard>, waits: Waits) -> Self {
        let now = Instant::now();
        let clock = NodeClock { began: now, then_ms: 0 };
        Self {
            link,
            outstanding: BTreeMap::new(),
            next_id: 0,
            heard_at: now,
            checked_at: now,
            clock,
            copies: StreamCopies::default(),
            heard,
            waits,
        }
    }

    async fn hold(mut self, queue: &mut Queue) -> End {
        // It is set again only when it has rung, because to set a timer costs as much as to send a call.
        let mut check = pin!(sleep_until(self.checked_at + PATIENCE));
        let mut closing = false;
        loop {
            if closing {
                self.outstanding.retain(|_, call| call.reply.as_ref().is_some_and(|it| !it.is_closed()));
                if self.outstanding.is_empty() {
                    return End::NoMoreJobs;
                }
            }
            let has_room = !closing && self.outstanding.len() < CALLS_IN_FLIGHT;
            let probe_at = Some(self.heard_at + PROBE_AFTER).filter(|at| self.needs_probe(*at));
            let is_watched = !self.outstanding.is_empty() || !self.link.requests.has_pings();
            let Link { requests, replies, .. } = &mut self.link;
            let next = tokio::select! {
                biased;
                message = replies.advance() => match message {
                    Ok(None) => {
                        self.heard_at = Instant::now();
                        self.waits.arriving(self.heard_at);
                        continue;
                    }
                    Ok(Some(message)) => {
                        self.settle(message);
                        continue;
                    }
                    Err(error) => Err(error),
                },
                () = &mut check, if is_watched => {
                    if self.node_is_silent() {
                        tracing::debug!("the node no longer answers");
                        return End::Broken;
                    }
                    check.as_mut().reset(self.checked_at + PATIENCE);
                    continue;
                }
                // The place in the outgoing stream comes first: calls gather while it is taken.
                next = async {
                    requests.room().await?;
                    if has_room { Ok(queue.next_until(probe_at).await) } else { pending().await }
                } => next,
            };
            let now = Instant::now();
            let operations = match next {
                Ok(Next::Job(job)) => self.gather(job, queue, now),
                Ok(Next::TimeIsUp) => vec![self.probe(now)],
                Ok(Next::NoMoreJobs) => {
                    closing = true;
                    continue;
                }
                Err(error) => {
                    tracing::debug!(%error, "connection lost");
                    return End::Broken;
                }
            };
            if !operations.is_empty() {
                self.waits.begin(now);
                self.link.requests.put(PipelineRequest { operations, sent_ms: self.clock.read(now) });
            }
        }
    }

    /// Calls avoid a late node, so only a probe can show that it has stalled again. Probes also keep an idle connection alive.
    fn needs_probe(&self, at: Instant) -> bool {
        let is_idle = || !self.link.requests.has_pings() && self.checked_at >= at + KEEP_ALIVE;
        self.outstanding.is_empty() && (self.waits.is_late(at) || is_idle())
    }

    /// An operation that asks for nothing. Every release refuses it at once, and counts no request.
    fn probe(&mut self, now: Instant) -> Operation {
        let id = ReadHints::default().id(self.next_id);
        (self.next_id, self.checked_at) = (self.next_id + 1, now);
        self.outstanding
            .insert(id, Outstanding { reply: None, sent_at: now, fetch: None, deadline: now + PATIENCE });
        Operation { id, op: None }
    }

    /// Everything that waits, as far as one message takes it.
    fn gather(&mut self, first: Job, queue: &mut Queue, now: Instant) -> Vec<Operation> {
        let (mut operations, mut bytes) = (Vec::with_capacity(BATCH_CALLS.min(1 + queue.jobs.len())), 0);
        let mut next = Some(first);
        while let Some(job) = next {
            match job {
                Job::Call(call) if call.claim_to_send() => {
                    bytes += call.bytes();
                    operations.push(self.register(call, now));
                }
                Job::Call(_) => {}
                // Fails only when the caller has given up.
                Job::Channel(reply) => drop(reply.send(Ok(self.link.channel.clone()))),
            }
            let has_room = operations.len() < BATCH_CALLS
                && bytes < BATCH_BYTES
                && self.outstanding.len() < CALLS_IN_FLIGHT;
            next = if has_room { queue.try_next() } else { None };
        }
        operations
    }

    fn register(&mut self, call: Call, now: Instant) -> Operation {
        if self.outstanding.is_empty() {
            self.checked_at = now;
        }
        let id = call.fetch.as_ref().map(|fetch| fetch.hints).unwrap_or_default().id(self.next_id);
        self.next_id += 1;
        let Call { mut op, deadline, reply, fetch, .. } = call;
        let fetch = fetch.map(|fetch| self.copies.send(fetch, now));
        let deadline_ms = node_deadline_ms(deadline.saturating_duration_since(now));
        match &mut op {
            Op::Get(get) => get.deadline_ms = deadline_ms,
            Op::Set(set) => set.deadline_ms = deadline_ms,
            Op::Delete(delete) => delete.deadline_ms = deadline_ms,
            Op::Expire(expire) => expire.deadline_ms = deadline_ms,
        }
        self.outstanding.insert(id, Outstanding { reply: Some(reply), sent_at: now, fetch, deadline });
        Operation { id, op: Some(op) }
    }

    fn settle(&mut self, mut message: PipelineResponse) {
        self.heard_at = Instant::now();
        let notices = message.take_copies().unwrap_or_default();
        self.copies.receive(&self.heard.copies, &notices, self.heard_at);
        for grant in notices.grants {
            if let Some(Outstanding { fetch: Some(fetch), .. }) = self.outstanding.get_mut(&grant.id) {
                fetch.grant = grant;
            }
        }
        let (mut age, mut has_calls) = (Duration::MAX, false);
        let clock_ms = message.clock_ms;
        for result in message.into_results() {
            // An unknown id is an answer that came too late.
            let Some(call) = self.outstanding.remove(&result.id) else { continue };
            age = age.min(self.heard_at.duration_since(call.sent_at));
            let Some(reply) = call.reply else { continue };
            has_calls = true;
            if let (Some(fetch), Some(answer)) = (call.fetch, &result.result) {
                fetch.finish(&self.heard.copies, answer);
            }
            let answer = result.result.ok_or_else(|| ClientError::Protocol("answer without a kind".into()));
            // Fails only when the caller has given up.
            drop(reply.send(answer));
        }
        if age < Duration::MAX {
            self.waits.answered(self.heard_at, has_calls.then_some(age), !self.outstanding.is_empty());
        }
        // The node read its clock after the last of these calls had been sent.
        self.heard.clock(clock_ms, age);
        self.clock.hear(clock_ms, self.heard_at);
    }

    /// Forgets calls that are long overdue. A node that let them pass and says nothing else either has died silently.
    fn node_is_silent(&mut self) -> bool {
        let now = Instant::now();
        if now < self.checked_at + PATIENCE {
            return false;
        }
        self.checked_at = now;
        let sent = self.outstanding.len();
        self.outstanding.retain(|_, call| now < call.deadline + PATIENCE);
        if self.outstanding.is_empty() {
            self.waits.end(now);
        }
        self.outstanding.len() < sent && now >= self.heard_at + PATIENCE
    }
}

/// What the clock of the node at the other end reads, as far as its answers tell: what came fastest counts.
struct NodeClock {
    began: Instant,
    /// What it read then; 0 until it has told.
    then_ms: u64,
}

impl NodeClock {
    fn hear(&mut self, clock_ms: u64, now: Instant) {
        self.then_ms = self.then_ms.max(clock_ms.saturating_sub(self.elapsed_ms(now)));
    }

    fn read(&self, now: Instant) -> u64 {
        if self.then_ms == 0 { 0 } else { self.then_ms + self.elapsed_ms(now) }
    }

    fn elapsed_ms(&self, now: Instant) -> u64 {
        now.duration_since(self.began).as_millis() as u64
    }
}

/// What the node is told of the time that remains: a little less, so that its own word on a timeout arrives in time.
fn node_deadline_ms(remaining: Duration) -> u32 {
    let millis = (remaining - remaining / 20).as_millis();
    u32::try_from(millis).unwrap_or(u32::MAX).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clock_of_a_node_is_never_behind_what_it_has_told() {
        let began = Instant::now();
        let at = |ms| began + Duration::from_millis(ms);
        let mut clock = NodeClock { began, then_ms: 0 };
        assert_eq!(clock.read(at(5)), 0);
        // It was on its way for 40 ms, the next one for 10, the last one for 30.
        for (told, heard) in [(1_000, 50), (1_050, 70), (1_080, 120)] {
            clock.hear(told, at(heard));
            assert!(clock.read(at(heard)) >= told);
        }
        assert_eq!(clock.read(at(200)), 1_180);
    }
}
