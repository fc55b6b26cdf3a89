//! Runs a blocking command: it tries, waits to be woken, and tries again. Each attempt is an atomic operation.

mod check;
mod streams;
pub(super) mod waiters;

use super::{
    RespFrontend,
    connection::until,
    plan::{ReplyContext, Terms, answer::Answer},
};
use crate::{Command, Reply};
use bytes::Bytes;
use shoal_commands::blocking;
use shoal_node_base::{
    cores::permits::{Permit, Validity},
    limits,
};
use shoal_node_coordinator::CoordinatorError;
use shoal_proto::types::{Database, Keyspace, Output, Program};
use std::{ops::Range, sync::Arc, time::Duration};
use tokio::time::{Instant, timeout};
use waiters::{Demand, Found, Unblocked, Waiter};

type Performed = Result<Reply, CoordinatorError>;

/// A blocking command.
#[derive(Debug)]
pub(super) struct Blocking {
    /// The names of the keys that it takes from.
    pub(super) sources: Vec<Bytes>,
    /// One program for each of them, unless they are streams of one slot.
    pub(super) each: Vec<Arc<Program>>,
    /// One for all, if there are several and they share a slot.
    pub(super) whole: Option<Arc<Program>>,
    /// Where the keys of the programs lie.
    pub(super) keyspace: Keyspace,
    pub(super) demand: Demand,
    pub(super) kind: Kind,
    /// `None` waits for ever.
    pub(super) timeout: Option<Duration>,
    pub(super) terms: Terms,
    /// Each attempt needs it. The connection sets it when the command begins.
    pub(super) permit: Permit,
}

/// What a blocking command does with its keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// Takes from the first that has an element.
    Pop,
    /// The same, for a destination.
    Move,
    /// Reads from all streams that have entries.
    Read,
    /// The same for a consumer group.
    ReadGroup,
}

impl Blocking {
    /// The programs that try all its keys once.
    pub(super) fn attempts(&self) -> &[Arc<Program>] {
        self.whole.as_ref().map_or(&self.each, std::slice::from_ref)
    }

    /// Queues the client at once. The future gives its answer.
    pub(super) fn begin(
        mut self,
        frontend: &RespFrontend,
        client: u64,
    ) -> impl Future<Output = Answer> + Send {
        let mut waiter = frontend.waiters.enter(Some(client), self.demand, std::mem::take(&mut self.sources));
        async move {
            let served = self.serve(frontend, &mut waiter).await;
            let context = || ReplyContext { now: frontend.backend.now(), protocol: self.terms.protocol };
            match served {
                Ok(answer) => answer,
                Err(_) if self.terms.mute => Answer::Nothing,
                Err(Unblocked::Closed | Unblocked::Left) => Answer::Nothing,
                Err(Unblocked::Error) => Answer::Untold("UNBLOCKED client unblocked via CLIENT UNBLOCK"),
                Err(Unblocked::Timeout) => Answer::written(context(), |writer| writer.null_array()),
            }
        }
    }

    /// Never abandons an attempt, which may have taken an element.
    async fn serve(&mut self, frontend: &RespFrontend, waiter: &mut Waiter<'_>) -> Result<Answer, Unblocked> {
        let deadline = self.timeout.and_then(|timeout| Instant::now().checked_add(timeout));
        if self.kind == Kind::Read
            && let Err(result) = self.fix_ids(frontend).await
        {
            return Ok(self.terms.answer(*result, frontend.backend.now()));
        }
        loop {
            let result = match self.kind {
                Kind::Pop | Kind::Move => self.try_keys(frontend, waiter, deadline).await,
                Kind::Read | Kind::ReadGroup => self.try_streams(frontend, waiter).await,
            };
            if let Some(result) = result {
                let answer = self.terms.answer(result, frontend.backend.now());
                return Ok(answer);
            }
            if let Some(why) = waiter.unblocked() {
                return Err(why);
            }
            tokio::select! {
                biased;
                () = until(deadline) => return Err(Unblocked::Timeout),
                // The connection looks first whether its client is still there.
                () = waiter.woken() => tokio::task::yield_now().await,
            }
        }
    }

    /// Tries the keys in order, except those on which other clients are ahead.
    async fn try_keys(
        &self,
        frontend: &RespFrontend,
        waiter: &Waiter<'_>,
        deadline: Option<Instant>,
    ) -> Option<Performed> {
        let must_stop = || self.must_stop(frontend, waiter);
        if let Some(whole) = self.whole.as_ref()
            && !must_stop().await
            && waiter.is_first()
        {
            match self.attempt(frontend, waiter, whole, 0..self.each.len()).await {
                // That key hides those behind it.
                Err(Found::WrongType) => {}
                result => return result.ok(),
            }
        }
        // A short timeout must not end while the key has elements for all.
        let deadline = deadline.map(|deadline| deadline.max(Instant::now() + limits::ORDER_PATIENCE));
        for (place, program) in self.each.iter().enumerate() {
            // Each slot takes a round, so a wake-up costs only those of the keys that have changed.
            if self.whole.is_none() && self.each.len() > 1 && waiter.has_tried(place) {
                continue;
            }
            let may_try = tokio::select! {
                biased;
                may_try = waiter.may_try(place) => may_try,
                () = until(deadline) => return None,
            };
            if may_try
                && !must_stop().await
                && let Ok(result) = self.attempt(frontend, waiter, program, place..place + 1).await
            {
                return Some(result);
            }
        }
        None
    }

    /// Whether a client may try no more for now. After a pause, the next check wakes it.
    async fn must_stop(&self, frontend: &RespFrontend, waiter: &Waiter<'_>) -> bool {
        if !self.permit.admits().await {
            return true;
        }
        let is_paused = waiter.has_waited() && frontend.pause.holds(self.kind != Kind::Read);
        if is_paused {
            waiter.forget_checksums();
        }
        is_paused || (waiter.has_waited() && waiter.unblocked().is_some())
    }

    /// Runs `program`, which takes from the sources at `places`. As in Redis, a key that gets another type meanwhile ends no wait
    /// of a pop or of `XREAD`.
    async fn attempt(
        &self,
        frontend: &RespFrontend,
        waiter: &Waiter<'_>,
        program: &Arc<Program>,
        places: Range<usize>,
    ) -> Result<Performed, Found> {
        let fail = waiter.begin_attempt(places);
        let result = self.perform(frontend, program, Some(waiter)).await;
        let found = match &result {
            Ok(Reply::Performed(Output::Nil | Output::NilArray)) => Found::Nothing,
            Ok(Reply::Performed(Output::Error(text)))
                if waiter.has_waited()
                    && matches!(self.kind, Kind::Pop | Kind::Read)
                    && text.starts_with("WRONGTYPE") =>
            {
                Found::WrongType
            }
            _ => return Ok(result),
        };
        fail(found);
        Err(found)
    }

    /// Another owner may keep the attempt of a `waiter`, to undo it if this node dies. This node undoes it if the client has left.
    async fn perform(
        &self,
        frontend: &RespFrontend,
        program: &Arc<Program>,
        waiter: Option<&Waiter<'_>>,
    ) -> Performed {
        let (backend, redelivery) = (&frontend.backend, frontend.coordination().redelivery());
        let program = self.relocated(program, backend.databases().keyspace(self.demand.0))?;
        let perform = |number| backend.execute(Command::Perform(program.clone(), number), self.terms.options);
        let (Some(redelivery), Some(waiter), Some(client)) =
            (redelivery, waiter, waiter.and_then(Waiter::client))
        else {
            return perform(None).await;
        };
        let number = redelivery.insure_pop(client, &program).await;
        let result = perform(number).await;
        if let Ok(Reply::Performed(output @ Output::Array(_))) = &result
            && blocking::pops_lists(&program)
            && self.is_abandoned(waiter).await
        {
            if let Some(number) = number {
                redelivery.undo_pop(program.clone(), number);
            } else if Box::pin(redelivery.return_elements(&program, output)).await.is_none() {
                return result;
            }
            return Ok(Reply::Performed(Output::NilArray));
        }
        let Some(number) = number else { return result };
        if matches!(result, Ok(Reply::Performed(Output::Array(_)))) && waiter.has_left().await {
            redelivery.undo_pop(program.clone(), number);
            return Err(CoordinatorError::Invalid("the client has closed its connection".into()));
        }
        if result.as_ref().is_err_and(CoordinatorError::is_in_doubt) {
            redelivery.undo_pop(program.clone(), number);
        }
        result
    }

    /// Whether the client may have given up during the attempt. After a cut, its socket would not show that yet.
    async fn is_abandoned(&self, waiter: &Waiter<'_>) -> bool {
        self.permit.validity() != Validity::Valid && (!self.permit.admits().await || waiter.has_left().await)
    }

    /// `program` on the keys of `keyspace`, which `SWAPDB` may have given to the client's database meanwhile.
    fn relocated(
        &self,
        program: &Arc<Program>,
        keyspace: Keyspace,
    ) -> Result<Arc<Program>, CoordinatorError> {
        let mut program = program.clone();
        if keyspace != self.keyspace {
            for named in &mut Arc::make_mut(&mut program).keys {
                named.key =
                    keyspace.key(&named.name).map_err(|it| CoordinatorError::Invalid(it.to_string()))?;
            }
        }
        Ok(program)
    }
}

/// Waits until the clients have tried that are blocked on what `program` would pop; `None` if there are none.
pub(super) fn yield_to<'a>(
    frontend: &'a RespFrontend,
    database: Database,
    program: &Program,
) -> Option<impl Future<Output = ()> + Send + use<'a>> {
    let (form, wanted) = (frontend.counters.blocked() > 0).then(|| blocking::of_any_pop(program))??;
    let (waiters, demand) = (&frontend.waiters, (database, wanted));
    let names =
        form.sources(program).map(|named| &named.name).filter(|name| waiters.has_blocked(name, demand));
    let names: Vec<Bytes> = names.cloned().collect();
    (!names.is_empty()).then_some(async move {
        let (places, waiter) = (0..names.len(), waiters.enter(None, demand, names));
        let tried = async {
            for place in places {
                waiter.may_try(place).await;
            }
        };
        // A blocked client whose leader is silent must not hold the pop back for long.
        let _ = timeout(limits::ORDER_PATIENCE, tried).await;
    })
}
