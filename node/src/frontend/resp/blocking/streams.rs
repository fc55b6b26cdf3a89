//! The attempts of `XREAD` and `XREADGROUP`. Unlike a pop, they answer with all keys that have something.

use super::{Blocking, Kind, Performed};
use crate::{
    frontend::{
        Reply,
        resp::{RespFrontend, blocking::waiters::Waiter},
    },
    limits,
};
use shoal_commands::stream::read::Read;
use shoal_proto::types::Output;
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
        for (number, program) in self.attempts().iter().enumerate() {
            let places = if self.whole.is_some() { 0..waiter.keys() } else { number..number + 1 };
            // Consumers that were blocked get the first entries. A newcomer tries in any case, since that creates its consumer.
            let mut may_try = !waiter.has_waited();
            for place in places.clone() {
                may_try |= timeout(limits::ORDER_PATIENCE, waiter.may_try(place)).await.unwrap_or(true);
            }
            if !may_try || self.must_stop(frontend, waiter) {
                continue;
            }
            match self.attempt(frontend, waiter, program, places).await {
                Ok(Ok(Reply::Performed(Output::Array(streams)))) => found.extend(streams),
                Ok(error) if found.is_empty() || self.kind == Kind::Read => return Some(error),
                // A group has delivered the entries of earlier streams, and an error would hide them.
                _ => {}
            }
        }
        (!found.is_empty()).then_some(Ok(Reply::Performed(Output::Array(found))))
    }
}
