//! Hands over the values that this node may hold alone, when another owner is to keep them: its *heir*.
//!
//! - In a change of members, the old owners hand over to the new home. `ring/handover.rs` waits for that before anyone
//!   reads from there. A new owner has rebuilt the vnode by then, but only from a quorum, and one that stays has copied nothing.
//! - After the change, the home hands the values of quorums to a new partner. Before, that has no room: it still keeps the vnodes that it
//!   gives up. The home is not safe to stop meanwhile.
//! - An owner that has stood in for the home hands over the values of that time, once the home serves again.
//!
//! This node names its keys, and the heir [refetches](crate) those that it lacks. So an heir that has evicted nothing costs
//! only a list of hashes. Afterwards the values are extra copies here, or they would compete with those that this node is to keep.
//!
//! If the link to a new home is broken, another old owner fetches the values and passes them on, a page at a time.
//!
//! A home that stays has evicted the values that it lacks. It takes them only if it has room, or it would evict better ones for them.
//!
//! **Rejected:** rebuilding the vnode on an owner that stays. It would stop voting meanwhile, although it has lost nothing. Handing
//! back older values. The home has evicted those that it lacks, and would evict others for them, which it may hold alone.

use super::{IDLE, owner_changes::send_pages};
use crate::{Replicas, full_cache::homes};
use futures::future::join_all;
use shoal_membership::{ClusterView, hooks::sometimes};
use shoal_node_base::{limits, mutant};
use shoal_peer::{
    batch::fence,
    message::{HandOverValues, HashedKey},
};
use shoal_proto::types::{NodeId, Phase, UnixMillis, Vnode};
use shoal_store::Store;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};
use tokio::{
    task::yield_now,
    time::{Instant, sleep},
};

/// How long an heir has to fetch the keys of one message.
pub(super) const TIMEOUT: Duration = Duration::from_secs(30);
/// The pause before it tries again. A new owner takes no keys of a vnode until it has rebuilt that.
const RETRY: Duration = Duration::from_millis(200);
/// A change of members waits so long for values that have no way to their heir. With two copies, there may be no third owner.
const REACH: Duration = Duration::from_secs(10);

/// Which values of a vnode an heir gets.
enum Share {
    All,
    OfQuorums,
    Since(UnixMillis),
}

impl Share {
    fn covers(&self, store: &Store, (vnode, hash): HashedKey) -> bool {
        match self {
            Self::All => true,
            Self::OfQuorums => store.holds_value_of_quorum(vnode, hash),
            Self::Since(began) => store.changed_at(vnode, hash) >= Some(*began),
        }
    }
}

/// What this node has to hand over.
#[derive(Default)]
struct Duties {
    /// The epoch in which the present change of members began; 0 if there is none.
    change: u64,
    /// The vnodes that each heir has taken in this change, with its generation.
    taken: BTreeSet<(Vnode, u16, u64)>,
    /// The vnodes in which this node has stood in for the home, and that it has not handed back, with the time when it began.
    stood_in: BTreeMap<Vnode, UnixMillis>,
    /// The vnodes in which a change of members gives this node a new partner, until that has taken them.
    partners: BTreeMap<Vnode, NodeId>,
    /// Those in which this node may have lost a role, until their values are demoted.
    handed: BTreeSet<Vnode>,
}

impl Duties {
    /// The vnodes for each heir, of those that this node `has`.
    fn due(
        &mut self,
        view: &ClusterView,
        has: impl Fn(Vnode) -> bool,
        now: UnixMillis,
    ) -> BTreeMap<u16, Vec<Vnode>> {
        let change = view.record().and_then(|it| it.handover()).map_or(0, |handover| handover.began);
        if std::mem::replace(&mut self.change, change) != change || change == 0 {
            self.taken.clear();
        }
        self.stood_in.retain(|vnode, _| view.is_owner(*vnode));
        self.follow_change(view);
        let mut due = BTreeMap::<u16, Vec<Vnode>>::new();
        for vnode in view.my_vnodes().into_iter().filter(|vnode| has(*vnode)) {
            let heir = homes::heir(view, vnode).filter(|_| !mutant::active("change_leaves_cold_keys"));
            let is_open = |heir: &u16| !self.taken.contains(&(vnode, *heir, view.member(*heir).generation));
            let mut heirs = Vec::from_iter(heir.filter(is_open).or_else(|| self.partner(view, vnode)));
            match homes::home(view, vnode) {
                home if home != view.my_index() => {
                    heirs.extend(
                        home.filter(|home| self.stood_in.contains_key(&vnode) && !heirs.contains(home)),
                    );
                }
                home if home != view.owners(vnode).first().copied() => {
                    self.stood_in.entry(vnode).or_insert(now);
                }
                _ => {}
            }
            heirs.into_iter().for_each(|heir| due.entry(heir).or_default().push(vnode));
        }
        due
    }

    /// Notes what is left to do after the present change of members, and forgets what no longer is.
    fn follow_change(&mut self, view: &ClusterView) {
        let me = view.me();
        self.partners.retain(|vnode, partner| {
            let holders = view.holders(*vnode);
            [me, partner].iter().all(|node| holders.iter().any(|it| view.member(*it).node_id == **node))
        });
        let Some(handover) = view.record().and_then(|record| record.handover()) else { return };
        for vnode in view.held_vnodes().into_iter().filter(|it| handover.table.row(*it) != view.owners(*it)) {
            let partner = homes::new_partner(view, vnode).map(|it| view.member(it).node_id.clone());
            self.partners.extend(partner.map(|partner| (vnode, partner)));
            self.handed.insert(vnode);
        }
    }

    /// The new partner in `vnode` that is to take its values now.
    fn partner(&self, view: &ClusterView, vnode: Vnode) -> Option<u16> {
        let owed = self.partners.get(&vnode).filter(|_| homes::home(view, vnode) == view.my_index())?;
        // An earlier change may have left this duty.
        let has_room = view.record().is_some_and(|record| record.phase() != Phase::WriteBothReadNew)
            && homes::new_partner(view, vnode).is_none();
        homes::own_partner(view, vnode).filter(|it| has_room && view.member(*it).node_id == *owed)
    }

    /// Whether a new partner waits for values, or will once the change has ended.
    fn owes_partner(&self, view: &ClusterView) -> bool {
        self.partners.keys().any(|vnode| self.change != 0 || self.partner(view, *vnode).is_some())
    }

    /// What the `heir` gets of `vnode`. A change of members takes all to the home.
    fn share(&self, view: &ClusterView, vnode: Vnode, heir: u16) -> Share {
        if self.partner(view, vnode) == Some(heir) && homes::heir(view, vnode) != Some(heir) {
            return Share::OfQuorums;
        }
        self.stood_in
            .get(&vnode)
            .filter(|_| self.change == 0)
            .map_or(Share::All, |began| Share::Since(*began))
    }

    fn note_taken(&mut self, view: &ClusterView, vnode: Vnode, heir: u16) {
        if self.partner(view, vnode) == Some(heir) {
            self.partners.remove(&vnode);
        }
        self.taken.insert((vnode, heir, view.member(heir).generation));
        if homes::home(view, vnode) == Some(heir) && self.stood_in.remove(&vnode).is_some() {
            self.handed.insert(vnode);
        }
    }
}

pub(super) async fn follow(replicas: &Replicas) {
    let (local, mut duties) = (&replicas.local, Duties::default());
    let mut views = local.cluster.subscribe();
    // A change of members may be what fills the cache, and a newcomer may hear of evictions only afterwards.
    views.mark_changed();
    while !local.cluster_evicts() {
        tokio::select! {
            biased;
            Ok(()) = views.changed() => duties.follow_change(&local.cluster.view()),
            () = replicas.peers.cores.ticks.next(IDLE) => {}
        }
    }
    let mut stranded = None;
    loop {
        let view = views.borrow_and_update().clone();
        let due = duties.due(&view, |vnode| local.vnodes.has_own_values(vnode), local.now());
        let (mut routes, mut is_stranded) = (BTreeMap::<_, Vec<_>>::new(), false);
        for (heir, vnode) in due.iter().flat_map(|(heir, vnodes)| vnodes.iter().map(|it| (*heir, *it))) {
            match next_hop(&view, vnode, heir, |it| replicas.can_ask(&view, it)) {
                Some(via) => routes.entry((heir, via)).or_default().push(vnode),
                None => is_stranded = true,
            }
        }
        stranded = is_stranded.then(|| stranded.unwrap_or_else(Instant::now));
        let is_done = routes.is_empty() && stranded.is_none_or(|since| since.elapsed() >= REACH);
        let owes_partner = duties.owes_partner(&view);
        local.vnodes.standing.lock().bequest.begin(duties.change, duties.taken.len(), is_done, owes_partner);
        // Until a change ends, this node keeps its old role too. Afterwards it needs the room for its new one.
        if duties.change == 0 {
            for vnode in std::mem::take(&mut duties.handed) {
                demote(&local.store, vnode).await;
            }
        }
        let each = routes.iter().map(|(route, vnodes)| hand_over(replicas, &view, &duties, *route, vnodes));
        let mut is_complete = !is_stranded;
        for (((heir, _), vnodes), taken) in routes.iter().zip(join_all(Vec::from_iter(each)).await) {
            vnodes[..taken].iter().for_each(|vnode| duties.note_taken(&view, *vnode, *heir));
            is_complete &= taken == vnodes.len();
        }
        if !is_complete {
            sleep(RETRY).await;
        } else if due.is_empty() && views.changed().await.is_err() {
            return;
        }
    }
}

/// The node that takes the values of `vnode` for `heir`: that one itself if this node `reaches` it, or else another owner.
fn next_hop(view: &ClusterView, vnode: Vnode, heir: u16, reaches: impl Fn(u16) -> bool) -> Option<u16> {
    if reaches(heir) {
        return Some(heir);
    }
    let passes_on = |it: &u16| reaches(*it) && !view.is_undialled_by(heir, *it);
    // The last owner holds the values as extra copies, so it evicts no others for them.
    let via = homes::others_serving(view, vnode).filter(passes_on).last();
    via.filter(|_| homes::heir(view, vnode) == Some(heir))
}

/// Names the values for `heir` to the owner `via`. Returns how many of `vnodes` that has taken.
async fn hand_over(
    Replicas { local, peers }: &Replicas,
    view: &ClusterView,
    duties: &Duties,
    (heir, via): (u16, u16),
    vnodes: &[Vnode],
) -> usize {
    let send = |keys: Vec<(HashedKey, u64)>| async move {
        let mut fences = Vec::from_iter(keys.iter().map(|((vnode, _), fence)| (*vnode, *fence)));
        fences.dedup();
        // To the heir, a value that this node has refused looks like one that it has evicted.
        let serves = || fences.iter().all(|(vnode, fence)| local.refetches_under(*vnode, *fence));
        let is_taken = serves()
            && peers.ask(&view.member(via).node_id, HandOverValues { keys }, TIMEOUT).await?
            && serves();
        if is_taken {
            sometimes("values handed to their heir");
            local.vnodes.standing.lock().bequest.count_page();
        }
        Ok(is_taken)
    };
    let shares = BTreeMap::from_iter(vnodes.iter().map(|vnode| (*vnode, duties.share(view, *vnode, heir))));
    let picks = |key: HashedKey| shares[&key.0].covers(&local.store, key).then(|| (key, fence(view, key.0)));
    send_pages(&local.store, vnodes, picks, send).await
}

async fn demote(store: &Store, vnode: Vnode) {
    let mut after = None;
    loop {
        let hashes = store.hashes(vnode, after, limits::REFETCH_KEYS);
        hashes.iter().for_each(|hash| store.demote(vnode, *hash));
        after = hashes.get(limits::REFETCH_KEYS - 1).copied();
        yield_now().await;
        if after.is_none() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_node_base::testing::{cluster_of, node_id};

    #[test]
    fn values_take_no_detour_outside_a_change_of_members() {
        let cluster = cluster_of(3, 3, 4);
        let hops = [1, 2].map(|heir| next_hop(&cluster.view(), Vnode(0), heir, |it| it == 1));
        assert_eq!(hops, [Some(1), None]);
    }

    #[test]
    fn a_stand_in_hands_a_vnode_back_once_its_home_serves_again() {
        // This node comes second in vnode 2.
        let (cluster, mut duties) = (cluster_of(3, 3, 4), Duties::default());
        let due = |duties: &mut Duties| Vec::from_iter(duties.due(&cluster.view(), |_| true, UnixMillis(0)));
        cluster.set_ready(true);
        assert_eq!(due(&mut duties), []);
        cluster.observe_reachable(&node_id(2), false);
        assert_eq!(due(&mut duties), []);
        cluster.observe_reachable(&node_id(2), true);
        assert_eq!(due(&mut duties), [(2, vec![Vnode(2)])]);
        assert_eq!(due(&mut duties), [(2, vec![Vnode(2)])], "until the home has taken it");
        duties.note_taken(&cluster.view(), Vnode(2), 2);
        assert_eq!(due(&mut duties), []);
    }
}
