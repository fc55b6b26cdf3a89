//! Moves bytes between a socket and the buffers of its connection, and lets a client go that takes too long.

use super::{
    Connection,
    commands::{DUMP_WORK, Turn},
    timeout::{Awaited, ClientTimeout},
};
use crate::{
    receive::{linger, receive},
    resp::{pipeline::hold::Hold, push::news::News, wire::output::Output},
};
use futures::FutureExt as _;
use shoal_node_base::{cores::permits::Validity, limits, metrics::Ending};
use shoal_peer::rare;
use std::{future::pending, io, pin::pin};
use tokio::{
    io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, ReadHalf, WriteHalf},
    time::{Instant, timeout},
};

/// Requests are read ahead within one part in so many of `client_memory`.
const READ_AHEAD_PART: usize = 16;

/// The stream of one client, and what decides when it is written to or given up.
pub(super) struct Socket<S> {
    reader: ReadHalf<S>,
    writer: WriteHalf<S>,
    hold: Hold,
    timeout: ClientTimeout,
    /// The stream has taken all, and TLS still holds some of it.
    unflushed: bool,
    /// When the client must have authenticated.
    prove_by: Option<Instant>,
}

impl<S: AsyncRead + AsyncWrite> Socket<S> {
    pub(super) fn new(stream: S) -> Self {
        let (reader, writer) = tokio::io::split(stream);
        Self {
            reader,
            writer,
            hold: Hold::Off,
            timeout: ClientTimeout::new(),
            unflushed: false,
            prove_by: None,
        }
    }

    /// Sends one last reply, and closes.
    pub(super) async fn refuse(&mut self, reply: &[u8]) -> io::Result<()> {
        self.writer.write_all(reply).await?;
        self.writer.flush().await?;
        self.writer.shutdown().await
    }

    /// Moves bytes and gives `connection` its turns until it is over, and says why it is. Returns `None` to be called again: as soon
    /// as it turns out to be the connection of a backup, and after a change of credentials.
    pub(super) async fn serve(
        &mut self,
        connection: &mut Connection<'_>,
        shutdown: impl Future<Output = ()>,
    ) -> io::Result<Option<Ending>> {
        let (frontend, present, was_backup) = (connection.frontend, connection.present, connection.is_backup);
        let credentials = frontend.gate.auth.version();
        let let_go = async {
            tokio::select! {
                biased;
                ending = present.ended() => Some(ending),
                () = frontend.gate.auth.changed_since(credentials) => None,
            }
        };
        let (shutdown, let_go) = (pin!(shutdown), pin!(let_go));
        let (mut shutdown, mut let_go) = (rare(shutdown), rare(let_go));
        let permit = connection.permit.clone();
        let revoked = pin!(permit.revoked());
        let mut revoked = rare(revoked);
        let mut has_read_much = false;
        loop {
            if connection.is_backup != was_backup {
                return Ok(None);
            }
            let is_busy = std::mem::take(&mut has_read_much) || connection.work >= limits::RESP_TURN_BYTES;
            if is_busy && !connection.pipeline.has_reserved() {
                connection.give_way().await;
            }
            let (mut turn, received) = connection.turn();
            if let Some(sent) = connection.dispatcher.and_then(|it| it.coordinator.send_before_replies()) {
                sent.await;
            }
            if turn == Turn::Rest {
                tokio::time::sleep(frontend.wrong_password_pause).await;
                turn = Turn::More;
            }
            if connection.outbox.output.unsent() > frontend.live.output_limit() {
                return Ok(Some(Ending::OutputLimit));
            }
            if turn == Turn::Over && connection.outbox.output.is_empty() {
                timeout(frontend.stall, self.writer.shutdown()).await??;
                if connection.validity == Validity::Revoked {
                    linger(&mut self.reader).await;
                }
                return Ok(Some(connection.stopping.unwrap_or_default()));
            }
            // The socket nearly always has room. That spares a pass through `select!`, and a turn.
            if turn == Turn::Wait
                && connection.has_nothing_to_run()
                && connection.pipeline.is_empty()
                && connection.session.news.is_none()
                && let Some(replies) = connection.outbox.output.whole()
                && let Some(count) = self.writer.write(replies).now_or_never()
            {
                self.wrote(count?, connection)?;
                connection.settle(None);
            }
            let awaited = connection.awaited(self.unflushed);
            if received > 0 && awaited == Awaited::Request {
                self.timeout.renew();
            }
            self.timeout.awaits(awaited);
            let full = connection.is_full();
            let has_read_enough = !full && connection.has_read_enough();
            let held_until = if connection.may_hold_replies() { self.hold.deadline() } else { None };
            // Its input is dropped. The client may not read the last replies before it has sent all.
            let (discards, validity) = (connection.stopping == Some(Ending::Killed), connection.validity);
            let Connection { session, input, outbox, pipeline, paused, stopping, .. } = &mut *connection;
            let (output, missing) = (&outbox.output, input.parser.missing_bytes(&input.bytes));
            let (stopping, unflushed, idle) = (stopping.is_some(), self.unflushed, pipeline.is_empty());
            let (room, stall) = if session.identity.is_some() {
                self.prove_by = None;
                (limits::RESP_REQUEST_BYTES + limits::RESP_READ_BYTES, frontend.stall)
            } else {
                self.prove_by =
                    self.prove_by.or_else(|| Instant::now().checked_add(frontend.unproven_patience));
                (limits::UNPROVEN_INPUT_BYTES, frontend.unproven_patience)
            };
            let prove_by = self.prove_by;
            // What cannot be run yet need not be read as a whole.
            let room = if full { limits::RESP_AHEAD_BYTES.min(room) } else { room };
            let reading = (!stopping || discards) && !has_read_enough && input.bytes.len() < room;
            let waiting = match awaited {
                Awaited::Nothing => false,
                // Who has still to authenticate is told when that took too long.
                Awaited::Request => prove_by.is_none(),
                Awaited::Reader => held_until.is_none(),
            };
            // A blocking command takes no element for a client that does not read.
            let may_advance = !(idle || (full && pipeline.is_about_all() && pipeline.len() == 1));
            tokio::select! {
                biased;
                ending = &mut let_go => return Ok(ending),
                answer = pipeline.advance(full), if may_advance => {
                    connection.work += if was_backup { DUMP_WORK } else { 0 };
                    connection.put(answer);
                }
                count = push(&mut self.writer, output), if unflushed || (!output.is_empty() && held_until.is_none()) => {
                    self.wrote(count?, connection)?;
                }
                () = until(held_until), if held_until.is_some() => self.hold = Hold::Over,
                () = frontend.pause.over(), if *paused => {}
                () = std::future::ready(()), if turn == Turn::More => tokio::task::yield_now().await,
                () = &mut shutdown, if !stopping => connection.stopping = Some(Ending::Shutdown),
                count = receive(&mut self.reader, &mut input.bytes, missing), if reading => match count? {
                    0 => connection.stopping = Some(Ending::Left),
                    count => {
                        self.timeout.moved(count);
                        self.hold = Hold::after_read(idle && connection.outbox.output.is_empty());
                        has_read_much = idle && count >= limits::BUSY_READ_BYTES;
                        connection.received(count);
                    }
                },
                () = &mut revoked, if validity != Validity::Revoked => {}
                _ = permit.admits(), if validity == Validity::Held => {}
                () = until(prove_by), if prove_by.is_some() && !stopping && idle => connection.refuse_late(),
                // Made when first polled: a timer costs nothing while the client is quick.
                () = self.timeout.over(stall), if waiting => {
                    return Ok(Some(if awaited == Awaited::Reader { Ending::SlowReader } else { Ending::SlowRequest }));
                }
                notice = present.notice(), if session.notifications.is_some() => connection.notice = Some(notice),
                // Last, so that a flood of messages keeps no request from being read.
                () = arrived(session.news.as_deref()), if session.news.is_some() => {}
            }
        }
    }

    /// Notes what the stream took, and flushes it if that was all.
    fn wrote(&mut self, count: usize, connection: &mut Connection<'_>) -> io::Result<()> {
        if connection.outbox.output.is_empty() {
            self.unflushed = false;
            return Ok(());
        }
        if count == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
        self.timeout.moved(count);
        connection.work += count;
        connection.frontend.counters.bytes_written.add(count as u64);
        if connection.outbox.took(count) {
            self.hold.after_write();
            self.timeout.renew();
            // At once, but for TLS that waits for its socket.
            self.unflushed = self.writer.flush().now_or_never().transpose()?.is_none();
        }
        Ok(())
    }
}

impl Connection<'_> {
    /// Notes that so many bytes were added to the input.
    fn received(&mut self, count: usize) {
        if self.input.bytes.len() == count && self.pipeline.is_empty() {
            self.work = self.work.saturating_sub(limits::FREE_TURN_BYTES);
        }
        self.permit.renew();
        self.work += count;
        self.frontend.counters.bytes_read.add(count as u64);
        self.prefetch();
        // News that is older than a request precedes its answer.
        self.tell_news();
    }

    /// Whether further requests stay in the socket: they could not run yet, and the clients hold much memory already.
    fn has_read_enough(&self) -> bool {
        (self.waiting.is_some() || self.has_begun_transaction())
            && !self.input.bytes.is_empty()
            && self.frontend.clients.exceed(self.frontend.live.client_memory() / READ_AHEAD_PART)
    }

    /// What the client has to do next.
    fn awaited(&self, unflushed: bool) -> Awaited {
        match () {
            () if unflushed || !self.outbox.output.is_empty() => Awaited::Reader,
            () if !self.pipeline.is_empty() || self.waiting.is_some() => Awaited::Nothing,
            () if self.input.parser.is_within() || !self.input.bytes.is_empty() => Awaited::Request,
            () => Awaited::Nothing,
        }
    }

    /// Whether the replies that are known may wait for those behind them.
    fn may_hold_replies(&self) -> bool {
        // A command that waits for the owners of earlier writes is as near as one that is under way.
        let is_rest_near =
            !self.pipeline.is_empty() && (!self.pipeline.is_about_all() || self.waiting.is_some());
        is_rest_near && self.outbox.output.whole().is_some()
    }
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
pub(in crate::resp) async fn until(instant: Option<Instant>) {
    match instant {
        Some(instant) => tokio::time::sleep_until(instant).await,
        None => pending().await,
    }
}
