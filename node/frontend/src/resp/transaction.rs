//! What a connection keeps from `WATCH` and `MULTI` until `EXEC` is answered.

use super::{
    command::Context,
    plan::{Plan, answer::Answer},
    wire::request::Request,
};
use shoal_commands::transaction::Watched;
use shoal_node_base::limits;
use shoal_proto::types::{Database, Databases, Keyspace, Output};
use std::collections::VecDeque;

/// How far a connection is with a transaction.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Phase {
    /// There is none.
    #[default]
    None,
    /// So many commands wait for `EXEC`.
    Queueing(usize),
    /// `WATCH` or `EXEC` waits for its atomic operation.
    Asking,
    /// The commands are being run or answered.
    Running,
}

/// The commands of a transaction that are still to be run.
#[derive(Default)]
pub(super) struct Transaction {
    requests: VecDeque<Request>,
    bytes: usize,
    /// One was refused, so none may be run.
    is_refused: bool,
    pub(super) guard: Guard,
    pub(super) question: Option<Box<Question>>,
    /// After the atomic operation, parallel to the commands: the outputs of those that it has run.
    pub(super) outputs: VecDeque<Option<Output>>,
}

/// What `WATCH` has left for `EXEC`.
#[derive(Debug, Default)]
pub(super) struct Guard {
    pub(super) watched: Vec<Watched>,
    /// Of their names and keys.
    pub(super) bytes: usize,
    /// A key that the client believes to be watched is not.
    pub(super) has_failed: bool,
    /// The databases of the watched keys, and the keyspace that each named then.
    selections: Vec<(Database, Keyspace)>,
}

impl Guard {
    /// Notes where the client watches keys.
    pub(super) fn watch_in(&mut self, database: Database, keyspace: Keyspace) {
        if !self.selections.contains(&(database, keyspace)) {
            self.selections.push((database, keyspace));
        }
    }

    /// Whether `SWAPDB` has put other keys in the place of watched ones.
    pub(super) fn is_swapped(&self, databases: Databases) -> bool {
        self.selections.iter().any(|(database, keyspace)| databases.keyspace(*database) != *keyspace)
    }
}

/// An atomic operation whose answer is for the connection, not for its client.
pub(super) struct Question {
    /// Until it has begun.
    pub(super) plan: Option<Plan>,
    pub(super) answer: Option<Answer>,
    /// The connection returns to it.
    pub(super) phase: Phase,
    pub(super) then: Conclusion,
}

/// Makes the client's answer of that to a [`Question`].
pub(super) type Conclusion = Box<dyn FnOnce(&mut Context<'_>, Answer) + Send + Sync>;

/// The commands since `MULTI` take more than they may.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the commands since MULTI exceed the limit of {} bytes", limits::RESP_QUEUED_BYTES)]
pub(super) struct TooMuchQueued;

impl Transaction {
    /// Keeps a command for later.
    pub(super) fn push(&mut self, request: Request) -> Result<(), TooMuchQueued> {
        let request = request.detached();
        let bytes = self.bytes + request.held_bytes();
        if bytes > limits::RESP_QUEUED_BYTES {
            self.refuse();
            return Err(TooMuchQueued);
        }
        self.bytes = bytes;
        self.requests.push_back(request);
        Ok(())
    }

    /// The command that is next.
    pub(super) fn pop(&mut self) -> Option<Request> {
        let request = self.requests.pop_front();
        match &request {
            Some(request) => self.bytes -= request.held_bytes(),
            None => self.clear(),
        }
        request
    }

    /// Notes that a command was refused. The others need not be kept any longer.
    pub(super) fn refuse(&mut self) {
        *self = Self { is_refused: true, ..Self::default() };
    }

    /// Whether one was refused.
    pub(super) fn is_refused(&self) -> bool {
        self.is_refused
    }

    /// Forgets all.
    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }

    pub(super) fn is_watching(&self) -> bool {
        !self.guard.watched.is_empty()
    }

    pub(super) fn requests(&self) -> impl Iterator<Item = &Request> {
        self.requests.iter()
    }

    pub(super) fn len(&self) -> usize {
        self.requests.len()
    }

    /// Memory it takes.
    pub(super) fn held_bytes(&self) -> usize {
        self.bytes + self.guard.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::{
        super::wire::{inline, parser::Parser, request::Span},
        *,
    };
    use bytes::BytesMut;
    use shoal_proto::types::MAX_VALUE_BYTES;

    fn request(line: &str) -> Request {
        inline::split(line.as_bytes()).unwrap().unwrap()
    }

    #[test]
    fn commands_come_back_in_their_order_and_leave_nothing() {
        let mut transaction = Transaction::default();
        for line in ["SET a 1", "GET a"] {
            transaction.push(request(line)).unwrap();
        }
        assert_eq!((transaction.len(), transaction.is_refused()), (2, false));
        assert!(transaction.held_bytes() > 10);
        assert_eq!(transaction.pop(), Some(request("SET a 1")));
        assert_eq!(transaction.pop(), Some(request("GET a")));
        assert_eq!(transaction.pop(), None);
        assert_eq!(transaction.held_bytes(), 0);
    }

    #[test]
    fn what_is_kept_is_bounded_and_a_refused_command_leaves_none() {
        let mut transaction = Transaction::default();
        let value = vec![b'x'; MAX_VALUE_BYTES];
        let large = Request::new(value.into(), [Span { start: 0, end: 1 }].into_iter().collect());
        for _ in 1..limits::RESP_QUEUED_BYTES / MAX_VALUE_BYTES {
            transaction.push(large.clone()).unwrap();
        }
        assert_eq!(transaction.push(large), Err(TooMuchQueued));
        assert_eq!((transaction.len(), transaction.held_bytes(), transaction.is_refused()), (0, 0, true));
        transaction.clear();
        assert!(!transaction.is_refused());
    }

    #[test]
    fn a_small_command_does_not_keep_what_it_came_with() {
        let mut buffer = BytesMut::from("*1\r\n$4\r\nPING\r\n*1\r\n$4\r\nPING\r\n");
        let Ok(Some(super::super::Parsed::Request(ping))) = Parser::new().next(&mut buffer) else { panic!() };
        let mut transaction = Transaction::default();
        transaction.push(ping).unwrap();
        buffer.clear();
        assert!(buffer.try_reclaim(28), "nobody else has a part of it");
    }
}
