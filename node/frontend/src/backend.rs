//! What frontends ask of the node behind them.

use crate::{Answered, Command, Dispatcher, Reply, Waiting};
use futures::{future::BoxFuture, stream::BoxStream};
use shoal_node_base::metrics::Tally;
use shoal_node_coordinator::{BatchedReads, CoordinatorError, Expiry, RequestOptions, ValueReader};
use shoal_proto::types::{Consistency, Databases, Key, Keyspace, UnixMillis, Value};
use std::time::Duration;

/// What runs the commands of a frontend and counts them: a [`Dispatcher`], or what another program puts in its place.
pub trait Backend: Send + Sync + 'static {
    /// The dispatcher that it is. Only then does RESP take the fast path and build batches.
    #[doc(hidden)]
    fn dispatcher(&self) -> Option<&Dispatcher> {
        None
    }

    /// What TTLs count from.
    fn now(&self) -> UnixMillis;

    /// The same, once the node knows the cluster's time.
    fn known_time(&self) -> Option<UnixMillis> {
        Some(self.now())
    }

    /// Nothing calls it: every release that can share the cluster has them.
    fn has_atomic_operations(&self) -> bool {
        true
    }

    /// The hash by which the node's store tells that `key` has changed, if it would.
    fn hears_of(&self, key: &Key) -> Option<u64>;

    /// Has the next read of `key` ask an owner, even if the key is hot.
    fn drop_copy(&self, _key: &Key) {}

    /// Which keyspace each database names.
    fn databases(&self) -> Databases {
        Databases::default()
    }

    /// The slot of all keys of `keyspace`, if it is that of a single-slot database.
    fn single_slot(&self, _keyspace: Keyspace) -> Option<u16> {
        None
    }

    /// Counts what one connection is answered at once.
    fn tally(&self) -> Tally;

    /// The level at which a command on a key runs.
    fn level(&self, _command: &Command, options: &RequestOptions) -> Option<Consistency> {
        options.consistency
    }

    /// Has the memory fetched in which keys are found that it will be asked for in a moment.
    fn prefetch(&self, keys: &mut dyn Iterator<Item = &[u8]>);

    /// Shows `look` the value of a key as of `now`, if this node can answer a read of it alone, and counts it. Nothing has
    /// happened otherwise.
    fn show(
        &self,
        key: &[u8],
        level: Option<Consistency>,
        now: UnixMillis,
        tally: &mut Tally,
        look: ValueReader<'_>,
    ) -> bool;

    /// The same for a string, or for one `field` of a hash.
    fn show_part(
        &self,
        key: &[u8],
        field: Option<&[u8]>,
        level: Option<Consistency>,
        now: UnixMillis,
        tally: &mut Tally,
        look: ValueReader<'_>,
    ) -> bool {
        field.is_none() && self.show(key, level, now, tally, look)
    }

    /// Stores a value and counts it, if this node can acknowledge it alone. Otherwise [`Backend::try_execute`] must follow. The
    /// time is a [`Backend::known_time`] from after the request's arrival.
    fn try_set(
        &self,
        _key: &Key,
        _value: &Value,
        _expiry: Expiry,
        _options: &RequestOptions,
        _now: UnixMillis,
        _tally: &mut Tally,
    ) -> Option<Result<(), CoordinatorError>> {
        None
    }

    /// An empty batch for [`Backend::take`]. The default suits a backend that takes no reads, or passes them to a coordinator.
    fn batched_reads(&self, now: UnixMillis) -> BatchedReads {
        #[expect(deprecated, reason = "older backends implement this name")]
        self.digest_reads(now)
    }

    /// The first name of [`Self::batched_reads`].
    #[deprecated(note = "it is called `batched_reads`")]
    fn digest_reads(&self, now: UnixMillis) -> BatchedReads {
        BatchedReads::without_view(now)
    }

    /// Shows `look` the value of a key and adds the read to `reads`, if others have only to say whether they hold the same.
    /// Nothing has happened otherwise. The frontends of this version do not call it.
    fn take(
        &self,
        reads: &mut BatchedReads,
        key: &[u8],
        level: Option<Consistency>,
        tally: &mut Tally,
        look: ValueReader<'_>,
    ) -> bool;

    /// Asks them, and counts the reads that stand. Returns how much time is left for the others.
    fn confirm<'a>(&'a self, reads: &'a mut BatchedReads, options: RequestOptions)
    -> BoxFuture<'a, Duration>;

    /// Runs a command at once, as of `now`, if that is possible; hands it back otherwise.
    ///
    /// # Errors
    /// The command itself, to be given to [`Backend::execute`].
    fn try_execute(
        &self,
        command: Command,
        options: &RequestOptions,
        now: UnixMillis,
        tally: &mut Tally,
    ) -> Result<Result<Reply, CoordinatorError>, Command>;

    /// Adds up what was answered at once since the last time.
    fn conclude(&self, tally: &mut Tally);

    /// Runs a command.
    fn execute(
        &self,
        command: Command,
        options: RequestOptions,
    ) -> BoxFuture<'_, Result<Reply, CoordinatorError>>;

    /// Waits until their owners have the plain writes that this node has answered so far; `None` if there is nothing to wait for.
    fn await_writes(&self) -> Option<BoxFuture<'static, ()>> {
        None
    }

    /// Runs commands side by side; answers come as they are known.
    fn execute_each(&self, commands: Vec<Waiting>) -> BoxStream<'_, Answered>;
}
