//! A node that joins or leaves by itself. It gossips its wish and waits for those of others, so that they share one change.

use super::{super::agreement::unfinished, Members};
use crate::request::{CoordinatorError, RequestOptions};
use shoal_membership::{Cluster, ClusterView, LogGate, Wish};
use shoal_node_base::{limits, mutant};
use shoal_node_replica::ring::{self, Obstacle, Wishes};
use shoal_proto::types::{NodeId, RingRecord};
use std::{sync::Arc, time::Duration};
use tokio::time::{Instant, sleep, timeout};

/// For so long no further wish must have come. In all, a node waits five times as long at most.
const REST: Duration = Duration::from_secs(3);
/// How much later each further node proposes the change, up to [`REST`].
const TURN: Duration = Duration::from_millis(500);
/// How long a newcomer waits for the members to agree that one of its zone is dead.
const VACANCY: Duration = Duration::from_secs(10);
/// The pause before it asks or tries again.
const RETRY: Duration = Duration::from_millis(500);

impl Members {
    /// [Joins](Self::join) once this node is ready, and again whenever the others have removed it while it was away. Returns once
    /// a change has ended in which it was told to leave.
    #[doc(hidden)]
    pub async fn stay(&self, mut replaces: Option<&NodeId>) {
        let mut views = self.cluster.subscribe();
        let mut decommissioned =
            self.planner.replicas.local.vnodes.standing.lock().decommissioned.subscribe();
        let rejoin = async {
            // A late first member has its seat by then.
            let _ = views.wait_for(|view| view.nodes().get(view.me()).is_some_and(|me| me.ready)).await;
            loop {
                self.join(replaces.take()).await;
                let _ = views
                    .wait_for(|view| view.my_index().is_none() && !mutant::active("join_only_once"))
                    .await;
            }
        };
        tokio::select! {
            biased;
            _ = decommissioned.changed() => {}
            () = rejoin => {}
        }
        let epoch = *decommissioned.borrow();
        let has_ended = |record: &RingRecord| record.epoch() >= epoch && record.handover().is_none();
        let _ = views.wait_for(|view| view.record().is_some_and(|record| has_ended(record))).await;
    }

    /// Has this node become a member, and returns once it is one. It takes the place of the member that it `replaces`, or else of a
    /// dead one of its zone. It tries until that succeeds, and logs what stands in the way.
    ///
    /// A node that owns vnodes, or did so when it started, replaces nobody: that member may have returned since.
    pub async fn join(&self, replaces: Option<&NodeId>) {
        let _ = self.cluster.subscribe().wait_for(|view| is_current(view)).await;
        let (me, view) = (self.cluster.me(), self.cluster.view());
        let is_new =
            (!self.began_as_owner && view.my_vnodes().is_empty()) || mutant::active("replace_at_every_start");
        let replaces = replaces.filter(|it| is_new && **it != me.node_id).cloned();
        if let Some(node) =
            replaces.as_ref().filter(|it| view.members().iter().all(|member| member.node_id != **it))
        {
            tracing::warn!(%node, "the node to replace is no member: this node joins without replacing it");
        }
        let (wish, leaving) = (Wish::Join(replaces.clone()), replaces.into_iter().collect());
        let own =
            Wishes { joining: [(me.node_id.clone(), ring::member(me))].into(), leaving, ..Wishes::default() };
        let (mut complaints, mut published) = (LogGate::new(limits::LOGGED_AGAIN), None);
        while !self.is_fulfilled(&own).await {
            published.get_or_insert_with(|| Published::new(&self.cluster, wish.clone()));
            self.rest(REST, &own).await;
            if let Err(error) = self.attempt(&wish, &own).await {
                if let Some(held_back) = complaints.pass(Instant::now()) {
                    tracing::warn!(%error, held_back, "cannot join yet");
                }
                sleep(RETRY).await;
            }
        }
    }

    /// Has this node leave, and returns once the others have taken over what it held.
    ///
    /// # Errors
    /// As [`Members::remove`], and when that takes longer than `patience`.
    pub async fn leave(&self, patience: Duration) -> Result<(), CoordinatorError> {
        let own = Wishes { leaving: [self.cluster.me().node_id].into(), ..Wishes::default() };
        let left = async {
            if let Some(obstacle) = self.lacks_successor().await {
                return Err(CoordinatorError::Invalid(obstacle.to_string()));
            }
            let _published = Published::new(&self.cluster, Wish::Leave);
            // A change is given up if one that takes over is gone.
            while !self.is_fulfilled(&own).await {
                self.rest(REST.min(patience / 20), &own).await;
                match self.attempt(&Wish::Leave, &own).await {
                    Ok(()) | Err(CoordinatorError::Unfinished { .. }) => {}
                    Err(error) => return Err(error),
                }
            }
            Ok(())
        };
        timeout(patience, left)
            .await
            .unwrap_or_else(|_| Err(unfinished(format!("not done within {patience:?}"))))
    }

    /// Says at once if keys would have too few owners without this node, whatever others wish.
    async fn lacks_successor(&self) -> Option<Obstacle> {
        let (wishes, record) =
            (self.planner.wishes(Some(Wish::Leave)).await, self.cluster.view().record()?.clone());
        let situation = self.planner.situation(&Wishes::default()).await;
        ring::aim(&record, &wishes, &situation).err().filter(|it| matches!(it, Obstacle::FewerCopies(..)))
    }

    /// Waits for the end of a change that fulfils `own`, if one is under way.
    async fn is_fulfilled(&self, own: &Wishes) -> bool {
        let mut views = self.cluster.subscribe();
        let is_known = |view: &Arc<ClusterView>| {
            view.record().is_some_and(|record| record.handover().is_none() || !own.are_met_by(record))
        };
        views.wait_for(is_known).await.is_ok_and(|view| view.record().is_some_and(|it| own.are_met_by(it)))
    }

    /// Waits for this node's turn, unless another one begins a change for `own`.
    async fn rest(&self, length: Duration, own: &Wishes) {
        tokio::select! {
            biased;
            () = self.await_change_for(own) => {}
            () = self.await_turn(length) => {}
        }
    }

    /// Waits until a change has begun that fulfils `own`. A wish that outlived that change could undo a later one.
    async fn await_change_for(&self, own: &Wishes) {
        let mut views = self.cluster.subscribe();
        let _ = views.wait_for(|view| view.record().is_some_and(|record| own.are_met_by(record))).await;
    }

    /// Waits until the wishes of the nodes have not changed for so long, and those before this one have had their chance.
    async fn await_turn(&self, length: Duration) {
        let mut views = self.cluster.subscribe();
        let rested = async {
            loop {
                let known = views.borrow_and_update().wishes().clone();
                if timeout(length, views.wait_for(|view| *view.wishes() != known)).await.is_err() {
                    return;
                }
            }
        };
        let _ = timeout(5 * length, rested).await;
        let view = self.cluster.view();
        let wishing = view.wishes().range(..view.me().clone());
        let before_me = wishing.filter(|(node, _)| view.is_gossiping(node)).count();
        sleep(length.min(TURN * before_me as u32)).await;
    }

    /// Begins a change for the wishes of all, or else for this node's own.
    async fn attempt(&self, wish: &Wish, own: &Wishes) -> Result<(), CoordinatorError> {
        let all = tokio::select! {
            biased;
            () = self.await_change_for(own) => return Ok(()),
            all = self.gather_wishes(wish) => all,
        };
        let options = RequestOptions::default();
        match self.change(&all, &options).await {
            Err(CoordinatorError::Invalid(_)) if all != *own => self.change(own, &options).await,
            result => result,
        }
        .map(drop)
    }

    /// Returns the wishes of all nodes. It waits a while for the members to agree on a vacancy that a newcomer can fill.
    async fn gather_wishes(&self, wish: &Wish) -> Wishes {
        let began = Instant::now();
        loop {
            let all = self.planner.wishes(Some(wish.clone())).await;
            if began.elapsed() > VACANCY || !self.expects_vacancy(&all) {
                return all;
            }
            sleep(RETRY).await;
        }
    }

    /// Whether a zone has more newcomers than leavers, and a member that is down and stays.
    fn expects_vacancy(&self, wishes: &Wishes) -> bool {
        let view = self.cluster.view();
        let Some(record) = view.record() else { return false };
        let members = || record.members().iter().zip(view.members());
        let leaves = |node| wishes.leaving.contains(node);
        members().filter(|(it, seen)| !seen.live && !leaves(&it.node_id)).any(|(down, _)| {
            let newcomers = wishes.joining.values().filter(|it| record.index_of(&it.node_id).is_none());
            let leavers = members().filter(|(it, _)| it.zone == down.zone && leaves(&it.node_id));
            newcomers.filter(|it| it.zone == down.zone).count() > leavers.count()
        })
    }
}

/// Whether gossip shows this node's record to be the newest. One from its state file may name it although it was removed.
fn is_current(view: &ClusterView) -> bool {
    let Some(record) = view.record() else { return false };
    let others = view.nodes().values().filter(|node| node.node_id != *view.me());
    let newest = others.filter_map(|node| node.ring).map(|ring| (ring.epoch, ring.phase)).max();
    newest.map_or(record.members().len() == 1, |newest| newest <= record.number())
}

/// This node gossips a wish until this is dropped.
struct Published<'a>(&'a Cluster);

impl<'a> Published<'a> {
    fn new(cluster: &'a Cluster, wish: Wish) -> Self {
        cluster.wish(Some(wish));
        Self(cluster)
    }
}

impl Drop for Published<'_> {
    fn drop(&mut self) {
        self.0.wish(None);
    }
}
