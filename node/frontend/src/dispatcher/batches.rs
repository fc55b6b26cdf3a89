//! Runs the plain reads and writes of a frontend in [`Batch`]es, and counts them.

use super::{Answered, Dispatcher, Waiting, logging::job_name, throttle};
use crate::{Backend as _, Command, Reply, error_map::failure_label};
use futures::{FutureExt as _, Stream, StreamExt as _, stream::FuturesUnordered};
use shoal_node_base::{limits, metrics::Operation};
use shoal_node_coordinator::{
    Batch, CoordinatorError, Expire, Job, Kind, RequestOptions, SetReply, TraceEvent, is_dump,
};
use shoal_proto::types::{Consistency, Key};

impl Command {
    /// Whether it is a plain read or write of one key, which runs in a batch.
    #[inline]
    pub(crate) fn is_job(&self) -> bool {
        match self {
            Self::Query(program) => Job::can_query(program),
            Self::Get(_) | Self::Set(..) | Self::Delete(_) => true,
            Self::Expire(..) | Self::ExpireIf(..) | Self::GetAndExpire(..) => true,
            _ => false,
        }
    }

    /// Whether it is `SHOAL.DUMP`, by which backups read.
    #[inline]
    pub(crate) fn is_dump(&self) -> bool {
        matches!(self, Self::Query(program) if is_dump(program))
    }
}

impl Dispatcher {
    /// The key and the job of a plain read or write. It hands back any other command.
    #[inline]
    pub(crate) fn job_of(&self, command: Command) -> Result<(Key, Job), Command> {
        let expire = |expiry, condition, reads| Job::Expire(Expire { expiry, condition, reads });
        Ok(match command {
            Command::Get(key) => (key, Job::Get(self.elements)),
            Command::Set(key, value, expiry) => (key, Job::Set(value, expiry)),
            Command::Delete(key) => (key, Job::Delete),
            Command::Expire(key, expiry) => (key, expire(expiry, None, false)),
            Command::ExpireIf(key, expiry, condition) => (key, expire(expiry, Some(condition), false)),
            Command::GetAndExpire(key, expiry) => (key, expire(expiry, None, true)),
            Command::Query(program) => return Job::of_query(program).map_err(Command::Query),
            command => return Err(command),
        })
    }

    /// Runs one job, and counts it.
    pub(super) async fn execute_job(
        &self,
        key: Key,
        job: Job,
        options: &RequestOptions,
    ) -> Result<Reply, CoordinatorError> {
        self.take_reply(&mut self.coordinator.run(key, job, options).await, 0)
    }

    /// Runs a plain read or write, and returns its steps too.
    pub(crate) async fn trace(
        &self,
        command: Command,
        options: &RequestOptions,
    ) -> (Result<Reply, CoordinatorError>, Vec<TraceEvent>) {
        if let Some(caller) = self.monitored_caller() {
            self.show_to_monitors(caller, &command, self.now());
        }
        let Ok((key, job)) = self.job_of(command) else {
            return (
                Err(CoordinatorError::Invalid("only plain reads and writes have a trace".into())),
                Vec::new(),
            );
        };
        let mut batch = self.coordinator.run_traced(key, job, options).await;
        (self.take_reply(&mut batch, 0), batch.into_trace().await)
    }

    /// Runs commands that were handed back side by side: plain reads and writes in batches. Answers come as they are known.
    pub fn execute_each(&self, commands: Vec<Waiting>) -> impl Stream<Item = Answered> + Send + use<> {
        self.execute_in_batches(commands, Self::weight)
    }

    /// Each batch waits for room for the `weight` of its commands.
    pub(super) fn execute_in_batches(
        &self,
        commands: Vec<Waiting>,
        weight: fn(&Self, &Command, &RequestOptions) -> usize,
    ) -> impl Stream<Item = Answered> + Send + use<> {
        let dispatcher = self.clone();
        async_stream::stream! {
            let (dispatcher, coordinator) = (&dispatcher, &dispatcher.coordinator);
            let mut commands = commands.into_iter();
            while commands.len() > 0 {
                let expected = commands.len().min(limits::BATCH_IN_FLIGHT);
                let next = &commands.as_slice()[..expected];
                let weight = next.iter().map(|(_, command, options)| weight(dispatcher, command, options)).sum();
                let patience = next.iter().filter_map(|(_, _, options)| options.timeout).min();
                let need = || next.iter().map(|(_, command, options)| dispatcher.need(command, options)).max().unwrap_or_default();
                let Some((mut permit, waited)) = dispatcher.admit((weight, need), patience).await else {
                    for (place, command, options) in commands {
                        yield (place, dispatcher.refuse(&command, &options));
                    }
                    break;
                };
                let mut batch = coordinator.batch(coordinator.known_micros(), expected);
                let (mut places, mut others) = (Vec::with_capacity(expected), FuturesUnordered::new());
                for (place, command, options) in commands.by_ref().take(expected) {
                    let options = throttle::after(waited, options);
                    match dispatcher.job_of(command) {
                        Ok((key, job)) => {
                            batch.add(key, job, &options);
                            places.push(place);
                        }
                        Err(command) => {
                            others.push(async move { (place, dispatcher.execute_admitted(command, &options).await) }.boxed());
                        }
                    }
                    // A read at a quorum holds this node's copy while it waits.
                    if batch.bytes() > limits::RESP_OUTPUT_BYTES {
                        break;
                    }
                }
                loop {
                    let answered = tokio::select! {
                        biased;
                        Some(number) = batch.next_ended() => (places[number], dispatcher.take_reply(&mut batch, number)),
                        Some(answered) = others.next() => answered,
                        else => break,
                    };
                    yield answered;
                }
                if expected > 1 {
                    permit.spread();
                }
                permit.finish(expected);
            }
        }
    }

    /// Takes the reply to a request that has ended, and counts it.
    pub(crate) fn take_reply(&self, batch: &mut Batch<'_>, number: usize) -> Result<Reply, CoordinatorError> {
        let kind = batch.kind(number);
        self.note_ending(batch, number);
        self.requests.waited(kind.operation(), batch.level(number), batch.elapsed());
        if let Some(caller) = &self.caller {
            self.log_job(batch, number, job_name(batch, number), || caller.clone());
        }
        let answer = match kind {
            Kind::Get | Kind::GetAndExpire => batch.got(number).map(Reply::Value),
            Kind::Edit => batch.queried(number).map(|reply| Reply::Performed(reply.output)),
            Kind::Query => batch.queried(number).map(Reply::Queried),
            Kind::Set => batch.existed(number).map(|it| Reply::Stored(SetReply { outcome: it.outcome })),
            Kind::Delete => batch.existed(number).map(Reply::Deleted),
            Kind::Exists | Kind::Expire => batch.existed(number).map(Reply::Touched),
        };
        self.weigh_reply(&answer, || Some(batch.key(number)));
        self.hand_out(answer)
    }

    /// Counts all requests of a batch, which have ended.
    pub(crate) fn count_batch(&self, batch: &Batch<'_>) {
        const OPERATIONS: [Operation; 5] =
            [Operation::Get, Operation::Set, Operation::Delete, Operation::Expire, Operation::Atomic];
        let mut counts = [[0; Consistency::LEVELS.len()]; OPERATIONS.len()];
        for number in 0..batch.len() {
            self.note_ending(batch, number);
            counts[batch.kind(number).operation() as usize][batch.level(number) as usize] += 1;
        }
        for operation in OPERATIONS {
            self.requests.waited_by_level(operation, counts[operation as usize], batch.elapsed());
        }
    }

    #[inline]
    fn note_ending(&self, batch: &Batch<'_>, number: usize) {
        match (batch.kind(number), batch.error(number)) {
            (kind, Some(error)) => {
                self.requests.failed_at(kind.operation(), batch.level(number), failure_label(error))
            }
            (Kind::Edit | Kind::Set | Kind::Delete | Kind::Expire, None) => {}
            (kind, None) => self.requests.read(kind.operation(), batch.has_found(number)),
        }
    }
}
