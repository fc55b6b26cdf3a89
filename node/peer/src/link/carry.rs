//! Moves operations and answers over the streams of one link, one stream after the other.

use super::{
    Ack, CONNECT, Driver, InFlight, InFlightById, LINGER, LOG, Link, LinkError, Outgoing, QUIET, SILENCE,
    SPACING, STALL, SWEEP, Waiter,
    acks::LONGEST_DELAY,
    dial::{Dialler, Stream, rejection},
    grpc,
    pace::Pace,
    pulse::Pulse,
    queue::{Cargo, Queued, Urgency},
};
use crate::{
    Done, ReplicaError, ReplicaRequest,
    batch::{Answers, Source},
    forwarded::Scripts,
    handshake::{PROTOCOL_OF_SCRIPTS, Proven},
    limits, rare,
    stream::{BatchHead, Message, Reader, StreamError, Writer},
};
use futures::{
    future::join,
    stream::{FuturesUnordered, StreamExt as _},
};
use parking_lot::Mutex;
use shoal_membership::{
    Cluster,
    hooks::{mutant, sometimes, witness},
};
use shoal_proto::{
    types::{Cause, Decision, Phase, Refusal, ReplicaAnswer, ReplicaOp},
    wire::replica::v1::{self as wire, LinkRequest, LinkResponse},
};
use std::{future::poll_fn, pin::pin, sync::atomic::Ordering, task::Poll, time::Duration};
use tokio::time::{Instant, timeout};

/// How long a peer has to adopt a record before it is sent again.
const OFFER_AGAIN: Duration = Duration::from_millis(200);

impl Driver {
    /// Carries operations until the stream ends, or the last of those that took its place.
    pub(super) async fn carry(&mut self, stream: Stream) -> LinkError {
        *self.link.pulse.lock() = Pulse::default();
        self.link.lateness.owes_nothing();
        *self.link.since.lock() = Instant::now();
        self.link.adopt(&stream);
        self.link.up.store(true, Ordering::Release);
        *self.link.dial_error.lock() = None;
        self.link.tell(&self.cluster, true);
        self.link.opened.notify_waiters();
        tracing::debug!(target: LOG, peer = %self.link.target, "peer link up");
        let error = self.exchange(stream).await;
        *self.link.since.lock() = Instant::now();
        self.link.close();
        self.link.tell(&self.cluster, false);
        disconnect(&self.in_flight, u64::MAX);
        error
    }

    async fn exchange(&mut self, mut stream: Stream) -> LinkError {
        let Self { dialler, link, cluster, outgoing, in_flight } = self;
        let (link, cluster, in_flight, pulse) = (&**link, &**cluster, &*in_flight, &link.pulse);
        let broken = pin!(link.broken.notified());
        let mut broken = rare(broken);
        let mut sweeping = pin!(sweep(in_flight, pulse, link, cluster));
        // Streams that were replaced, until their last answers have come.
        let mut past = FuturesUnordered::new();
        loop {
            let Stream { mut writer, reader, proven, protocol } = stream;
            outgoing.scripts = (writer.has_frames() && protocol >= PROTOCOL_OF_SCRIPTS).then(Scripts::new);
            let mut receiving = Box::pin(receive(reader, link, cluster, in_flight, pulse));
            {
                let mut transmitting = pin!(transmit(outgoing, &mut writer, in_flight, link, cluster, pulse));
                let renewing = pin!(renew(dialler, &proven, link, pulse));
                let mut renewing = rare(renewing);
                stream = loop {
                    tokio::select! {
                        biased;
                        () = &mut broken => return LinkError::Broken,
                        error = &mut receiving => return error,
                        error = &mut transmitting => return error,
                        () = &mut sweeping => return LinkError::Stalled,
                        renewed = &mut renewing => match renewed {
                            Ok(stream) => break stream,
                            Err(error) => return error,
                        },
                        Some(()) = past.next(), if !past.is_empty() => {}
                    }
                };
            }
            tracing::debug!(target: LOG, peer = %link.target, "another stream takes over");
            link.adopt(&stream);
            pulse.lock().replaced();
            *link.since.lock() = Instant::now();
            // The old stream is closed for requests by now. Those that it took are still answered.
            let last_id = outgoing.last_id;
            past.push(async move {
                let mut closing = pin!(join(writer.close(), receiving));
                let mut ended = timeout(LINGER, &mut closing).await;
                // On a slow network, a large write may need all of its own timeout.
                while ended.is_err() && link.is_bulk && has_writes(in_flight, last_id) {
                    ended = timeout(LINGER, &mut closing).await;
                }
                tracing::debug!(target: LOG, peer = %link.target, ?ended, "replaced peer stream ended");
                disconnect(in_flight, last_id);
            });
        }
    }
}

impl Link {
    /// Takes operations for `stream` from now on.
    fn adopt(&self, stream: &Stream) {
        let has_frames = stream.writer.has_frames();
        self.has_frames.store(has_frames, Ordering::Relaxed);
        self.protocol.store(stream.protocol, Ordering::Relaxed);
        let mut queue = self.queue.lock();
        queue.is_open = true;
        queue.batch_ops = if has_frames { limits::BATCH_OPS } else { limits::WRITES };
    }

    /// Takes as much from the front of the queue as one message has room for. Returns whether its acknowledgement is delayed.
    fn take_message(&self, taken: &mut Vec<Queued>, now: Instant) -> bool {
        let (mut queue, mut bytes) = (self.queue.lock(), 0);
        while bytes < limits::PEER_BATCH_BYTES
            && taken.len() < limits::PEER_BATCH_OPS
            && let Some(queued) = queue.items.pop_front()
        {
            bytes += queued.slot.bytes;
            if let Cargo::Batch { flight, .. } = &queued.cargo {
                queue.last_bytes = flight.ops.as_bytes().len();
            }
            taken.push(queued);
        }
        self.is_due.store(!queue.items.is_empty(), Ordering::Relaxed);
        let may_delay = matches!(&taken[..], [only] if only.urgency() < Urgency::Answer)
            && self.takes_fills()
            && !self.has_backlog();
        let is_delayed = !taken.is_empty() && queue.acks.send(may_delay, self.gathered.age(now));
        self.delayed_acks.store(queue.acks.delayed(), Ordering::Relaxed);
        self.is_followed.store(queue.acks.is_followed(), Ordering::Relaxed);
        is_delayed
    }
}

/// Returns a stream to go on with once the secrets have changed, or the peer is silent on the one it has: that may be waiting
/// out a transport's backoff. Until it could be opened the present one is good enough, unless what the peer proved on it is
/// accepted no longer.
async fn renew(
    dialler: &mut Dialler,
    proven: &Proven,
    link: &Link,
    pulse: &Mutex<Pulse>,
) -> Result<Stream, LinkError> {
    tokio::select! {
        biased;
        () = dialler.secrets_changed() => {}
        () = falls_silent(link, pulse) => sometimes("silent stream replaced"),
    }
    let (began, identity) = (Instant::now(), dialler.identity());
    let mut calling = pin!(dialler.call(link));
    loop {
        match timeout(CONNECT, &mut calling).await {
            Ok(stream) => return Ok(stream),
            Err(_) if !identity.accepts(proven) && began.elapsed() > LINGER => {
                return Err(LinkError::Outlived);
            }
            Err(_) => {}
        }
    }
}

async fn falls_silent(link: &Link, pulse: &Mutex<Pulse>) {
    // Some want a stream that do not know how this one is.
    while !pulse.lock().is_quiet(Instant::now()) {
        link.wanted.notified().await;
    }
}

/// Ends the operations up to `last_id`, whose stream is gone.
fn disconnect(in_flight: &Mutex<InFlightById>, last_id: u64) {
    for (_, operation) in take_out(in_flight, |id, _| id <= last_id) {
        operation.waiter.fail(ReplicaError::Disconnected);
    }
}

/// Whether a write of a user is among the unanswered operations up to `last_id`.
fn has_writes(in_flight: &Mutex<InFlightById>, last_id: u64) -> bool {
    in_flight.lock().iter().any(|(id, operation)| *id <= last_id && operation.slot.has_write())
}

/// Takes those out that are meant, in the order in which they were sent.
fn take_out(
    in_flight: &Mutex<InFlightById>,
    is_meant: impl Fn(u64, &InFlight) -> bool,
) -> Vec<(u64, InFlight)> {
    let meant = |id: &u64, operation: &mut InFlight| is_meant(*id, operation);
    let mut taken: Vec<_> = in_flight.lock().extract_if(meant).collect();
    taken.sort_unstable_by_key(|(id, _)| *id);
    taken
}

/// Takes whatever has queued into as few messages as their bounds allow, never waiting for more. Nothing is lost when it
/// is dropped.
async fn transmit(
    outgoing: &mut Outgoing,
    writer: &mut Writer<LinkRequest>,
    in_flight: &Mutex<InFlightById>,
    link: &Link,
    cluster: &Cluster,
    pulse: &Mutex<Pulse>,
) -> LinkError {
    // The stream before this one may only be slow. Another owner has acknowledged its writes, so no request may overtake them.
    while has_writes(in_flight, outgoing.last_id) {
        tokio::time::sleep(SWEEP).await;
    }
    let mut taken = Vec::new();
    loop {
        while !link.is_due() {
            link.due.notified().await;
        }
        after_ready_connections().await;
        // What a silent stream is given may be lost with it: it waits for an answer, or for the next stream.
        while pulse.lock().is_quiet(Instant::now()) {
            link.call();
            // In vain if there is no word by then: it is called again.
            let _ = timeout(SPACING, link.spoken.notified()).await;
        }
        let (now, before) = (Instant::now(), outgoing.last_id);
        let is_delayed = link.take_message(&mut taken, now);
        let (mut operations, mut bytes, mut last_batch) = (0, 0, None);
        for queued in taken.drain(..) {
            let Some(sent) = outgoing.write((queued, is_delayed), writer, cluster, now) else { continue };
            if let Waiter::Batch(flight) = &sent.waiter {
                operations += flight.ops.len();
                last_batch = Some(outgoing.last_id);
            } else {
                operations += 1;
            }
            bytes += sent.slot.bytes;
            in_flight.lock().insert(outgoing.last_id, sent);
        }
        if let Some(id) = last_batch.filter(|_| !is_delayed) {
            pulse.lock().last_batch = id;
            link.lateness.asked(now - link.created);
        }
        if outgoing.last_id > before {
            if !is_delayed {
                pulse.lock().asked(now);
            }
            link.busy.notify_one();
            link.sent.count_batch(operations, bytes);
            outgoing.echo.repeat_into(writer, link.target.as_str());
        }
        link.gathered.left.notify_waiters();
        if let Err(error) = writer.flush().await {
            return error.into();
        }
    }
}

/// Lets the connections run whose requests have arrived, so that their operations share a message.
async fn after_ready_connections() {
    // The runtime looks at its sockets, and wakes the task that reads them.
    tokio::task::yield_now().await;
    // That task has woken the connections by now.
    poll_fn(|context| Poll::Ready(context.waker().clone())).await.wake();
    futures::pending!();
}

impl Outgoing {
    /// Gives `queued` the next number and writes it. `None` if it has ended instead.
    fn write(
        &mut self,
        (queued, is_delayed): (Queued, bool),
        writer: &mut Writer<LinkRequest>,
        cluster: &Cluster,
        now: Instant,
    ) -> Option<InFlight> {
        let deadline = match &queued.cargo {
            Cargo::Request(request) => request.deadline,
            Cargo::Batch { opened, timeout, .. } => *opened + *timeout,
        };
        let left = deadline.saturating_duration_since(now);
        if left.is_zero() {
            queued.fail(ReplicaError::Timeout);
            return None;
        }
        let (id, deadline_ms) =
            (self.last_id + 1, u32::try_from(left.as_millis()).unwrap_or(u32::MAX).max(1));
        let mut write_request = |ReplicaRequest { stamp, op, done, .. }, writer: &mut Writer<_>| {
            let request =
                wire::Request { id, deadline_ms, stamp: stamp.map(Into::into), op: Some(op.into()) };
            self.echo.note(&request);
            writer.push(request);
            Waiter::Request(done)
        };
        let is_copy = matches!(&queued.cargo, Cargo::Request(request) if is_copy(&request.op));
        let waiter = match queued.cargo {
            Cargo::Request(ReplicaRequest {
                op: ReplicaOp::Perform(program, number), stamp, done, ..
            }) if let Some(scripts) = &mut self.scripts => {
                writer.push_atomic(BatchHead { id, deadline_ms }, &scripts.pack(program, number, stamp));
                Waiter::Request(done)
            }
            Cargo::Request(ReplicaRequest {
                op: ReplicaOp::Perform(program, number),
                stamp: None,
                done,
                ..
            }) if writer.has_frames() => {
                writer.push_atomic(BatchHead { id, deadline_ms }, &(program, number));
                Waiter::Request(done)
            }
            Cargo::Request(request) => write_request(request, writer),
            Cargo::Batch { flight, .. } if !writer.has_frames() => {
                write_request(grpc::request(flight, &cluster.view(), deadline)?, writer)
            }
            Cargo::Batch { flight, .. } => {
                let head = BatchHead { id, deadline_ms };
                self.echo.note_batch(head, flight.ops.as_bytes());
                match is_delayed {
                    true => writer.push_unawaited(head, flight.ops.as_bytes()),
                    false => writer.push_batch(head, flight.ops.as_bytes()),
                }
                Waiter::Batch(flight)
            }
        };
        self.last_id = id;
        let (ack, deadline) =
            if is_delayed { (Ack::Delayed(left), now + LONGEST_DELAY) } else { (Ack::Prompt, deadline) };
        Some(InFlight { sent: now, deadline, is_copy, ack, waiter, slot: queued.slot })
    }
}

/// Whether `op` carries entries that a hint, a rebuild or the next pass of anti-entropy would send again.
fn is_copy(op: &ReplicaOp) -> bool {
    matches!(
        op,
        ReplicaOp::Write { cause: Cause::User | Cause::Hint | Cause::Round, .. }
            | ReplicaOp::Fetch { .. }
            | ReplicaOp::RebuildPull { .. }
            | ReplicaOp::Import(..)
            | ReplicaOp::Call(_)
    )
}

async fn receive(
    mut reader: Reader<LinkResponse>,
    link: &Link,
    cluster: &Cluster,
    in_flight: &Mutex<InFlightById>,
    pulse: &Mutex<Pulse>,
) -> LinkError {
    let mut offered = None;
    loop {
        let mut next = reader.advance().await;
        let is_partial = matches!(next, Ok(None));
        let (now, view) = (Instant::now(), cluster.glance());
        let (mut last_sent, mut last_batch, mut last_reply) = (None, None, 0);
        let mut has_delayed = false;
        let mut take = |id: u64| {
            in_flight.lock().remove(&id).inspect(|it| match it.ack {
                Ack::Prompt => last_sent = last_sent.max(Some(it.sent)),
                _ => has_delayed = true,
            })
        };
        loop {
            match next {
                Ok(Some(Message::One(reply))) => {
                    witness(view.me().as_str(), &reply);
                    let waiting = take(reply.id);
                    last_reply = reply.id.max(last_reply);
                    if let Some(InFlight { waiter: Waiter::Request(done), slot: _slot, .. }) = waiting {
                        let answer = decode(reply, link);
                        if matches!(answer, ReplicaAnswer::Refused(Refusal::Behind { .. })) {
                            offer_record(link, cluster, now, &mut offered);
                        }
                        done.call(Ok(answer));
                    }
                }
                Ok(Some(Message::Batch(head, answers))) => {
                    witness(view.me().as_str(), &answers);
                    let waiting = take(head.id);
                    if waiting.as_ref().is_none_or(|it| it.ack == Ack::Prompt) {
                        last_batch = last_batch.max(Some(head.id));
                    }
                    if let Some(InFlight {
                        waiter: Waiter::Batch(mut flight),
                        slot: _slot,
                        deadline,
                        ack,
                        ..
                    }) = waiting
                    {
                        // The owner was too busy for it: its writes become hints, not further requests.
                        let is_dropped = answers.is_empty() && (deadline <= now || ack != Ack::Prompt);
                        let answers = Answers::new(answers, flight.ops.len());
                        flight.land(if is_dropped { Err(ReplicaError::Timeout) } else { Ok(answers) });
                    }
                }
                Ok(Some(Message::Atomic(head, output))) => {
                    witness(view.me().as_str(), &output);
                    let Some(output) = Source::read(&output, &output) else {
                        return StreamError::Malformed("undecodable").into();
                    };
                    let waiting = take(head.id);
                    if let Some(InFlight { waiter: Waiter::Request(done), slot: _slot, .. }) = waiting {
                        done.call(Ok(ReplicaAnswer::Decision(Decision::Done(output))));
                    }
                }
                Ok(Some(other)) => return rejection(other),
                Ok(None) => break,
                Err(error) => return error.into(),
            }
            next = reader.buffered();
        }
        // Answers that nobody waits for any more are late, however short their timeouts were.
        let delay = last_sent.map_or(SILENCE, |sent| now.duration_since(sent).min(SILENCE));
        if last_sent.is_some() || !has_delayed {
            link.quickest.fetch_min(delay.as_micros() as u32, Ordering::Relaxed);
            link.last_delay.store(delay.as_micros() as u32, Ordering::Relaxed);
        }
        let owes_more = in_flight.lock().values().any(|it| it.ack == Ack::Prompt);
        let (silence, sent_batch) = {
            let mut pulse = pulse.lock();
            pulse.answered(last_reply);
            pulse.received(now, is_partial);
            (pulse.heard(now, owes_more), pulse.last_batch)
        };
        match last_batch {
            Some(id) => link.lateness.answered(now - link.created, delay, owes_more && id < sent_batch),
            None if !owes_more => link.lateness.owes_nothing(),
            None => {}
        }
        if silence > QUIET {
            link.spoken.notify_one();
        }
        if silence > SILENCE {
            link.tell(cluster, true);
        }
    }
}

fn decode(reply: wire::Reply, link: &Link) -> ReplicaAnswer {
    match reply.answer.map(ReplicaAnswer::try_from) {
        Some(Ok(answer)) => answer,
        Some(Err(error)) => {
            tracing::warn!(target: LOG, peer = %link.target, %error, "undecodable reply");
            ReplicaAnswer::Refused(Refusal::Invalid(error.to_string()))
        }
        None => ReplicaAnswer::Refused(Refusal::Invalid("empty reply".into())),
    }
}

/// A replica that refused because it is behind is sent the record, unless it was lately. Whatever is sent to it from here on
/// finds it up to date.
fn offer_record(link: &Link, cluster: &Cluster, now: Instant, offered: &mut Option<(Instant, (u64, Phase))>) {
    if let Some(record) = cluster.view().record()
        && offered
            .is_none_or(|(at, number)| number != record.number() || now.duration_since(at) > OFFER_AGAIN)
    {
        *offered = Some((now, record.number()));
        link.submit(ReplicaRequest {
            stamp: None,
            op: ReplicaOp::RingLearn(Box::new((**record).clone())),
            deadline: now + CONNECT,
            done: Done::new(|_| ()),
        });
    }
}

/// Begins the timeouts of the acknowledgements that have been delayed for long enough. Returns whether there are any.
fn begin_delayed_timeouts(in_flight: &Mutex<InFlightById>, now: Instant) -> bool {
    let mut has_any = false;
    for operation in in_flight.lock().values_mut().filter(|it| it.deadline <= now) {
        if let Ack::Delayed(timeout) = operation.ack {
            (operation.ack, operation.deadline, has_any) = (Ack::Asked, now + timeout, true);
        }
    }
    has_any
}

/// Ends operations whose deadline has passed, sends fills, and pings an idle peer. Returns when the peer is to be given up.
async fn sweep(in_flight: &Mutex<InFlightById>, pulse: &Mutex<Pulse>, link: &Link, cluster: &Cluster) {
    let mut was_silent = false;
    loop {
        let (swept, idle) = (Instant::now(), || Pace::of(&cluster.glance()).idle());
        let has_work = || pulse.lock().owes() || link.waiting() > 0;
        while !has_work() && timeout(idle(), link.busy.notified()).await.is_err() {
            link.ping(SILENCE);
        }
        // The answer to a rare request saves a wake-up. A busy link would pay more for a new timer after each answer.
        let is_rare = swept.elapsed() > QUIET;
        // It needs no waker, because this task also receives.
        let answered = poll_fn(|_| if has_work() { Poll::Pending } else { Poll::Ready(()) });
        tokio::select! {
            biased;
            () = answered, if is_rare => {}
            () = tokio::time::sleep_until(link.gathered.next_sweep(Instant::now())) => {}
        }
        let now = Instant::now();
        pulse.lock().look(now);
        link.queue.lock().close_old_batch(now);
        link.send_old_fills(now);
        if begin_delayed_timeouts(in_flight, now) {
            link.ping(SILENCE);
        }
        let is_spared = |id, it: &InFlight| {
            link.is_bulk
                && it.is_copy
                && now < it.sent + limits::LONGEST_COPY
                && pulse.lock().is_under_way(id, now)
                && !mutant::active("time_out_moving_copies")
        };
        for (id, InFlight { sent, waiter, slot, .. }) in
            take_out(in_flight, |id, it| it.deadline <= now && !is_spared(id, it))
        {
            sometimes("request outlived its deadline");
            pulse.lock().missed();
            if link.is_bulk && slot.has_write() && !matches!(waiter, Waiter::Nobody) {
                // Requests on its key keep following it.
                in_flight.lock().insert(
                    id,
                    InFlight {
                        sent,
                        deadline: now + STALL,
                        is_copy: false,
                        ack: Ack::Prompt,
                        waiter: Waiter::Nobody,
                        slot,
                    },
                );
            }
            waiter.fail(ReplicaError::Timeout);
        }
        let [is_silent, has_stalled] = [SILENCE, STALL].map(|timeout| pulse.lock().fails(now, timeout));
        if is_silent && !was_silent {
            sometimes("silent peer asked last");
            link.tell(cluster, false);
        }
        was_silent = is_silent;
        if has_stalled {
            sometimes("stalled stream given up");
            return;
        }
    }
}
