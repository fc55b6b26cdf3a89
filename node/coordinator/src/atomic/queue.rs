//! The atomic operations that wait at their leader, and the batches in which they leave for a round.

use super::{proposal::Operation, vnode_locks::Queued};
use shoal_node_base::limits;
use shoal_node_replica::Done;
use shoal_proto::types::{Key, NodeId, Owners, Refusal, ReplicaAnswer, Vnode};
use smallvec::SmallVec;
use std::mem;
use tokio::time::Instant;

/// One attempt at an operation, and who waits for it.
pub(crate) struct Waiting {
    pub(crate) operation: Operation,
    /// It needs no quorum.
    pub(crate) is_at_one: bool,
    /// Its coordinator, if that is another node.
    pub(crate) origin: Option<NodeId>,
    pub(crate) deadline: Instant,
    pub(crate) done: Done,
    /// Its share of the queue's bound.
    pub(crate) bytes: usize,
    /// When it is refused, once a round has ended without it. Its coordinator would soon take the leader for dead, and could then
    /// no longer tell whether the operation has run.
    pub(crate) expires: Option<Instant>,
    pub(crate) _queued: Queued,
}

/// The operations of the vnodes of one lane. A vnode has one batch out at a time.
#[derive(Default)]
pub(crate) struct Queue {
    /// By vnode; it grows as needed.
    lines: Vec<Line>,
    /// The vnodes that have operations and no batch out.
    due: Vec<Vnode>,
    /// Of the operations here and in batches.
    bytes: usize,
}

#[derive(Default)]
struct Line {
    waiting: Vec<Waiting>,
    /// It is due, or has a batch out.
    is_busy: bool,
    /// Owners that have refused a patch. The next round waits for them: while edits keep coming, a hint is always too old.
    lagging: Owners,
}

/// All that waited for one vnode. Its round takes the first ones.
pub(crate) struct Batch {
    pub(crate) vnode: Vnode,
    pub(crate) waiting: Vec<Waiting>,
    pub(super) lagging: Owners,
    /// Its round is a [sync](super::sync). That keeps edits in place out, also if no operation waits.
    pub(super) sync: Option<Queued>,
    /// Its vnode gives way to another leader until then, as the driver counts.
    pub(super) resumes: std::time::Duration,
    /// Of the operations that it has answered or left to a search.
    freed: usize,
}

/// What the operations of one round name.
#[derive(Default)]
pub(super) struct Names {
    /// Ascending.
    pub(super) keys: SmallVec<[Key; 1]>,
    /// One for each operation, ascending.
    pub(super) ids: Vec<u128>,
}

impl Waiting {
    pub(crate) fn refuse(self, refusal: Refusal) {
        self.done.call(Ok(ReplicaAnswer::Refused(refusal)));
    }
}

impl Queue {
    /// Whether it has room for an operation of so many bytes.
    pub(super) fn takes(&self, bytes: usize) -> bool {
        self.bytes + bytes <= limits::ATOMIC_QUEUE_BYTES
    }

    pub(crate) fn push(&mut self, vnode: Vnode, waiting: Waiting) {
        self.bytes += waiting.bytes;
        let line = self.line(vnode);
        line.waiting.reserve_exact(line.waiting.is_empty().into());
        line.waiting.push(waiting);
        self.make_due(vnode);
    }

    /// Gives `vnode` a batch even without operations, unless it has one out.
    pub(super) fn make_due(&mut self, vnode: Vnode) {
        if !mem::replace(&mut self.line(vnode).is_busy, true) {
            self.due.push(vnode);
        }
    }

    /// Whether a vnode is due.
    pub(super) fn is_due(&self) -> bool {
        !self.due.is_empty()
    }

    /// Whether operations wait behind the batch of `vnode`.
    pub(super) fn has_waiting(&self, vnode: Vnode) -> bool {
        self.lines.get(usize::from(vnode.0)).is_some_and(|line| !line.waiting.is_empty())
    }

    /// Adds a batch for each vnode that is due.
    pub(super) fn take(&mut self, batches: &mut Vec<Batch>) {
        batches.extend(self.due.drain(..).map(|vnode| {
            let Line { waiting, lagging, .. } = &mut self.lines[usize::from(vnode.0)];
            Batch {
                vnode,
                waiting: mem::take(waiting),
                lagging: mem::take(lagging),
                sync: None,
                resumes: std::time::Duration::ZERO,
                freed: 0,
            }
        }));
    }

    /// Takes back what is left of a batch. Adds the operations that have waited too long to `expired`.
    pub(super) fn put_back(&mut self, mut batch: Batch, now: Instant, expired: &mut Vec<Waiting>) {
        let line = self.line(batch.vnode);
        if !batch.waiting.is_empty() {
            batch.waiting.append(&mut line.waiting);
            line.waiting = batch.waiting;
        }
        let has_expired = |waiting: &mut Waiting| {
            let expires = || now + super::patience::hold(waiting.deadline.saturating_duration_since(now));
            *waiting.expires.get_or_insert_with(expires) <= now
        };
        expired.extend(line.waiting.extract_if(.., has_expired).inspect(|it| batch.freed += it.bytes));
        line.is_busy = !line.waiting.is_empty();
        if line.is_busy {
            self.due.push(batch.vnode);
        }
        self.bytes -= batch.freed;
    }

    /// Has the next round of `vnode` wait for `owner`.
    pub(super) fn note_lagging(&mut self, vnode: Vnode, owner: u16) {
        let lagging = &mut self.line(vnode).lagging;
        if !lagging.contains(&owner) {
            lagging.push(owner);
        }
    }

    fn line(&mut self, vnode: Vnode) -> &mut Line {
        let number = usize::from(vnode.0);
        if self.lines.len() <= number {
            self.lines.resize_with(number + 1, Line::default);
        }
        &mut self.lines[number]
    }
}

impl Batch {
    /// Refuses the operations whose time is over.
    pub(super) fn refuse_late(&mut self, now: Instant) {
        for late in self.waiting.extract_if(.., |waiting| waiting.deadline <= now) {
            self.freed += late.bytes;
            late.refuse(Refusal::Late);
        }
    }

    /// The names of as many of the first operations as one round takes. Two attempts at one operation take a round each: the
    /// second finds the receipt of the first.
    pub(super) fn names(&self) -> Names {
        let (mut names, mut key_bytes) = (Names::default(), 0);
        for Operation { program, number } in self.operations(limits::ATOMIC_BATCH) {
            let more_bytes: usize = program.keys.iter().map(|named| named.key.as_bytes().len()).sum();
            let has_room = names.keys.len() + program.keys.len() <= limits::ATOMIC_KEYS
                && key_bytes + more_bytes <= limits::ATOMIC_KEY_BYTES;
            let has_room = has_room || names.ids.is_empty();
            let (true, Err(place)) = (has_room, names.ids.binary_search(&number.id)) else { break };
            names.ids.insert(place, number.id);
            for named in &program.keys {
                if let Err(place) = names.keys.binary_search(&named.key) {
                    key_bytes += named.key.as_bytes().len();
                    names.keys.insert(place, named.key.clone());
                }
            }
        }
        names
    }

    /// The first `count` operations.
    pub(crate) fn operations(&self, count: usize) -> impl Iterator<Item = &Operation> + Clone {
        self.waiting.iter().take(count).map(|waiting| &waiting.operation)
    }

    /// Takes out those of the first `count` operations that are meant.
    pub(crate) fn extract(&mut self, count: usize, is_meant: impl Fn(&Waiting) -> bool) -> Vec<Waiting> {
        self.waiting.extract_if(..count, |it| is_meant(it)).inspect(|it| self.freed += it.bytes).collect()
    }

    /// Takes out the first `count` operations, to answer them.
    pub(super) fn remove(&mut self, count: usize) -> impl Iterator<Item = Waiting> {
        self.freed += self.waiting[..count].iter().map(|waiting| waiting.bytes).sum::<usize>();
        self.waiting.drain(..count)
    }
}

#[cfg(test)]
mod tests {
    use super::{super::vnode_locks::VnodeLocks, *};
    use shoal_commands::program::Call;
    use shoal_proto::types::{OperationNumber, Program, UnixMillis};
    use std::{sync::Arc, time::Duration};

    const VNODE: Vnode = Vnode(2);
    const TIMEOUT: Duration = Duration::from_secs(1);

    fn queue_of(ids: &[u128], now: Instant) -> Queue {
        let mut queue = Queue::default();
        for id in ids.iter().copied() {
            let program = Call::new(Arc::new(Program::on(Key::new("k").unwrap(), "INCR", [])));
            let operation = Operation {
                program,
                number: OperationNumber { id, issued: UnixMillis(1), is_repeat: false },
            };
            let (deadline, done) = (now + TIMEOUT, Done::new(drop));
            queue.push(
                VNODE,
                Waiting {
                    operation,
                    origin: None,
                    deadline,
                    done,
                    bytes: 1,
                    expires: None,
                    is_at_one: false,
                    _queued: VnodeLocks::new().queue(VNODE),
                },
            );
        }
        queue
    }

    fn take(queue: &mut Queue) -> Option<Batch> {
        let mut batches = Vec::new();
        queue.take(&mut batches);
        batches.pop()
    }

    #[test]
    fn two_attempts_at_one_operation_take_a_round_each() {
        let batch = take(&mut queue_of(&[2, 1, 2, 3], Instant::now())).unwrap();
        assert_eq!((batch.names().ids, batch.names().keys.len()), (vec![1, 2], 1));
    }

    #[test]
    fn a_backlog_is_refused_before_its_coordinators_give_up_and_frees_its_room() {
        let (began, mut expired) = (Instant::now(), Vec::new());
        let mut queue = queue_of(&Vec::from_iter(0..100), began);
        // Each round takes one slow operation.
        let mut now = began;
        while let Some(mut batch) = take(&mut queue) {
            assert!(take(&mut queue).is_none());
            now += TIMEOUT / 100;
            batch.remove(1).for_each(drop);
            queue.put_back(batch, now, &mut expired);
        }
        assert!(now - began < TIMEOUT / 4);
        assert_eq!((expired.len(), queue.bytes), (86, 0));
    }
}
