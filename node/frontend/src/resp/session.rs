use super::{
    Backend,
    push::{
        maintenance::Notifications,
        news::News,
        subscriptions::{Counts, Kind},
    },
    transaction::Phase,
    wire::writer::Protocol,
};
use crate::tracking::{self, Tracking};
use bytes::Bytes;
use parking_lot::Mutex;
use shoal_node_base::{auth::Identity, request_log::Caller};
use shoal_node_coordinator::RequestOptions;
use shoal_proto::types::{Consistency, Database, Databases, Keyspace, UnixMillis};
use std::sync::Arc;

/// What one connection has agreed on with its client.
#[derive(Debug, Clone)]
pub(super) struct Session {
    /// The connection's number.
    pub(super) id: u64,
    /// The client's address.
    pub(super) peer: Arc<str>,
    /// The address it has connected to.
    pub(super) local: Arc<str>,
    /// What the node is at that address.
    pub(super) mode: Mode,
    /// The command it sent last.
    pub(super) command: &'static str,
    /// When it connected.
    pub(super) since: UnixMillis,
    /// `None` until it is needed.
    pub(super) waited: Option<Waited>,
    /// Who the client is; `None` until it has proven that.
    pub(super) identity: Option<Identity>,
    /// The database it has selected.
    pub(super) database: Database,
    /// The keys that this database names. The connection looks them up at every turn, since any client may swap databases.
    pub(super) keyspace: Keyspace,
    /// They share a slot, and commands on them run in order at its leader.
    pub(super) is_single_slot: bool,
    /// How replies are encoded.
    pub(super) protocol: Protocol,
    /// The level of commands that name none; `None` leaves it to the node.
    pub(super) consistency: Option<Consistency>,
    /// The client wants to know what answers are worth.
    pub(super) with_outcome: bool,
    /// What the client calls itself; empty until it does.
    pub(super) name: Bytes,
    /// The client library's name.
    pub(super) library: Bytes,
    /// Keeps its host among the [`DotnetHosts`](super::stats::dotnet::DotnetHosts).
    pub(super) dotnet_host: Option<Arc<str>>,
    /// The client library's version.
    pub(super) library_version: Bytes,
    /// The client has said goodbye: nothing more is read.
    pub(super) closing: bool,
    /// Which commands are answered.
    pub(super) replies: Replies,
    /// The client is not let go for what clients hold.
    pub(super) no_evict: bool,
    /// The client would rather not have its reads count as use.
    pub(super) no_touch: bool,
    /// What it is to be told besides answers, once it has asked for any of that.
    pub(super) news: Option<Arc<News>>,
    /// It keeps copies, and is told when keys change.
    pub(super) tracking: Option<Arc<Tracking>>,
    /// Whether it has chosen to keep copies.
    pub(super) chosen: Chosen,
    /// It sees the commands of all clients.
    pub(super) monitors: bool,
    /// How many subscriptions it has, if any.
    pub(super) subscriptions: Option<Counts>,
    /// How far it is with a transaction.
    pub(super) transaction: Phase,
    /// It reads from any owner, as it has said.
    pub(super) reads_replicas: bool,
    /// It has sent `PING`.
    pub(super) has_pinged: bool,
    /// It has sent `INFO replication`.
    pub(super) has_asked_role: bool,
    /// It wants to hear of nodes that stop, come or go.
    pub(super) notifications: Option<Notifications>,
}

/// Up to when `WAIT` has told a client what has become of its writes.
pub(super) type Waited = Arc<Mutex<UnixMillis>>;

/// What a port calls the node. Some libraries refuse databases and keys in several slots if they hear of a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// A node of a cluster, for clients of any kind.
    Cluster,
    /// A node of a cluster whose clients all route by slots: the cluster port.
    ClusterOnly,
    /// One server.
    Standalone,
}

impl Mode {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Cluster | Self::ClusterOnly => "cluster",
            Self::Standalone => "standalone",
        }
    }
}

/// What `CLIENT CACHING` has said of single commands.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Chosen {
    pub(super) next: Option<bool>,
    this: Option<bool>,
}

/// Which commands are answered.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Replies {
    /// All.
    #[default]
    On,
    /// None.
    Off,
    /// All but the next one.
    SkipNext,
    /// All but this one.
    Skip,
}

impl Session {
    pub(super) fn new(
        id: u64,
        peer: Arc<str>,
        local: Arc<str>,
        since: UnixMillis,
        identity: Option<Identity>,
    ) -> Self {
        Self {
            id,
            peer,
            local,
            mode: Mode::Cluster,
            command: "",
            since,
            waited: None,
            identity,
            database: Database::default(),
            keyspace: Keyspace::FIRST,
            is_single_slot: false,
            protocol: Protocol::default(),
            consistency: None,
            with_outcome: false,
            name: Bytes::new(),
            library: Bytes::new(),
            dotnet_host: None,
            library_version: Bytes::new(),
            closing: false,
            replies: Replies::On,
            no_evict: false,
            no_touch: false,
            news: None,
            tracking: None,
            chosen: Chosen::default(),
            monitors: false,
            subscriptions: None,
            transaction: Phase::None,
            reads_replicas: false,
            has_pinged: false,
            has_asked_role: false,
            notifications: None,
        }
    }

    /// The time from which its next `WAIT` has to account for its writes.
    pub(super) fn waited(&mut self) -> Waited {
        self.waited.get_or_insert_with(|| Arc::new(self.since.into())).clone()
    }

    /// Who the client is for the request log.
    pub(super) fn caller(&self) -> Arc<Caller> {
        Caller::new("resp", self.peer.clone(), self.identity.as_ref().map_or("", Identity::name), &self.name)
    }

    /// Brings `known` up to date with [`Self::caller`].
    pub(super) fn update_caller(&self, known: &mut Option<Arc<Caller>>) {
        let user = self.identity.as_ref().map_or("", Identity::name);
        if known.as_ref().is_none_or(|it| it.name != self.name || it.user != user) {
            *known = Some(self.caller());
        }
    }

    /// Forgets everything agreed on; the library's name stays, as in Redis. Who the client is is not agreed on.
    pub(super) fn reset(&mut self) {
        self.protocol = Protocol::default();
        self.consistency = None;
        self.with_outcome = false;
        self.name = Bytes::new();
        self.replies = Replies::On;
        self.no_evict = false;
        self.no_touch = false;
        self.reads_replicas = false;
        self.notifications = None;
        (self.news, self.tracking, self.monitors) = (None, None, false);
        self.subscriptions = None;
        self.transaction = Phase::None;
    }

    /// Its commands act on `database` from now on.
    pub(super) fn select(&mut self, database: Database, databases: Databases, backend: &dyn Backend) {
        (self.database, self.keyspace) = (database, databases.keyspace(database));
        self.is_single_slot = backend.single_slot(self.keyspace).is_some();
    }

    /// The options of commands that name no level.
    #[inline]
    pub(super) fn options(&self) -> RequestOptions {
        RequestOptions { consistency: self.consistency, ..RequestOptions::default() }
    }

    /// A command begins.
    pub(super) fn begin(&mut self) {
        self.chosen = Chosen { next: None, this: self.chosen.next };
        self.replies = match self.replies {
            Replies::SkipNext => Replies::Skip,
            Replies::Skip => Replies::On,
            other => other,
        };
    }

    /// A command of a transaction begins. What was chosen before `MULTI` is for all of them.
    pub(super) fn begin_within(&mut self) {
        let chosen = self.chosen;
        self.begin();
        if chosen.next.is_none() {
            self.chosen = chosen;
        }
    }

    /// Whether the client keeps copies of what this command reads.
    pub(super) fn keeps_copies(&self) -> bool {
        self.tracking.as_ref().is_some_and(|tracking| match tracking.mode {
            tracking::Mode::Reads => true,
            tracking::Mode::OptIn => self.chosen.this == Some(true),
            tracking::Mode::OptOut => self.chosen.this != Some(false),
            tracking::Mode::Prefixes(_) => false,
        })
    }

    pub(super) fn count_subscriptions(&mut self, kind: Kind, change: isize) {
        let mut counts = self.subscriptions.unwrap_or_default();
        counts[kind as usize] = counts[kind as usize].saturating_add_signed(change);
        self.subscriptions = (counts != Counts::default()).then_some(counts);
    }

    /// Whether it is a subscriber in RESP2, which may send few commands.
    pub(super) fn only_listens(&self) -> bool {
        self.subscriptions.is_some() && self.protocol == Protocol::Resp2
    }

    /// Whether a read is answered with its value and has no other effect.
    pub(super) fn reads_plainly(&self) -> bool {
        !self.is_single_slot && self.may_be_redirected()
    }

    /// Whether a read could as well be sent again over another connection.
    pub(super) fn may_be_redirected(&self) -> bool {
        self.identity.is_some()
            && self.replies == Replies::On
            && self.tracking.is_none()
            && !self.only_listens()
            && !self.with_outcome
            && !self.closing
            && self.transaction == Phase::None
    }

    /// Whether this command is not answered.
    pub(super) fn is_mute(&self) -> bool {
        matches!(self.replies, Replies::Off | Replies::Skip)
    }
}
