//! What one node knows of its cluster, published as immutable snapshots.

use crate::complaints::{self, Complaints};
use crate::key_rates::KeyRates;
use crate::node_info::NodeInfo;
use crate::{Deadline, Wish, env::SystemClock, ring};
use arc_swap::{ArcSwap, Guard};
use parking_lot::Mutex;
use shoal_proto::types::{Databases, Fence, Generations, Keyspace, NodeId, RingRecord, Tag, Vnode, WriterId};
use std::{
    collections::BTreeMap,
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{
            AtomicU64, AtomicUsize,
            Ordering::{Relaxed, SeqCst},
        },
    },
};
use tokio::{sync::watch, time::Instant};

/// A snapshot of the cluster as one node sees it. Never mutated after publication.
#[derive(Debug, Clone)]
pub struct ClusterView {
    me: NodeId,
    record: Option<Arc<RingRecord>>,
    /// Parallel to the record's members.
    members: Vec<MemberView>,
    /// The same.
    ready: Vec<bool>,
    /// The same.
    slow: Vec<bool>,
    /// Whether each member is an end of a broken link.
    with_broken_link: Vec<bool>,
    /// Parallel to the members, too.
    undialled_by: Vec<Vec<u16>>,
    my_index: Option<u16>,
    nodes: BTreeMap<NodeId, NodeInfo>,
    wishes: BTreeMap<NodeId, Wish>,
    cluster_ports: BTreeMap<NodeId, u16>,
    lease_end: Option<Deadline>,
}

/// A member of the ring with what this node knows of it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberView {
    /// Its name.
    pub node_id: NodeId,
    /// The highest generation this node has heard of.
    pub generation: u64,
    /// Whether it is worth asking first: gossip and our own calls both think it lives.
    pub live: bool,
    /// Where its replica service listens; empty while unknown.
    pub peer_address: String,
    /// What it held counts no longer, and it has not been heard of since.
    pub left_behind: bool,
}

impl ClusterView {
    /// This node's name.
    #[must_use]
    pub fn me(&self) -> &NodeId {
        &self.me
    }

    /// The adopted ring record.
    #[must_use]
    #[inline]
    pub fn record(&self) -> Option<&Arc<RingRecord>> {
        self.record.as_ref()
    }

    /// This node's place among the members; `None` for a gateway.
    #[must_use]
    #[inline]
    pub fn my_index(&self) -> Option<u16> {
        self.my_index
    }

    /// The writer id of this node's tags; `None` for a gateway.
    #[must_use]
    pub fn my_writer(&self) -> Option<WriterId> {
        let record = self.record.as_ref()?;
        Some(record.members()[usize::from(self.my_index?)].writer_id)
    }

    /// Members in the order the owner table counts them.
    #[must_use]
    pub fn members(&self) -> &[MemberView] {
        &self.members
    }

    /// The member at `index` of the owner table.
    #[must_use]
    pub fn member(&self, index: u16) -> &MemberView {
        &self.members[usize::from(index)]
    }

    /// Whether gossip counts `node` as alive, although this node may not reach it.
    #[doc(hidden)]
    #[must_use]
    pub fn is_gossiping(&self, node: &NodeId) -> bool {
        self.nodes.get(node).is_some_and(|it| it.live)
    }

    /// Whether that member has last said that it is ready.
    #[doc(hidden)]
    #[must_use]
    #[inline]
    pub fn is_ready(&self, index: u16) -> bool {
        self.ready[usize::from(index)]
    }

    /// Every node gossip tells of, this one and gateways included.
    #[must_use]
    pub fn nodes(&self) -> &BTreeMap<NodeId, NodeInfo> {
        &self.nodes
    }

    /// What nodes last gossiped that they wish, this one and dead ones included.
    #[doc(hidden)]
    #[must_use]
    pub fn wishes(&self) -> &BTreeMap<NodeId, Wish> {
        &self.wishes
    }

    /// The RESP ports for cluster clients, of the nodes that have one.
    #[doc(hidden)]
    #[must_use]
    pub fn cluster_ports(&self) -> &BTreeMap<NodeId, u16> {
        &self.cluster_ports
    }

    /// Whether this node has reached too few members for so long that they may have cut it off. It reads the clock, because
    /// after a pause requests may run before the task that renews the lease.
    #[doc(hidden)]
    #[must_use]
    #[inline]
    pub fn is_isolated(&self) -> bool {
        self.lease_end.as_ref().is_some_and(Deadline::has_passed)
    }

    /// The vnode of a key; `None` before there is a ring.
    #[must_use]
    pub fn vnode_of(&self, key: &[u8]) -> Option<Vnode> {
        Some(ring::vnode_of_slot(self.slot_of(key), self.record.as_ref()?.table().vnodes()))
    }

    /// The hash slot of a key: that of its database if this has a single one, else [its own](ring::slot).
    #[must_use]
    #[inline]
    pub fn slot_of(&self, key: &[u8]) -> u16 {
        self.single_slot(Keyspace::of(key)).unwrap_or_else(|| ring::slot(key))
    }

    /// The slot of a single-slot database.
    #[must_use]
    #[inline]
    pub fn single_slot(&self, keyspace: Keyspace) -> Option<u16> {
        self.record.as_ref()?.settings().single_slots().get(keyspace)
    }

    /// Whether the member at `index` lives, but half of the others find that it answers late.
    #[doc(hidden)]
    #[must_use]
    #[inline]
    pub fn is_slow(&self, index: u16) -> bool {
        self.slow[usize::from(index)]
    }

    /// A living member, perhaps this one, that hears the gossip of the member at `index`, and has been unable to dial it for a while.
    #[doc(hidden)]
    #[must_use]
    pub fn undialled_by(&self, index: u16) -> Option<u16> {
        self.undialled_by[usize::from(index)].first().copied()
    }

    /// Whether `caller` is such a member.
    #[doc(hidden)]
    #[must_use]
    pub fn is_undialled_by(&self, index: u16, caller: u16) -> bool {
        self.undialled_by[usize::from(index)].contains(&caller)
    }

    /// The members that are worth asking.
    #[must_use]
    pub fn living(&self) -> BTreeSet<u16> {
        (0..self.members.len() as u16).filter(|member| self.member(*member).live).collect()
    }

    /// Whether the member at `index` leads only where no other owner can: it is slow, or not all members reach it.
    #[doc(hidden)]
    #[must_use]
    #[inline]
    pub fn leads_last(&self, index: u16) -> bool {
        self.is_slow(index) || self.with_broken_link[usize::from(index)]
    }

    /// Whether any user, database or namespace edits at ONE.
    #[doc(hidden)]
    #[must_use]
    #[inline]
    pub fn has_edits_at_one(&self) -> bool {
        self.record().is_some_and(|record| record.settings().has_edits_at_one())
    }

    /// What this node believes about a vnode; `None` before there is a ring.
    #[must_use]
    pub fn stamp(&self, vnode: Vnode) -> Option<Fence> {
        let record = self.record.as_ref()?;
        Some(Fence { epoch: record.epoch(), phase: record.phase(), generations: self.generations(vnode) })
    }

    /// The vnode of a key and what this node believes about it; `None` before there is a ring.
    #[must_use]
    pub fn stamp_of(&self, key: &[u8]) -> Option<(Vnode, Fence)> {
        let vnode = self.vnode_of(key)?;
        Some((vnode, self.stamp(vnode)?))
    }

    /// The generations of all who hold a vnode, in the order of [`ClusterView::holders`].
    #[must_use]
    pub fn generations(&self, vnode: Vnode) -> Generations {
        let of = |holders: &[u16]| holders.iter().map(|owner| self.member(*owner).generation).collect();
        if self.is_changing(vnode) { of(&self.holders(vnode)) } else { of(self.owners(vnode)) }
    }

    /// Whether a version of `key` with this tag is gone because it was flushed since.
    #[must_use]
    pub fn flushes(&self, key: &[u8], tag: Tag) -> bool {
        self.record.as_ref().is_some_and(|record| record.settings().flushes(key, tag))
    }
}

/// Collects what is learnt of the cluster and publishes it as [`ClusterView`]s.
#[derive(Debug)]
pub struct Cluster {
    // Held while a view is built, never across an await.
    facts: Mutex<Facts>,
    /// The newest view: what is read for every request.
    newest: ArcSwap<ClusterView>,
    /// Its address, which is stored first.
    newest_address: AtomicUsize,
    /// The bits of the newest record's [`Databases`].
    databases: AtomicU64,
    /// A bit for each of its keyspaces that has a single slot.
    single_slots: AtomicU64,
    views: watch::Sender<Arc<ClusterView>>,
    key_rates: KeyRates,
    /// Nodes whose network counts as broken.
    unplugged: Mutex<BTreeSet<NodeId>>,
    forgotten_generation: watch::Sender<u64>,
}

#[derive(Debug)]
struct Facts {
    me: NodeInfo,
    record: Option<Arc<RingRecord>>,
    nodes: BTreeMap<NodeId, NodeInfo>,
    /// The highest generation heard of, by any way.
    generations: BTreeMap<NodeId, u64>,
    /// Nodes our own calls cannot reach.
    unreachable: BTreeSet<NodeId>,
    /// Whom nodes find slow, this one included. One that finds nobody slow has no entry.
    complaints: BTreeMap<NodeId, Complaints>,
    /// All vnodes of this node are rebuilt.
    rebuilt: bool,
    /// It is to own some that it does not own yet.
    awaits_seat: bool,
    wishes: BTreeMap<NodeId, Wish>,
    cluster_ports: BTreeMap<NodeId, u16>,
    lease_end: Option<Deadline>,
}

impl Cluster {
    /// The cluster as known to `me`, which has just started and met nobody.
    #[must_use]
    pub fn new(me: NodeInfo) -> Self {
        let generations = BTreeMap::from([(me.node_id.clone(), me.generation)]);
        let facts = Facts {
            nodes: BTreeMap::from([(me.node_id.clone(), me.clone())]),
            me,
            record: None,
            generations,
            unreachable: BTreeSet::new(),
            complaints: BTreeMap::new(),
            rebuilt: false,
            awaits_seat: false,
            wishes: BTreeMap::new(),
            cluster_ports: BTreeMap::new(),
            lease_end: None,
        };
        let view = Arc::new(facts.view());
        let (views, _) = watch::channel(view.clone());
        Self {
            facts: Mutex::new(facts),
            newest_address: Arc::as_ptr(&view).addr().into(),
            newest: ArcSwap::new(view),
            databases: AtomicU64::default(),
            single_slots: AtomicU64::default(),
            views,
            key_rates: KeyRates::default(),
            unplugged: Mutex::default(),
            forgotten_generation: watch::Sender::new(0),
        }
    }

    /// Pretends that these nodes have no network to other nodes, for those who try faults on one machine.
    #[doc(hidden)]
    pub fn unplug(&self, nodes: BTreeSet<NodeId>) {
        *self.unplugged.lock() = nodes;
    }

    /// Whether this node or the other one is [unplugged](Cluster::unplug).
    #[doc(hidden)]
    #[must_use]
    pub fn is_unplugged(&self, other: Option<&NodeId>) -> bool {
        let unplugged = self.unplugged.lock();
        unplugged.iter().any(|node| Some(node) == other || node == self.glance().me())
    }

    /// The newest view.
    #[must_use]
    pub fn view(&self) -> Arc<ClusterView> {
        self.newest.load_full()
    }

    /// The same for who looks at it for a moment: it costs less, as nobody else's count of it is touched.
    #[must_use]
    pub fn glance(&self) -> Guard<Arc<ClusterView>> {
        self.newest.load()
    }

    /// Whether no view has replaced `view`. It costs one load, because every write asks.
    #[doc(hidden)]
    #[must_use]
    #[inline]
    pub fn is_newest(&self, view: &Arc<ClusterView>) -> bool {
        self.newest_address.load(SeqCst) == Arc::as_ptr(view).addr()
    }

    /// Which keyspace each database names. It costs one load, because Redis connections ask before every batch of commands.
    #[must_use]
    pub fn databases(&self) -> Databases {
        Databases::from_bits(self.databases.load(Relaxed))
    }

    /// Whether `keyspace` is that of a single-slot database. It costs one load, too.
    #[must_use]
    pub fn is_single_slot(&self, keyspace: Keyspace) -> bool {
        self.single_slots.load(Relaxed) >> keyspace.index() & 1 == 1
    }

    /// The most read keys of all nodes.
    #[must_use]
    pub fn key_rates(&self) -> &KeyRates {
        &self.key_rates
    }

    /// Follows the views; a change is announced once per publication.
    #[must_use]
    pub fn subscribe(&self) -> watch::Receiver<Arc<ClusterView>> {
        self.views.subscribe()
    }

    /// What this node publishes of itself.
    #[must_use]
    pub fn me(&self) -> NodeInfo {
        self.facts.lock().me.clone()
    }

    /// Replaces what gossip tells of the other nodes. Of several incarnations of one node only the newest counts.
    pub fn observe_nodes(&self, nodes: impl IntoIterator<Item = NodeInfo>) {
        self.change(|facts| {
            let mut newest: BTreeMap<NodeId, NodeInfo> = BTreeMap::new();
            for node in nodes.into_iter().filter(|node| node.node_id != facts.me.node_id) {
                match newest.get(&node.node_id) {
                    Some(known) if known.generation >= node.generation => {}
                    _ => drop(newest.insert(node.node_id.clone(), node)),
                }
            }
            for node in newest.values() {
                facts.observe_generation(&node.node_id, node.generation);
            }
            newest.insert(facts.me.node_id.clone(), facts.me.clone());
            if newest == facts.nodes {
                return false;
            }
            facts.nodes = newest;
            true
        });
    }

    /// Publishes a record if it is newer than the one at hand. The caller has made it durable.
    pub fn publish_record(&self, record: Arc<RingRecord>) {
        self.change(|facts| {
            if facts.record.as_ref().is_some_and(|known| known.number() >= record.number()) {
                return false;
            }
            let held = facts.view().held_vnodes();
            self.databases.store(record.settings().databases().to_bits(), Relaxed);
            let single = record.settings().single_slots().iter().map(|(keyspace, _)| 1 << keyspace.index());
            self.single_slots.store(single.sum(), Relaxed);
            facts.record = Some(record);
            if facts.view().my_vnodes().iter().any(|vnode| held.binary_search(vnode).is_err()) {
                // What it has yet to take over was not meant when it said "ready".
                facts.rebuilt = false;
                facts.judge_readiness();
            }
            true
        });
    }

    /// Learns that `node` runs as `generation`. Returns whether that was news.
    pub fn observe_generation(&self, node: &NodeId, generation: u64) -> bool {
        self.change(|facts| facts.observe_generation(node, generation))
    }

    /// The highest generation that peers know of another start of this node, if they refuse the present one for it.
    #[doc(hidden)]
    #[must_use]
    pub fn forgotten_generation(&self) -> &watch::Sender<u64> {
        &self.forgotten_generation
    }

    /// This node has given up what it held, and is of this generation from now on.
    pub fn begin_anew(&self, generation: u64) {
        self.change(|facts| {
            facts.rebuilt = false;
            facts.me = NodeInfo { generation, ready: false, ..facts.me.clone() };
            facts.generations.insert(facts.me.node_id.clone(), generation);
            facts.nodes.insert(facts.me.node_id.clone(), facts.me.clone());
            true
        });
    }

    /// Learns from our own calls whether `node` can be reached.
    pub fn observe_reachable(&self, node: &NodeId, reachable: bool) {
        self.change(|facts| {
            if reachable { facts.unreachable.remove(node) } else { facts.unreachable.insert(node.clone()) }
        });
    }

    /// Replaces the nodes that this one finds slow, and says that it can dial all.
    #[doc(hidden)]
    pub fn complain_of(&self, slow: &BTreeSet<NodeId>) {
        self.set_complaints(slow, &BTreeSet::new());
    }

    /// Replaces the nodes that this one finds slow, and those that it cannot dial.
    #[doc(hidden)]
    pub fn set_complaints(&self, slow: &BTreeSet<NodeId>, undialled: &BTreeSet<NodeId>) {
        self.change(|facts| {
            let mut all = facts.complaints.clone();
            all.insert(facts.me.node_id.clone(), complaints::of(slow, undialled));
            facts.hear_complaints(all)
        });
    }

    #[cfg(feature = "gossip")]
    pub(crate) fn own_complaints(&self) -> Complaints {
        let facts = self.facts.lock();
        facts.complaints.get(&facts.me.node_id).cloned().unwrap_or_default()
    }

    /// Replaces the complaints of the other nodes. Most change no verdict in a large cluster, and so make no new view.
    #[cfg(feature = "gossip")]
    pub(crate) fn observe_complaints(&self, mut all: BTreeMap<NodeId, Complaints>) {
        self.change(|facts| {
            all.extend(
                facts.complaints.get(&facts.me.node_id).map(|own| (facts.me.node_id.clone(), own.clone())),
            );
            let ClusterView { members, slow, undialled_by, .. } = &**self.glance();
            facts.hear_complaints(all)
                && (complaints::judge(members, &facts.complaints) != *slow
                    || complaints::undialled_by(members, &facts.complaints) != *undialled_by)
        });
    }

    /// Publishes whether all vnodes of this node are rebuilt.
    pub fn set_ready(&self, ready: bool) {
        self.change(|facts| {
            facts.rebuilt = ready;
            facts.judge_readiness()
        });
    }

    /// Says whether this node is a first member that came late and has yet to take its seat: it is not ready until then.
    pub fn await_seat(&self, awaits: bool) {
        self.change(|facts| {
            facts.awaits_seat = awaits;
            facts.judge_readiness()
        });
    }

    /// Replaces the wish that this node gossips.
    #[doc(hidden)]
    pub fn wish(&self, wish: Option<Wish>) {
        self.change(|facts| {
            let before = facts.wishes.remove(&facts.me.node_id);
            facts.wishes.extend(wish.clone().map(|wish| (facts.me.node_id.clone(), wish)));
            before != wish
        });
    }

    /// Replaces what the other nodes wish.
    #[doc(hidden)]
    pub fn observe_wishes(&self, mut wishes: BTreeMap<NodeId, Wish>) {
        self.change(|facts| {
            wishes.extend(
                facts.wishes.get_key_value(&facts.me.node_id).map(|(me, wish)| (me.clone(), wish.clone())),
            );
            std::mem::swap(&mut facts.wishes, &mut wishes);
            facts.wishes != wishes
        });
    }

    /// Sets the RESP port for cluster clients that this node gossips.
    #[doc(hidden)]
    pub fn offer_cluster_port(&self, port: u16) {
        self.change(|facts| facts.cluster_ports.insert(facts.me.node_id.clone(), port) != Some(port));
    }

    /// Replaces the cluster ports of the other nodes.
    pub(crate) fn observe_cluster_ports(&self, mut ports: BTreeMap<NodeId, u16>) {
        self.change(|facts| {
            let me = &facts.me.node_id;
            ports.extend(facts.cluster_ports.get(me).map(|port| (me.clone(), *port)));
            std::mem::swap(&mut facts.cluster_ports, &mut ports);
            facts.cluster_ports != ports
        });
    }

    /// Sets when this node begins to count as [isolated](ClusterView::is_isolated); `None` if it needs no lease.
    #[doc(hidden)]
    pub fn hold_lease(&self, end: Option<Deadline>) {
        self.change(|facts| std::mem::replace(&mut facts.lease_end, end) != facts.lease_end);
    }

    /// Sets the end of this node's quorum lease, by the machine's clock.
    #[doc(hidden)]
    pub fn set_lease(&self, end: Option<Instant>) {
        let left = end.map(|end| end.saturating_duration_since(Instant::now()));
        self.hold_lease(left.map(|left| Deadline::after(left, Arc::new(SystemClock::default()))));
    }

    /// Ends the lease now, or does without one. Returns whether that is news.
    #[doc(hidden)]
    #[deprecated(note = "use `set_lease`")]
    pub fn set_isolated(&self, is_isolated: bool) -> bool {
        let is_news = self.view().is_isolated() != is_isolated;
        self.set_lease(is_isolated.then(Instant::now));
        is_news
    }

    fn change(&self, apply: impl FnOnce(&mut Facts) -> bool) -> bool {
        let mut facts = self.facts.lock();
        let changed = apply(&mut facts);
        if changed {
            // Sent under the lock, so that views are published in the order of the changes.
            let view = Arc::new(facts.view());
            self.newest_address.store(Arc::as_ptr(&view).addr(), SeqCst);
            self.newest.store(view.clone());
            self.views.send_replace(view);
        }
        changed
    }
}

impl Facts {
    /// Returns whether they are news.
    fn hear_complaints(&mut self, mut all: BTreeMap<NodeId, Complaints>) -> bool {
        all.retain(|_, complaints| !complaints.is_empty());
        std::mem::replace(&mut self.complaints, all) != self.complaints
    }

    /// Returns whether the node has become ready, or is so no longer.
    fn judge_readiness(&mut self) -> bool {
        let ready = self.rebuilt && !self.awaits_seat;
        let changed = self.me.ready != ready;
        self.me.ready = ready;
        self.nodes.insert(self.me.node_id.clone(), self.me.clone());
        changed
    }

    fn observe_generation(&mut self, node: &NodeId, generation: u64) -> bool {
        // Our own generation comes from our state file, never from hearsay.
        if *node == self.me.node_id {
            return false;
        }
        let known = self.generations.entry(node.clone()).or_default();
        let news = generation > *known;
        *known = generation.max(*known);
        news
    }

    fn view(&self) -> ClusterView {
        let members = self.record.iter().flat_map(|record| record.members()).map(|member| {
            let gossiped = self.nodes.get(&member.node_id);
            let known = self.generations.get(&member.node_id).copied().unwrap_or_default();
            let is_me = member.node_id == self.me.node_id;
            MemberView {
                node_id: member.node_id.clone(),
                generation: known.max(member.generation_floor),
                live: is_me
                    || (gossiped.is_some_and(|n| n.live) && !self.unreachable.contains(&member.node_id)),
                peer_address: gossiped
                    .map(|n| n.addresses.grpc.clone())
                    .filter(|address| !address.is_empty())
                    .unwrap_or_else(|| member.peer_address.clone()),
                left_behind: member.left_behind && known <= member.generation_floor,
            }
        });
        let members: Vec<MemberView> = members.collect();
        let is_ready = |member: &MemberView| self.nodes.get(&member.node_id).is_some_and(|node| node.ready);
        let undialled_by = complaints::undialled_by(&members, &self.complaints);
        ClusterView {
            me: self.me.node_id.clone(),
            record: self.record.clone(),
            ready: members.iter().map(is_ready).collect(),
            slow: complaints::judge(&members, &self.complaints),
            with_broken_link: complaints::with_broken_link(&members, &undialled_by),
            undialled_by,
            members,
            my_index: self.record.as_ref().and_then(|record| record.index_of(&self.me.node_id)),
            nodes: self.nodes.clone(),
            wishes: self.wishes.clone(),
            cluster_ports: self.cluster_ports.clone(),
            lease_end: self.lease_end.clone(),
        }
    }
}
