//! The copies of the data: this node's own and its peers'.
//!
//! A coordinator hands an operation and a [`Done`] to [`Replicas::submit`] and never learns whether the copy is here or
//! elsewhere. Plain reads and writes travel in batches instead, which `batch` answers. `local` serves operations over the store,
//! `flush` and `listing` what is about all keys, `rounds` that by which owners come to agree; `acceptor` and `witness` take part in
//! rounds of edits and remember them in `promises`, `receipt_log` and `outputs`, which `lanes` divides among the cores; `staging` and `transactions` keep those on several
//! keys whole; `sole_owner` edits without a round; `ledger` votes on ring records, `absentees` on members that are away. `peers` keeps the links of [`shoal_peer`] to
//! other nodes, and `server` answers theirs; `transfer` moves long collections for both. `digests` and `plain_writes` answer the batches
//! of gRPC links. `activity` tells when keys were changed and used. `postponed` has the operations that wait for a disk.
//! `walks` sends what a rebuild copies, `take_over` stores it, and `room` tells whether that fits. `pace` keeps such work from delaying
//! clients. `calls` answers typed calls. `starts` remembers which snapshots the co-owners have taken back.

mod absentees;
mod acceptor;
mod activity;
mod batch;
mod calls;
mod digests;
mod flush;
mod lanes;
mod leases;
pub(crate) mod ledger;
mod listing;
mod local;
mod outcomes;
mod outputs;
mod pace;
mod peers;
mod plain_writes;
mod postponed;
mod promises;
mod query;
mod receipt_log;
mod regions;
mod room;
mod rounds;
mod server;
mod sole_owner;
mod staging;
pub mod stamp;
mod starts;
mod take_over;
#[cfg(test)]
mod tests;
mod transactions;
mod transfer;
mod vnodes;
pub(crate) mod walks;
mod warm_up;
mod witness;

pub(crate) use acceptor::Belief;
pub(crate) use batch::{OnFlash, Wanted};
pub(crate) use digests::seed as digest_seed;
pub use leases::Leases;
pub use local::{LocalReplica, PendingHints, Reporter};
pub use outcomes::Outcomes;
pub(crate) use outputs::{ReceiptRoom, is_large_output};
pub(crate) use pace::Pace;
pub(crate) use peers::Links;
pub use peers::{Peers, PeersConfig};
pub use plain_writes::add_write;
pub use promises::Promises;
pub(crate) use promises::precedes;
pub(crate) use query::{inspect_one, item};
pub(crate) use regions::vnode_of_change;
pub(crate) use room::{Room, Shortage};
pub use server::ReplicaService;
pub(crate) use server::{Coordinates, Delivers, Forwarded, Leads};
pub use shoal_peer::{
    Done, InboundLinks, LinkCounters, LinkCounts, Proof, ReplicaError, ReplicaRequest, ReplicaResult,
};
pub(crate) use shoal_peer::{accept_bytes, message::packed};
pub(crate) use sole_owner::Base;
pub(crate) use transactions::COMMITTED_KEY;
pub(crate) use transfer::{Nearby, Need, Source};
pub use vnodes::VnodeStates;
pub(crate) use witness::{OwnPromise, is_calm};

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
pub use shoal_proto::types::Trust;
use shoal_proto::types::{Fence, ReplicaAnswer, ReplicaOp, Tag, UnixMillis};
use std::sync::Arc;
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

    /// Asks members, all at once and under one stamp. Answers come in the order of the questions; `None` for those that
    /// did not come by the deadline.
    pub async fn ask_each(
        &self,
        view: &ClusterView,
        stamp: Option<&Fence>,
        questions: Vec<(u16, ReplicaOp)>,
        deadline: Instant,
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
        let left = || deadline.saturating_duration_since(Instant::now());
        while let Ok(Some((number, outcome))) = timeout(left(), heard.recv()).await {
            answers[number] = Some(outcome);
        }
        answers
    }

    /// Whether the member at `owner` lives. Right after a start gossip believes nobody, so a new stream counts too.
    pub(crate) fn lives(&self, view: &ClusterView, owner: u16) -> bool {
        let member = view.member(owner);
        member.live || self.peers.ahead_of_gossip(view).contains(&member.node_id)
    }

    /// Whether an operation for the member at `owner` would be sent at all.
    #[must_use]
    pub fn can_ask(&self, view: &ClusterView, owner: u16) -> bool {
        view.my_index() == Some(owner) || self.peers.is_up(&view.member(owner).node_id)
    }
}
