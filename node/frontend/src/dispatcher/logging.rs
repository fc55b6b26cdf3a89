//! Describes requests for the [`RequestLog`], under the names of the Redis commands that do the same.

use super::{Dispatcher, edit_level};
use crate::{Backend as _, Command, Reply};
use bytes::Bytes;
use shoal_commands::table;
use shoal_node_base::{
    diagnosis::names,
    limits,
    metrics::{Operation, Tally},
    request_log::{Caller, Entry, RequestLog, monitor_line},
};
use shoal_node_coordinator::{Batch, CoordinatorError, Kind, LeaseReply, QueryReply, RequestOptions};
use shoal_proto::types::{Consistency, Database, Key, Keyspace, Program, UnixMillis, Value};
use std::{sync::Arc, time::Duration};

/// What is kept of a command while it runs, in case it has to be logged.
pub(crate) struct Subject {
    pub(crate) name: &'static str,
    pub(crate) key: Option<Key>,
    pub(crate) operation: Option<Operation>,
    pub(crate) options: RequestOptions,
}

impl Subject {
    #[inline(never)]
    pub(super) fn of(command: &Command, options: &RequestOptions) -> Self {
        Self::named(command_name(command), command, options)
    }

    pub(crate) fn named(name: &'static str, command: &Command, options: &RequestOptions) -> Self {
        Self { name, key: command.key().cloned(), operation: command.operation(), options: *options }
    }

    #[cold]
    pub(super) fn of_edit(program: &Program, is_at_one: bool) -> Self {
        let options = RequestOptions::default().editing_at_one(is_at_one);
        let key = program.keys.first().map(|named| named.key.clone());
        Self { name: program_name(program), key, operation: Some(Operation::Atomic), options }
    }

    /// Without a `dispatcher` nothing is known of default levels and owners.
    #[cold]
    pub(crate) fn entry(&self, dispatcher: Option<&Dispatcher>, caller: Arc<Caller>) -> Entry {
        let entry = Entry::new(caller, self.name, self.key.as_ref().map_or(&[], Key::as_bytes));
        let (Some(Dispatcher { coordinator, .. }), Some(key), Some(operation)) =
            (dispatcher, &self.key, self.operation)
        else {
            return Entry { level: self.options.consistency, ..entry };
        };
        let is_atomic = operation == Operation::Atomic;
        let level = match self.options.consistency {
            Some(Consistency::All) => Consistency::All,
            _ if is_atomic => edit_level(coordinator.edits_at_one(key.as_bytes(), &self.options)),
            _ => coordinator.level(operation, key, &self.options),
        };
        Entry { level: Some(level), waited_for: coordinator.suspects(key, is_atomic), ..entry }
    }
}

impl Dispatcher {
    /// A dispatcher whose requests are logged under one caller.
    pub(crate) fn for_caller(&self, address: Arc<str>, user: &str, name: &[u8]) -> Self {
        Self {
            caller: Some(Caller::new(self.requests.protocol(), address, user, name)),
            unencoded: Some(Arc::new(super::Unencoded::new(self.buffers().clone()))),
            ..self.clone()
        }
    }

    #[inline]
    pub(crate) fn log(&self) -> &Arc<RequestLog> {
        self.requests.log()
    }

    /// What to add to the text of `error`: the missing owners of `key`, or without one all missing members. The released error has no
    /// field for them.
    #[cold]
    pub(crate) fn missing(&self, error: &CoordinatorError, key: Option<&Key>) -> String {
        let CoordinatorError::Unavailable { .. } = error else { return String::new() };
        match &self.coordinator.missing_members(key)[..] {
            [] => String::new(),
            missing => {
                format!("; missing {}: {}", if key.is_some() { "owners" } else { "members" }, names(missing))
            }
        }
    }

    /// Logs a request of a batch, if it was slow or has failed.
    #[inline]
    pub(crate) fn log_job(
        &self,
        batch: &Batch<'_>,
        number: usize,
        name: &'static str,
        caller: impl FnOnce() -> Arc<Caller>,
    ) {
        self.log().note(batch.now(), batch.elapsed(), batch.error(number), || {
            let (key, mut waited_for) = (batch.key(number), batch.delayed_by(number));
            let is_edit = batch.kind(number) == Kind::Edit;
            if waited_for.is_empty() && (is_edit || batch.error(number).is_some()) {
                waited_for = self.coordinator.suspects(&key, is_edit);
            }
            Entry {
                level: Some(batch.level(number)),
                waited_for,
                ..Entry::new(caller(), name, key.as_bytes())
            }
        });
    }

    /// Tells the request log that a request that was waited for has ended.
    pub(super) fn log_ended(
        &self,
        subject: Subject,
        took: Duration,
        answer: &Result<Reply, CoordinatorError>,
    ) {
        if let Some(caller) = self.caller.as_ref().filter(|_| took >= limits::SLOW_COMMAND || answer.is_err())
        {
            self.log()
                .note(self.now(), took, answer.as_ref().err(), || subject.entry(Some(self), caller.clone()));
        }
        self.weigh_reply(answer, || subject.key);
    }

    /// Logs a request that has failed at once.
    #[cold]
    pub(super) fn log_failure(&self, tally: &Tally, subject: &Subject, error: &CoordinatorError) {
        let caller = || tally.caller.clone().unwrap_or_default();
        self.log().note(self.now(), Duration::ZERO, Some(error), || subject.entry(Some(self), caller()));
    }

    /// Counts a request of so many `bytes`, if it is big.
    #[inline]
    pub(super) fn weigh(&self, caller: Option<&Arc<Caller>>, key: &Key, bytes: impl Fn() -> usize) {
        if self.log().is_sampling()
            && self.log().counts_as_big(bytes())
            && let Some(caller) = caller
        {
            self.log().count_big(caller, key.as_bytes(), bytes());
        }
    }

    /// Notes the key of a reply if that is big.
    #[inline]
    pub(super) fn weigh_reply(
        &self,
        answer: &Result<Reply, CoordinatorError>,
        key: impl FnOnce() -> Option<Key>,
    ) {
        if self.log().is_sampling()
            && let (Some(caller), Ok(reply)) = (&self.caller, answer)
            && self.log().counts_as_big(reply_bytes(reply))
            && let Some(key) = key()
        {
            self.log().count_big(caller, key.as_bytes(), reply_bytes(reply));
        }
    }

    /// Its caller, if a monitor waits for that one's commands.
    #[inline]
    pub(super) fn monitored_caller(&self) -> Option<&Caller> {
        self.caller.as_deref().filter(|_| self.log().monitors.watch())
    }

    #[cold]
    pub(super) fn show_to_monitors(&self, caller: &Caller, command: &Command, now: UnixMillis) {
        let keys = Vec::from_iter(command.keys().map(Keyspace::name_of));
        let mut arguments = vec![Bytes::from(command_name(command))];
        arguments.extend(keys.iter().copied().map(Bytes::copy_from_slice));
        match command {
            Command::Perform(program, _) | Command::Query(program) => {
                arguments.clone_from(&program.arguments)
            }
            Command::Set(_, value, _) => arguments.push(value.clone().into_bytes()),
            _ => {}
        }
        self.log().monitors.show(&monitor_line(now, Database::default(), &caller.address, &arguments), &keys);
    }
}

pub(super) fn reply_bytes(reply: &Reply) -> usize {
    match reply {
        Reply::Value(found) => found.value.as_ref().map_or(0, Value::size),
        Reply::Leased(reply) if let LeaseReply::Read { found, .. } = &**reply => {
            found.value.as_ref().map_or(0, Value::size)
        }
        Reply::Performed(output) | Reply::Queried(QueryReply { output, .. }) => output.bytes(),
        _ => 0,
    }
}

#[inline]
pub(super) fn job_name(batch: &Batch<'_>, number: usize) -> &'static str {
    match batch.kind(number) {
        Kind::Get | Kind::Query => batch.program(number).map_or("GET", |program| program_name(program)),
        Kind::Edit => "ATOMIC",
        Kind::Exists => "EXISTS",
        Kind::Set => "SET",
        Kind::Delete => "DEL",
        Kind::Expire => "EXPIRE",
        Kind::GetAndExpire => "GETEX",
    }
}

fn program_name(program: &Program) -> &'static str {
    program.arguments.first().and_then(|name| table::get(name)).map_or("ATOMIC", |row| row.head)
}

fn command_name(command: &Command) -> &'static str {
    match command {
        Command::Get(_) => "GET",
        Command::Set(..) => "SET",
        Command::Delete(_) => "DEL",
        Command::Expire(..) | Command::ExpireIf(..) => "EXPIRE",
        Command::GetAndExpire(..) => "GETEX",
        Command::Perform(program, _) | Command::Query(program) => program_name(program),
        Command::Lease(_, command) => command.name(),
        Command::Explain(_) => "SHOAL.EXPLAIN",
        Command::Usage(_) => "MEMORY",
        Command::Flush { prefix, .. } if prefix.is_empty() => "FLUSHALL",
        Command::Flush { .. } => "FLUSH PREFIX",
        Command::FlushKeyspace { .. } => "FLUSHDB",
        Command::SwapDatabases(..) => "SWAPDB",
        Command::Scan(_) | Command::ScanSlots(..) | Command::Survey(_) => "SCAN",
        Command::Keys(_) => "KEYS",
        Command::RandomKey => "RANDOMKEY",
        Command::ListIn(_, command) => command_name(command),
        Command::SetNamespace(..) => "CONFIG",
        Command::AddMember { .. }
        | Command::RemoveMember { .. }
        | Command::SetReplicas(_)
        | Command::CountSlots(_)
        | Command::Slot { .. } => "CLUSTER",
    }
}
