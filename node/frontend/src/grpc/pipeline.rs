//! One bidirectional stream of operations.
//!
//! Operations run concurrently and are answered as they finish, so operations on the same key keep no order: a client
//! that needs one waits for an answer before it sends the next operation.

use futures::{
    FutureExt, Stream, StreamExt,
    stream::{SelectAll, select_all},
};
use shoal_node_base::limits::{
    PIPELINE_BATCH_BYTES, PIPELINE_BATCH_OPS, PIPELINE_IN_FLIGHT, PIPELINE_LEAST_LEFT, PIPELINE_UNSENT_BYTES,
};
use shoal_peer::rare;
use shoal_proto::wire::kv::v1::operation_result::Result as Answer;
use shoal_proto::wire::kv::v1::{
    CopyNotices, Operation, OperationResult, PipelineRequest, PipelineResponse, operation::Op,
};
use shoal_proto::{results::EncodedResults, types::UnixMillis};
use std::{collections::VecDeque, pin::pin};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tonic::Status;

/// An operation that was begun.
pub(super) enum Begun<W> {
    /// Answered at once.
    Done(OperationResult),
    /// Others have to be asked.
    Waiting(W),
}

/// Who does the operations of a stream.
pub(super) trait Worker {
    /// An operation that others have to be asked for.
    type Waiting;
    /// What they come to.
    type Results: Stream<Item = OperationResult> + Unpin;

    /// The cluster's time; 0 while that is not known.
    fn clock(&self) -> UnixMillis;

    /// These operations will be begun next.
    fn expect(&self, operations: &[Operation]);

    /// Adds what an operation comes to, if it is a plain read and this node can answer it alone. Nothing has happened otherwise.
    fn show(&mut self, operation: &Operation, results: &mut EncodedResults) -> bool;

    /// Begins an operation.
    fn begin(&mut self, operation: Operation) -> Begun<Self::Waiting>;

    /// All that has come by now was begun.
    fn rest(&mut self);

    /// Does what others have to be asked for, as much of it together as can be.
    fn ask(&self, operations: Vec<Self::Waiting>) -> Self::Results;

    /// Counts so many bytes of unsent values. Returns whether there is room for more.
    fn hold(&mut self, _bytes: usize) -> bool {
        true
    }

    /// What the next message tells the client about its copies.
    fn take_notices(&mut self) -> Option<CopyNotices> {
        None
    }

    /// Waits until a message is due even without results.
    fn notices_due(&mut self) -> impl Future<Output = ()> + Send {
        std::future::pending()
    }
}

/// Where the messages for the client go. One is on its way at a time: what is done meanwhile travels together in the next.
pub(super) trait Outlet {
    /// Waits until it takes another message; false if the client is gone. Nothing is lost when the wait is dropped.
    fn room(&mut self) -> impl Future<Output = bool> + Send;

    /// Takes a message, after there was room.
    fn put(&mut self, message: Result<PipelineResponse, Status>);

    /// Whether it holds a message that leaves only during a wait for room.
    fn is_sending(&self) -> bool {
        false
    }
}

impl Outlet for mpsc::Sender<Result<PipelineResponse, Status>> {
    async fn room(&mut self) -> bool {
        self.reserve().await.is_ok()
    }

    fn put(&mut self, message: Result<PipelineResponse, Status>) {
        // Fails only when the client is gone, which the next wait tells.
        drop(self.try_send(message));
    }
}

/// Has `worker` do the operations of `requests` and sends everything that is done in one message, until the client ends the
/// stream or hangs up, or `closing` is cancelled. What has begun is finished either way.
pub(super) async fn run<W: Worker>(
    mut requests: impl Stream<Item = Result<PipelineRequest, Status>> + Unpin,
    mut replies: impl Outlet,
    closing: CancellationToken,
    mut worker: W,
) {
    let (mut waiting, mut sent) = (Vec::new().into_iter(), UnixMillis::default());
    let mut running = Running { results: select_all([]), count: 0 };
    let mut unsent = Unsent::default();
    let mut reading = true;
    let mut broken = None;
    let mut notices_due = false;
    let closed = pin!(closing.cancelled());
    let mut closed = rare(closed);
    loop {
        if waiting.len() > 0 {
            let waited_ms = waited_ms(sent, worker.clock());
            let mut begun = Vec::new();
            while running.count + begun.len() + unsent.len() < PIPELINE_IN_FLIGHT
                && unsent.bytes < PIPELINE_UNSENT_BYTES
                && (unsent.bytes < PIPELINE_BATCH_BYTES || worker.hold(unsent.bytes))
                && let Some(mut operation) = waiting.next()
            {
                if !is_in_time(&mut operation, waited_ms) {
                    continue;
                }
                if unsent.fits_message() && worker.show(&operation, &mut unsent.encoded) {
                    continue;
                }
                match worker.begin(operation) {
                    Begun::Done(result) => unsent.push(result),
                    Begun::Waiting(operation) => begun.push(operation),
                }
            }
            worker.rest();
            if !begun.is_empty() {
                running.count += begun.len();
                running.results.push(worker.ask(begun));
            }
        }
        while running.count > 0
            && let Some(Some(result)) = running.next().now_or_never()
        {
            unsent.push(result);
        }
        worker.hold(unsent.bytes);
        let has_room = waiting.len() == 0 && running.count + unsent.len() < PIPELINE_IN_FLIGHT;
        let has_message = unsent.len() > 0 || notices_due;
        tokio::select! {
            biased;
            is_open = replies.room(), if has_message || replies.is_sending() => {
                if !is_open {
                    break;
                }
                if has_message {
                    replies.put(Ok(unsent.take_message(worker.clock()).with_copies(worker.take_notices())));
                    notices_due = false;
                }
            }
            Some(result) = running.next() => unsent.push(result),
            () = &mut closed, if reading => reading = false,
            message = requests.next(), if reading && has_room => match message {
                Some(Ok(message)) => {
                    worker.expect(&message.operations);
                    (waiting, sent) = (message.operations.into_iter(), UnixMillis(message.sent_ms));
                }
                Some(Err(status)) => (reading, broken) = (false, Some(status)),
                None => reading = false,
            },
            () = worker.notices_due(), if reading && !notices_due => notices_due = true,
            else => break,
        }
    }
    while running.next().await.is_some() {}
    if let Some(status) = broken
        && replies.room().await
    {
        replies.put(Err(status));
    }
}

/// Operations that others are asked for.
struct Running<S: Stream> {
    results: SelectAll<S>,
    count: usize,
}

impl<S: Stream<Item = OperationResult> + Unpin> Running<S> {
    /// The next that is done; `None` if there is none left.
    async fn next(&mut self) -> Option<OperationResult> {
        let result = self.results.next().await?;
        self.count -= 1;
        Some(result)
    }
}

/// How long a message has waited since it was sent, if that is known.
fn waited_ms(sent: UnixMillis, now: UnixMillis) -> u32 {
    if sent.0 == 0 { 0 } else { u32::try_from(now.0.saturating_sub(sent.0)).unwrap_or(u32::MAX) }
}

/// Takes off an operation's deadline what it has waited. False if too little is left: nobody would wait for the answer any
/// more, and to give one would make those late that come after it.
fn is_in_time(operation: &mut Operation, waited_ms: u32) -> bool {
    let deadline_ms = match &mut operation.op {
        Some(Op::Get(get)) => &mut get.deadline_ms,
        Some(Op::Set(set)) => &mut set.deadline_ms,
        Some(Op::Delete(delete)) => &mut delete.deadline_ms,
        Some(Op::Expire(expire)) => &mut expire.deadline_ms,
        None => return true,
    };
    if *deadline_ms == 0 {
        return true;
    }
    let least = deadline_ms.div_ceil(PIPELINE_LEAST_LEFT);
    *deadline_ms = deadline_ms.saturating_sub(waited_ms);
    *deadline_ms >= least
}

/// Results that are done, in the order they were.
#[derive(Default)]
struct Unsent {
    results: VecDeque<OperationResult>,
    /// Of their values.
    bytes: usize,
    /// Those that go with the next message.
    encoded: EncodedResults,
}

impl Unsent {
    fn push(&mut self, result: OperationResult) {
        self.bytes += value_bytes(&result);
        self.results.push_back(result);
    }

    fn len(&self) -> usize {
        self.results.len() + self.encoded.len()
    }

    /// Whether the next message takes one more that is encoded.
    fn fits_message(&self) -> bool {
        self.encoded.len() < PIPELINE_BATCH_OPS && self.encoded.bytes() < PIPELINE_BATCH_BYTES
    }

    /// What is encoded, and as many of the oldest results as the message takes.
    fn take_message(&mut self, clock: UnixMillis) -> PipelineResponse {
        let encoded = std::mem::take(&mut self.encoded);
        let (mut results, mut bytes) = (Vec::with_capacity(self.results.len().min(PIPELINE_BATCH_OPS)), 0);
        while results.len() + encoded.len() < PIPELINE_BATCH_OPS
            && bytes + encoded.bytes() < PIPELINE_BATCH_BYTES
            && let Some(result) = self.results.pop_front()
        {
            bytes += value_bytes(&result);
            results.push(result);
        }
        self.bytes -= bytes;
        PipelineResponse { results, encoded, clock_ms: clock.0 }
    }
}

fn value_bytes(result: &OperationResult) -> usize {
    match &result.result {
        Some(Answer::Get(get)) => get.value.as_ref().map_or(0, bytes::Bytes::len),
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::{
        future::{BoxFuture, Ready, pending},
        stream::FuturesUnordered,
    };
    use shoal_proto::wire::kv::v1::{GetRequest, GetResponse, Outcome, SetResponse};
    use std::sync::{Arc, Mutex};
    use tokio::sync::oneshot;
    use tokio_stream::wrappers::ReceiverStream;

    /// Operations from this number on are reads that can be answered at once.
    const SHOWN: u64 = 1 << 32;

    type Replies = mpsc::Receiver<Result<PipelineResponse, Status>>;

    fn stored(id: u64) -> OperationResult {
        OperationResult { id, result: Some(Answer::Set(SetResponse::default())) }
    }

    fn message(ids: impl IntoIterator<Item = u64>) -> Result<PipelineRequest, Status> {
        let operations = ids.into_iter().map(|id| Operation { id, op: None }).collect();
        Ok(PipelineRequest { operations, sent_ms: 0 })
    }

    async fn next_ids(replies: &mut Replies) -> Option<Vec<u64>> {
        let message = replies.recv().await?.unwrap();
        Some(message.into_results().iter().map(|result| result.id).collect())
    }

    fn clock() -> UnixMillis {
        UnixMillis(7)
    }

    /// Begins operations by a closure, and asks others for them side by side.
    struct By<C, B> {
        clock: C,
        begin: B,
    }

    impl<C, B, F> Worker for By<C, B>
    where
        C: Fn() -> UnixMillis,
        B: FnMut(Operation) -> Begun<F>,
        F: Future<Output = OperationResult>,
    {
        type Waiting = F;
        type Results = FuturesUnordered<F>;

        fn clock(&self) -> UnixMillis {
            (self.clock)()
        }

        fn expect(&self, _: &[Operation]) {}

        fn show(&mut self, operation: &Operation, results: &mut EncodedResults) -> bool {
            let is_shown = operation.id >= SHOWN;
            if is_shown {
                results.push_value(
                    operation.id,
                    5,
                    std::iter::once(b"value".as_slice()),
                    &Outcome::default(),
                );
            }
            is_shown
        }

        fn begin(&mut self, operation: Operation) -> Begun<F> {
            (self.begin)(operation)
        }

        fn rest(&mut self) {}

        fn ask(&self, operations: Vec<F>) -> FuturesUnordered<F> {
            operations.into_iter().collect()
        }
    }

    fn at_once(operation: Operation) -> Begun<Ready<OperationResult>> {
        Begun::Done(stored(operation.id))
    }

    #[tokio::test]
    async fn what_is_done_at_once_is_answered_in_one_message() {
        let (tx, mut replies) = mpsc::channel(1);
        let requests = futures::stream::iter([message([1, 2, 3])]);
        run(requests, tx, CancellationToken::new(), By { clock, begin: at_once }).await;
        assert_eq!(next_ids(&mut replies).await, Some(vec![1, 2, 3]));
        assert_eq!(next_ids(&mut replies).await, None);
    }

    #[tokio::test]
    async fn what_is_encoded_at_once_shares_messages_with_the_rest() {
        let (tx, mut replies) = mpsc::channel(4);
        let shown = SHOWN..SHOWN + PIPELINE_BATCH_OPS as u64 + 1;
        let requests = futures::stream::iter([message([1, SHOWN, 2]), message(shown.clone())]);
        run(requests, tx, CancellationToken::new(), By { clock, begin: at_once }).await;
        assert_eq!(next_ids(&mut replies).await, Some(vec![1, 2, SHOWN]));
        // The last one did not fit: it went the other way, and comes with the next message.
        let (last, most) = (shown.end - 1, shown.start..shown.end - 1);
        assert_eq!(next_ids(&mut replies).await, Some(most.collect()));
        assert_eq!(next_ids(&mut replies).await, Some(vec![last]));
        assert_eq!(next_ids(&mut replies).await, None);
    }

    #[tokio::test]
    async fn what_has_waited_past_its_deadline_is_dropped() {
        let (tx, mut replies) = mpsc::channel(1);
        let begun = Mutex::new(Vec::new());
        let get = |id, deadline_ms| Operation {
            id,
            op: Some(Op::Get(GetRequest { deadline_ms, ..GetRequest::default() })),
        };
        let operations = vec![get(1, 53), get(2, 54), get(3, 0)];
        // The clock reads 47.
        let message = PipelineRequest { operations: operations.clone(), sent_ms: 7 };
        let unknown = PipelineRequest { operations, sent_ms: 0 };
        let clock = || UnixMillis(47);
        let begin = |operation: Operation| {
            let Some(Op::Get(get)) = operation.op else { unreachable!("only reads were sent") };
            begun.lock().unwrap().push((operation.id, get.deadline_ms));
            Begun::<Ready<_>>::Done(stored(operation.id))
        };
        let requests = futures::stream::iter([Ok(message), Ok(unknown)]);
        let running = run(requests, tx, CancellationToken::new(), By { clock, begin });
        let ids = async { (next_ids(&mut replies).await, next_ids(&mut replies).await) };
        let ((), ids) = tokio::join!(running, ids);
        assert_eq!(ids, (Some(vec![2, 3]), Some(vec![1, 2, 3])));
        assert_eq!(*begun.lock().unwrap(), [(2, 14), (3, 0), (1, 53), (2, 54), (3, 0)]);
    }

    #[tokio::test]
    async fn a_slow_operation_does_not_hold_up_the_others() {
        let (tx, mut replies) = mpsc::channel(1);
        let (release, released) = oneshot::channel::<()>();
        let released = Mutex::new(Some(released));
        let begin = move |operation: Operation| match released.lock().unwrap().take() {
            Some(released) => Begun::Waiting(Box::pin(async move {
                released.await.unwrap();
                stored(operation.id)
            }) as BoxFuture<'static, _>),
            None => Begun::Done(stored(operation.id)),
        };
        let requests = futures::stream::iter([message([1]), message([2])]);
        let task = tokio::spawn(run(requests, tx, CancellationToken::new(), By { clock, begin }));
        assert_eq!(next_ids(&mut replies).await, Some(vec![2]));
        release.send(()).unwrap();
        assert_eq!(next_ids(&mut replies).await, Some(vec![1]));
        task.await.unwrap();
    }

    #[tokio::test]
    async fn a_full_pipeline_is_not_read_further() {
        let (requests, stream) = mpsc::channel(1);
        let (tx, mut replies) = mpsc::channel(1);
        let (begun, mut started) = mpsc::channel(2 * PIPELINE_IN_FLIGHT);
        let begin = move |operation: Operation| {
            let (finish, finished) = oneshot::channel::<()>();
            begun.try_send((operation.id, finish)).unwrap();
            Begun::Waiting(async move {
                let _ = finished.await;
                stored(operation.id)
            })
        };
        let task =
            tokio::spawn(run(ReceiverStream::new(stream), tx, CancellationToken::new(), By { clock, begin }));
        requests.send(message(0..PIPELINE_IN_FLIGHT as u64)).await.unwrap();
        requests.send(message([9_999])).await.unwrap();
        let mut running = VecDeque::new();
        for _ in 0..PIPELINE_IN_FLIGHT {
            running.push_back(started.recv().await.unwrap());
        }
        // The pipeline is full, so the second message stays where it is: the channel has no room for a third.
        assert!(requests.try_send(message([])).is_err());

        let (id, finish) = running.pop_front().unwrap();
        finish.send(()).unwrap();
        assert_eq!(next_ids(&mut replies).await, Some(vec![id]));
        assert_eq!(started.recv().await.unwrap().0, 9_999);
        drop((running, started, requests, replies));
        task.await.unwrap();
    }

    #[tokio::test]
    async fn what_has_begun_is_finished_though_the_client_hangs_up() {
        let (tx, replies) = mpsc::channel(1);
        let (finish, finished) = oneshot::channel::<()>();
        let finished = Arc::new(Mutex::new(Some(finished)));
        let completed = Arc::new(Mutex::new(Vec::new()));
        let log = completed.clone();
        let begin = move |operation: Operation| {
            let Some(finished) = finished.lock().unwrap().take() else {
                return Begun::Done(stored(operation.id));
            };
            let log = log.clone();
            Begun::Waiting(async move {
                finished.await.unwrap();
                log.lock().unwrap().push(operation.id);
                stored(operation.id)
            })
        };
        drop(replies);
        let requests = futures::stream::iter([message([1, 2])]);
        let task = tokio::spawn(run(requests, tx, CancellationToken::new(), By { clock, begin }));
        finish.send(()).unwrap();
        task.await.unwrap();
        assert_eq!(*completed.lock().unwrap(), [1]);
    }

    #[tokio::test]
    async fn closing_ends_an_idle_stream_and_answers_what_was_read() {
        let (requests, stream) = mpsc::channel(1);
        let (tx, mut replies) = mpsc::channel(1);
        let closing = CancellationToken::new();
        let task =
            tokio::spawn(run(ReceiverStream::new(stream), tx, closing.clone(), By { clock, begin: at_once }));
        requests.send(message([1])).await.unwrap();
        assert_eq!(next_ids(&mut replies).await, Some(vec![1]));
        closing.cancel();
        assert_eq!(next_ids(&mut replies).await, None);
        task.await.unwrap();
    }

    #[tokio::test]
    async fn an_undecodable_message_ends_the_stream_with_its_status() {
        let (tx, mut replies) = mpsc::channel(1);
        let requests = futures::stream::iter([message([1]), Err(Status::out_of_range("too large"))])
            .chain(futures::stream::once(pending()));
        let task =
            tokio::spawn(run(Box::pin(requests), tx, CancellationToken::new(), By { clock, begin: at_once }));
        assert_eq!(next_ids(&mut replies).await, Some(vec![1]));
        assert_eq!(replies.recv().await.unwrap().unwrap_err().message(), "too large");
        task.await.unwrap();
    }

    #[tokio::test]
    async fn large_values_travel_in_messages_of_their_own() {
        let (tx, mut replies) = mpsc::channel(8);
        let begin = |operation: Operation| {
            let value = Some(vec![0; PIPELINE_BATCH_BYTES / 2 + 1].into());
            let get = Answer::Get(GetResponse { value, ..GetResponse::default() });
            Begun::<Ready<_>>::Done(OperationResult { id: operation.id, result: Some(get) })
        };
        run(futures::stream::iter([message(1..=5)]), tx, CancellationToken::new(), By { clock, begin }).await;
        for expected in [vec![1, 2], vec![3, 4], vec![5]] {
            assert_eq!(next_ids(&mut replies).await, Some(expected));
        }
    }
}
