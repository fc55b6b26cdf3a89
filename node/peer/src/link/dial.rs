//! Opens streams.

use super::{
    BACKOFF_LOWEST, LOG, Link, LinkError,
    handshakes::{Handshakes, Place},
    pace::Pace,
};
use crate::{
    Socket,
    handshake::{HandshakeError, Identity, NONCE_BYTES, Proven},
    limits,
    stream::{self, MESSAGES_AHEAD, Message, Reader, StreamError, Writer},
};
use futures::{
    future::BoxFuture,
    stream::{FuturesUnordered, StreamExt as _},
};
use rand::{Rng as _, rngs::StdRng};
use shoal_membership::{Cluster, LogGate, hooks::buggify};
use shoal_proto::{
    types::NodeId,
    wire::replica::v1::{
        self as wire, LinkRequest, LinkResponse, link_request, link_response, replica_client::ReplicaClient,
    },
};
use std::{future::ready, pin::pin, sync::Arc, time::Duration};
use tokio::{
    sync::{mpsc, watch},
    time::{Instant, sleep, sleep_until, timeout},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;

/// Opens connections to the gRPC port of a peer (`host:port`), inside TLS where the node has it.
pub trait Connect: Send + Sync {
    /// A connection for frames.
    fn socket<'a>(&'a self, address: &'a str) -> BoxFuture<'a, Result<Box<dyn Socket>, ConnectError>>;

    /// A connection for gRPC.
    fn channel<'a>(&'a self, address: &'a str) -> BoxFuture<'a, Result<Channel, ConnectError>>;
}

/// Why there is no connection.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    /// The peer is out of reach.
    #[error("connect: {0}")]
    Network(String),
    /// One side does not accept the other.
    #[error("TLS: {0}")]
    Tls(String),
}

type Ends = (Reader<LinkResponse>, Writer<LinkRequest>);

/// Opens streams to one peer.
pub(super) struct Dialler {
    caller: Caller,
    handshakes: Handshakes,
    /// Tells when they change after a stream was begun to be opened.
    secrets: watch::Receiver<Arc<[String]>>,
    rng: StdRng,
    /// A peer that takes each stream and drops it is not called without end.
    earliest: Instant,
    refusals: LogGate,
}

/// What one call needs.
struct Caller {
    target: NodeId,
    identity: Identity,
    connect: Arc<dyn Connect>,
    cluster: Arc<Cluster>,
}

/// A stream on which both sides have proven themselves.
pub(super) struct Stream {
    pub(super) writer: Writer<LinkRequest>,
    pub(super) reader: Reader<LinkResponse>,
    /// What the peer has proven.
    pub(super) proven: Proven,
    /// The peer protocol that both speak.
    pub(super) protocol: u32,
}

impl Dialler {
    pub(super) fn new(
        target: NodeId,
        identity: Identity,
        connect: Arc<dyn Connect>,
        cluster: Arc<Cluster>,
        handshakes: Handshakes,
        rng: StdRng,
    ) -> Self {
        let secrets = identity.secrets.subscribe();
        let caller = Caller { target, identity, connect, cluster };
        let refusals = LogGate::new(limits::LOGGED_AGAIN);
        Self { caller, handshakes, secrets, rng, earliest: Instant::now(), refusals }
    }

    /// Who calls.
    pub(super) fn identity(&self) -> Identity {
        self.caller.identity.clone()
    }

    /// Logs why a stream has ended.
    pub(super) fn log(&mut self, error: &LinkError) {
        error.log(&self.caller.target, &mut self.refusals);
    }

    /// Waits until the secrets are others than those that the last stream was opened under.
    pub(super) async fn secrets_changed(&mut self) {
        // An error says that nobody is left who could replace them.
        if self.secrets.changed().await.is_err() {
            std::future::pending().await
        }
    }

    /// Calls the peer until a stream stands: now, after pauses that grow, and whenever a stream is wanted. What the network has
    /// swallowed holds up no other attempt to connect; a peer to which there is a connection is given its time.
    pub(super) async fn call(&mut self, link: &Link) -> Stream {
        let Self { caller, handshakes, secrets, rng, earliest, refusals } = self;
        sleep_until(*earliest).await;
        let mut connecting = FuturesUnordered::new();
        let (mut place, mut attempts, mut timeouts) = (Place::default(), 0_u32, 0_u32);
        loop {
            place.take(handshakes).await;
            let pace = Pace::of(&caller.cluster.glance());
            let patience = pace.timeout(timeouts);
            if connecting.len() < limits::PEER_CALLS {
                connecting.push(caller.connect(patience));
            }
            *earliest = Instant::now() + BACKOFF_LOWEST;
            let pause = pace.pause(attempts).mul_f64(0.5 + f64::from(rng.next_u32()) / f64::from(u32::MAX));
            let mut rested = pin!(sleep(pause));
            let mut wanted = pin!(async {
                sleep(pace.spacing()).await;
                link.wanted.notified().await;
            });
            let mut is_refused = false;
            loop {
                let connected = async {
                    tokio::select! {
                        biased;
                        Some(connected) = connecting.next(), if !connecting.is_empty() => Some(connected),
                        () = &mut rested => None,
                        () = &mut wanted, if !is_refused => None,
                    }
                };
                let Some(connected) = place.during(connected).await else { break };
                let mut on_timeout = LinkError::ConnectTimeout;
                let greeted = match connected {
                    Ok((address, socket)) => {
                        connecting.clear();
                        secrets.mark_unchanged();
                        // Unboxed, it would make the task of every link twice as large.
                        let greeting = Box::pin(caller.greet(&address, socket, rng, &mut on_timeout));
                        place.during(timeout(patience, greeting)).await
                    }
                    Err(error) => Ok(Err(error)),
                };
                match greeted.unwrap_or(Err(on_timeout)) {
                    Ok(stream) => return stream,
                    Err(error) => {
                        if connecting.is_empty() {
                            place.leave();
                        }
                        is_refused |= error.is_refusal();
                        timeouts = timeouts.saturating_add(error.is_timeout().into());
                        error.log(&caller.target, refusals);
                        link.note_failed_call(&caller.cluster, &error);
                    }
                }
            }
            attempts = attempts.saturating_add(1);
        }
    }
}

impl Caller {
    async fn connect(&self, patience: Duration) -> Result<(String, Box<dyn Socket>), LinkError> {
        if self.cluster.is_unplugged(Some(&self.target))
            || buggify("takes no connections", self.target.as_str())
        {
            return Err(LinkError::ConnectTimeout);
        }
        let view = self.cluster.view();
        let member = view.members().iter().find(|m| m.node_id == self.target).map(|m| m.peer_address.clone());
        let address = member
            .or_else(|| view.nodes().get(&self.target).map(|node| node.addresses.grpc.clone()))
            .filter(|address| !address.is_empty())
            .ok_or(LinkError::NoAddress)?;
        let socket = timeout(patience, self.connect.socket(&address))
            .await
            .map_err(|_| LinkError::ConnectTimeout)??;
        Ok((address, socket))
    }

    /// Opens a stream of frames, or of gRPC where frames do not arrive.
    async fn greet(
        &self,
        address: &str,
        socket: Box<dyn Socket>,
        rng: &mut StdRng,
        on_timeout: &mut LinkError,
    ) -> Result<Stream, LinkError> {
        match self.shake_hands(stream::frames(socket), rng, on_timeout).await {
            Err(LinkError::Stream(StreamError::NoFrames)) => {}
            greeted => return greeted,
        }
        let grpc = self.shake_hands(self.open_call(address).await?, rng, on_timeout).await?;
        // The peer may have started or thawed between the two attempts.
        let socket = self.connect.socket(address).await?;
        match self.shake_hands(stream::frames(socket), rng, on_timeout).await {
            Err(error @ LinkError::Stream(StreamError::NoFrames)) => {
                let peer = &self.target;
                tracing::warn!(target: LOG, %peer, %error, "peer link falls back to gRPC, which is slower: a proxy may block frames");
                Ok(grpc)
            }
            // Any other failure shows that frames arrive.
            greeted => greeted,
        }
    }

    async fn open_call(&self, address: &str) -> Result<Ends, LinkError> {
        let mut client = ReplicaClient::new(self.connect.channel(address).await?)
            .max_decoding_message_size(limits::PEER_MESSAGE_BYTES)
            .max_encoding_message_size(limits::PEER_MESSAGE_BYTES);
        let (sender, messages) = mpsc::channel(MESSAGES_AHEAD);
        let messages = ReceiverStream::new(messages).filter_map(|message: Result<_, _>| ready(message.ok()));
        let inbound = client.link(messages).await.map_err(StreamError::from)?.into_inner();
        Ok(stream::grpc(inbound, sender))
    }

    /// Authenticates both sides. `on_timeout` says what it means if the peer falls silent now.
    async fn shake_hands(
        &self,
        (mut reader, mut writer): Ends,
        rng: &mut StdRng,
        on_timeout: &mut LinkError,
    ) -> Result<Stream, LinkError> {
        let mut nonce = [0; NONCE_BYTES];
        rng.fill_bytes(&mut nonce);
        let cluster_id = self.cluster.view().record().map_or(0, |record| record.cluster_id());
        let hello = self.identity.by_now(&self.cluster).hello(&self.target, cluster_id, nonce);
        // If the peer has hung up, the reader tells why.
        let _ = writer.greet(LinkRequest { body: Some(link_request::Body::Hello(hello.clone())) }).await;
        let challenge = match reader.next().await? {
            Message::Handshake(LinkResponse { body: Some(link_response::Body::Challenge(it)) }) => it,
            other => return Err(rejection(other)),
        };
        let (proof, proven) = self.identity.answer(&hello, &challenge)?;
        self.identity.check_incarnation(&self.cluster, &self.target, challenge.generation)?;
        let proof = link_request::Body::Proof(wire::Proof { proof: proof.into() });
        if writer.has_frames() {
            *on_timeout = LinkError::LargePacketsLost;
        }
        writer.end_handshake(LinkRequest { body: Some(proof) }).await?;
        match reader.next().await? {
            Message::Handshake(LinkResponse { body: Some(link_response::Body::Welcome(_)) }) => {
                reader.trust();
                Ok(Stream { writer, reader, proven, protocol: challenge.protocol })
            }
            Message::Handshake(LinkResponse { body: Some(link_response::Body::Rejected(it)) }) => {
                // Only here has the peer proven itself.
                self.cluster.forgotten_generation().send_modify(|known| *known = it.generation.max(*known));
                Err(LinkError::Rejected(it.reason))
            }
            other => Err(rejection(other)),
        }
    }
}

/// What a message other than the expected one means.
pub(super) fn rejection(message: Message<LinkResponse>) -> LinkError {
    match message {
        Message::Handshake(LinkResponse { body: Some(link_response::Body::Rejected(it)) }) => {
            LinkError::Rejected(it.reason)
        }
        _ => HandshakeError::Broken("message out of order").into(),
    }
}
