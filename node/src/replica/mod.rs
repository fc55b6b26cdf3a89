//! The copies of the data: this node's own and its peers'.
//!
//! A coordinator hands an operation and a [`Done`] to [`Replicas::submit`] and never learns whether the copy is here or
//! elsewhere. `peers` keeps the links of [`shoal_peer`] to other nodes, `server` answers theirs, and `transfer` moves long
//! collections for both.
//!
//! `dispatch` gives each request for this node's copy to one of three parts, and `postponed` keeps those that wait for a disk.
//!
//! - **Plain reads and writes** are methods of [`LocalReplica`]. `local` serves one at a time, `batch` and `plain_writes` many,
//!   `query` runs commands that read, and `regions` stores the writes of other regions.
//! - **Rounds of Paxos** decide atomic operations: `paxos`.
//! - **Anti-entropy and rebuilds** make owners equal: `repair`.
//!
//! `flush`, `listing` and `pages` serve what is about all keys, `leases` grants leases, and `activity` tells when keys were changed and used.
//! `vnodes` knows how far the memory can be trusted, and `room` whether a rebuild fits. `ledger` votes on ring records, and
//! `absentees` on members that are away. `starts` remembers which snapshots the co-owners have taken back.
//! `owners` says which owners keep a key in a full cache, and which are asked first.
//! `popular` and `refetch` keep second copies of the keys that other owners serve often, and `sole_hits` counts the hits without one.
//! `lag` knows where this node's copy may lack an edit that it has coordinated, and `misses` where a second owner could have what it lacks.
//! `write_limits` knows how fast crowded owners take guarded writes. `seal_holds` makes anti-entropy wait for a flush.
//! `doubts` keeps what owners have to learn of the requests that went on without them.

mod absentees;
mod activity;
mod batch;
mod bequest;
mod declined;
mod dispatch;
mod doubts;
mod fills;
mod flush;
mod lag;
mod leases;
pub(crate) mod ledger;
mod listing;
mod local;
mod losses;
mod misses;
mod outcomes;
pub(crate) mod owners;
pub(crate) mod pacing;
mod pages;
mod paxos;
mod peers;
mod plain_writes;
mod popular;
mod postponed;
mod query;
mod refetch;
mod regions;
mod repair;
mod room;
mod seal_holds;
mod server;
mod sole_hits;
pub mod stamp;
mod starts;
mod transfer;
mod vnodes;
mod write_limits;

pub(crate) use crate::store::{Found, Recency, Role};
pub(crate) use batch::{OnFlash, Wanted};
pub use leases::Leases;
pub use local::{LocalReplica, PendingHints, Reporter};
pub use outcomes::Outcomes;
pub use paxos::Promises;
pub(crate) use paxos::{
    Authority, Base, COMMITTED_KEY, FenceCheck, LeaderLease, MissedExpiry, OwnPromise, ReceiptRoom, Sent,
    Term, edited_keys, is_calm, is_large_output, precedes,
};
pub(crate) use peers::Links;
pub use peers::{Peers, PeersConfig};
pub use plain_writes::add_write;
pub(crate) use query::{inspect_one, item};
pub(crate) use regions::vnode_of_change;
pub(crate) use repair::{PageWindow, digest_seed, walks};
pub(crate) use room::{Room, Shortage};
pub use server::ReplicaService;
pub(crate) use server::{Coordinates, Delivers, Forwarded, Leads};
pub use shoal_peer::{
    Done, InboundLinks, LinkCounters, LinkCounts, Proof, ReplicaError, ReplicaRequest, ReplicaResult,
};
pub(crate) use shoal_peer::{accept_bytes, message::packed};
pub(crate) use transfer::{Nearby, Need, Source};
pub use vnodes::VnodeStates;

/// How two nodes prove to each other that they belong together.
pub mod handshake {
    pub use shoal_peer::handshake::{
        HandshakeError, Identity, NONCE_BYTES, PROTOCOL_HIGHEST, PROTOCOL_LOWEST, Proven,
    };

    /// The first peer protocol with atomic operations. Every peer has them.
    pub const PROTOCOL_OF_EDITS: u32 = 2;
}

pub(crate) use crate::store::{Loads, Seen};
use shoal_membership::ClusterView;
use shoal_peer::message::{Call, PeerError};
pub use shoal_proto::types::Trust;
use shoal_proto::types::{Fence, NodeId, ReplicaAnswer, ReplicaOp, Tag, UnixMillis};
use std::{sync::Arc, time::Duration};
use tokio::{
    sync::mpsc,
    time::{Instant, timeout},
};

/// What is known of a value that is read where it lies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ValueInfo {
    /// Its bytes.
    pub len: usize,
    /// Under which it was written.
    pub tag: Tag,
    /// See [`Version::revision`](shoal_proto::types::Version::revision).
    pub revision: Tag,
    /// When it expires.
    pub expires_at: Option<UnixMillis>,
}

impl ValueInfo {
    /// Of a value that the store shows.
    #[must_use]
    #[inline]
    pub fn of(seen: &Seen<'_>) -> Self {
        let rank = seen.rank();
        Self { len: seen.value_len(), tag: rank.tag, revision: rank.revision(), expires_at: rank.expires_at }
    }
}

/// Reads a value where it lies, in pieces. It must be quick, since others wait.
pub type ValueReader<'a> = &'a mut dyn FnMut(ValueInfo, &mut dyn Iterator<Item = &[u8]>);

/// The first name of [`ValueInfo`].
#[deprecated(note = "it is called `ValueInfo`")]
pub type Shown = ValueInfo;

/// The first name of [`ValueReader`].
#[deprecated(note = "it is called `ValueReader`")]
pub type Look<'a> = ValueReader<'a>;

/// Every copy of the data there is.
#[derive(Clone)]
pub struct Replicas {
    /// This node's own.
    pub local: Arc<LocalReplica>,
    /// The others'.
    pub peers: Arc<Peers>,
}

impl Replicas {
    /// Gives `request` to the member at `owner` of the view's table.
    pub fn submit(&self, view: &ClusterView, owner: u16, request: ReplicaRequest) {
        if view.my_index() == Some(owner) {
            match transfer::has_references(&request.op) {
                true => drop(tokio::spawn(self.clone().fill_and_handle(request))),
                false => self.handle(request),
            }
        } else {
            self.peers.submit(&view.member(owner).node_id, request);
        }
    }

    #[inline]
    fn handle(&self, request: ReplicaRequest) {
        match self.local.try_handle(request.stamp.as_ref(), request.op) {
            Ok(answer) => request.done.call(Ok(answer)),
            Err(postponed) => self.local.finish(postponed, request.done),
        }
    }

    /// This node passes on the references that it has read, also to itself. Its store would refuse them.
    async fn fill_and_handle(self, mut request: ReplicaRequest) {
        match self.fill_request(&mut request.op, None).await {
            Ok(()) => self.handle(request),
            Err(refusal) => request.done.call(Ok(ReplicaAnswer::Refused(refusal))),
        }
    }

    /// Makes a call about the copies or the memory of `node`, which may be this node.
    pub(crate) async fn ask<C: Call>(
        &self,
        node: &NodeId,
        call: C,
        timeout: Duration,
    ) -> Result<C::Reply, PeerError> {
        if node == self.local.cluster.view().me() {
            return self.local.answer_call(&call.into()).and_then(C::open).ok_or(PeerError::UnknownCall);
        }
        self.peers.ask(node, call, timeout).await
    }

    /// Asks members, all at once and under one stamp. Answers come in the order of the questions; `None` for those that
    /// did not come by the deadline.
    pub async fn ask_each(
        &self,
        view: &ClusterView,
        stamp: Option<&Fence>,
        questions: Vec<(u16, ReplicaOp)>,
        deadline: Instant,
    ) -> Vec<Option<ReplicaResult>> {
        self.ask_each_until(view, stamp, questions, (deadline, deadline)).await
    }

    /// Asks members all at once, and waits `until` a later time for the copies that are still travelling at the `deadline`.
    pub(crate) async fn ask_each_until(
        &self,
        view: &ClusterView,
        stamp: Option<&Fence>,
        questions: Vec<(u16, ReplicaOp)>,
        (deadline, until): (Instant, Instant),
    ) -> Vec<Option<ReplicaResult>> {
        let mut answers: Vec<Option<ReplicaResult>> = questions.iter().map(|_| None).collect();
        let (outcomes, mut heard) = mpsc::channel(questions.len().max(1));
        for (number, (owner, op)) in questions.into_iter().enumerate() {
            let outcomes = outcomes.clone();
            // The channel has room for every answer; after the deadline nobody listens.
            let done = Done::new(move |outcome| drop(outcomes.try_send((number, outcome))));
            self.submit(view, owner, ReplicaRequest { stamp: stamp.cloned(), op, deadline, done });
        }
        drop(outcomes);
        let left = || until.saturating_duration_since(Instant::now());
        while let Ok(Some((number, outcome))) = timeout(left(), heard.recv()).await {
            answers[number] = Some(outcome);
        }
        answers
    }

    /// Whether the member at `owner` lives. Right after a start or a pause gossip believes nobody, so a stream counts too.
    pub(crate) fn lives(&self, view: &ClusterView, owner: u16) -> bool {
        let member = view.member(owner);
        let has_resumed = || self.peers.cores.pauses.running_for() < crate::limits::DOWN_AFTER;
        member.live
            || (has_resumed() && self.peers.is_up(&member.node_id))
            || self.peers.ahead_of_gossip(view).contains(&member.node_id)
    }

    /// Whether an operation for the member at `owner` would be sent at all.
    #[must_use]
    pub fn can_ask(&self, view: &ClusterView, owner: u16) -> bool {
        view.my_index() == Some(owner) || self.peers.is_up(&view.member(owner).node_id)
    }
}
