//! Connections of HTTP clients: how many, how slow, how large their heads.

mod leftover;

use super::guard::Address;
use axum::Router;
use futures::{Stream, StreamExt as _};
use hyper::{server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use shoal_node_base::{
    cores::{
        Cores,
        permits::{Permit, Validity},
    },
    limits,
    lobby::{Lobby, Ticket},
    metrics::{Connections, Ending},
    tasks::Tasks,
};
use shoal_peer::rare;
use std::{
    convert::Infallible,
    error::Error as _,
    future::poll_fn,
    io,
    pin::{Pin, pin},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::Poll,
    time::Duration,
};
use tokio::{
    io::{AsyncRead, AsyncWrite, AsyncWriteExt as _},
    time::timeout,
};
use tokio_io_timeout::TimeoutWriter;
use tokio_util::sync::CancellationToken;

/// What a client is told for whom there is no place.
const BUSY: &[u8] =
    b"HTTP/1.1 503 Service Unavailable\r\nRetry-After: 1\r\nConnection: close\r\nContent-Length: 0\r\n\r\n";

/// How long telling them so may take.
const TURN_AWAY: Duration = Duration::from_millis(100);

/// What a client's bytes come and go by.
pub trait Connection: AsyncRead + AsyncWrite + Unpin + Send + 'static {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> Connection for S {}

/// What clients are granted.
#[derive(Debug, Clone, Copy)]
struct Grants {
    /// [`limits::HTTP_CLIENTS`], or less in a test, as the others.
    clients: usize,
    /// [`limits::HTTP_HEAD_PATIENCE`].
    head_patience: Duration,
    /// [`limits::HTTP_STALL`].
    stall: Duration,
}

/// Serves the routes until `closing` is cancelled and the requests under way are answered. Clients that send a head or
/// read an answer too slowly lose their connection.
pub async fn serve<S: Connection>(
    incoming: impl Stream<Item = S> + Unpin,
    router: Router,
    connections: Arc<Connections>,
    closing: CancellationToken,
) {
    serve_on(
        Cores::here(),
        incoming.map(|stream| (stream, Arc::default(), Permit::default())),
        router,
        connections,
        closing,
    )
    .await;
}

/// [`serve`] on one of the `cores` of a node, for connections with their clients' addresses.
pub async fn serve_on<S: Connection>(
    cores: Cores,
    incoming: impl Stream<Item = (S, Arc<str>, Permit)> + Unpin,
    router: Router,
    connections: Arc<Connections>,
    closing: CancellationToken,
) {
    let grants = Grants {
        clients: limits::HTTP_CLIENTS,
        head_patience: limits::HTTP_HEAD_PATIENCE,
        stall: limits::HTTP_STALL,
    };
    serve_with(grants, cores, incoming, router, connections, closing).await;
}

async fn serve_with<S: Connection>(
    grants: Grants,
    cores: Cores,
    mut incoming: impl Stream<Item = (S, Arc<str>, Permit)> + Unpin,
    router: Router,
    connections: Arc<Connections>,
    closing: CancellationToken,
) {
    let (mut tasks, mut silent) = (Tasks::default(), Lobby::new(grants.clients));
    loop {
        let accepted = tokio::select! {
            biased;
            () = closing.cancelled() => break,
            accepted = incoming.next() => accepted,
        };
        let Some((stream, address, permit)) = accepted else { break };
        // Otherwise silent connections could fail the health checks, and have the node restarted.
        let replaces = connections.open() >= grants.clients as u64 && silent.dismiss_oldest();
        let Some(place) = connections.admit(if replaces { usize::MAX } else { grants.clients }) else {
            turn_away(stream).await;
            continue;
        };
        let (router, closing, ticket) = (router.clone(), closing.clone(), silent.enter());
        let stopping = closing.clone();
        let served = Box::pin(serve_one(grants, stream, Address(address), permit, ticket, router, closing));
        tasks.spawn(&cores, "http", async move {
            let (mut place, ended) = (place, served.await);
            place.ending = match &ended {
                Err(error) => ending(error),
                Ok(_) if stopping.is_cancelled() => Ending::Shutdown,
                Ok(ending) => *ending,
            };
            if let Err(error) = ended {
                tracing::debug!(%error, "HTTP connection ended");
            }
        });
    }
    drop(incoming);
    tasks.drain_connections().await;
}

/// Gives up its `ticket` with the first request.
async fn serve_one(
    grants: Grants,
    stream: impl Connection,
    address: Address,
    permit: Permit,
    ticket: Ticket,
    router: Router,
    closing: CancellationToken,
) -> hyper::Result<Ending> {
    let mut stream = TimeoutWriter::new(stream);
    stream.set_timeout(Some(grants.stall));
    let mut server = http1::Builder::new();
    server
        .timer(TokioTimer::new())
        .header_read_timeout(grants.head_patience)
        .max_buf_size(limits::HTTP_HEAD_BYTES);
    let is_cut_off = Arc::new(AtomicBool::new(false));
    let (has_asked, mut ticket) = (AtomicBool::new(false), Some(ticket));
    let service = service_fn(|mut request: hyper::Request<_>| {
        request.extensions_mut().insert(address.clone());
        has_asked.store(true, Ordering::Relaxed);
        let (router, permit, is_cut_off) = (router.clone(), permit.clone(), is_cut_off.clone());
        Box::pin(
            async move { Ok::<_, Infallible>(leftover::answer(router, request, permit, &is_cut_off).await) },
        )
    });
    let mut serving = server.serve_connection(TokioIo::new(Box::pin(stream)), service);
    let unless_dismissed = poll_fn(|cx| {
        if ticket.as_mut().is_some_and(|ticket| Pin::new(ticket).poll(cx).is_ready()) {
            return Poll::Ready(None);
        }
        let served = serving.poll_without_shutdown(cx);
        ticket.take_if(|_| has_asked.load(Ordering::Relaxed));
        served.map(Some)
    });
    let ending = pin!(closing.run_until_cancelled(permit.revoked()));
    let result = tokio::select! {
        biased;
        result = unless_dismissed => match result {
            Some(result) => result,
            None => return Ok(Ending::SlowRequest),
        },
        _ = rare(ending) => {
            Pin::new(&mut serving).graceful_shutdown();
            poll_fn(|cx| serving.poll_without_shutdown(cx)).await
        }
    };
    drop(ticket);
    let is_revoked = permit.validity() == Validity::Revoked;
    let result = result.map(|()| if is_revoked { Ending::Killed } else { Ending::Left });
    let goes_on_sending = match &result {
        Ok(_) => is_revoked || is_cut_off.load(Ordering::Relaxed),
        // Told by the library what is wrong with its head.
        Err(error) if error.is_parse() || error.is_parse_too_large() => true,
        Err(_) => return result,
    };
    let mut stream = serving.into_parts().io.into_inner();
    // All that is left to say is that nothing more comes: a client that is gone needs not hear it.
    if stream.shutdown().await.is_ok() && goes_on_sending {
        tokio::select! {
            biased;
            () = closing.cancelled() => {}
            () = leftover::discard(&mut stream) => {}
        }
    }
    result
}

/// Why a connection ended that failed.
fn ending(error: &hyper::Error) -> Ending {
    let cause = error.source().and_then(|cause| cause.downcast_ref::<io::Error>()).map(io::Error::kind);
    match cause {
        _ if error.is_timeout() => Ending::SlowRequest,
        _ if error.is_parse() || error.is_parse_too_large() => Ending::Protocol,
        Some(io::ErrorKind::TimedOut) => Ending::SlowReader,
        _ => Ending::Failed,
    }
}

/// Says so and hardly waits: a socket that is new takes this at once.
async fn turn_away(mut stream: impl Connection) {
    let told = async {
        stream.write_all(BUSY).await?;
        stream.shutdown().await
    };
    let _ = timeout(TURN_AWAY, told).await;
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::{extract::State, routing::get};
    use std::net::SocketAddr;
    use tokio::io::AsyncReadExt as _;
    use tokio::net::{TcpListener, TcpStream};
    use tokio::{sync::Notify, task::JoinHandle};
    use tokio_stream::wrappers::TcpListenerStream;

    const ASK: &[u8] = b"GET / HTTP/1.1\r\nHost: a\r\n\r\n";
    const LONG: Duration = Duration::from_secs(60);
    const SHORT: Duration = Duration::from_millis(20);
    const GRANTS: Grants = Grants { clients: 8, head_patience: LONG, stall: LONG };

    struct TestServer {
        address: SocketAddr,
        closing: CancellationToken,
        serving: JoinHandle<()>,
    }

    impl TestServer {
        async fn open(grants: Grants, router: Router) -> Self {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let address = listener.local_addr().unwrap();
            let incoming =
                TcpListenerStream::new(listener).map(|it| (it.unwrap(), Arc::default(), Permit::default()));
            let closing = CancellationToken::new();
            let serving = tokio::spawn(serve_with(
                grants,
                Cores::here(),
                incoming,
                router,
                Arc::default(),
                closing.clone(),
            ));
            Self { address, closing, serving }
        }

        async fn client(&self, says: &[u8]) -> TcpStream {
            let mut client = TcpStream::connect(self.address).await.unwrap();
            client.write_all(says).await.unwrap();
            client
        }

        async fn close(self) {
            self.closing.cancel();
            self.serving.await.unwrap();
        }
    }

    async fn rest(mut client: TcpStream) -> String {
        let mut rest = String::new();
        client.read_to_string(&mut rest).await.unwrap();
        rest
    }

    #[tokio::test]
    async fn requests_under_way_are_answered_before_the_frontend_closes() {
        // A request says that it has begun, and is told to go on.
        let turns = Arc::new((Notify::new(), Notify::new()));
        let slow = async |State(turns): State<Arc<(Notify, Notify)>>| {
            turns.0.notify_one();
            turns.1.notified().await;
            "done"
        };
        let frontend =
            TestServer::open(GRANTS, Router::new().route("/", get(slow)).with_state(turns.clone())).await;
        let idle = frontend.client(b"").await;
        let client = frontend.client(ASK).await;
        turns.0.notified().await;
        frontend.closing.cancel();
        assert_eq!(rest(idle).await, "", "an idle connection is closed at once");
        turns.1.notify_one();
        let reply = rest(client).await;
        assert!(reply.starts_with("HTTP/1.1 200 OK") && reply.ends_with("done"), "{reply}");
        frontend.close().await;
    }

    #[tokio::test]
    async fn a_client_that_sends_no_head_in_time_loses_its_connection() {
        let router = Router::new().route("/", get(async || "here"));
        let frontend = TestServer::open(Grants { head_patience: SHORT, ..GRANTS }, router).await;
        for says in [b"".as_slice(), b"GET / HTTP/1.1\r\nHost: "] {
            let reply = rest(frontend.client(says).await).await;
            assert!(reply.is_empty() || reply.starts_with("HTTP/1.1 408"), "{reply}");
        }
        frontend.close().await;
    }

    #[tokio::test]
    async fn a_client_that_does_not_read_its_answer_loses_its_connection() {
        let router = Router::new().route("/", get(async || vec![0; 64 << 20]));
        let frontend = TestServer::open(Grants { clients: 1, stall: SHORT, ..GRANTS }, router).await;
        let lazy = frontend.client(ASK).await;
        // Its place is free again once it is gone. Until then others may not even get to read that they are refused.
        let ask = b"GET /none HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n";
        let mut reply = String::new();
        while !reply.starts_with("HTTP/1.1 404") {
            reply.clear();
            let _ = frontend.client(ask).await.read_to_string(&mut reply).await;
        }
        drop(lazy);
        frontend.close().await;
    }

    #[tokio::test]
    async fn a_client_without_a_place_is_told_so() {
        let router = Router::new().route("/", get(async || "here"));
        let frontend = TestServer::open(Grants { clients: 1, ..GRANTS }, router).await;
        let mut first = frontend.client(ASK).await;
        let mut status = [0; 15];
        first.read_exact(&mut status).await.unwrap();
        assert_eq!(&status, b"HTTP/1.1 200 OK");
        assert!(rest(frontend.client(b"").await).await.starts_with("HTTP/1.1 503 Service Unavailable"));
        drop(first);
        frontend.close().await;
    }
}
