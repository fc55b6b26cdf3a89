//! Runs the plain reads and writes of a frontend in [`Batch`]es, and counts them.

use super::{Answered, Dispatcher, Waiting};
use crate::{
    coordinator::{Batch, CoordinatorError, Ending, Expiry, Located, RequestOptions},
    frontend::{Command, Reply},
    limits,
    metrics::{Operation, Tally},
};
use futures::{
    FutureExt as _, Stream,
    future::BoxFuture,
    stream::{self, FuturesUnordered, StreamExt as _},
};
use shoal_proto::types::{Consistency, Key, UnixMicros, Value};
use std::time::Duration;

/// The requests of a batch that have not been answered yet.
struct Unanswered {
    dispatcher: Dispatcher,
    batch: Batch,
    /// The place and the options of each request, until it has ended.
    requests: Vec<Option<(usize, RequestOptions)>>,
    /// Those before this one were looked at since the batch last advanced.
    next: usize,
    apart: FuturesUnordered<BoxFuture<'static, Answered>>,
}

impl Dispatcher {
    /// Runs commands that were handed back side by side: reads, and writes of values, in batches. Answers come as they are known.
    pub fn execute_each(&self, commands: Vec<Waiting>) -> impl Stream<Item = Answered> + Send + use<> {
        let dispatcher = self.clone();
        let parts = stream::iter(commands).chunks(limits::BATCH_IN_FLIGHT);
        parts.flat_map(move |part| dispatcher.begin_each(part).into_stream())
    }

    fn begin_each(&self, commands: Vec<Waiting>) -> Box<Unanswered> {
        let (coordinator, now) = (&self.coordinator, self.coordinator.known_micros());
        let mut all = self.unanswered(coordinator.batch(now.unwrap_or_default(), commands.len()), Vec::new());
        for (place, command, options) in commands {
            let is_added = now.is_some()
                && match &command {
                    Command::Get(key) => coordinator.add_get(&mut all.batch, key.as_bytes(), &options),
                    Command::Set(key, value, expiry) => {
                        coordinator.add_set(&mut all.batch, (key, value, *expiry), &options)
                    }
                    _ => false,
                };
            if is_added {
                all.requests.push(Some((place, options)));
            } else {
                let dispatcher = self.clone();
                all.apart.push(async move { (place, dispatcher.execute(command, &options).await) }.boxed());
            }
        }
        all
    }

    fn unanswered(&self, batch: Batch, requests: Vec<Option<(usize, RequestOptions)>>) -> Box<Unanswered> {
        Box::new(Unanswered {
            dispatcher: self.clone(),
            batch,
            requests,
            next: 0,
            apart: FuturesUnordered::new(),
        })
    }

    /// See [`Coordinator::batch`](crate::coordinator::Coordinator::batch).
    pub(in crate::frontend) fn batch(&self, now: UnixMicros, expected: usize) -> Batch {
        self.coordinator.batch(now, expected)
    }

    /// Adds a read. False if it needs [`Dispatcher::execute`]: then nothing has happened.
    #[inline]
    pub(in crate::frontend) fn add_get(
        &self,
        batch: &mut Batch,
        key: (&[u8], Located),
        options: &RequestOptions,
        tally: &mut Tally,
    ) -> bool {
        let is_added = self.coordinator.add_located(batch, key, options);
        if is_added {
            self.begin_read(key.0, options.consistency, tally);
        }
        is_added
    }

    /// The same for the keys of an `MGET`. The batch is of no use if it returns false.
    pub(in crate::frontend) fn add_gets(
        &self,
        batch: &mut Batch,
        keys: &[&[u8]],
        options: &RequestOptions,
        tally: &mut Tally,
    ) -> bool {
        let is_added = self.coordinator.add_gets(batch, keys, options);
        if is_added {
            keys.iter().for_each(|key| self.begin_read(key, options.consistency, tally));
        }
        is_added
    }

    /// The same for a write.
    #[inline]
    pub(in crate::frontend) fn add_set(
        &self,
        batch: &mut Batch,
        set: (&Key, &Value, Expiry),
        options: &RequestOptions,
        tally: &mut Tally,
    ) -> bool {
        let is_added = self.coordinator.add_set(batch, set, options);
        if is_added {
            self.requests.begin(tally, set.0.as_bytes());
        }
        is_added
    }

    /// Waits until the batch has answered all its requests, or until one has failed or gone apart.
    pub(in crate::frontend) async fn await_batch(&self, batch: &mut Batch) {
        while batch.is_waiting() && !batch.has_exceptions() {
            self.coordinator.advance(batch).await;
        }
    }

    /// The error of the first read of `batch` that has failed.
    pub(in crate::frontend) fn first_error(&self, batch: &Batch) -> Option<CoordinatorError> {
        let options = RequestOptions::default();
        let error =
            (0..batch.len()).find_map(|number| self.coordinator.got(batch, number, &options).ok()?.err())?;
        self.count((Operation::Get, batch.level(0)), batch.elapsed(), Err(error)).err()
    }

    /// Counts the requests of a batch that has answered them all.
    pub(in crate::frontend) fn count_batch(&self, batch: &Batch) {
        let (mut reads, mut writes) = ([0; Consistency::LEVELS.len()], [0; Consistency::LEVELS.len()]);
        let mut misses = 0;
        for (ending, level) in batch.endings() {
            let counts = if matches!(ending, Ending::Stored) { &mut writes } else { &mut reads };
            counts[level as usize] += 1;
            misses += u64::from(matches!(ending, Ending::Miss));
        }
        self.requests.missed(misses);
        self.requests.waited_by_level(Operation::Get, reads, batch.elapsed());
        self.requests.waited_by_level(Operation::Set, writes, batch.elapsed());
    }

    /// The replies to all requests of `batch` by their numbers, as they become known. It counts them, and runs those that go apart.
    pub(in crate::frontend) fn replies(
        &self,
        batch: Batch,
        options: RequestOptions,
    ) -> impl Stream<Item = Answered> + Send + use<> {
        let requests = (0..batch.len()).map(|number| Some((number, options))).collect();
        self.unanswered(batch, requests).into_stream()
    }

    /// Counts a request that has ended by itself, in its batch or apart.
    fn count(
        &self,
        (operation, level): (Operation, Consistency),
        waited: Duration,
        result: Result<Reply, CoordinatorError>,
    ) -> Result<Reply, CoordinatorError> {
        self.note(operation, &result);
        self.requests.waited(operation, level, waited);
        result
    }
}

impl Unanswered {
    fn into_stream(self: Box<Self>) -> impl Stream<Item = Answered> + Send + use<> {
        stream::unfold(self, async |mut all| Some((all.next().await?, all)))
    }

    async fn next(&mut self) -> Option<Answered> {
        loop {
            while self.next < self.requests.len() {
                self.next += 1;
                if let Some(answered) = self.take(self.next - 1) {
                    return Some(answered);
                }
            }
            tokio::select! {
                biased;
                Some(answered) = self.apart.next() => return Some(answered),
                () = self.dispatcher.coordinator.advance(&mut self.batch), if self.batch.is_waiting() => self.next = 0,
                else => return None,
            }
        }
    }

    /// The reply to a request that has ended since the last look. One that goes apart begins there.
    fn take(&mut self, number: usize) -> Option<Answered> {
        let Self { dispatcher, batch, requests, apart, .. } = self;
        let (place, options) = requests[number].take_if(|_| !batch.waits_for(number))?;
        let (operation, level) =
            (if batch.is_read(number) { Operation::Get } else { Operation::Set }, batch.level(number));
        let (coordinator, kind, began) = (&dispatcher.coordinator, (operation, level), batch.began());
        let ended = if operation == Operation::Get {
            coordinator.got(batch, number, &options).map(|result| result.map(Reply::Value)).map_err(|left| {
                let (coordinator, key, elements) = (coordinator.clone(), batch.owned_key(number), dispatcher.elements);
                async move { coordinator.get_apart(key, elements, &options.within(left)).await.map(Reply::Value) }
                    .boxed()
            })
        } else {
            coordinator.stored(batch, number, &options).map(|result| result.map(Reply::Stored)).map_err(
                |set| {
                    let coordinator = coordinator.clone();
                    async move { coordinator.finish_set(set).await.map(Reply::Stored) }.boxed()
                },
            )
        };
        match ended {
            Ok(result) => Some((place, dispatcher.count(kind, batch.elapsed(), result))),
            Err(running) => {
                let dispatcher = dispatcher.clone();
                apart.push(
                    running
                        .map(move |result| (place, dispatcher.count(kind, began.elapsed(), result)))
                        .boxed(),
                );
                None
            }
        }
    }
}
