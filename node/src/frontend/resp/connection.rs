//! One client: bytes from the socket to the pipeline and back.
//!
//! While 256 KiB of replies wait, the node reads up to 32 MiB of further requests without running them. Then it runs them, until
//! `output_limit` or half of `client_memory` is unread, or half of that for values below 64 KiB.

mod in_place;
mod news;
mod order;
pub(super) mod patience;
mod remote;
mod replies;
mod requests;

use super::{
    RespFrontend,
    blocking::waiters::Unblocked,
    clients::{Holding, Present},
    command::Prepared,
    pipeline::{Arrival, Pipeline, hold::Hold},
    plan::answer::Answer,
    push::news::News,
    redirects::Watch,
    session::{self, Session},
    stats::command_stats::Meter,
    transaction::{Phase, Transaction},
    wire::{output::Output, parser::Parser},
};
use crate::{
    frontend::{Command, order::Written, rare::rare, receive::receive, tracking::Mode},
    limits,
    metrics::Ending,
};
use bytes::{Bytes, BytesMut};
use futures::FutureExt as _;
use in_place::{Here, Prefetched};
use patience::{Awaited, Patience};
use shoal_commands::program;
use shoal_proto::types::{Databases, UnixMicros, UnixMillis};
use std::{future::pending, io, pin::pin, sync::Arc};
use tokio::{
    io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, WriteHalf},
    time::{Instant, timeout},
};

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
    serve_in(session::Mode::Cluster, stream, ends, frontend, shutdown).await
}

/// [`serve`] on a port that has this mode.
pub(crate) async fn serve_in(
    mode: session::Mode,
    stream: impl AsyncRead + AsyncWrite,
    ends: Ends,
    frontend: Arc<RespFrontend>,
    shutdown: impl Future<Output = ()>,
) -> io::Result<()> {
    let (mut reader, mut writer) = tokio::io::split(stream);
    let Some(mut place) = frontend.admit() else {
        writer.write_all(b"-ERR max number of clients reached\r\n").await?;
        writer.flush().await?;
        return writer.shutdown().await;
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
    let ended = connection.run(&mut reader, &mut writer, shutdown).await;
    if ended.is_err() {
        Box::pin(connection.finish()).await;
    } else if matches!(connection.session.transaction, Phase::Asking | Phase::Running) {
        // Of a client that the node lets go, only the transaction runs to its end.
        connection.input.clear();
        Box::pin(connection.finish()).await;
    }
    if frontend.live.redeliver_pops() {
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

/// Gives the next bytes to the socket, or without any what TLS still holds. Returns how many it took.
async fn push(writer: &mut (impl AsyncWrite + Unpin), output: &Output) -> io::Result<usize> {
    match &output.next()[..] {
        [] => writer.flush().await.map(|()| 0),
        [piece] => writer.write(piece).await,
        pieces => writer.write_vectored(pieces).await,
    }
}

/// Until there is news for the client; forever if it wants none.
async fn arrived(news: Option<&News>) {
    match news {
        Some(news) => news.arrived().await,
        None => pending().await,
    }
}

/// Until then; forever without an instant.
pub(super) async fn until(instant: Option<Instant>) {
    match instant {
        Some(instant) => tokio::time::sleep_until(instant).await,
        None => pending().await,
    }
}

/// What a turn came to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Turn {
    /// Bytes, an answer or the client's reading must be waited for.
    Wait,
    /// Enough for now, but there is more to run.
    More,
    /// The client was wrong about its password and is made to wait for the answer.
    Rest,
    /// Nothing is left and nothing more will come.
    Over,
}

/// A connection without its socket.
struct Connection<'a> {
    frontend: &'a RespFrontend,
    present: &'a Present<'a>,
    session: Session,
    parser: Parser,
    pipeline: Pipeline<'a>,
    /// A request that must wait for those under way, or for the end of a pause.
    waiting: Option<Prepared>,
    /// It is the pause that it waits for.
    paused: bool,
    /// The databases at the last turn, by which it was prepared.
    databases: Databases,
    /// It has let blocked clients try first.
    has_yielded: bool,
    /// It has told the other nodes of its subscription.
    has_announced: bool,
    written: Written,
    /// The memory of edits in place.
    call: Option<program::Call>,
    /// Commands since `MULTI`.
    transaction: Transaction,
    input: BytesMut,
    /// The largest capacity that `input` has had since it was allocated.
    input_allocated: usize,
    prefetched: Prefetched,
    output: Output,
    hold: Hold,
    /// The client may be sending all it has before it reads: until it has taken all replies, these pile up.
    is_ahead: bool,
    /// An answer for which there is no room among them, and its bytes.
    kept: Option<(Answer, usize)>,
    /// Bytes of the messages that wait for the client.
    mail: usize,
    /// A push about the nodes that waits for its place between replies.
    notice: Option<Bytes>,
    patience: Patience,
    watch: Watch,
    /// Present once commands are measured.
    meter: Option<Box<Meter<'a>>>,
    /// Bytes that came and went since others had their turn.
    moved: usize,
    /// The socket has taken all, and TLS still holds some of it.
    unflushed: bool,
    /// Nothing more is read; what was is still answered.
    stopping: Option<Ending>,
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
        Self {
            frontend,
            present,
            parser: Parser::new(),
            pipeline: Pipeline::new(frontend, session.id),
            session,
            waiting: None,
            paused: false,
            databases: Databases::default(),
            has_yielded: false,
            has_announced: false,
            written: Written::Nothing,
            call: None,
            transaction: Transaction::default(),
            input: BytesMut::new(),
            input_allocated: 0,
            prefetched: Prefetched::default(),
            output: Output::default(),
            hold: Hold::Off,
            is_ahead: false,
            kept: None,
            mail: 0,
            notice: None,
            unflushed: false,
            patience: Patience::new(),
            watch: Watch::default(),
            meter: None,
            moved: 0,
            stopping: None,
            wrong_passwords: 0,
        }
    }

    /// Moves bytes until the connection is over; says why it is.
    async fn run<S: AsyncRead + AsyncWrite>(
        &mut self,
        reader: &mut (impl AsyncRead + Unpin),
        writer: &mut WriteHalf<S>,
        shutdown: impl Future<Output = ()>,
    ) -> io::Result<Ending> {
        let (shutdown, let_go) = (pin!(shutdown), pin!(self.present.ended()));
        let (mut shutdown, mut let_go) = (rare(shutdown), rare(let_go));
        let mut prove_by = None;
        loop {
            if self.moved >= limits::RESP_TURN_BYTES {
                self.moved = 0;
                tokio::task::yield_now().await;
            }
            let turn = match self.turn() {
                Turn::Rest => {
                    tokio::time::sleep(self.frontend.wrong_password_pause).await;
                    Turn::More
                }
                turn => turn,
            };
            if self.holding().unsent > self.frontend.live.output_limit() {
                return Ok(Ending::OutputLimit);
            }
            if turn == Turn::Over && self.output.is_empty() {
                timeout(self.frontend.stall, writer.shutdown()).await??;
                return Ok(self.stopping.unwrap_or_default());
            }
            // The socket nearly always has room. That spares a pass through `select!`, and a turn.
            if turn == Turn::Wait
                && self.has_nothing_to_run()
                && self.pipeline.is_empty()
                && self.session.news.is_none()
                && let Some(replies) = self.output.whole()
                && let Some(count) = writer.write(replies).now_or_never()
            {
                self.wrote(count?, writer)?;
                self.settle(None);
            }
            let (full, held_until) = (self.is_full(), self.held_until());
            let missing = self.parser.missing_bytes(&self.input);
            let Self {
                frontend,
                present,
                session,
                input,
                output,
                unflushed,
                pipeline,
                paused,
                stopping,
                patience,
                ..
            } = &mut *self;
            let (stopping, unflushed, idle) = (stopping.is_some(), *unflushed, pipeline.is_empty());
            let (room, stall) = if session.identity.is_some() {
                prove_by = None;
                (limits::RESP_REQUEST_BYTES + limits::RESP_READ_BYTES, frontend.stall)
            } else {
                prove_by = prove_by.or_else(|| Instant::now().checked_add(frontend.unproven_patience));
                (limits::UNPROVEN_INPUT_BYTES, frontend.unproven_patience)
            };
            // What cannot be run yet need not be read as a whole.
            let room = if full { limits::RESP_AHEAD_BYTES.min(room) } else { room };
            let reading = !stopping && input.len() < room;
            let waiting = match patience.awaited() {
                Awaited::Nothing => false,
                // Who has still to authenticate is told when that took too long.
                Awaited::Request => prove_by.is_none(),
                Awaited::Reader => held_until.is_none(),
            };
            tokio::select! {
                biased;
                ending = &mut let_go => return Ok(ending),
                answer = pipeline.next(), if !full && !pipeline.is_empty() => self.put(answer),
                count = push(writer, output), if unflushed || (!output.is_empty() && held_until.is_none()) => {
                    self.wrote(count?, writer)?;
                }
                () = until(held_until), if held_until.is_some() => self.hold = Hold::Off,
                () = frontend.pause.over(), if *paused => {}
                () = std::future::ready(()), if turn == Turn::More => tokio::task::yield_now().await,
                () = &mut shutdown, if !stopping => self.stopping = Some(Ending::Shutdown),
                count = receive(reader, input, missing), if reading => match count? {
                    0 => self.stopping = Some(Ending::Left),
                    count => {
                        self.moved(count);
                        self.frontend.counters.bytes_read.add(count as u64);
                        self.hold = Hold::after_read(idle && self.output.is_empty());
                        self.prefetch();
                        // News that is older than a request precedes its answer.
                        self.tell_news();
                    }
                },
                () = until(prove_by), if prove_by.is_some() && !stopping && idle => self.is_late(),
                // Made when first polled: a timer costs nothing while the client is quick.
                () = patience.over(stall), if waiting => {
                    let is_reader = self.patience.awaited() == Awaited::Reader;
                    return Ok(if is_reader { Ending::SlowReader } else { Ending::SlowRequest });
                }
                notice = present.notice(), if session.notifications.is_some() => self.notice = Some(notice),
                // Last, so that a flood of messages keeps no request from being read.
                () = arrived(session.news.as_deref()), if session.news.is_some() => {}
            }
        }
    }

    /// Runs what has been read until something must be waited for.
    fn turn(&mut self) -> Turn {
        self.session.identity = self.frontend.gate.renewed(self.session.identity.take());
        if self.frontend.stats.is_on() {
            self.meter.get_or_insert_with(|| Box::new(Meter::new(self.frontend))).begin(self.pipeline.len());
        }
        if self.has_nothing_to_run() {
            self.tell_news();
            self.settle(None);
            return Turn::Wait;
        }
        let backend = &*self.frontend.backend;
        let known_time = match backend.dispatcher() {
            Some(dispatcher) => dispatcher.coordinator.known_micros(),
            None => backend.known_time().map(UnixMicros::from),
        };
        let now = known_time.map_or_else(|| backend.now(), UnixMicros::millis);
        let mut here = backend.dispatcher().filter(|_| known_time.is_some()).map(|it| Here::new(it, now));
        self.pipeline.turn = Arrival { known_time, is_pipelined: self.prefetched.is_pipeline() };
        self.follow_swaps();
        let wrong_passwords = self.wrong_passwords;
        let mut received = usize::from(self.redirect(now));
        self.paused = false;
        if !self.input.is_empty() {
            self.input_allocated = self.input_allocated.max(self.input.capacity());
            self.output.prepare();
        }
        if self.output.is_empty()
            && let Some((answer, _)) = self.kept.take()
        {
            self.write(answer);
        }
        let turn = loop {
            if self.wrong_passwords > wrong_passwords {
                break Turn::Rest;
            }
            let (begun, short) = match &mut here {
                Some(here) if self.waiting.is_none() => {
                    self.serve_in_place(limits::RESP_BATCH - received, here)
                }
                _ => (0, None),
            };
            received += begun;
            self.pipeline.write_answered(&mut self.output);
            if received == limits::RESP_BATCH {
                break Turn::More;
            }
            // What follows `SWAPDB` must find its keyspace in a later turn.
            if self.is_full() || self.pipeline.is_about_all() {
                // A blocked client that has left takes no element, and its further commands do not run.
                self.session.closing |= self.stopping.is_some_and(|ending| {
                    let why = if ending == Ending::Shutdown { Unblocked::Closed } else { Unblocked::Left };
                    self.frontend.waiters.unblock(self.session.id, why)
                });
                break Turn::Wait;
            }
            if self.has_nothing_to_run() {
                break Turn::Wait;
            }
            let prepared = match self.waiting.take() {
                Some(Prepared::Fetched(request)) => self.prepare_fetched(request, now),
                Some(prepared) => prepared,
                None => match self.next_request(short, now) {
                    Some(prepared) => {
                        received += 1;
                        prepared
                    }
                    None if self.stopping.is_some() && self.pipeline.is_empty() => break Turn::Over,
                    None => break Turn::Wait,
                },
            };
            self.paused = self.is_held(&prepared);
            match prepared {
                prepared if self.paused || self.must_wait(&prepared) => {
                    self.waiting = Some(prepared);
                    break Turn::Wait;
                }
                Prepared::Plan(plan) if self.admits(&plan) => {
                    if !self.pipeline.joins_edit(&plan) {
                        plan.commands().iter().for_each(|command| self.written.note(command));
                    }
                    if plan.tracked {
                        self.track(&plan);
                    } else if self
                        .session
                        .tracking
                        .as_ref()
                        .is_some_and(|it| matches!(it.mode, Mode::Prefixes(_)))
                    {
                        self.bypass_copies(&plan);
                    }
                    let is_slow = plan.terms.is_slow;
                    if let Some(answer) = self.pipeline.start(plan, now) {
                        self.write(answer);
                        if is_slow && self.has_computed_enough() {
                            break Turn::More;
                        }
                    }
                }
                prepared if self.pipeline.is_empty() => self.answer(prepared),
                prepared => {
                    self.waiting = Some(prepared);
                    break Turn::Wait;
                }
            }
        };
        self.pipeline.conclude();
        if let Some(meter) = &mut self.meter {
            meter.end(self.pipeline.len(), self.waiting.is_some());
        }
        self.tell_news();
        self.frontend.counters.commands.add(received as u64);
        self.settle((received > 0).then_some((self.session.command, now)));
        turn
    }

    /// Runs what was received although nobody takes the answers, as Redis would have. It stops at a blocking command.
    async fn finish(&mut self) {
        self.stopping.get_or_insert(Ending::Left);
        loop {
            (self.output, self.kept) = (Output::default(), None);
            if matches!(self.turn(), Turn::Over | Turn::Rest) || self.session.closing {
                return;
            }
            if !self.pipeline.is_empty() {
                let answer = self.pipeline.next().await;
                self.put(answer);
            } else if self.paused {
                self.frontend.pause.over().await;
            } else {
                tokio::task::yield_now().await;
            }
        }
    }

    /// Lets the attempt of a blocking command end, so that it returns what it has taken.
    async fn finish_pop(&mut self) {
        self.session.closing |= self.frontend.waiters.unblock(self.session.id, Unblocked::Left);
        if self.session.closing && self.pipeline.is_about_all() {
            self.pipeline.next().await;
        }
    }

    /// Counts a slow program that has run in place. Returns whether others must have their turn.
    fn has_computed_enough(&mut self) -> bool {
        self.moved += limits::RESP_TURN_BYTES / limits::RESP_TURN_SCRIPTS;
        self.moved >= limits::RESP_TURN_BYTES && !self.input.is_empty()
    }

    /// Whether a turn would only wait.
    fn has_nothing_to_run(&self) -> bool {
        self.input.is_empty()
            && self.waiting.is_none()
            && self.kept.is_none()
            && self.stopping.is_none()
            && self.session.transaction == Phase::None
    }

    /// Whether a request must wait for the end of a pause. `CLIENT` need not, which ends it, and neither does who has still to
    /// authenticate. A node that stops answers what it has received.
    fn is_held(&self, prepared: &Prepared) -> bool {
        let is_write = || match prepared {
            Prepared::Plan(plan) => !plan.commands().iter().all(Command::is_read),
            Prepared::Blocking(_) => true,
            _ => false,
        };
        self.frontend.pause.may_hold()
            && self.session.command != "CLIENT"
            && self.session.identity.is_some()
            && self.stopping != Some(Ending::Shutdown)
            && self.frontend.pause.holds(is_write())
    }

    /// Notes what a turn has left.
    fn settle(&mut self, sent: Option<(&'static str, UnixMillis)>) {
        if self.input.is_empty() {
            // Idle connections hold no room for requests.
            (self.input, self.input_allocated, self.prefetched) = Default::default();
        } else if self.input_allocated > limits::RESP_CHUNK_BYTES.max(2 * self.input.capacity()) {
            // The capacity leaves out what was parsed. A small rest would keep a large allocation that nobody counts.
            (self.input, self.input_allocated) = (BytesMut::from(&self.input[..]), 0);
        }
        let awaited = match () {
            () if self.unflushed || !self.output.is_empty() => Awaited::Reader,
            () if !self.pipeline.is_empty() || self.waiting.is_some() => Awaited::Nothing,
            () if self.parser.is_within() || !self.input.is_empty() => Awaited::Request,
            () => Awaited::Nothing,
        };
        if sent.is_some() && awaited == Awaited::Request {
            self.patience.renew();
        }
        self.patience.awaits(awaited);
        self.present.note(self.holding(), sent, self.frontend.live.client_memory());
    }

    fn holding(&self) -> Holding {
        Holding {
            unread: self.input.len(),
            input: self.input.capacity() + self.parser.held_bytes() + self.transaction.held_bytes(),
            unsent: self.output.unsent(),
            output: self.output.held_bytes() + self.mail,
            running: self.pipeline.len() + usize::from(self.waiting.is_some()),
            under_way: self.pipeline.held_bytes() + self.kept.as_ref().map_or(0, |(_, bytes)| *bytes),
        }
    }

    /// Notes what the socket took, and flushes it if that was all.
    fn wrote(&mut self, count: usize, writer: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
        if self.output.is_empty() {
            self.unflushed = false;
            return Ok(());
        }
        if count == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
        self.moved(count);
        self.frontend.counters.bytes_written.add(count as u64);
        if self.output.took(count) {
            self.is_ahead = false;
            self.patience.renew();
            // At once, but for TLS that waits for its socket.
            self.unflushed = writer.flush().now_or_never().transpose()?.is_none();
        }
        Ok(())
    }

    fn moved(&mut self, count: usize) {
        self.patience.moved(count);
        self.moved += count;
    }
}

#[cfg(test)]
mod tests;
