//! Delays the atomic operations on a key while a command on several slots holds it.
//!
//! A hold only lets that command finish. Its compare-and-sets keep it correct where a hold ends early, or an owner knows no holds.

use parking_lot::Mutex;
use shoal_commands::{program, replace};
use shoal_node_base::limits;
use shoal_node_replica::{Forwarded, Leads};
use shoal_proto::types::{Decision, Key, Output, Program, Refusal, ReplicaAnswer, UnixMillis};
use std::{
    collections::BTreeMap,
    convert::Infallible,
    sync::{Arc, Weak},
};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, oneshot},
    time::{Instant, timeout},
};

/// Holds its key until the request's deadline. The operation's number names the hold.
pub(super) const HOLD: &str = "SHOAL.HOLD";
/// Ends the hold with its number, or the wait for it.
pub(super) const UNHOLD: &str = "SHOAL.UNHOLD";

/// Stands between coordinators and this node's leader.
pub(crate) struct Gate {
    leader: Arc<dyn Leads>,
    holds: Mutex<Holds>,
    /// Bytes of holds and delayed operations that may still be kept.
    room: Arc<Semaphore>,
    /// For the timers of holds.
    itself: Weak<Self>,
}

type Holds = BTreeMap<Key, Hold>;

struct Hold {
    number: u128,
    delayed: Vec<(Forwarded, OwnedSemaphorePermit)>,
    _room: OwnedSemaphorePermit,
    /// Ends the timer when dropped.
    _timer: oneshot::Sender<Infallible>,
}

impl Leads for Gate {
    fn edit_at_one(&self, call: &program::Call, now: UnixMillis) -> Option<Decision> {
        (!self.delays(call)).then(|| self.leader.edit_at_one(call, now))?
    }

    fn lead(&self, request: Forwarded) {
        if is(&request.program, UNHOLD) {
            request.program.keys.iter().for_each(|named| self.release(&named.key, request.number.id));
            return request.done.call(Ok(done()));
        }
        if !is(&request.program, HOLD) && !self.delays(&request.program) {
            return self.leader.lead(request);
        }
        let bytes = request.program.bytes().max(limits::ATOMIC_QUEUE_BYTES / limits::ATOMIC_QUEUE);
        match self.room.clone().try_acquire_many_owned(bytes as u32) {
            Ok(room) => self.admit(&mut self.holds.lock(), request, room),
            Err(_) => request.done.call(Ok(ReplicaAnswer::Refused(Refusal::Overloaded))),
        }
    }
}

impl Gate {
    pub(crate) fn new(leader: Arc<dyn Leads>) -> Arc<Self> {
        let room = Arc::new(Semaphore::new(limits::ATOMIC_QUEUE_BYTES));
        Arc::new_cyclic(|itself| Self { leader, holds: Mutex::default(), room, itself: itself.clone() })
    }

    /// Whether `program` would have to wait for a hold.
    pub(crate) fn delays(&self, program: &Program) -> bool {
        let has_holds = self.room.available_permits() < limits::ATOMIC_QUEUE_BYTES;
        has_holds && held_key(&self.holds.lock(), program).is_some()
    }

    /// Delays a request, grants its hold, or gives it to the leader.
    fn admit(&self, holds: &mut Holds, request: Forwarded, room: OwnedSemaphorePermit) {
        if let Some(hold) = held_key(holds, &request.program).cloned().and_then(|key| holds.get_mut(&key)) {
            return hold.delayed.push((request, room));
        }
        let Some(named) = request.program.keys.first().filter(|_| is(&request.program, HOLD)) else {
            return self.leader.lead(request);
        };
        let (gate, key, number) = (self.itself.clone(), named.key.clone(), request.number.id);
        let (_timer, released) = oneshot::channel();
        holds.insert(key.clone(), Hold { number, delayed: Vec::new(), _room: room, _timer });
        let left = request.deadline.saturating_duration_since(Instant::now());
        tokio::spawn(async move {
            if timeout(left, released).await.is_err()
                && let Some(gate) = gate.upgrade()
            {
                gate.release(&key, number);
            }
        });
        request.done.call(Ok(done()));
    }

    fn release(&self, key: &Key, number: u128) {
        let mut holds = self.holds.lock();
        let Some(hold) = holds.get_mut(key) else { return };
        if hold.number != number {
            let withdrawn = hold.delayed.extract_if(.., |(request, _)| request.number.id == number);
            return withdrawn.for_each(|(it, _)| it.done.call(Ok(ReplicaAnswer::Refused(Refusal::Late))));
        }
        for (request, room) in holds.remove(key).into_iter().flat_map(|hold| hold.delayed) {
            self.admit(&mut holds, request, room);
        }
    }
}

/// The key for whose hold `program` must wait. Reads pass, and so do the steps of holders.
fn held_key<'a>(holds: &Holds, program: &'a Program) -> Option<&'a Key> {
    let held = program.keys.iter().map(|named| &named.key).find(|key| holds.contains_key(key));
    held.filter(|_| !(program::is_read_only(program) || is(program, replace::NAME)))
}

fn is(program: &Program, name: &str) -> bool {
    program.arguments.first().is_some_and(|first| first == name)
}

/// The answer to [`HOLD`] and [`UNHOLD`].
pub(super) fn done() -> ReplicaAnswer {
    ReplicaAnswer::Decision(Decision::Done(Output::ok()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_node_replica::Done;
    use shoal_proto::types::{OperationNumber, UnixMillis};
    use std::time::Duration;

    /// Answers every operation at once.
    struct Idle;

    impl Leads for Idle {
        fn lead(&self, request: Forwarded) {
            request.done.call(Ok(done()));
        }
    }

    /// The numbers of the requests that have succeeded, in order.
    type Log = Arc<Mutex<Vec<u128>>>;

    fn send(
        gate: &Arc<Gate>,
        log: &Log,
        (id, name, key): (u128, &'static str, &'static str),
        left: Duration,
    ) {
        let log = log.clone();
        gate.lead(Forwarded {
            is_at_one: false,
            program: Arc::new(Program::on(Key::new(key).unwrap(), name, [])),
            number: OperationNumber { id, issued: UnixMillis(1), is_repeat: false },
            origin: None,
            deadline: Instant::now() + left,
            done: Done::new(move |outcome| {
                log.lock().extend((name != UNHOLD && outcome == Ok(done())).then_some(id));
            }),
        });
    }

    #[tokio::test]
    async fn writers_and_other_holders_follow_a_hold_in_order() {
        let (gate, log) = (Gate::new(Arc::new(Idle)), Log::default());
        let send_all = |requests: &[_]| {
            requests.iter().for_each(|request| send(&gate, &log, *request, Duration::from_secs(600)));
            std::mem::take(&mut *log.lock())
        };
        let delayed = [(1, HOLD, "k"), (2, "INCR", "k"), (3, HOLD, "k"), (4, HOLD, "k"), (5, "INCR", "k")];
        assert_eq!(send_all(&delayed), [1]);
        assert_eq!(send_all(&[(6, "INCR", "other"), (7, "HLEN", "k"), (8, replace::NAME, "k")]), [6, 7, 8]);
        assert_eq!(send_all(&[(3, UNHOLD, "k"), (1, UNHOLD, "k")]), [2, 4]);
        assert_eq!(send_all(&[(4, UNHOLD, "k")]), [5]);
        assert_eq!(gate.room.available_permits(), limits::ATOMIC_QUEUE_BYTES);
    }

    #[tokio::test]
    async fn the_hold_of_a_dead_coordinator_ends_at_its_deadline() {
        let (gate, log) = (Gate::new(Arc::new(Idle)), Log::default());
        send(&gate, &log, (1, HOLD, "k"), Duration::from_millis(1));
        send(&gate, &log, (2, "INCR", "k"), Duration::from_secs(600));
        assert_eq!(*log.lock(), [1]);
        let passed = async {
            while *log.lock() != [1, 2] {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        timeout(Duration::from_secs(20), passed).await.unwrap();
    }
}
