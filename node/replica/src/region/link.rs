//! Requests to one other region, and the state of its link.

use super::{
    frames::{self, CLOSED, UNEXPECTED},
    outbox::Outbox,
};
use futures::future::try_join;
use parking_lot::Mutex;
use prost::Message as _;
use shoal_node_base::{limits, metrics::Histogram};
use shoal_proto::{
    types::RegionId,
    wire::region::v1::{Envelope, Frame, envelope::Body},
};
use std::{collections::BTreeMap, convert::Infallible, sync::Arc, time::Duration};
use tokio::{
    sync::{Notify, mpsc, oneshot},
    time::timeout,
};
use tonic::Streaming;

/// No lock of a link is held across an await, or under another.
pub(super) struct Link {
    pub(super) name: String,
    pub(super) id: RegionId,
    /// The stream if both regions have accepted it, or why there is none.
    pub(super) session: Mutex<Result<Arc<Session>, String>>,
    pub(super) outbox: Mutex<Outbox>,
    pub(super) has_copies: Notify,
    pub(super) stats: Mutex<Stats>,
    pub(super) lag: Arc<Histogram>,
}

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Stats {
    /// Every address has been dialled, or one has answered.
    pub(super) was_asked: bool,
    /// By the last heartbeat, like the next.
    pub(super) cluster_id: u64,
    pub(super) clock_ahead_us: i64,
    pub(super) lag: Option<Duration>,
    pub(super) bytes: u64,
    pub(super) copies: u64,
    pub(super) missed_copies: u64,
    pub(super) repaired: u64,
    pub(super) gaps: u64,
}

/// The requests of one stream.
pub(super) struct Session {
    requests: mpsc::Sender<Envelope>,
    calls: Mutex<Calls>,
}

/// The requests without an answer. They count until it comes, even if their callers give up.
#[derive(Default)]
struct Calls {
    last_id: u64,
    /// The largest id that has its answer.
    last_answered: u64,
    /// Each caller with the bytes of its request.
    waiting: BTreeMap<u64, (oneshot::Sender<Body>, usize)>,
    bytes: usize,
}

impl Calls {
    fn finish(&mut self, id: u64) -> Option<oneshot::Sender<Body>> {
        let (caller, bytes) = self.waiting.remove(&id)?;
        self.bytes -= bytes;
        self.last_answered = self.last_answered.max(id);
        Some(caller)
    }
}

impl Link {
    pub(super) fn new(name: &str, lag: Arc<Histogram>) -> Self {
        Self {
            name: name.to_owned(),
            id: RegionId::of(name),
            session: Mutex::new(Err("connecting".into())),
            outbox: Mutex::default(),
            has_copies: Notify::new(),
            stats: Mutex::default(),
            lag,
        }
    }

    pub(super) fn is_up(&self) -> bool {
        self.session.lock().is_ok()
    }

    pub(super) async fn call(&self, request: Body) -> Result<Body, String> {
        let session = self.session.lock().clone()?;
        session.call(request).await
    }

    /// Carries the requests of `session` and their answers, until the stream fails.
    pub(super) async fn carry(
        &self,
        session: &Session,
        mut requests: mpsc::Receiver<Envelope>,
        outbound: mpsc::Sender<Frame>,
        mut inbound: Streaming<Frame>,
    ) -> Result<(Infallible, Infallible), String> {
        let send = async {
            loop {
                let frame = frames::pack(&mut requests).await?;
                self.stats.lock().bytes += frame.encoded_len() as u64;
                outbound.send(frame).await.map_err(|_| CLOSED)?;
            }
        };
        let receive = async {
            loop {
                let frame = frames::next(&mut inbound, limits::REGION_SILENCE).await?;
                self.stats.lock().bytes += frame.encoded_len() as u64;
                for Envelope { id, body } in frames::unpack(frame)? {
                    let (caller, answer) = session.calls.lock().finish(id).zip(body).ok_or(UNEXPECTED)?;
                    // The caller may have given up.
                    let _ = caller.send(answer);
                }
            }
        };
        try_join(send, receive).await
    }
}

impl Session {
    pub(super) fn new() -> (Arc<Self>, mpsc::Receiver<Envelope>) {
        let (requests, queue) = mpsc::channel(limits::REGION_CALLS);
        (Arc::new(Self { requests, calls: Mutex::default() }), queue)
    }

    pub(super) async fn call(&self, request: Body) -> Result<Body, String> {
        let (id, mut answer) = self.submit(request)?;
        let answer = loop {
            match timeout(limits::REGION_ANSWER, &mut answer).await {
                Ok(answer) => break answer,
                // It is still behind others on a thin link. A stream that does not move is closed.
                Err(_) if self.calls.lock().last_answered < id => {}
                Err(_) => return Err("no answer in time".into()),
            }
        };
        match answer {
            Ok(Body::Failure(why)) => Err(why),
            answer => answer.map_err(|_| CLOSED.into()),
        }
    }

    /// Fails the calls that wait. The queue must be dropped first.
    pub(super) fn close(&self) {
        self.calls.lock().waiting.clear();
    }

    fn submit(&self, request: Body) -> Result<(u64, oneshot::Receiver<Body>), &'static str> {
        let size = request.encoded_len();
        let Calls { last_id: id, waiting, bytes, .. } = &mut *self.calls.lock();
        // The last place is for the heartbeat.
        let is_full = waiting.len() + 1 >= limits::REGION_CALLS || *bytes >= limits::REGION_BACKLOG_BYTES;
        if is_full && !matches!(request, Body::Heartbeat(_)) {
            return Err("too many requests are under way");
        }
        *id += 1;
        self.requests.try_send(Envelope { id: *id, body: Some(request) }).map_err(|_| CLOSED)?;
        let (caller, answer) = oneshot::channel();
        waiting.insert(*id, (caller, size));
        *bytes += size;
        Ok((*id, answer))
    }
}
