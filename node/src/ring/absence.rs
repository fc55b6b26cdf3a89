//! Has the others go on when a member is away for long: first without what it holds, and where others can take its place, in
//! the end without the member.

use super::{RingEditor, check_room, turn};
use crate::{
    limits,
    replica::{LocalReplica, Replicas},
};
use parking_lot::Mutex;
use shoal_membership::{
    Cluster, ClusterView, LogGate, NodeInfo, hooks::sometimes, ring::change, view::MemberView,
};
use shoal_proto::types::{NodeId, RingRecord};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

/// How often it is looked who is away.
const LOOK: Duration = Duration::from_secs(1);
/// How long members have to agree on what follows.
const AGREEMENT: Duration = Duration::from_secs(5);
/// How long gossip may take to report a member that links have already seen restart.
const GOSSIP_LAG: Duration = Duration::from_secs(5);

/// The members that are away.
type Away = BTreeMap<NodeId, Absence>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Absence {
    since: Instant,
    /// The member's last known generation.
    generation: u64,
    /// It gossips, but this node cannot reach it.
    gossips: bool,
}

impl Absence {
    fn has_lasted(&self, patience: Duration, now: Instant) -> bool {
        now.checked_duration_since(self.since).is_some_and(|lasted| lasted >= patience)
    }
}

/// How long members that are away are waited for.
#[derive(Debug, Clone, Copy)]
pub struct AbsencePatience {
    /// Until the others go on without what they hold. They keep every deletion until then; if there is no room for that any
    /// more, they go on sooner.
    pub forget_after: Duration,
    /// Until others take their place; zero is for ever.
    pub remove_after: Duration,
}

/// Who is away, and for how long that is put up with.
pub struct Absences {
    editor: Arc<RingEditor>,
    cluster: Arc<Cluster>,
    local: Arc<LocalReplica>,
    patience: AbsencePatience,
    complaints: Mutex<LogGate>,
}

impl Absences {
    /// Members are waited for as long as `patience` says; [`Absences::run`] does it.
    #[must_use]
    pub fn new(
        editor: Arc<RingEditor>,
        cluster: Arc<Cluster>,
        local: Arc<LocalReplica>,
        patience: AbsencePatience,
    ) -> Self {
        let complaints = Mutex::new(LogGate::new(limits::LOGGED_AGAIN));
        Self { editor, cluster, local, patience, complaints }
    }

    /// Looks after the members until shutdown.
    pub async fn run(self, shutdown: CancellationToken) {
        let mut away = Away::new();
        loop {
            tokio::select! {
                biased;
                () = shutdown.cancelled() => return,
                () = sleep(LOOK) => {}
            }
            let view = self.cluster.view();
            away = still_away(&view, &away, Instant::now());
            tokio::select! {
                biased;
                () = shutdown.cancelled() => return,
                () = self.go_on(&view, &away) => {}
            }
        }
    }

    async fn go_on(&self, view: &ClusterView, away: &Away) {
        let Some(record) = view.record().filter(|_| !away.is_empty()) else { return };
        let now = Instant::now();
        let AbsencePatience { forget_after, remove_after } = self.patience;
        let store = &self.local.store;
        for (node, absence) in away {
            // Another owner may reach a member that gossips, and settle with it.
            let (pressure, least) = if absence.gossips {
                (store.guarded_pressure(), GOSSIP_LAG)
            } else {
                (store.pressure(), Duration::ZERO)
            };
            let wait = if pressure >= limits::FORGET_AT_PRESSURE { least } else { forget_after.max(least) };
            if absence.has_lasted(wait + turn(view), now) && can_be_left_behind(record, node, view) {
                return self.leave_behind(view, node).await;
            }
        }
        let is_dead = |it: &Absence| {
            !it.gossips && !remove_after.is_zero() && it.has_lasted(remove_after + turn(view), now)
        };
        if let Some((node, _)) =
            away.iter().find(|(node, it)| is_dead(it) && can_be_replaced(record, node, view))
        {
            self.remove(node).await;
        }
    }

    async fn leave_behind(&self, view: &ClusterView, node: &NodeId) {
        match self.editor.edit(|record| leaving_behind(record, node, view), Instant::now() + AGREEMENT).await
        {
            Ok(record) if !record.members().iter().any(|it| it.node_id == *node && it.left_behind) => {}
            Ok(_) => {
                sometimes("member left behind");
                tracing::warn!(%node, "a member is away for too long: anti-entropy goes on without it");
            }
            Err(error) => self.complain(node, &error, "the members cannot go on without one that is away"),
        }
    }

    async fn remove(&self, node: &NodeId) {
        let replicas = Replicas { local: self.local.clone(), peers: self.editor.electorate.peers.clone() };
        let rooms = replicas.rooms(None, LOOK).await;
        let begun = self.cluster.view().record().and_then(|record| change::leave(record, node).ok());
        if let Some(Err(error)) = begun.map(|begun| check_room(&begun, &rooms)) {
            return self.complain(node, &error, "a member that is dead cannot be removed yet");
        }
        let leave =
            |record: &RingRecord| change::leave(record, node).ok().filter(|_| !has_left(record, node));
        match self.editor.edit(leave, Instant::now() + AGREEMENT).await {
            Ok(record) if has_left(&record, node) => {
                let grace = self.patience.remove_after;
                tracing::warn!(%node, ?grace, "a member was dead for too long: others take its place");
            }
            // Another change came first.
            Ok(_) => {}
            Err(error) => self.complain(node, &error, "a member that is dead cannot be removed yet"),
        }
    }

    /// Once and then seldom, for it is tried again and again.
    fn complain(&self, node: &NodeId, error: &dyn std::error::Error, what: &str) {
        if let Some(held_back) = self.complaints.lock().pass(Instant::now()) {
            tracing::warn!(%node, %error, held_back, "{what}");
        }
    }
}

/// Pure: who is dead or out of reach now, with since when. Nobody is unless a majority is there: a node that is cut off knows
/// nothing of the others.
fn still_away(view: &ClusterView, before: &Away, now: Instant) -> Away {
    let away: Vec<&MemberView> = view.members().iter().filter(|member| !member.live).collect();
    if 2 * away.len() >= view.members().len() {
        return Away::new();
    }
    let absence = |member: &MemberView| {
        let gossips = view.nodes().get(&member.node_id).is_some_and(|info| info.live);
        let since = match before.get(&member.node_id) {
            // It has restarted, and may have acknowledged writes since.
            Some(known) if member.generation > known.generation && !member.left_behind => now + GOSSIP_LAG,
            Some(known) if known.gossips == gossips => known.since,
            Some(known) => known.since.max(now),
            None => now,
        };
        (member.node_id.clone(), Absence { since, generation: member.generation, gossips })
    };
    away.into_iter().map(absence).collect()
}

/// Pure: whether what a member holds can be done without. The others must have all of it, and be done with what they have
/// still to take over: it may be the one to take it from.
fn can_be_left_behind(record: &RingRecord, node: &NodeId, view: &ClusterView) -> bool {
    let counts = view.members().iter().any(|member| member.node_id == *node && !member.left_behind);
    // Gossip may still tell of a generation whose memory is gone.
    let is_ready = |info: &NodeInfo, member| info.ready && info.generation >= view.member(member).generation;
    let is_whole = |info: &NodeInfo| {
        !info.live
            || info.node_id == *node
            || record.index_of(&info.node_id).is_none_or(|member| is_ready(info, member))
    };
    counts
        && record.handover().is_none()
        && view.nodes().values().all(is_whole)
        && change::out_of_reach(record, &view.living()) == 0
}

/// Pure: the successor of `record` that leaves a member behind, if `view` was judged by that record. A later one may have left
/// another member behind, and two together take acknowledged writes along.
fn leaving_behind(record: &RingRecord, node: &NodeId, view: &ClusterView) -> Option<RingRecord> {
    let member = view.record().filter(|judged| judged.number() == record.number())?.index_of(node)?;
    Some(record.leaving_behind(member, view.member(member).generation))
}

/// Pure: whether keys keep as many owners without a member, and the others hold what it held.
fn can_be_replaced(record: &RingRecord, node: &NodeId, view: &ClusterView) -> bool {
    record.handover().is_none()
        && record.index_of(node).is_some()
        && change::keeps_replicas(record)
        && change::out_of_reach(record, &view.living()) == 0
}

/// Or will have, once the change that is under way has come to its end.
fn has_left(record: &RingRecord, node: &NodeId) -> bool {
    record.index_of(node).is_none_or(|member| change::is_leaving(record, member))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::cluster_of;

    fn node(i: usize) -> NodeId {
        NodeId::new(&format!("n{i}")).unwrap()
    }

    /// Five members, of which gossip knows these to be dead.
    fn without(dead: &[usize]) -> Arc<ClusterView> {
        let cluster = cluster_of(5, 3, 8);
        let nodes = cluster.view().nodes().clone();
        cluster.observe_nodes(nodes.into_values().map(|mut info| {
            info.live &= !dead.iter().any(|i| node(*i) == info.node_id);
            info
        }));
        cluster.view()
    }

    /// The same, and all are ready.
    fn whole(dead: &[usize]) -> Cluster {
        let cluster = cluster_of(5, 3, 8);
        cluster.set_ready(true);
        let nodes = cluster.view().nodes().clone();
        cluster.observe_nodes(nodes.into_values().map(|mut info| {
            info.ready = true;
            info.live &= !dead.iter().any(|i| node(*i) == info.node_id);
            info
        }));
        cluster
    }

    #[test]
    fn absence_is_counted_from_when_it_was_noticed_and_only_beside_a_majority() {
        let since = |away: &Away| away.iter().map(|(node, it)| (node.clone(), it.since)).collect::<Vec<_>>();
        let noticed = Instant::now();
        let away = still_away(&without(&[2]), &Away::new(), noticed);
        assert_eq!(since(&away), [(node(2), noticed)]);
        let later = noticed + Duration::from_secs(5);
        let more = still_away(&without(&[2, 3]), &away, later);
        assert_eq!(since(&more), [(node(2), noticed), (node(3), later)]);
        assert_eq!(since(&still_away(&without(&[3]), &more, later)), [(node(3), later)]);
        assert_eq!(still_away(&without(&[2, 3, 4]), &more, later), Away::new());
    }

    #[test]
    fn a_restart_ends_an_absence_before_gossip_reports_it() {
        let (cluster, noticed) = (whole(&[2]), Instant::now());
        let away = still_away(&cluster.view(), &Away::new(), noticed);
        let (view, later) = (cluster.view(), noticed + Duration::from_secs(60));
        let generation = view.member(2).generation;
        cluster.publish_record(Arc::new(view.record().unwrap().leaving_behind(2, generation)));
        let away = still_away(&cluster.view(), &away, later);
        assert!(away[&node(2)].has_lasted(later - noticed, later), "a raised floor is no restart");

        cluster.observe_generation(&node(2), generation + 2);
        let away = still_away(&cluster.view(), &away, later);
        assert!(!away[&node(2)].has_lasted(Duration::ZERO, later));
        assert!(away[&node(2)].has_lasted(Duration::ZERO, later + GOSSIP_LAG), "it may have died again");
    }

    #[test]
    fn a_member_goes_only_where_keys_keep_their_owners_and_nothing_is_lost() {
        let is_ready = |view: &ClusterView, i| can_be_replaced(view.record().unwrap(), &node(i), view);
        assert!(is_ready(&without(&[2]), 2));
        assert!(!is_ready(&without(&[2]), 7), "a stranger");
        assert!(!is_ready(&without(&[2, 3]), 2), "two of three owners of some keys are dead");
        assert!(!is_ready(&cluster_of(3, 3, 8).view(), 2), "keys would have two owners");
    }

    #[test]
    fn a_member_is_left_behind_only_once_and_while_the_others_have_everything() {
        let is_ready = |view: &ClusterView, i| can_be_left_behind(view.record().unwrap(), &node(i), view);
        let without_one = whole(&[2]);
        assert!(is_ready(&without_one.view(), 2));
        assert!(!is_ready(&without_one.view(), 7), "a stranger");
        let rebuilding = whole(&[2]);
        rebuilding.set_ready(false);
        assert!(!is_ready(&rebuilding.view(), 2), "one has still to take over what it owns");
        assert!(!is_ready(&whole(&[2, 3]).view(), 2), "two of three owners of some keys are away");

        let view = without_one.view();
        let generation = view.member(2).generation;
        without_one.publish_record(Arc::new(view.record().unwrap().leaving_behind(2, generation)));
        assert!(without_one.view().member(2).left_behind && !is_ready(&without_one.view(), 2));
        without_one.observe_generation(&node(2), generation + 2);
        assert!(!without_one.view().member(2).left_behind, "it has begun anew");
    }

    #[test]
    fn a_member_is_not_left_behind_just_after_another_one() {
        let cluster = whole(&[2]);
        let before = cluster.view();
        let record = before.record().unwrap();
        let without_another = Arc::new(record.leaving_behind(3, before.member(3).generation));
        assert!(leaving_behind(record, &node(2), &before).is_some());
        assert!(leaving_behind(&without_another, &node(2), &before).is_none(), "the other won the election");
        cluster.publish_record(without_another.clone());
        assert!(!can_be_left_behind(&without_another, &node(2), &cluster.view()), "gossip lags behind");
    }
}
