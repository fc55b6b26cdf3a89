//! A backend as another program would write it: it implements only the required methods, and passes them on to a node.

use super::{backend_of, frontend_over, idle_backend, live};
use crate::{Answered, Backend, Command, Dispatcher, Reply, Waiting, resp::RespFrontend};
use futures::{future::BoxFuture, stream::BoxStream};
use shoal_node_base::metrics::Tally;
use shoal_node_coordinator::{
    BatchedReads, CoordinatorError, RequestOptions, ValueReader, testing::TestNode,
};
use shoal_proto::types::{Consistency, Key, UnixMillis};
use std::{sync::Arc, time::Duration};

/// A frontend that reaches `node` through a foreign backend.
pub(in crate::resp) fn frontend(node: &TestNode) -> Arc<RespFrontend> {
    Arc::new(frontend_over(Arc::new(Relay(backend_of(node))), Arc::default(), node.live()))
}

/// A frontend that prepares commands for a foreign backend and runs none.
pub(in crate::resp) fn idle_frontend() -> RespFrontend {
    frontend_over(Arc::new(Relay(idle_backend())), Arc::default(), Arc::new(live()))
}

struct Relay(Dispatcher);

impl Backend for Relay {
    fn now(&self) -> UnixMillis {
        self.0.now()
    }

    fn hears_of(&self, key: &Key) -> Option<u64> {
        self.0.hears_of(key)
    }

    fn tally(&self) -> Tally {
        self.0.tally()
    }

    fn prefetch(&self, keys: &mut dyn Iterator<Item = &[u8]>) {
        self.0.prefetch(keys);
    }

    fn show(
        &self,
        _: &[u8],
        _: Option<Consistency>,
        _: UnixMillis,
        _: &mut Tally,
        _: ValueReader<'_>,
    ) -> bool {
        false
    }

    fn take(
        &self,
        _: &mut BatchedReads,
        _: &[u8],
        _: Option<Consistency>,
        _: &mut Tally,
        _: ValueReader<'_>,
    ) -> bool {
        false
    }

    fn confirm<'a>(
        &'a self,
        reads: &'a mut BatchedReads,
        options: RequestOptions,
    ) -> BoxFuture<'a, Duration> {
        self.0.confirm(reads, options)
    }

    fn try_execute(
        &self,
        command: Command,
        options: &RequestOptions,
        now: UnixMillis,
        tally: &mut Tally,
    ) -> Result<Result<Reply, CoordinatorError>, Command> {
        self.0.try_execute(command, options, now, tally)
    }

    fn conclude(&self, tally: &mut Tally) {
        self.0.conclude(tally);
    }

    fn execute(
        &self,
        command: Command,
        options: RequestOptions,
    ) -> BoxFuture<'_, Result<Reply, CoordinatorError>> {
        Backend::execute(&self.0, command, options)
    }

    fn execute_each(&self, commands: Vec<Waiting>) -> BoxStream<'_, Answered> {
        Backend::execute_each(&self.0, commands)
    }
}
