//! The attempts of `XREAD` and `XREADGROUP`. Unlike a pop, they answer with all keys that have something.

use super::{Blocking, Kind, Performed};
use crate::{
    Command, Reply,
    resp::{RespFrontend, blocking::waiters::Waiter},
};
use futures::future::join_all;
use shoal_commands::stream::read::Read;
use shoal_node_base::limits;
use shoal_proto::types::{Output, Program};
use std::sync::Arc;
use tokio::time::timeout;

impl Blocking {
    /// Replaces each `$` by the last id of its stream, so that later attempts find what was added since.
    ///
    /// # Errors
    /// What the client is to be answered instead.
    pub(super) async fn fix_ids(&mut self, frontend: &RespFrontend) -> Result<(), Box<Performed>> {
        for number in 0..self.attempts().len() {
            let mut program = (*self.attempts()[number]).clone();
            let open = Read::parse(&program.arguments).map(|read| read.open_ids(&program.keys));
            for (place, question) in open.unwrap_or_default() {
                match self.perform(frontend, &Arc::new(question), None).await {
                    Ok(Reply::Performed(Output::Bulk(id))) => program.arguments[place] = id,
                    other => return Err(Box::new(other)),
                }
            }
            *self.whole.as_mut().unwrap_or_else(|| &mut self.each[number]) = Arc::new(program);
        }
        Ok(())
    }

    /// Tries each stream, or all at once if they share a slot.
    pub(super) async fn try_streams(
        &self,
        frontend: &RespFrontend,
        waiter: &Waiter<'_>,
    ) -> Option<Performed> {
        let mut found = Vec::new();
        for number in self.order(frontend, waiter).await {
            let program = &self.attempts()[number];
            let places = if self.whole.is_some() { 0..waiter.keys() } else { number..number + 1 };
            // Consumers that were blocked get the first entries. A newcomer tries in any case, since that creates its consumer.
            let mut may_try = !waiter.has_waited();
            for place in places.clone() {
                may_try |= timeout(limits::ORDER_PATIENCE, waiter.may_try(place)).await.unwrap_or(true);
            }
            if !may_try || self.must_stop(frontend, waiter).await {
                continue;
            }
            match self.attempt(frontend, waiter, program, places).await {
                Ok(Ok(Reply::Performed(Output::Array(streams)))) => found.push((number, streams)),
                Ok(error) if found.is_empty() || self.kind == Kind::Read => return Some(error),
                // A group has delivered the entries of earlier streams, and an error would hide them.
                _ => {}
            }
        }
        found.sort_by_key(|(number, _)| *number);
        let found = Vec::from_iter(found.into_iter().flat_map(|(_, streams)| streams));
        (!found.is_empty()).then_some(Ok(Reply::Performed(Output::Array(found))))
    }

    /// The order of the attempts. Streams that seem to lack the group come first, so that the read fails before it has delivered anything.
    async fn order(&self, frontend: &RespFrontend, waiter: &Waiter<'_>) -> Vec<usize> {
        let mut order = Vec::from_iter(0..self.attempts().len());
        if self.kind == Kind::ReadGroup && order.len() > 1 && !waiter.has_waited() {
            let checks = Vec::from_iter(self.each.iter().map(|program| self.has_group(frontend, program)));
            let has_group = join_all(checks).await;
            order.sort_by_key(|number| has_group[*number]);
        }
        order
    }

    async fn has_group(&self, RespFrontend { backend, .. }: &RespFrontend, program: &Program) -> bool {
        let check = Read::parse(&program.arguments).ok().and_then(|read| read.group_check(&program.keys));
        let keyspace = backend.databases().keyspace(self.demand.0);
        let Some(Ok(check)) = check.map(|check| self.relocated(&Arc::new(check), keyspace)) else {
            return true;
        };
        let checked = backend.execute(Command::Query(check), self.terms.options).await;
        !matches!(checked, Ok(Reply::Queried(reply)) if matches!(reply.output, Output::Error(_)))
    }
}
