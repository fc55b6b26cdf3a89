//! Counts the owners that hold all earlier writes, for `WAIT`.
//!
//! A write leaves its coordinator, and an edit its leader. So every living member sends each other one a ping, which follows all
//! that it has sent. A member holds everything if it answers them all, none keeps a hint for it, and it has nothing left to rebuild.
//!
//! Only its leader can tell what has become of an edit at ONE. So nothing counts while a leader is silent that this node has used.

use crate::{Coordinator, RequestOptions, order_timeout};
use futures::{FutureExt as _, future::join_all};
use shoal_membership::{ClusterView, ring};
use shoal_node_base::{limits, mutant};
use shoal_peer::message::{ConfirmWrites, ConfirmWritesSince, PeerError, Ping};
use shoal_proto::types::{Keyspace, NodeId, UnixMillis, Vnode};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The pause between two counts.
const PAUSE: Duration = Duration::from_millis(20);

/// Asks the members what they hold of earlier writes.
pub struct Confirmation<'a> {
    pub coordinator: &'a Coordinator,
    /// What was lost or refused before this time does not matter.
    pub since: UnixMillis,
}

/// What has become of those writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Copies {
    /// So many owners beside one hold them.
    Held(usize),
    /// A leader does not say whether it has passed its edits on.
    Unknown,
    /// A leader has died or was deposed, and may have taken edits with it.
    MaybeLost,
}

impl Coordinator {
    /// Waits a little until the owners have the edits at ONE that this node has just forwarded. A listing asks no leaders.
    #[doc(hidden)]
    pub async fn await_forwarded_edits(&self) {
        let patience = self.config.read_patience;
        if self.now() < self.replicas.local.vnodes.lag.noted().saturating_add(patience) {
            let _ = tokio::time::timeout(
                patience,
                Confirmation { coordinator: self, since: UnixMillis::MAX }.holders(&self.cluster.view()),
            )
            .await;
        }
    }

    pub(crate) fn confirmation_timeout(&self) -> Duration {
        order_timeout(self.timeout(&RequestOptions::default()))
    }
}

impl Confirmation<'_> {
    /// How many owners beside one hold the earlier writes of `keyspace`, in the vnode that has the fewest. It counts again until they are
    /// `wanted`, or all, or `timeout` is over. Without one it counts once.
    pub async fn await_copies(&self, keyspace: Keyspace, wanted: usize, timeout: Duration) -> Copies {
        let (deadline, mut last) = (Instant::now() + timeout, Copies::Unknown);
        loop {
            let view = self.coordinator.cluster.view();
            let Some(table) = view.record().map(|record| record.table()) else { return Copies::Held(0) };
            let left = if timeout.is_zero() {
                limits::REQUEST_TIMEOUT
            } else {
                deadline.saturating_duration_since(Instant::now())
            };
            let Ok(holders) = tokio::time::timeout(left, self.holders(&view)).await else { return last };
            let holders = match holders {
                Ok(holders) => holders,
                Err(Copies::Unknown) if Instant::now() + PAUSE <= deadline => {
                    sleep(PAUSE).await;
                    continue;
                }
                Err(doubt) => return doubt,
            };
            let count = |vnode| view.owners(vnode).iter().filter(|owner| holders.contains(owner)).count();
            let owners = match view.single_slot(keyspace) {
                Some(slot) => count(ring::vnode_of_slot(slot, table.vnodes())),
                None => (0..table.vnodes()).map(Vnode).map(count).min().unwrap_or(0),
            };
            last = Copies::Held(owners.saturating_sub(1));
            if owners > wanted || owners == table.replicas() || Instant::now() + PAUSE > deadline {
                return last;
            }
            sleep(PAUSE).await;
        }
    }

    /// The members that hold what any living member has sent, or why that proves nothing.
    async fn holders(&self, view: &ClusterView) -> Result<Vec<u16>, Copies> {
        let forwarded = &self.coordinator.forwarded;
        let members =
            Vec::from_iter((0..view.members().len() as u16).filter(|it| Some(*it) != view.my_index()));
        let asked = join_all(Vec::from_iter(members.iter().map(|member| self.ask(view, *member))));
        let (answers, (own, has_discarded)) = futures::join!(asked, self.confirmed());
        if has_discarded {
            return Err(Copies::MaybeLost);
        }
        for (member, answer) in
            members.into_iter().zip(&answers).filter(|_| !mutant::active("wait_without_leader"))
        {
            let has_led = forwarded.has_any(view, member, self.since);
            match answer {
                _ if forwarded.has_orphans(view, member, self.since) => return Err(Copies::MaybeLost),
                None if has_led && view.member(member).live => return Err(Copies::Unknown),
                None | Some((_, true)) if has_led => return Err(Copies::MaybeLost),
                _ => {}
            }
        }
        let holds = |member: &u16| {
            let node = &view.member(*member).node_id;
            view.nodes().get(node).is_some_and(|node| node.ready)
                && own.contains(node)
                && answers.iter().flatten().all(|(list, _)| list.contains(node))
        };
        Ok(view.living().into_iter().filter(holds).collect())
    }

    /// What `member` has [confirmed](Self::confirmed); `None` if it is dead or silent.
    async fn ask(&self, view: &ClusterView, member: u16) -> Option<(Vec<NodeId>, bool)> {
        let (peers, timeout) =
            (&self.coordinator.replicas.peers, 2 * self.coordinator.confirmation_timeout());
        let node = &Some(view.member(member)).filter(|it| it.live)?.node_id;
        match peers.ask(node, ConfirmWritesSince { since: self.since }, timeout).await {
            Err(PeerError::UnknownCall) => Some((peers.ask(node, ConfirmWrites, timeout).await.ok()?, false)),
            answer => answer.ok(),
        }
    }

    /// The members that hold all that this node has sent, itself included, and whether it has taken edits back.
    pub(crate) async fn confirmed(&self) -> (Vec<NodeId>, bool) {
        let local = &self.coordinator.replicas.local;
        let tails = local.acceptor().vnodes_with_tails().into_iter();
        let tails =
            Vec::from_iter(tails.filter_map(|vnode| Some((vnode, *local.acceptor().tail(vnode)?.end()))));
        if let Some(answered) = self.coordinator.await_writes() {
            answered.await;
        }
        let (view, timeout) = (self.coordinator.cluster.view(), self.coordinator.confirmation_timeout());
        let asked = others(&view).map(|node| {
            self.coordinator
                .replicas
                .peers
                .ask(node, Ping, timeout)
                .map(move |answer| answer.ok().map(|()| node))
        });
        let mut holders =
            Vec::from_iter(join_all(Vec::from_iter(asked)).await.into_iter().flatten().cloned());
        let is_ahead = tails
            .iter()
            .any(|(vnode, last)| local.acceptor().tail(*vnode).is_some_and(|it| it.start() <= last));
        holders.retain(|node| !is_ahead && !self.coordinator.hints.has_any(node));
        holders.extend((!local.vnodes.losses.has_refused(self.since)).then(|| view.me().clone()));
        (holders, local.vnodes.losses.has_discarded(self.since))
    }
}

/// The living members beside this node.
fn others(view: &ClusterView) -> impl Iterator<Item = &NodeId> {
    view.members()
        .iter()
        .filter(|member| member.live && member.node_id != *view.me())
        .map(|member| &member.node_id)
}
