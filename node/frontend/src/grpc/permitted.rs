//! Lets calls and their messages through only under the [permit](shoal_node_base::cores::permits) of their connection.
//!
//! The socket is still read, because the replies to running calls need the client's window updates.

use futures::{Stream, StreamExt as _};
use http::Request;
use http_body_util::{BodyStream, StreamBody};
use parking_lot::RwLock;
use shoal_node_base::cores::permits::Permit;
use shoal_peer::rare;
use std::{
    collections::BTreeMap,
    net::SocketAddr,
    pin::pin,
    sync::Arc,
    task::{Context, Poll},
};
use tonic::{Status, body::Body, codegen::Service, server::NamedService, transport::server::TcpConnectInfo};

type Ends = [Option<SocketAddr>; 2];

/// The permits of the open connections. The library tells a call no more of its connection than the addresses.
#[derive(Clone, Default)]
pub struct Permits(Arc<RwLock<BTreeMap<Ends, Permit>>>);

/// Keeps a permit listed. It has to be dropped before its socket, whose addresses may be used again.
pub struct Listed(Permits, Ends);

/// A service for clients.
#[derive(Clone)]
pub struct Permitted<S>(S, Permits);

impl Permits {
    /// Keeps the permit of a connection until the result is dropped.
    pub fn list(&self, connection: &TcpConnectInfo, permit: Permit) -> Listed {
        self.0.write().insert(ends(connection), permit);
        Listed(self.clone(), ends(connection))
    }

    /// Lets `service` start only the requests of connections that have their permit.
    pub fn guard<S>(&self, service: S) -> Permitted<S> {
        Permitted(service, self.clone())
    }
}

impl Drop for Listed {
    fn drop(&mut self) {
        self.0.0.write().remove(&self.1);
    }
}

fn ends(connection: &TcpConnectInfo) -> Ends {
    [connection.remote_addr(), connection.local_addr()]
}

impl<S: NamedService> NamedService for Permitted<S> {
    const NAME: &'static str = S::NAME;
}

impl<S: Service<Request<Body>>> Service<Request<Body>> for Permitted<S> {
    type Response = S::Response;
    type Error = S::Error;
    type Future = S::Future;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.0.poll_ready(context)
    }

    /// No call does anything before it has read a message.
    fn call(&mut self, mut request: Request<Body>) -> S::Future {
        let permit = request.extensions().get().and_then(|it| self.1.0.read().get(&ends(it)).cloned());
        let Some(permit) = permit else {
            // The connection has ended before the task of this call has run.
            return self.0.call(request.map(|_| Body::empty()));
        };
        request.extensions_mut().insert(permit.clone());
        self.0.call(request.map(|body| Body::new(StreamBody::new(admitted(BodyStream::new(body), permit)))))
    }
}

/// Yields `messages` while `permit` is valid, and ends with an error once it is revoked.
pub(super) fn admitted<T>(
    mut messages: impl Stream<Item = Result<T, Status>> + Unpin,
    permit: Permit,
) -> impl Stream<Item = Result<T, Status>> {
    async_stream::stream! {
        let revoked = pin!(permit.revoked());
        let mut revoked = rare(revoked);
        loop {
            let message = tokio::select! {
                biased;
                message = messages.next() => message,
                () = &mut revoked => break,
            };
            permit.renew();
            if !permit.admits().await {
                break;
            }
            let Some(message) = message else { return };
            yield message;
        }
        yield Err(Status::unavailable("this node was frozen or cut off, or no longer trusts the client's certificate: connect again"));
    }
}
