//! One client: bytes from the socket to the pipeline and back.
//!
//! While 256 KiB of replies wait, the node reads up to 32 MiB of further requests without running them. Then it runs them, until
//! `output_limit` or half of `client_memory` is unread, or half of that for values below 64 KiB.
//!
//! `socket` fills the `input` and drains the `replies`. In between it gives `commands` a turn, which takes each request down the
//! `fast_path` or has `requests` prepare it. `overtaking` says when a command must wait, and `news` adds what the client has not asked for.
//! `tracking` notes what a client with a cache reads and writes, and `revocation` follows changes of credentials.

mod commands;
mod fast_path;
mod input;
mod news;
mod overtaking;
mod redirects;
mod replies;
mod requests;
mod revocation;
mod socket;
mod timeout;
mod tracking;
mod written_slots;

pub(super) use socket::until;

use super::{
    RespFrontend,
    clients::{Holding, Present},
    command::Prepared,
    pipeline::Pipeline,
    redirects::{Follower, Watch},
    session::{self, Session},
    stats::command_stats::Meter,
    transaction::{Phase, Transaction},
};
use crate::Dispatcher;
use bytes::Bytes;
use input::Input;
use overtaking::Order;
use replies::Outbox;
use revocation::UnderWay;
use shoal_commands::program;
use shoal_node_base::{
    cores::permits::{Permit, Validity},
    metrics::Ending,
};
use shoal_proto::types::{Databases, UnixMillis};
use socket::Socket;
use std::{
    io,
    pin::{Pin, pin},
    sync::Arc,
};
use tokio::io::{AsyncRead, AsyncWrite};

/// Both ends of a connection, for `CLIENT LIST`.
#[derive(Debug, Clone)]
pub struct Ends {
    /// The client's address.
    pub peer: String,
    /// The address it has connected to.
    pub local: String,
}

/// Serves one client until it leaves, breaks the protocol, takes too long, holds too much or is told to go, or until
/// `shutdown` completes; then commands already received are still run and answered.
///
/// Everything a read brings runs as one batch whose replies leave in one write. While replies wait for the client,
/// further commands are read but not run, so what a client can make the node hold is bounded.
///
/// # Errors
/// When the socket fails.
pub async fn serve<S>(
    stream: S,
    ends: Ends,
    frontend: Arc<RespFrontend>,
    shutdown: impl Future<Output = ()>,
) -> io::Result<()>
where
    S: AsyncRead + AsyncWrite,
{
    serve_in(session::Mode::Cluster, stream, ends, Permit::default(), frontend, shutdown).await
}

/// [`serve`] on a port that has this mode.
pub async fn serve_in(
    mode: session::Mode,
    stream: impl AsyncRead + AsyncWrite,
    ends: Ends,
    permit: Permit,
    frontend: Arc<RespFrontend>,
    shutdown: impl Future<Output = ()>,
) -> io::Result<()> {
    let mut socket = Socket::new(stream);
    let Some(mut place) = frontend.admit() else {
        return socket.refuse(b"-ERR max number of clients reached\r\n").await;
    };
    let Ends { peer, local } = ends;
    let identity = frontend.gate.anonymous();
    let session = Session::new(place.number, peer.into(), local.into(), frontend.backend.now(), identity);
    let session = Session { mode, ..session };
    let present = frontend.clients.enter(&session);
    // Only once it is among the clients, so that it cannot miss the moment in which they are closed.
    if frontend.turns_away(&session) {
        place.ending = Ending::Killed;
        return Ok(());
    }
    let mut connection = Connection::new(&frontend, &present, session);
    connection.permit = permit;
    if shoal_node_base::mutant::active("thaw_drops_connections") {
        let permit = connection.permit.clone();
        let mut shutdown = Box::pin(shutdown);
        let mut serving = Box::pin(serve_client(&mut socket, &mut connection, shutdown.as_mut()));
        return std::future::poll_fn(|context| match permit.validity() {
            Validity::Valid => serving.as_mut().poll(context).map_ok(drop),
            _ => std::task::Poll::Ready(Ok(())),
        })
        .await;
    }
    let ended = serve_client(&mut socket, &mut connection, pin!(shutdown)).await;
    if ended.is_err() {
        Box::pin(connection.finish()).await;
    } else if connection.has_begun_transaction() {
        // Of a client that the node lets go, only the transaction runs to its end.
        connection.input.bytes.clear();
        Box::pin(connection.finish()).await;
    }
    if frontend.live.redeliver_pops() || connection.permit.validity() != Validity::Valid {
        connection.finish_pop().await;
    }
    place.ending = *ended.as_ref().unwrap_or(&Ending::Failed);
    let (peer, ending) = (&connection.session.peer, place.ending.name());
    match place.ending {
        Ending::OutputLimit | Ending::ClientMemory => {
            let holding = connection.holding();
            tracing::warn!(%peer, ending, unsent = holding.unsent, bytes = holding.bytes(), "RESP client disconnected by this node");
        }
        _ => tracing::debug!(%peer, ending, "RESP connection ended"),
    }
    ended.map(drop)
}

/// Serves a connection until it ends. Once it turns out to be that of a backup, it goes on in the background.
async fn serve_client(
    socket: &mut Socket<impl AsyncRead + AsyncWrite>,
    connection: &mut Connection<'_>,
    mut shutdown: Pin<&mut impl Future<Output = ()>>,
) -> io::Result<Ending> {
    loop {
        let background = connection.dispatcher.filter(|_| connection.is_backup);
        let ending = match background {
            Some(dispatcher) => {
                dispatcher.cores().in_background(socket.serve(connection, shutdown.as_mut())).await
            }
            None => socket.serve(connection, shutdown.as_mut()).await,
        };
        if let Some(ending) = ending? {
            return Ok(ending);
        }
    }
}

/// A connection without its socket.
struct Connection<'a> {
    frontend: &'a RespFrontend,
    /// What runs its commands. Without it, [`released`](super::released) does.
    dispatcher: Option<&'a Dispatcher>,
    present: &'a Present<'a>,
    session: Session,
    input: Input,
    pipeline: Pipeline<'a>,
    outbox: Outbox,
    /// A request that must wait for those under way, or for the end of a pause.
    waiting: Option<Prepared>,
    /// It is the pause that it waits for.
    paused: bool,
    under_way: UnderWay,
    permit: Permit,
    /// That of the permit at the last turn.
    validity: Validity,
    /// The databases at the last turn, by which it was prepared.
    databases: Databases,
    order: Order,
    /// The memory of edits in place.
    call: Option<program::Call>,
    /// Commands since `MULTI`.
    transaction: Transaction,
    /// Bytes of the messages that wait for the client, and of their payloads.
    mail: (usize, usize),
    /// A push about the nodes that waits for its place between replies.
    notice: Option<Bytes>,
    watch: Watch,
    /// Takes the place of `watch` on the cluster port.
    follower: Follower,
    /// It is to see the requests of this turn.
    checks_slots: bool,
    /// It has asked who owns which slots. Only the first such request may have to wait.
    has_asked_for_map: bool,
    /// Present once commands are measured.
    meter: Option<Box<Meter<'a>>>,
    /// Bytes that came and went since others had their turn. Commands and slow programs count as bytes, too.
    work: usize,
    /// It has sent `SHOAL.DUMP`.
    is_backup: bool,
    /// Nothing more is read; what was is still answered.
    stopping: Option<Ending>,
    /// Nobody takes its replies any more.
    is_gone: bool,
    /// How often the client was wrong about its password.
    wrong_passwords: u32,
}

impl Drop for Connection<'_> {
    fn drop(&mut self) {
        if self.session.subscriptions.is_some() {
            self.frontend.subscriptions.remove_all(self.session.id);
        }
    }
}

impl<'a> Connection<'a> {
    fn new(frontend: &'a RespFrontend, present: &'a Present<'a>, session: Session) -> Self {
        let mut pipeline = Pipeline::new(frontend, session.id);
        session.update_caller(&mut pipeline.tally().caller);
        Self {
            frontend,
            dispatcher: frontend.dispatcher.as_ref(),
            present,
            input: Input::new(),
            pipeline,
            outbox: Outbox::default(),
            session,
            waiting: None,
            paused: false,
            under_way: UnderWay::default(),
            permit: Permit::default(),
            validity: Validity::Valid,
            databases: Databases::default(),
            order: Order::default(),
            call: None,
            transaction: Transaction::default(),
            mail: (0, 0),
            notice: None,
            watch: Watch::default(),
            follower: Follower::default(),
            checks_slots: false,
            has_asked_for_map: false,
            meter: None,
            work: 0,
            is_backup: false,
            stopping: None,
            is_gone: false,
            wrong_passwords: 0,
        }
    }

    /// Frees what a turn has left unused, and reports what the connection still holds and which command it was `sent` last.
    fn settle(&mut self, sent: Option<(&'static str, UnixMillis)>) {
        self.input.shrink();
        let must_read = self.is_full();
        self.pipeline.report(must_read);
        self.present.note(self.holding(), sent, self.frontend.buffers.resp_limit());
    }

    fn has_begun_transaction(&self) -> bool {
        matches!(self.session.transaction, Phase::Asking | Phase::Running)
    }

    fn holding(&self) -> Holding {
        Holding {
            unread: self.input.bytes.len(),
            input: self.input.held_bytes() + self.transaction.held_bytes(),
            unsent: self.outbox.output.unsent(),
            output: self.outbox.output.held_bytes() + self.mail.0,
            shared: self.outbox.payloads.min(self.outbox.output.value_bytes()) + self.mail.1,
            running: self.pipeline.len() + usize::from(self.waiting.is_some()),
            under_way: self.pipeline.held_bytes() + self.outbox.kept_bytes(),
        }
    }
}

#[cfg(test)]
mod tests;
