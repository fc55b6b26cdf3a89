//! Who keeps a pipeline open: what its operations ask for, and what it may do.

use super::{
    batch,
    pipeline::{Begun, Worker},
    session::{self, Visit},
    translate,
};
use crate::{Authorizer, Backend as _, Command, Dispatcher, error_map};
use futures::{StreamExt, stream::BoxStream};
use shoal_node_base::{auth::Identity, limits, metrics::Tally};
use shoal_node_coordinator::{RequestOptions, Room};
use shoal_proto::wire::kv::v1::{self as kv, operation::Op, operation_result::Result as Answer};
use shoal_proto::{
    results::EncodedResults,
    types::{Consistency, UnixMillis},
};

pub(super) struct Caller {
    dispatcher: Dispatcher,
    gate: Authorizer,
    identity: Identity,
    /// What was answered since the last rest, and the time that it was all answered at.
    tally: Tally,
    now: Option<UnixMillis>,
    unsent: Room,
}

/// An operation that others have to be asked for.
pub(super) struct Waiting {
    id: u64,
    visit: Option<Visit>,
    command: Command,
    options: RequestOptions,
}

impl Caller {
    pub(super) fn new(dispatcher: Dispatcher, gate: Authorizer, identity: Identity) -> Self {
        let unsent = dispatcher.buffers().others().room(0);
        Self { unsent, tally: dispatcher.tally(), dispatcher, gate, identity, now: None }
    }

    /// See [`Auth::version`](shoal_node_base::auth::Auth::version).
    pub(super) fn credentials(&self) -> u64 {
        self.gate.auth.version()
    }

    /// The level of a read of `key` that names none.
    pub(super) fn read_level(&self, key: &[u8]) -> Consistency {
        self.dispatcher.read_level_of(&self.identity, key).unwrap_or_else(|| self.dispatcher.read_level(key))
    }
}

impl Worker for Caller {
    type Waiting = Waiting;
    type Results = BoxStream<'static, kv::OperationResult>;

    fn clock(&self) -> UnixMillis {
        self.dispatcher.told_time()
    }

    fn expect(&self, operations: &[kv::Operation]) {
        self.dispatcher.prefetch(&mut operations.iter().filter_map(translate::key_of));
    }

    fn show(&mut self, operation: &kv::Operation, results: &mut EncodedResults) -> bool {
        let Some(Op::Get(get)) = &operation.op else { return false };
        let Ok(level) = kv::Consistency::level(get.consistency) else { return false };
        let is_free = self.gate.auth.is_current(&self.identity)
            && self.gate.reads_freely(&self.identity, "GET", &get.key);
        if get.session.is_some() || !is_free {
            return false;
        }
        let now = *self.now.get_or_insert_with(|| self.dispatcher.now());
        let level = level.unwrap_or_else(|| self.dispatcher.read_level(&get.key));
        self.dispatcher.show(&get.key, Some(level), now, &mut self.tally, &mut |shown, pieces| {
            results.push_value(operation.id, shown.len, pieces, &translate::shown(shown, level, now));
        })
    }

    fn begin(&mut self, mut operation: kv::Operation) -> Begun<Waiting> {
        let now = *self.now.get_or_insert_with(|| self.dispatcher.now());
        let (id, token) = (operation.id, session::take(&mut operation));
        let mut request = translate::operation(operation, now);
        let joined = session::join(token, &mut request);
        let (visit, (command, options)) = match joined.and_then(|visit| Ok((visit, request?))) {
            Ok(joined) => joined,
            Err(fault) => return Begun::Done(translate::result(id, Err(fault.into()))),
        };
        if let Err(denial) = self.gate.admit_one(&mut self.identity, &command) {
            let failure = Answer::Failure(error_map::denial_failure(&denial));
            return Begun::Done(kv::OperationResult { id, result: Some(failure) });
        }
        let options = self.dispatcher.options_of(Some(&self.identity), [&command], options);
        let tried = self.dispatcher.try_execute(command, &options, now, &mut self.tally);
        self.dispatcher.release_replies();
        match tried {
            Ok(answer) => Begun::Done(session::tell(visit, translate::result(id, answer))),
            Err(command) => Begun::Waiting(Waiting { id, visit, command, options }),
        }
    }

    fn rest(&mut self) {
        self.dispatcher.conclude(&mut self.tally);
        self.now = None;
    }

    fn hold(&mut self, bytes: usize) -> bool {
        self.unsent.resize(if bytes > limits::SMALL_BODY_BYTES { bytes } else { 0 });
        // It stops at half of the free room, and leaves the rest to others.
        self.dispatcher.buffers().check(bytes).is_ok()
    }

    fn ask(&self, operations: Vec<Waiting>) -> Self::Results {
        let (mut asked, mut commands) =
            (Vec::with_capacity(operations.len()), Vec::with_capacity(operations.len()));
        for (place, Waiting { id, visit, command, options }) in operations.into_iter().enumerate() {
            asked.push((id, visit, command.key().cloned()));
            commands.push((place, command, options));
        }
        let dispatcher = self.dispatcher.clone();
        let told = self.dispatcher.execute_each(commands).map(move |(place, answer)| {
            let (id, visit, key) = &mut asked[place];
            dispatcher.release_replies();
            session::tell(visit.take(), batch::result(&dispatcher, *id, answer, key.as_ref()))
        });
        told.boxed()
    }
}
