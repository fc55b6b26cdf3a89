//! One client: bytes from the socket to the coordinator and back. How lines are answered is told in `text`, and packets in
//! `binary`.

use super::{
    MemcachedFrontend,
    binary::{self, Head},
    parser::Parser,
    quick::gets,
    reads::{Pace, Reads},
    request::{CommandResult, Fault, line},
};
use crate::{
    Backend as _, Command, Dispatcher,
    earlier_writes::Written,
    receive::{linger, receive},
};
use bytes::BytesMut;
use shoal_node_base::{
    auth::{Identity, Scope},
    cores::permits::Permit,
    limits,
    metrics::{Ending, Refused, Tally},
};
use shoal_node_coordinator::{CoordinatorError, Expiry, RequestOptions, Room};
use shoal_peer::rare;
use shoal_proto::types::Keyspace;
use std::{
    future::poll_fn,
    io,
    pin::pin,
    sync::Arc,
    task::{Poll, ready},
    time::Duration,
};
use tokio::{
    io::{AsyncRead, AsyncWrite, AsyncWriteExt as _},
    time::{Instant, timeout},
};

/// Serves one client until it leaves, breaks the protocol, takes too long or `shutdown` completes; what was received by then
/// is still answered.
///
/// # Errors
/// When the socket fails.
pub async fn serve<S>(
    stream: S,
    frontend: Arc<MemcachedFrontend>,
    shutdown: impl Future<Output = ()>,
) -> io::Result<()>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    serve_from(Arc::default(), stream, Permit::default(), frontend, shutdown).await
}

/// [`serve`] for a client with this `address`.
pub async fn serve_from<S>(
    address: Arc<str>,
    mut stream: S,
    permit: Permit,
    frontend: Arc<MemcachedFrontend>,
    shutdown: impl Future<Output = ()>,
) -> io::Result<()>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let Some(mut place) = frontend.connections.admit(frontend.live.max_clients()) else {
        stream.write_all(b"SERVER_ERROR too many connections\r\n").await?;
        return stream.shutdown().await;
    };
    let mut connection = Connection::new(&frontend, address);
    let mut shutdown = pin!(shutdown);
    let ended = loop {
        if let Some(ended) = connection.run(&mut stream, &permit, shutdown.as_mut()).await.transpose() {
            break ended;
        }
    };
    place.ending = *ended.as_ref().unwrap_or(&Ending::Failed);
    let ending = ended?;
    timeout(limits::RESP_STALL, stream.shutdown()).await??;
    if ending == Ending::Killed {
        linger(&mut stream).await;
    }
    Ok(())
}

/// If it is cancelled, `bytes` keeps what the stream has not taken.
async fn write(stream: &mut (impl AsyncWrite + Unpin), bytes: &mut BytesMut) -> io::Result<()> {
    stream.write_all_buf(bytes).await?;
    stream.flush().await
}

pub(super) struct Connection<'a> {
    pub(super) frontend: &'a MemcachedFrontend,
    /// The frontend's, for this caller.
    pub(super) dispatcher: Dispatcher,
    address: Arc<str>,
    /// What its first byte said; `None` before that.
    is_binary: Option<bool>,
    pub(super) lines: Parser,
    pub(super) packets: binary::Parser,
    pub(super) input: BytesMut,
    pub(super) output: BytesMut,
    /// Earlier replies, until the stream has taken and flushed them all.
    unsent: Option<BytesMut>,
    /// Keys that its last request has named and that are still to be read.
    pub(super) reads: Option<Reads>,
    /// How many keys are read together.
    pub(super) pace: Pace,
    /// An error has ended the answer to the line of which more parts follow.
    pub(super) is_given_up: bool,
    /// Who the client is; `None` while it has still to say so.
    pub(super) identity: Option<Identity>,
    /// It has lost its user, so it is closed.
    is_revoked: bool,
    /// When it must have said so.
    prove_by: Option<Instant>,
    /// Its share of what large requests and answers may take.
    room: Room,
    /// What was answered at once since that was last counted.
    pub(super) tally: Tally,
    written: Written,
}

impl<'a> Connection<'a> {
    fn new(frontend: &'a MemcachedFrontend, address: Arc<str>) -> Self {
        let identity = frontend.gate.anonymous();
        let dispatcher = frontend.dispatcher.for_caller(
            address.clone(),
            identity.as_ref().map_or("", Identity::name),
            b"",
        );
        Self {
            frontend,
            is_binary: None,
            lines: Parser::default(),
            packets: binary::Parser::default(),
            input: BytesMut::new(),
            output: BytesMut::new(),
            unsent: None,
            reads: None,
            pace: Pace::default(),
            is_given_up: false,
            identity,
            is_revoked: false,
            prove_by: None,
            room: dispatcher.buffers().others().room(0),
            tally: dispatcher.tally(),
            dispatcher,
            address,
            written: Written::Nothing,
        }
    }

    /// Returns `None` to be called again, after a change of credentials.
    async fn run<S>(
        &mut self,
        stream: &mut S,
        permit: &Permit,
        shutdown: impl Future<Output = ()>,
    ) -> io::Result<Option<Ending>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let auth = &self.frontend.gate.auth;
        let (shutdown, revoked, changed) =
            (pin!(shutdown), pin!(permit.revoked()), pin!(auth.changed_since(auth.version())));
        let (mut shutdown, mut revoked, mut changed) = (rare(shutdown), rare(revoked), rare(changed));
        self.renew();
        loop {
            let mut next = self.answer_all(permit).await;
            if !self.output.is_empty() || self.unsent.is_some() {
                let Ok(sent) = timeout(limits::RESP_STALL, self.send(stream, &mut next)).await else {
                    return Ok(Some(Ending::SlowReader));
                };
                sent?;
            }
            match next {
                // Idle connections hold no room for requests.
                Next::Read if self.input.is_empty() => {
                    self.input = BytesMut::new();
                    self.room.resize(0);
                }
                Next::Read => {}
                Next::Go => {
                    self.dispatcher.cores().next_turn(limits::RESP_TURN_BYTES).await;
                    continue;
                }
                Next::End(ending) => return Ok(Some(ending)),
            }
            let (patience, late) = self.patience();
            let read = tokio::select! {
                biased;
                () = &mut shutdown => return Ok(Some(Ending::Shutdown)),
                () = &mut revoked => return Ok(Some(Ending::Killed)),
                () = &mut changed => return Ok(None),
                read = timeout(patience, receive(stream, &mut self.input, 0)) => read,
            };
            permit.renew();
            match read {
                Ok(Ok(0)) => return Ok(Some(Ending::Left)),
                Ok(Ok(count @ limits::BUSY_READ_BYTES..)) => self.dispatcher.cores().next_turn(count).await,
                Ok(count) => drop(count?),
                Err(_) => return Ok(Some(late)),
            }
        }
    }

    /// Sends the replies. Some clients send all their requests before they read, so it also reads while the socket is full. Once
    /// further requests have arrived, it returns early with [`Next::Go`].
    async fn send<S>(&mut self, stream: &mut S, next: &mut Next) -> io::Result<()>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let mut unsent = self.unsent.take().unwrap_or_default();
        unsent.unsplit(std::mem::take(&mut self.output));
        let Self { input, room, dispatcher, identity, .. } = self;
        // Its buffer stays as large until the last byte is sent.
        let reply_bytes = unsent.len();
        let mut may_read = identity.is_some() && !matches!(next, Next::End(_));
        let is_flushed = poll_fn(|context| {
            if let Poll::Ready(written) = pin!(write(stream, &mut unsent)).poll(context) {
                return Poll::Ready(written.map(|()| true));
            }
            loop {
                room.resize(input.len() + reply_bytes);
                let has_room = unsent.len() < limits::MEMCACHED_UNSENT_BYTES
                    && dispatcher.buffers().check(limits::MEMCACHED_AHEAD_ROOM_BYTES).is_ok();
                if !(may_read && has_room) {
                    return Poll::Pending;
                } else if matches!(next, Next::Go) && !input.is_empty() {
                    return Poll::Ready(Ok(false));
                }
                may_read = ready!(pin!(receive(stream, input, 0)).poll(context))? > 0;
                *next = Next::Go;
            }
        });
        self.unsent = (!is_flushed.await?).then_some(unsent);
        Ok(())
    }

    /// How long the next bytes may take, and what it is when they do not come.
    fn patience(&mut self) -> (Duration, Ending) {
        if self.identity.is_none() {
            let now = Instant::now();
            let deadline = self.prove_by.get_or_insert(now + limits::UNPROVEN_PATIENCE);
            return (deadline.saturating_duration_since(now), Ending::Unproven);
        }
        self.prove_by = None;
        if self.lines.is_within(&self.input) || self.packets.is_within(&self.input) {
            (limits::RESP_STALL, Ending::SlowRequest)
        } else {
            (self.frontend.live.idle_timeout().unwrap_or(Duration::MAX), Ending::Idle)
        }
    }

    /// Answers what has been read, in order, until there is enough to be written.
    async fn answer_all(&mut self, permit: &Permit) -> Next {
        self.is_binary = self.is_binary.or(self.input.first().map(|first| *first == binary::MAGIC));
        let is_binary = self.is_binary == Some(true);
        self.frontend.dispatcher.prefetch(&mut gets(&self.input).map(|get| &self.input[get.key]));
        while self.output.len() < limits::RESP_CHUNK_BYTES {
            if self.is_revoked {
                return Next::End(Ending::Killed);
            }
            if self.identity.is_none() && self.input.len() > limits::UNPROVEN_ARGUMENT_BYTES {
                self.frontend.gate.count(Refused::Missing);
                return self.turn_away(&Fault::Unproven("unauthenticated"), Ending::Unproven);
            }
            if let Err(error) = self.keep_count() {
                tracing::debug!(%error, "memcached client let go");
                let fault = Fault::Client("too much is being sent by all clients");
                return self.turn_away(&fault, Ending::ClientMemory);
            }
            if self.reads.is_none() && !self.input.is_empty() && !permit.admits().await {
                return Next::End(Ending::Killed);
            }
            let next = if is_binary { self.answer_packets().await } else { self.answer_lines().await };
            self.dispatcher.release_replies();
            if let Some(next) = next {
                return next;
            }
        }
        Next::Go
    }

    /// Says why the request that was begun is the last.
    fn turn_away(&mut self, fault: &Fault, ending: Ending) -> Next {
        if self.is_binary != Some(true) {
            self.say(&fault.line());
        } else if let Some(head) = Head::read(&self.input) {
            head.refuse(fault, &mut self.output);
        }
        Next::End(ending)
    }

    /// Runs a command at the default level of its user and its key.
    pub(super) async fn execute(&mut self, command: Command) -> CommandResult {
        let dispatcher = &self.dispatcher;
        let options = dispatcher.options_of(self.identity.as_ref(), [&command], RequestOptions::default());
        if self.written.holds_back(&command) {
            self.written = Written::Nothing;
            if let Some(answered) = dispatcher.await_writes() {
                answered.await;
            }
        }
        self.written.note(&command);
        let answer = dispatcher.try_execute(command, &options, dispatcher.now(), &mut self.tally);
        dispatcher.conclude(&mut self.tally);
        match answer {
            Ok(answer) => answer.map_err(Fault::from),
            Err(command) => {
                let key = command.key().cloned();
                dispatcher
                    .execute(command, &options)
                    .await
                    .map_err(|error| Fault::naming(dispatcher, error, key.as_ref()))
            }
        }
    }

    /// Deletes the value that one was to replace which is too large, lest it be taken for the new one; says that it was.
    pub(super) async fn drop_old(&mut self, command: Command) -> Fault {
        match self.execute(command).await {
            Ok(_) => Fault::TooLarge,
            Err(fault) => fault,
        }
    }

    /// Drops all keys, at once or later. What was to be dropped later before is left to this.
    pub(super) async fn flush(&mut self, when: Expiry) -> Result<(), Fault> {
        let flush = Command::FlushKeyspace { keyspace: Keyspace::FIRST, swept: false };
        self.admit(&flush)?;
        let delay = match when {
            Expiry::After(delay) => delay,
            Expiry::At(instant) => {
                Duration::from_millis(instant.0.saturating_sub(self.frontend.dispatcher.now().0))
            }
            Expiry::Never | Expiry::Keep => Duration::ZERO,
        };
        if !delay.is_zero() {
            let revocation = self.identity.clone().map(|identity| {
                self.frontend.gate.revocation(identity, flush.scope(), move |it| flush.check(it))
            });
            self.frontend.later.flush(self.frontend.dispatcher.clone(), delay, revocation);
            return Ok(());
        }
        self.frontend.later.forget();
        self.execute(flush).await.map(drop)
    }

    /// Whether the client may run this command.
    pub(super) fn admit(&mut self, command: &Command) -> Result<(), Fault> {
        self.admit_all(command.scope(), std::slice::from_ref(command))
    }

    /// The same for several, all or none.
    pub(super) fn admit_all(&mut self, scope: Scope, commands: &[Command]) -> Result<(), Fault> {
        let Some(identity) = &mut self.identity else { return Err(Fault::Unproven("unauthenticated")) };
        self.frontend
            .gate
            .allow_some_keys(identity, scope)
            .map_err(|refusal| Fault::Refused(refusal.into()))?;
        self.frontend.gate.admit(identity, commands).map_err(Fault::Refused)
    }

    /// Whether the client may do this on all keys.
    pub(super) fn allow(&mut self, scope: Scope) -> Result<(), Fault> {
        let Some(identity) = &mut self.identity else { return Err(Fault::Unproven("unauthenticated")) };
        self.frontend.gate.allow_all_keys(identity, scope).map_err(Fault::Refused)
    }

    /// Looks again who the client is: credentials may have been replaced.
    pub(super) fn renew(&mut self) {
        let was_known = self.identity.is_some();
        self.identity = self.frontend.gate.renewed(self.identity.take());
        self.is_revoked |= was_known && self.identity.is_none();
    }

    /// Lets a user in by its secret.
    pub(super) async fn prove(&mut self, name: &[u8], secret: &[u8]) -> Result<(), Fault> {
        match self.frontend.gate.prove(name, secret) {
            Ok(identity) => {
                self.dispatcher = self.dispatcher.for_caller(self.address.clone(), identity.name(), b"");
                self.tally = self.dispatcher.tally();
                self.identity = Some(identity);
                Ok(())
            }
            Err(_) => {
                tokio::time::sleep(limits::WRONG_PASSWORD_PAUSE).await;
                Err(Fault::Unproven("authentication failure"))
            }
        }
    }

    /// Counts what it holds among what all clients may, once that is more than a little.
    fn keep_count(&mut self) -> Result<(), CoordinatorError> {
        let held = self.input.len() + self.output.len() + self.unsent.as_ref().map_or(0, BytesMut::len);
        match held {
            ..=limits::SMALL_BODY_BYTES => self.room.resize(0),
            _ if held > self.room.bytes() => self.dispatcher.buffers().resize(&mut self.room, held)?,
            _ => {}
        }
        Ok(())
    }

    pub(super) fn say(&mut self, words: &str) {
        self.output.extend_from_slice(&line(words));
    }
}

/// What follows once answers are written.
pub(super) enum Next {
    /// More must be read first.
    Read,
    /// More has been read already.
    Go,
    End(Ending),
}
