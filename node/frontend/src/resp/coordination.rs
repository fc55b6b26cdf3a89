//! What commands ask of the coordinator that the released [`Backend`](super::Backend) has no method for.

use super::{
    command::{self, CommandError, Row},
    plan::{Plan, answer::Answer},
    wire::request::Request,
};
use crate::{Command, Dispatcher};
use futures::{FutureExt as _, future::BoxFuture, stream::BoxStream};
use shoal_node_base::{auth::Identity, metrics::Operation};
use shoal_node_coordinator::{Activity, Confirmation, Copies, LeaderChange, Redelivery, RequestOptions};
use shoal_proto::types::{Consistency, Key, Keyspace, Program, UnixMillis};
use std::time::Duration;

/// A [`Dispatcher`] asks its coordinator. [`released`](super::released) answers for a foreign backend.
pub(super) trait Coordination: Sync {
    /// Plans a command such as `TTL` or `STRLEN`, which needs the value and the expiry of one key.
    fn plan_read(&self, row: Row, request: &Request) -> Result<Plan, CommandError>;

    /// Gives `options` the default level of `user`, unless they name one.
    fn options_of(
        &self,
        user: Option<&Identity>,
        commands: &[Command],
        options: RequestOptions,
    ) -> RequestOptions;

    /// The level of an operation on `key`, if that is known.
    fn level_of(&self, operation: Operation, key: &Key, options: &RequestOptions) -> Option<Consistency>;

    /// The level of an atomic operation that waits for more than a quorum.
    fn beyond_quorum(&self, program: &Program, options: &RequestOptions) -> Option<Consistency>;

    fn reaches_all_owners(&self, key: &Key) -> bool;

    /// Whether some member is known to have evicted values.
    fn cluster_evicts(&self) -> bool;

    /// Whether one atomic operation that stands for all these needs no quorum.
    fn are_at_one(&self, operations: &[(Operation, Key)], options: &RequestOptions) -> bool;

    /// Whether `command` waits for no owner but the leader of its keys.
    fn needs_only_leader(&self, command: &Command, options: &RequestOptions) -> bool;

    /// Waits until `wanted` other owners have all writes `since` a time, at most for `timeout`.
    fn await_copies(
        &self,
        keyspace: Keyspace,
        since: UnixMillis,
        wanted: usize,
        timeout: Duration,
    ) -> BoxFuture<'_, Copies>;

    /// Answers `OBJECT IDLETIME`.
    fn idle_time(&self, key: Key) -> BoxFuture<'_, Result<Answer, CommandError>>;

    /// A checksum of the copies of each key; `None` where it cannot be told whether they have changed.
    fn checksums<'a>(&'a self, keys: &'a [Key]) -> BoxFuture<'a, Vec<Option<u64>>>;

    /// Tells whenever keys get other leaders.
    fn leader_changes(&self) -> BoxStream<'static, LeaderChange>;

    /// What undoes the pop of a client that never got its element, if that is possible.
    fn redelivery(&self) -> Option<Redelivery<'_>>;
}

impl Coordination for Dispatcher {
    fn plan_read(&self, row: Row, request: &Request) -> Result<Plan, CommandError> {
        command::query(row, request)
    }

    fn options_of(
        &self,
        user: Option<&Identity>,
        commands: &[Command],
        options: RequestOptions,
    ) -> RequestOptions {
        Dispatcher::options_of(self, user, commands, options)
    }

    fn level_of(&self, operation: Operation, key: &Key, options: &RequestOptions) -> Option<Consistency> {
        Some(self.coordinator.level(operation, key, options))
    }

    fn beyond_quorum(&self, program: &Program, options: &RequestOptions) -> Option<Consistency> {
        self.coordinator.beyond_quorum(program, options)
    }

    fn are_at_one(&self, operations: &[(Operation, Key)], options: &RequestOptions) -> bool {
        self.coordinator
            .are_at_one(operations.iter().map(|(operation, key)| (*operation, key.as_bytes())), options)
    }

    fn needs_only_leader(&self, command: &Command, options: &RequestOptions) -> bool {
        Dispatcher::needs_only_leader(self, command, options)
    }

    fn cluster_evicts(&self) -> bool {
        self.coordinator.cluster_evicts()
    }

    fn reaches_all_owners(&self, key: &Key) -> bool {
        self.coordinator.reaches_all_owners(key)
    }

    fn await_copies(
        &self,
        keyspace: Keyspace,
        since: UnixMillis,
        wanted: usize,
        timeout: Duration,
    ) -> BoxFuture<'_, Copies> {
        let confirmation = Confirmation { coordinator: &self.coordinator, since };
        async move { confirmation.await_copies(keyspace, wanted, timeout).await }.boxed()
    }

    fn idle_time(&self, key: Key) -> BoxFuture<'_, Result<Answer, CommandError>> {
        Box::pin(async move {
            let idle = Activity { coordinator: &self.coordinator }.idle_time(key).await;
            Ok(idle.map_or_else(Answer::Error, |idle| Answer::number(idle.map(|idle| idle.as_secs()))))
        })
    }

    fn checksums<'a>(&'a self, keys: &'a [Key]) -> BoxFuture<'a, Vec<Option<u64>>> {
        async move { Activity { coordinator: &self.coordinator }.checksums(keys).await }.boxed()
    }

    fn leader_changes(&self) -> BoxStream<'static, LeaderChange> {
        Box::pin(self.coordinator.leader_changes())
    }

    fn redelivery(&self) -> Option<Redelivery<'_>> {
        Some(Redelivery { coordinator: &self.coordinator })
    }
}
