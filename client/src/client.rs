//! The calls on a cluster, and their way to a node.
//!
//! ```text
//!             call ──> course: attempts, one after another or side by side
//!                        |  router: which node      retry: is a repeat the same call?
//!                        |  breaker: is it worth it  budget: not too many
//!                        v
//!   topology ──> routes ──> node ──> driver: a stream, many calls in one message ══> any node
//!      ^                                                                               |
//!      └── follow: told when the ring or who lives changes <═══════════════════════════╡
//!   heard: the cluster's time, from which tags are made <══════════════════════════════╛
//! ```
//!
//! What decides is pure (`router`, `retry`, `breaker`, `budget`, `clock`, `topology`, `load::refresh`): time and
//! randomness are its arguments.

use crate::call::{Answer, Job, key, outcome};
use crate::cluster::Cluster;
use crate::config::{CallOptions, ClientConfig, MAX_MESSAGE_BYTES, MAX_TIMEOUT, Routing};
use crate::contact::Contact;
use crate::copies::Fetch;
use crate::course::Course;
use crate::heard::Heard;
use crate::load::Loads;
use crate::retry::{Kind, TagOrigin};
use crate::span::CallSpan;
use crate::stats::Counters;
use crate::timeline::{self, OpenCall};
use crate::topology::{Topologies, Topology};
use crate::{
    Activity, ClientError, Deleted, Found, Session, Stats, Status, Stored, Touched, command, follow, seed,
    token,
};
use shoal_membership::ring;
use shoal_proto::types::{Consistency, Key, Keyspace, Tag, UnixMillis, Value, WriterId};
use shoal_proto::wire::admin::v1::{StatusRequest, admin_client::AdminClient};
use shoal_proto::wire::kv::v1::{self as kv, kv_client::KvClient, operation::Op};
use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};
use tonic::transport::Channel;

/// A cluster to call. Clones share connections, counters and loads.
///
/// Unless [`Routing::Contact`] is chosen, calls go straight to an owner of their key, and to other nodes when that one
/// fails, as far as a repeat is the same call: reads always; writes and deletes too, because they carry a tag that the
/// client makes from the cluster's time and keeps; changes of expiry only when nothing was done. Every call ends by its
/// timeout, and [`ClientError::maybe`] says whether a write that failed may have taken effect. Repeating such a write
/// with the same [`CallOptions::tag`] is safe; repeating it without one is a new write.
#[derive(Clone)]
pub struct Client {
    pub(crate) shared: Arc<Shared>,
    consistency: Option<Consistency>,
    /// The caller's; without one the client's own holds reads, as far as it can be met.
    session: Option<Session>,
    pub(crate) keeps_copies: bool,
}

/// What clones share.
pub(crate) struct Shared {
    pub(crate) config: ClientConfig,
    pub(crate) counters: Arc<Counters>,
    pub(crate) heard: Arc<Heard>,
    pub(crate) loads: Loads,
    pub(crate) commands: OnceLock<command::Table>,
    session: Session,
    way: Way,
}

enum Way {
    Owners {
        cluster: Arc<Cluster>,
        /// The task that follows the topology ends when this is dropped.
        _following: oneshot::Sender<()>,
    },
    Contact(Contact),
}

impl Client {
    /// Connects through the first of `addresses` (gRPC `host:port` of nodes) that answers. One is enough: the client
    /// learns of the others.
    ///
    /// # Errors
    /// [`ClientError::Connect`] when none does, [`ClientError::Unauthenticated`] when one does but asks for another token.
    pub async fn connect(addresses: &[String], config: ClientConfig) -> Result<Self, ClientError> {
        Self::begin(addresses, config, false).await
    }

    /// Connects at once, or in the background if it `is_lazy`.
    pub(crate) async fn begin(
        addresses: &[String],
        config: ClientConfig,
        is_lazy: bool,
    ) -> Result<Self, ClientError> {
        let seed = seed::choose(config.seed)?;
        let heard = Arc::new(Heard::new(WriterId::client(seed.derive("writer").0)));
        let counters = Arc::new(Counters::default());
        let way = match config.routing {
            Routing::Contact => {
                Way::Contact(Contact::connect(addresses, &config, heard.clone(), is_lazy).await?)
            }
            Routing::Owners => {
                let (seeds, heard, counters) = (addresses.to_vec(), heard.clone(), counters.clone());
                let cluster = Arc::new(Cluster::new(seeds, config.clone(), heard, counters, seed));
                let watch = if is_lazy { None } else { follow::connect(&cluster).await? };
                let (following, gone) = oneshot::channel();
                tokio::spawn(follow::run(cluster.clone(), watch, gone));
                Way::Owners { cluster, _following: following }
            }
        };
        let loads = Loads::new(seed);
        let shared = Shared {
            config,
            counters,
            heard,
            loads,
            commands: OnceLock::new(),
            session: Session::default(),
            way,
        };
        Ok(Self { shared: Arc::new(shared), consistency: None, session: None, keeps_copies: true })
    }

    /// A handle whose calls are at `level` unless they choose another.
    #[must_use]
    pub fn with_consistency(&self, level: Consistency) -> Self {
        Self { consistency: Some(level), ..self.clone() }
    }

    /// A handle whose calls are held to `session`, and add to it. Without one, reads are held to what this client and its
    /// clones have read and written as far as an owner that holds it can be asked, and flagged
    /// [`stale`](crate::Outcome::stale) where none can.
    #[must_use]
    pub fn with_session(&self, session: Session) -> Self {
        Self { session: Some(session), ..self.clone() }
    }

    /// Reads a key. A miss is an answer. At ONE the client keeps the value of a hot key for as long as the node allows, 100 ms by
    /// default; see [`Client::without_copies`] and [`Client::enable_near_cache`].
    ///
    /// # Errors
    /// See [`ClientError`]; a collection is [`ClientError::Invalid`].
    pub async fn get(&self, key: Key, options: &CallOptions) -> Result<Found, ClientError> {
        let (found, counters) = (self.read(key, options).await?, &self.shared.counters);
        let counter = if found.value.is_some() { &counters.hits } else { &counters.misses };
        counter.count();
        Ok(found)
    }

    /// Reads a key without counting a hit or a miss, so that a load that looks twice has missed once.
    pub(crate) async fn read(&self, key: Key, options: &CallOptions) -> Result<Found, ClientError> {
        let mut options = *options;
        let fetching = match self.read_copy(&key, &mut options).await {
            Ok(found) => {
                crate::trace::call(
                    format_args!("get {}", key.as_bytes().escape_ascii()),
                    Ok("the client's own copy"),
                );
                CallSpan::begin("get", Keyspace::of(key.as_bytes()), self.level(&options)).end(Ok("copy"));
                OpenCall::begin(key.as_bytes(), false, || {
                    timeline::request("get", key.as_bytes(), "from the client's own copy", 0)
                })
                .end(Ok(&found), |found| timeline::value(found.value.as_ref().map(Value::as_bytes)));
                self.count_hit().await;
                return Ok(found);
            }
            Err(fetching) => fetching,
        };
        let (options, fetch) = (&options, fetching.as_ref().map(|fetching| fetching.fetch.clone()));
        let (key, consistency) = (key.into_bytes(), self.level(options));
        let mut op = Op::Get(kv::GetRequest { key, consistency, deadline_ms: 0, session: None });
        // Only the client's own session gives way.
        let plain = if self.session.is_none() { self.shared.session.hold_read(&mut op) } else { None };
        let begun = Instant::now();
        match self.call_fetching(op, options, fetch, begun).await {
            Err(ClientError::SessionUnmet(_)) if let Some(plain) = plain => {
                let left = self.patience(options).saturating_sub(begun.elapsed());
                let options = CallOptions { timeout: Some(left), ..*options };
                let mut found: Found = Box::pin(self.call(*plain, &options)).await?.try_into()?;
                found.outcome.stale = true;
                Ok(found)
            }
            answer => answer?.try_into(),
        }
    }

    /// Stores a value, for `ttl` if there is one, else until it is evicted. A TTL counts in whole milliseconds.
    ///
    /// # Errors
    /// See [`ClientError`]; a TTL of zero is [`ClientError::Invalid`].
    pub async fn set(
        &self,
        key: Key,
        value: Value,
        ttl: Option<Duration>,
        options: &CallOptions,
    ) -> Result<Stored, ClientError> {
        let ttl_ms = ttl.map_or(Ok(0), ttl_ms)?;
        let request = kv::SetRequest {
            key: key.into_bytes(),
            value: value.into_bytes(),
            ttl_ms,
            consistency: self.level(options),
            deadline_ms: 0,
            tag: tag(options),
            expires_at: self.expires_at(ttl_ms).map_or(0, |at| at.0),
            session: None,
        };
        self.call(Op::Set(request), options).await?.try_into()
    }

    /// Deletes a key.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn delete(&self, key: Key, options: &CallOptions) -> Result<Deleted, ClientError> {
        let request = kv::DeleteRequest {
            key: key.to_bytes(),
            consistency: self.level(options),
            deadline_ms: 0,
            tag: tag(options),
            session: None,
        };
        let answer = self.call(Op::Delete(request), options).await;
        self.shared.loads.outdate(&key);
        answer?.try_into()
    }

    /// Changes when a key expires, to `ttl` from now or to never, without touching its value. A change of expiry keeps
    /// the value's tag, so it never beats a write it did not see.
    ///
    /// # Errors
    /// See [`ClientError`]; a TTL of zero is [`ClientError::Invalid`].
    pub async fn expire(
        &self,
        key: Key,
        ttl: Option<Duration>,
        options: &CallOptions,
    ) -> Result<Touched, ClientError> {
        let request = kv::ExpireRequest {
            key: key.into_bytes(),
            ttl_ms: ttl.map_or(Ok(0), ttl_ms)?,
            consistency: self.level(options),
            deadline_ms: 0,
            session: None,
        };
        self.call(Op::Expire(request), options).await?.try_into()
    }

    /// The cluster as a node sees it: the one that is connected, or any that answers.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn status(&self) -> Result<Status, ClientError> {
        Ok(self.status_and_activity().await?.0)
    }

    /// The same, and what the answering node is doing.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn status_and_activity(&self) -> Result<(Status, Activity), ClientError> {
        let answer = self.over_channel(async |channel| {
            let mut admin = AdminClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES);
            admin.status(self.request(StatusRequest {})).await
        });
        let mut answer = answer.await?.into_inner();
        let activity = Activity::take(&mut answer);
        Ok((answer.try_into()?, activity))
    }

    /// A request in the name of this client's token.
    pub(crate) fn request<T>(&self, message: T) -> tonic::Request<T> {
        token::request(self.shared.config.token.as_ref(), message)
    }

    /// Makes a unary call on the channel of the live connection, within the client's timeout.
    pub(crate) async fn over_channel<T>(
        &self,
        call: impl AsyncFnOnce(Channel) -> Result<T, tonic::Status>,
    ) -> Result<T, ClientError> {
        let exchange =
            async { call(self.channel().await?).await.map_err(|status| ClientError::from_status(&status)) };
        let patience = self.shared.config.timeout;
        let message = || format!("no answer within {} ms", patience.as_millis());
        let answer = timeout(patience, exchange).await;
        answer.unwrap_or_else(|_| Err(ClientError::Timeout { message: message(), maybe: false }))
    }

    /// What the client routes by at present. With [`Routing::Contact`] it knows nothing of the kind.
    #[must_use]
    pub fn topology(&self) -> Topologies {
        match &self.shared.way {
            Way::Owners { cluster, .. } => cluster.routes().topologies.clone(),
            Way::Contact(_) => Topologies::default(),
        }
    }

    /// The topology as the connected node, or any that answers, has it at this moment.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn fetch_topology(&self) -> Result<Topology, ClientError> {
        let first = self.over_channel(async |channel| {
            let mut kv = KvClient::new(channel);
            kv.topology(self.request(kv::TopologyRequest {})).await?.into_inner().message().await
        });
        let told = first.await?.ok_or_else(|| ClientError::Protocol("no topology was told".into()))?;
        told.try_into()
    }

    /// What this client and its clones have done so far.
    #[must_use]
    pub fn stats(&self) -> Stats {
        let current = self.topology().current;
        let (epoch, phase) = current.map_or((0, 0), |topology| (topology.epoch, topology.phase.number()));
        self.shared.counters.read(epoch, phase)
    }

    /// An answer that is not about a key named this tag.
    pub(crate) fn hear_tag(&self, tag: Tag) {
        self.shared.heard.tag(tag);
    }

    /// Continues the session of another region's client. Later writes get larger tags than that one has made or seen.
    pub(crate) fn take_over(&self, other: &Self) {
        self.shared.session.copy_from(&other.shared.session);
        other.shared.heard.next_tag().into_iter().for_each(|tag| self.hear_tag(tag));
    }

    /// The nodes to choose among; `None` with [`Routing::Contact`].
    pub(crate) fn cluster(&self) -> Option<&Cluster> {
        match &self.shared.way {
            Way::Owners { cluster, .. } => Some(cluster),
            Way::Contact(_) => None,
        }
    }

    /// A connection to a node for calls that are not about a key.
    pub(crate) async fn channel(&self) -> Result<Channel, ClientError> {
        let cluster = match &self.shared.way {
            Way::Contact(contact) => {
                let (reply, channel) = oneshot::channel();
                contact.submit(Job::Channel(reply)).await;
                return channel.await.unwrap_or(Err(ClientError::Disconnected { maybe: false }));
            }
            Way::Owners { cluster, .. } => cluster,
        };
        let (routes, mut tried, mut attempts) = (cluster.routes(), Vec::new(), Vec::new());
        while let Some((index, node)) = routes.next(0, &tried) {
            tried.push(index);
            match node.channel().await {
                Err(ClientError::Connect { attempts: more }) => attempts.extend(more),
                reached => return reached,
            }
        }
        Err(ClientError::Connect { attempts })
    }

    fn call(&self, op: Op, options: &CallOptions) -> impl Future<Output = Result<Answer, ClientError>> {
        self.call_fetching(op, options, None, Instant::now())
    }

    async fn call_fetching(
        &self,
        mut op: Op,
        options: &CallOptions,
        fetch: Option<Arc<Fetch>>,
        begun: Instant,
    ) -> Result<Answer, ClientError> {
        let Shared { counters, way, .. } = &*self.shared;
        let (patience, about) = (self.patience(options), key(&op).clone());
        let seen = self.session.as_ref().and_then(|session| session.hold(&mut op));
        let mut writing = (!matches!(op, Op::Get(_))).then(|| self.shared.heard.copies.writing(Some(&about)));
        counters.calls.count();
        let request = crate::trace::request(&op);
        let open = OpenCall::begin(&about, writing.is_some(), || timeline::plain_request(&op));
        let (name, _, level) = crate::trace::describe(&op);
        let mut span = CallSpan::begin(name, Keyspace::of(&about), level);
        let answer = match way {
            Way::Contact(contact) => {
                let answer = Box::pin(contact.call(op, patience, fetch)).await;
                counters.latency.record(begun.elapsed());
                answer
            }
            Way::Owners { cluster, .. } => {
                let (op, kind) = tagged(op, cluster, seen);
                let slot = ring::slot(key(&op));
                let mut course = Course::new(cluster, op, kind, slot, (begun, patience), &mut span);
                let answer = course.fetching(fetch).with_fallback(self.session.is_none()).run(self).await;
                counters.latency.record(course.took());
                if let Ok(answer) = &answer {
                    tags(answer).into_iter().flatten().for_each(|tag| cluster.heard.tag(tag));
                }
                answer
            }
        };
        if let (Some(writing), Ok(answer @ (Answer::Set(_) | Answer::Delete(_)))) = (&mut writing, &answer) {
            writing.tag = tags(answer)[0];
        }
        span.end(answer.as_ref().map(crate::trace::summary));
        open.end(answer.as_ref(), timeline::plain_answer);
        request.iter().for_each(|request| crate::trace::answer(request, &answer));
        match &answer {
            Ok(answer) => self.session.as_ref().unwrap_or(&self.shared.session).note(&about, answer),
            Err(_) => counters.failures.count(),
        }
        answer
    }

    /// Holds a copy to the caller's session, as a node holds a read.
    pub(crate) fn admit_copy(&self, key: &[u8], mut found: Found) -> Option<Found> {
        let seen = self.session.as_ref().unwrap_or(&self.shared.session).admit(key, found.outcome.tag?)?;
        let is_held = self.session.is_some() || seen.at_least.is_some();
        found.outcome.session_unknown = is_held && seen.is_in_doubt(found.outcome.tag);
        Some(found)
    }

    /// The newest version of `key` that this caller is known to have seen.
    pub(crate) fn seen(&self, key: &Key) -> Option<Tag> {
        self.session.as_ref().unwrap_or(&self.shared.session).remembered(key.as_bytes())
    }

    /// Notes an answer about `key` that did not come through the pipeline.
    pub(crate) fn note_outcome(&self, key: &Key, outcome: &crate::Outcome) {
        if let Some(tag) = outcome.tag {
            self.hear_tag(tag);
            self.session.as_ref().unwrap_or(&self.shared.session).note_tag(key.as_bytes(), tag);
        }
    }

    pub(crate) fn patience(&self, options: &CallOptions) -> Duration {
        options.timeout.unwrap_or(self.shared.config.timeout).min(MAX_TIMEOUT)
    }

    pub(crate) fn level(&self, options: &CallOptions) -> i32 {
        let level = options.consistency.or(self.consistency);
        level.map_or(kv::Consistency::Unspecified, Into::into).into()
    }

    /// When something expires that is stored now, the same for all attempts; `None` leaves it to the node.
    fn expires_at(&self, ttl_ms: u64) -> Option<UnixMillis> {
        match &self.shared.way {
            Way::Owners { cluster, .. } if ttl_ms > 0 => {
                Some(cluster.heard.cluster_time()?.saturating_add(Duration::from_millis(ttl_ms)))
            }
            _ => None,
        }
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { shared, consistency, session, .. } = self;
        f.debug_struct("Client")
            .field("config", &shared.config)
            .field("consistency", consistency)
            .field("session", session)
            .finish_non_exhaustive()
    }
}

/// Gives a write a tag of this client if it has none and one can be made that is larger than what was `seen`, and tells
/// how far it may be repeated.
fn tagged(mut op: Op, cluster: &Cluster, seen: Option<Tag>) -> (Op, Kind) {
    let (tag, level, key) = match &mut op {
        Op::Get(_) => return (op, Kind::Read),
        Op::Expire(_) => return (op, Kind::Expire),
        Op::Set(set) => (&mut set.tag, set.consistency, &set.key),
        Op::Delete(delete) => (&mut delete.tag, delete.consistency, &delete.key),
    };
    let kind = if *tag == 0 && level == i32::from(kv::Consistency::Linearizable) {
        // Its tag lies above what the owners hold, which only they know.
        Kind::Untagged
    } else if *tag != 0 {
        Kind::Tagged(TagOrigin::Caller)
    } else if let Some(next) = cluster.heard.next_tag().filter(|tag| Some(*tag) > seen) {
        *tag = next.to_bits();
        cluster.write_order.begin(key, next);
        Kind::Tagged(TagOrigin::Client)
    } else {
        Kind::Untagged
    };
    (op, kind)
}

/// The tags an answer names: later writes must not lose against them.
fn tags(answer: &Answer) -> [Option<Tag>; 2] {
    outcome(answer).map_or([None; 2], |outcome| [outcome.tag, outcome.superseded_by].map(Tag::from_bits))
}

fn tag(options: &CallOptions) -> u64 {
    options.tag.map_or(0, Tag::to_bits)
}

/// On the wire zero means forever, so a short TTL is rounded up and one of zero refused.
pub(crate) fn ttl_ms(ttl: Duration) -> Result<u64, ClientError> {
    let millis = ttl.as_nanos().div_ceil(1_000_000);
    match u64::try_from(millis) {
        Ok(0) => Err(ClientError::Invalid("a ttl of zero stores nothing".into())),
        Ok(millis) => Ok(millis),
        Err(_) => Err(ClientError::Invalid(format!("ttl of {millis} ms is out of range"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_ttl_does_not_become_forever() {
        assert_eq!(ttl_ms(Duration::from_nanos(1)), Ok(1));
        assert_eq!(ttl_ms(Duration::from_micros(1_500)), Ok(2));
        assert_eq!(ttl_ms(Duration::from_secs(2)), Ok(2_000));
        assert!(matches!(ttl_ms(Duration::ZERO), Err(ClientError::Invalid(_))));
        assert!(matches!(ttl_ms(Duration::MAX), Err(ClientError::Invalid(_))));
    }
}
