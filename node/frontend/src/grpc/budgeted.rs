//! Counts the large messages of gRPC clients in the node's buffers. The library bounds only the number of calls.
//!
//! The calls of a connection wait while it has many replies unsent. A request that finds no room is refused before it is decoded.

use super::GrpcFrontend;
use crate::error_map;
use bytes::Bytes;
use futures::{FutureExt as _, StreamExt as _, future::BoxFuture, stream};
use http::{Request, Response};
use http_body_util::{BodyExt as _, BodyStream, StreamBody};
use parking_lot::Mutex;
use shoal_node_base::limits::{GRPC_UNSENT_BYTES, SMALL_BODY_BYTES};
use shoal_node_coordinator::Buffers;
use shoal_proto::{ERROR_DOMAIN, wire::kv::v1::failure::Kind};
use std::{
    collections::{BTreeMap, btree_map::Entry},
    net::SocketAddr,
    sync::Arc,
    task::{Context, Poll},
};
use tokio::sync::Notify;
use tonic::{
    Code, Status,
    body::Body,
    codegen::{Body as _, Service},
    server::NamedService,
    transport::server::TcpConnectInfo,
};
use tonic_types::{ErrorInfo, StatusExt as _};

/// A connection, by the address of its client.
type Client = Option<SocketAddr>;

/// A service whose messages count in a budget.
#[derive(Clone)]
pub struct Budgeted<S>(pub S, pub Arc<Budget>);

/// What all services of a node share.
pub struct Budget {
    buffers: Buffers,
    /// The bytes of large replies, for each connection that has any.
    unsent: Mutex<BTreeMap<Client, usize>>,
    drained: Notify,
}

/// A reply that its socket has not taken yet.
struct Unsent {
    budget: Arc<Budget>,
    client: Client,
    bytes: usize,
}

impl<S: NamedService> NamedService for Budgeted<S> {
    const NAME: &'static str = S::NAME;
}

impl<S> Service<Request<Body>> for Budgeted<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Future: Send + 'static>,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<S::Response, S::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.0.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        // It has no end, and counts its results itself.
        if request.uri().path() == "/shoal.kv.v1.Kv/Pipeline" {
            return self.0.call(request).boxed();
        }
        let budget = self.1.clone();
        let client = request.extensions().get().and_then(TcpConnectInfo::remote_addr);
        let (buffers, room) = (budget.buffers.clone(), Arc::new(Mutex::new(budget.buffers.others().room(0))));
        let kept = room.clone();
        let (head, body) = request.into_parts();
        let counted = BodyStream::new(body).map(move |frame| -> Result<_, Status> {
            let (frame, mut room) = (frame?, room.lock());
            let bytes = room.bytes() + frame.data_ref().map_or(0, Bytes::len);
            buffers.resize(&mut room, bytes).map(|()| frame).map_err(|error| error_map::status(&error))
        });
        let answer = self.0.call(Request::from_parts(head, Body::new(StreamBody::new(counted))));
        Box::pin(async move {
            budget.await_reader(client).await;
            let response = answer.await?;
            // The decoded request has lived until now.
            drop(kept);
            if let Some(refusal) = Status::from_header_map(response.headers()).and_then(with_details) {
                return Ok(refusal.into_http());
            }
            Ok(response.map(|body| budget.count_reply(client, body)))
        })
    }
}

/// Gives the library's refusal of a large or malformed message the code and the details that `kv.proto` promises. `None` for any other
/// status.
fn with_details(status: Status) -> Option<Status> {
    let (code, kind) = match status.code() {
        _ if !status.details().is_empty() => return None,
        Code::OutOfRange | Code::ResourceExhausted => (Code::ResourceExhausted, Kind::TooLarge),
        code if status.message().starts_with("failed to decode") => (code, Kind::Invalid),
        _ => return None,
    };
    let info = ErrorInfo::new(kind.as_str_name(), ERROR_DOMAIN, [("maybe".into(), "false".into())]);
    Some(Status::with_error_details_vec(code, status.message(), [info.into()]))
}

impl GrpcFrontend {
    #[doc(hidden)]
    pub fn budget(&self) -> Arc<Budget> {
        Budget::new(self.dispatcher.buffers().clone())
    }
}

impl Budget {
    fn new(buffers: Buffers) -> Arc<Self> {
        Arc::new(Self { buffers, unsent: Mutex::default(), drained: Notify::new() })
    }

    async fn await_reader(&self, client: Client) {
        loop {
            let drained = self.drained.notified();
            if self.unsent.lock().get(&client).is_none_or(|bytes| *bytes < GRPC_UNSENT_BYTES) {
                return;
            }
            drained.await;
        }
    }

    /// Encodes the message at once. The library would wait for the client's window, and the value would not count meanwhile.
    fn count_reply(self: Arc<Self>, client: Client, mut body: Body) -> Body {
        if body.is_end_stream() {
            return body;
        }
        let count = |message: Bytes| match message.len() {
            ..=SMALL_BODY_BYTES => message,
            bytes => {
                *self.unsent.lock().entry(client).or_default() += bytes;
                Buffers::guarded(
                    (self.buffers.others().room(bytes), Unsent { budget: self, client, bytes }),
                    message,
                )
            }
        };
        let first = body.frame().now_or_never().flatten().map(|frame| frame.map(|it| it.map_data(count)));
        Body::new(StreamBody::new(stream::iter(first).chain(BodyStream::new(body))))
    }
}

impl Drop for Unsent {
    fn drop(&mut self) {
        let mut unsent = self.budget.unsent.lock();
        let Entry::Occupied(mut bytes) = unsent.entry(self.client) else { return };
        let before = bytes.insert(bytes.get() - self.bytes);
        // Not at the limit itself, where each reply would wake all calls.
        if (*bytes.get()..before).contains(&(GRPC_UNSENT_BYTES / 2)) {
            self.budget.drained.notify_waiters();
        }
        if *bytes.get() == 0 {
            bytes.remove();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use http_body_util::Full;
    use shoal_node_base::{limits::RESP_CLIENT_BYTES, testing::live};

    struct Echo;

    impl Service<Request<Body>> for Echo {
        type Response = Response<Body>;
        type Error = Status;
        type Future = BoxFuture<'static, Result<Response<Body>, Status>>;

        fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Status>> {
            Poll::Ready(Ok(()))
        }

        fn call(&mut self, request: Request<Body>) -> Self::Future {
            Box::pin(async { Ok(Response::new(Body::new(request.into_body().collect().await?))) })
        }
    }

    fn request(port: u16, bytes: usize) -> Request<Body> {
        let info = TcpConnectInfo { local_addr: None, remote_addr: Some(([127, 0, 0, 1], port).into()) };
        Request::builder().extension(info).body(Body::new(Full::<Bytes>::from(vec![0; bytes]))).unwrap()
    }

    #[tokio::test]
    async fn calls_wait_for_the_unsent_replies_of_their_own_connection() {
        let buffers = Buffers::new(live().into());
        let mut service = Budgeted(Echo, Budget::new(buffers.clone()));
        let unsent = service.call(request(1, GRPC_UNSENT_BYTES)).await.unwrap();
        let mut next = service.call(request(1, 1));
        assert!((&mut next).now_or_never().is_none());
        service.call(request(2, 1)).await.unwrap();
        assert_eq!(buffers.others().bytes(), GRPC_UNSENT_BYTES);
        drop(unsent);
        next.now_or_never().unwrap().unwrap();
        assert_eq!((buffers.others().bytes(), service.1.unsent.lock().len()), (0, 0));
    }

    #[tokio::test]
    async fn full_buffers_refuse_only_large_requests() {
        let buffers = Buffers::new(live().into());
        let _all = buffers.others().room(RESP_CLIENT_BYTES);
        let mut service = Budgeted(Echo, Budget::new(buffers));
        service.call(request(1, SMALL_BODY_BYTES)).await.unwrap();
        let refusal = service.call(request(1, SMALL_BODY_BYTES + 1)).await.unwrap_err();
        assert_eq!(refusal.code(), Code::ResourceExhausted);
    }
}
