//! What waits for the wire, in the order in which the link got it.
//!
//! Plain reads and writes join the batch at the end of the queue. Any other request closes that batch, so nothing overtakes it.

use super::{
    Awaited, Link,
    acks::Acks,
    flight::{Flight, Resend, Ticket},
    writes::{PendingWrite, PendingWrites},
};
use crate::{
    ReplicaError, ReplicaRequest,
    batch::{Action, Op},
    handshake::{PROTOCOL_OF_BACKPRESSURE, PROTOCOL_OF_SCRIPTS},
    limits, payload_bytes,
};
use std::{
    collections::VecDeque,
    future::poll_fn,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::time::Instant;

/// Bytes that a new batch has room for at least.
const USUAL_BYTES: usize = 512;
/// Requests and batches that a peer may owe before it lags.
const PROMPT: usize = 8;
/// A batch takes operations only during the first of so many parts of its timeout.
const OPEN_PART: u32 = 8;

#[derive(Default)]
pub(super) struct Queue {
    pub(super) items: VecDeque<Queued>,
    /// A stream stands.
    pub(super) is_open: bool,
    /// Operations in one batch on that stream.
    pub(super) batch_ops: usize,
    /// Bytes of the last batch. The next one is probably alike.
    pub(super) last_bytes: usize,
    /// The last batch takes no further operations.
    is_last_closed: bool,
    pub(super) acks: Acks,
}

pub(super) struct Queued {
    pub(super) cargo: Cargo,
    pub(super) slot: Slot,
}

pub(super) enum Cargo {
    Request(ReplicaRequest),
    /// Its timeout is the longest of its operations, and counts from when it was opened.
    Batch {
        flight: Flight,
        opened: Instant,
        timeout: Duration,
        urgency: Urgency,
    },
}

/// What about an operation is urgent. A batch has the greatest urgency among its operations.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Urgency {
    None,
    Delivery,
    Answer,
}

/// Operations and bytes that wait for an answer or for the wire.
#[derive(Default)]
pub(super) struct Outstanding {
    pub(super) operations: AtomicUsize,
    pub(super) bytes: AtomicUsize,
    pub(super) writes: Arc<PendingWrites>,
}

/// Gives its share of the bounds back when dropped.
pub(super) struct Slot {
    pub(super) bytes: usize,
    /// Those that count against the bound. A batch takes them in steps, because each step is a locked instruction.
    counted: usize,
    write: Option<PendingWrite>,
    outstanding: Arc<Outstanding>,
}

impl Outstanding {
    fn slot(self: &Arc<Self>, bytes: usize) -> Result<Slot, ReplicaError> {
        let operations = self.operations.fetch_add(1, Relaxed);
        let queued = self.bytes.fetch_add(bytes, Relaxed);
        let slot = Slot { bytes, counted: bytes, write: None, outstanding: self.clone() };
        let has_room = operations < limits::PEER_QUEUE && queued <= limits::PEER_QUEUE_BYTES;
        if has_room { Ok(slot) } else { Err(ReplicaError::Overloaded) }
    }
}

impl Slot {
    /// Whether its request or batch has a write of a user.
    pub(super) fn has_write(&self) -> bool {
        self.write.is_some()
    }

    #[inline]
    fn grow(&mut self, bytes: usize) {
        self.bytes += bytes;
        if self.bytes > self.counted {
            let counted = self.bytes.next_multiple_of(USUAL_BYTES);
            self.outstanding
                .bytes
                .fetch_add(counted - std::mem::replace(&mut self.counted, counted), Relaxed);
        }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.outstanding.operations.fetch_sub(1, Relaxed);
        self.outstanding.bytes.fetch_sub(self.counted, Relaxed);
        if let Some(write) = self.write.take() {
            self.outstanding.writes.end(write);
        }
    }
}

impl Queued {
    pub(super) fn urgency(&self) -> Urgency {
        if let Cargo::Batch { urgency, .. } = self.cargo { urgency } else { Urgency::Answer }
    }

    pub(super) fn fail(self, error: ReplicaError) {
        match self.cargo {
            Cargo::Request(request) => request.done.call(Err(error)),
            Cargo::Batch { mut flight, .. } => flight.land(Err(error)),
        }
    }
}

impl Link {
    /// Sends `request`, or reports at once why not.
    pub fn submit(&self, request: ReplicaRequest) {
        let mut queue = self.queue.lock();
        match self.slot(&queue, payload_bytes(&request.op)) {
            Ok(mut slot) => {
                slot.write = self.outstanding.writes.begin(&request.op);
                queue.items.push_back(Queued { cargo: Cargo::Request(request), slot });
                drop(queue);
                self.make_due();
            }
            Err(error) => {
                drop(queue);
                request.done.call(Err(error));
            }
        }
    }

    /// Whether the peer takes `action` in a batch. Otherwise it needs a request of its own.
    #[must_use]
    #[inline]
    pub fn takes(&self, action: &Action<'_>) -> bool {
        self.takes_reads() || matches!(action, Action::Write { .. })
    }

    /// Whether it takes the compact patches of edits in place.
    #[must_use]
    pub fn takes_compact_patches(&self) -> bool {
        self.protocol() >= Some(PROTOCOL_OF_SCRIPTS)
    }

    /// Whether its peer settles parts of a step, and slows its writers down when it is asked to.
    #[must_use]
    pub fn knows_backpressure(&self) -> bool {
        self.protocol() >= Some(PROTOCOL_OF_BACKPRESSURE)
    }

    /// Adds `op` to the batch that leaves once the tasks of this turn have run. Its answer comes to `awaited` under `label`.
    ///
    /// # Errors
    /// When nothing is sent.
    #[inline]
    pub fn ask<L>(
        &self,
        op: &Op<'_>,
        timeout: Duration,
        resend: &Arc<dyn Resend>,
        (awaited, label): (&mut Awaited<L>, L),
    ) -> Result<(), ReplicaError> {
        self.pack((Some(op), Urgency::Answer), timeout, Some(resend), |flight, place| {
            awaited.add(&flight.landing, label, place)
        })?;
        self.make_due();
        Ok(())
    }

    /// The same for a round, whose leader [expects](Awaited::expect) the answer. One that `may_gather` leaves like a [gathered](Link::gather) write.
    ///
    /// # Errors
    /// When nothing is sent.
    #[inline]
    pub fn ask_for_round(
        &self,
        op: &Op<'_>,
        timeout: Duration,
        may_gather: bool,
    ) -> Result<Ticket, ReplicaError> {
        let mut ticket = None;
        self.pack((Some(op), Urgency::Answer), timeout, None, |flight, place| {
            ticket = Some(Ticket(flight.landing.clone(), place));
            if may_gather && place == 0 {
                self.gathered.rounds.notify_one();
            }
        })?;
        if !may_gather {
            self.make_due();
        }
        ticket.ok_or(ReplicaError::Overloaded)
    }

    /// Whether a message is about to leave, so that one more operation costs only its bytes. A peer that lags does not count.
    #[must_use]
    #[inline]
    pub fn is_leaving(&self) -> bool {
        self.is_due() && self.waiting() <= PROMPT + self.delayed_acks.load(Relaxed)
    }

    #[inline]
    pub(super) fn is_due(&self) -> bool {
        self.is_due.load(Relaxed)
    }

    /// Sends an empty batch, which the peer must answer.
    pub(super) fn ping(&self, timeout: Duration) {
        if self.pack((None, Urgency::Answer), timeout, None, |_, _| ()).is_ok() {
            self.make_due();
        }
    }

    /// Sends what waits, and ends when the peer has served all that the link has now, or after `timeout`. `None` if it has nothing.
    pub fn drain(&self, timeout: Duration) -> Option<impl Future<Output = ()> + Send + use<>> {
        (self.waiting() > 0).then_some(())?;
        let mut awaited = Awaited::default();
        self.pack((None, Urgency::Answer), timeout, None, |flight, place| {
            awaited.add(&flight.landing, (), place)
        })
        .ok()?;
        self.make_due();
        let landed = poll_fn(move |context| awaited.poll_landed(context));
        Some(async move { _ = tokio::time::timeout(timeout, landed).await })
    }

    /// Adds `op` to the last batch, or to a new one. Tells `packed` where.
    #[inline]
    pub(super) fn pack(
        &self,
        (op, its_urgency): (Option<&Op<'_>>, Urgency),
        needed: Duration,
        resend: Option<&Arc<dyn Resend>>,
        packed: impl FnOnce(&Flight, usize),
    ) -> Result<(), ReplicaError> {
        let mut queue = self.queue.lock();
        if !queue.has_open_batch() {
            self.open_batch(&mut queue)?;
        }
        let last = queue.items.back_mut().map(|Queued { cargo, slot }| (cargo, slot));
        let Some((Cargo::Batch { flight, timeout, urgency, .. }, slot)) = last else {
            return Err(ReplicaError::Overloaded);
        };
        (*timeout, *urgency) = (needed.max(*timeout), its_urgency.max(*urgency));
        let Some(op) = op else {
            packed(flight, 0);
            return Ok(());
        };
        slot.grow(op.payload_bytes());
        if op.action.is_write() && slot.write.is_none() {
            slot.write = Some(self.outstanding.writes.begin_on(None));
            flight.resend = resend.map(|resend| (self.target.clone(), resend.clone()));
        }
        let place = flight.ops.push(op);
        flight.edits.extend(op.ballot_of_edits().map(|ballot| (place, op.vnode, ballot)));
        packed(flight, place);
        Ok(())
    }

    fn open_batch(&self, queue: &mut Queue) -> Result<(), ReplicaError> {
        let slot = self.slot(queue, 0)?;
        if !queue.items.is_empty() {
            // A full batch need not gather any longer.
            self.make_due();
        }
        self.is_gathering.store(false, Relaxed);
        let flight = Flight::with_capacity(queue.last_bytes.clamp(USUAL_BYTES, limits::BATCH_BYTES));
        let cargo =
            Cargo::Batch { flight, opened: Instant::now(), timeout: Duration::ZERO, urgency: Urgency::None };
        queue.items.push_back(Queued { cargo, slot });
        queue.is_last_closed = false;
        Ok(())
    }

    fn slot(&self, queue: &Queue, bytes: usize) -> Result<Slot, ReplicaError> {
        if queue.is_open { self.outstanding.slot(bytes) } else { Err(ReplicaError::Unreachable) }
    }

    /// Wakes the driver. It clears the flag under the queue's lock, before it takes what is there.
    #[inline]
    pub(super) fn make_due(&self) {
        if !self.is_due() && !self.is_due.swap(true, Relaxed) {
            self.due.notify_one();
        }
    }
}

impl Queue {
    /// Closes a batch that a silent or slow stream has kept waiting. A new operation in it would time out with the old ones.
    pub(super) fn close_old_batch(&mut self, now: Instant) {
        if let Some(Queued { cargo: Cargo::Batch { opened, timeout, .. }, .. }) = self.items.back() {
            self.is_last_closed = now >= *opened + *timeout / OPEN_PART;
        }
    }

    #[inline]
    fn has_open_batch(&self) -> bool {
        !self.is_last_closed
            && matches!(
                self.items.back(),
                Some(Queued { cargo: Cargo::Batch { flight: Flight { ops, .. }, .. }, .. })
                    if ops.len() < self.batch_ops && ops.as_bytes().len() < limits::BATCH_BYTES
            )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_that_has_waited_long_takes_no_further_operations() {
        let (mut queue, opened) = (Queue { batch_ops: 8, ..Queue::default() }, Instant::now());
        let cargo = Cargo::Batch {
            flight: Flight::with_capacity(0),
            opened,
            timeout: Duration::from_secs(1),
            urgency: Urgency::Answer,
        };
        queue.items.push_back(Queued { cargo, slot: Arc::<Outstanding>::default().slot(0).unwrap() });
        for (waited_ms, is_open) in [(20, true), (200, false)] {
            queue.close_old_batch(opened + Duration::from_millis(waited_ms));
            assert_eq!(queue.has_open_batch(), is_open, "after {waited_ms} ms");
        }
    }
}
