//! What all calls of a routing client share.

use crate::config::{ClientConfig, JOINED_CALLS};
use crate::heard::Heard;
use crate::link::Manner;
use crate::node::Node;
use crate::recent_writes::RecentWrites;
use crate::router::{Experience, Router};
use crate::stats::Counters;
use crate::topology::{News, Topologies, Topology, TopologyNode};
use crate::write_order::WriteOrder;
use arc_swap::ArcSwap;
use parking_lot::Mutex;
use rand::{RngExt as _, rngs::StdRng};
use shoal_membership::{Budget, Seed};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

/// Everything a call needs to find its way.
pub(crate) struct Cluster {
    pub(crate) config: ClientConfig,
    pub(crate) manner: Manner,
    pub(crate) heard: Arc<Heard>,
    pub(crate) counters: Arc<Counters>,
    /// The addresses it was given.
    pub(crate) seeds: Vec<String>,
    pub(crate) recent_writes: RecentWrites,
    pub(crate) write_order: WriteOrder,
    routes: ArcSwap<Routes>,
    uses_seeds: AtomicBool,
    turn: AtomicUsize,
    // Each is held for a few instructions; never across an await.
    budget: Mutex<Budget>,
    jitter: Mutex<StdRng>,
    operation_ids: Mutex<StdRng>,
}

/// The nodes and how to choose among them. It never changes; a new one replaces it.
pub(crate) struct Routes {
    pub(crate) topologies: Topologies,
    router: Router,
    /// Ignores zones, as the choice of a leader does.
    leaders: Router,
    /// As the router counts them; `None` while nobody knows where the node is.
    nodes: Vec<Option<Arc<Node>>>,
    heard: Arc<Heard>,
}

impl Routes {
    /// The best node for `slot` that is not among `tried`, whether or not it is late.
    pub(crate) fn next(&self, slot: u16, tried: &[u16]) -> Option<(u16, &Arc<Node>)> {
        self.choose(&self.router, slot, tried, None)
    }

    /// The best node for `slot` that is not among `tried`. Owners that are late at `now` come after the others.
    pub(crate) fn next_prompt(&self, slot: u16, tried: &[u16], now: Duration) -> Option<(u16, &Arc<Node>)> {
        self.choose(&self.router, slot, tried, Some(now))
    }

    /// The best node for `slot`, or an owner as good for which more calls are about to leave. A message costs far more than a call in it.
    pub(crate) fn in_company(&self, slot: u16, now: Duration) -> Option<(u16, &Arc<Node>)> {
        let mut best = self.next_prompt(slot, &[], now)?;
        for index in self.router.equals(slot, best.0) {
            if let Some(node) = &self.nodes[usize::from(index)]
                && (best.1.queued() + 1..JOINED_CALLS).contains(&node.queued())
                && node.lateness(now).is_zero()
                && node.experience(now) == Experience::Good
            {
                best = (index, node);
            }
        }
        Some(best)
    }

    /// The best node for an atomic operation, which every node forwards to the first living owner.
    pub(crate) fn next_leader(&self, slot: u16, tried: &[u16]) -> Option<(u16, &Arc<Node>)> {
        self.choose(&self.leaders, slot, tried, None)
    }

    /// The node whose `turn` it is to answer a read of a hot key, unless its breaker is open.
    pub(crate) fn any(&self, turn: usize) -> Option<(u16, &Arc<Node>)> {
        self.sound(self.router.any(turn)?)
    }

    /// The node at `index`, unless its breaker is open.
    pub(crate) fn sound(&self, index: u16) -> Option<(u16, &Arc<Node>)> {
        let node = self.nodes.get(usize::from(index))?.as_ref()?;
        (node.experience(self.heard.now()) != Experience::Bad).then_some((index, node))
    }

    /// The number of `node`, if it is still among them.
    pub(crate) fn index_of(&self, node: &Arc<Node>) -> Option<u16> {
        let is_it = |other: &Option<Arc<Node>>| other.as_ref().is_some_and(|other| Arc::ptr_eq(other, node));
        self.nodes.iter().position(is_it).map(|index| index as u16)
    }

    fn choose(
        &self,
        router: &Router,
        slot: u16,
        tried: &[u16],
        now: Option<Duration>,
    ) -> Option<(u16, &Arc<Node>)> {
        let node = |index: u16| self.nodes.get(usize::from(index)).and_then(Option::as_ref);
        let time = now.unwrap_or_else(|| self.heard.now());
        let experience = |index| node(index).map_or(Experience::None, |node| node.experience(time));
        let lateness = |index| node(index).zip(now).map_or(Duration::ZERO, |(node, now)| node.lateness(now));
        let index = router.next(slot, tried, experience, lateness)?;
        Some((index, node(index)?))
    }
}

impl Cluster {
    /// Knows nothing but `seeds` yet.
    pub(crate) fn new(
        seeds: Vec<String>,
        config: ClientConfig,
        heard: Arc<Heard>,
        counters: Arc<Counters>,
        seed: Seed,
    ) -> Self {
        let node = |address: &String| {
            Some(Arc::new(Node::new(address.clone(), &config, heard.clone(), counters.clone())))
        };
        let routes = Routes {
            topologies: Topologies::default(),
            router: Router::blind(seeds.len()),
            leaders: Router::blind(seeds.len()),
            nodes: seeds.iter().map(node).collect(),
            heard: heard.clone(),
        };
        Self {
            recent_writes: RecentWrites::default(),
            write_order: WriteOrder::new(seed.derive("repeats").0),
            routes: ArcSwap::from_pointee(routes),
            uses_seeds: AtomicBool::new(false),
            turn: AtomicUsize::new(seed.derive("turn").0 as usize),
            budget: Mutex::new(Budget::new(config.in_flight())),
            jitter: Mutex::new(seed.stream("jitter")),
            operation_ids: Mutex::new(seed.stream("operation ids")),
            manner: (&config).into(),
            config,
            heard,
            counters,
            seeds,
        }
    }

    /// How calls go at present.
    pub(crate) fn routes(&self) -> Arc<Routes> {
        self.routes.load_full()
    }

    /// Notes that the node at `index` has answered a write to `slot`.
    pub(crate) fn note_write(&self, slot: u16, index: u16) {
        self.recent_writes.note(slot, index, self.heard.now());
    }

    /// See [`Routes::any`].
    pub(crate) fn next_turn(&self) -> usize {
        self.turn.fetch_add(1, Relaxed)
    }

    /// A call was begun.
    pub(crate) fn earn(&self) {
        self.budget.lock().earn();
    }

    /// Whether one more attempt may be made.
    pub(crate) fn spend(&self) -> bool {
        let granted = self.budget.lock().spend();
        if !granted {
            self.counters.budget_exhausted.count();
        }
        granted
    }

    /// About `pause`: between half of it and all of it.
    pub(crate) fn about(&self, pause: Duration) -> Duration {
        self.jitter.lock().random_range(pause / 2..=pause)
    }

    /// A new id for an atomic operation. The nanoseconds tell clients apart that were given one seed by mistake.
    pub(crate) fn operation_id(&self) -> u128 {
        self.operation_ids.lock().random::<u128>() ^ self.heard.now().as_nanos()
    }

    /// Takes over what a node told, unless it is behind. Returns what it was to what was known.
    pub(crate) fn take(&self, told: Topology) -> News {
        let held = self.routes();
        let Topologies { current, previous } = &held.topologies;
        let is_replaced =
            |it: &Topology| it.compare(&told) == News::Foreign && told.cluster_id == self.heard.cluster_id();
        let current = current.as_ref().filter(|current| !is_replaced(current));
        let news = current.map_or(News::Newer, |current| current.compare(&told));
        let previous = match news {
            News::Older | News::Foreign => {
                self.counters.topologies_refused.count();
                return news;
            }
            News::Same => previous.clone(),
            // All phases of one change keep the topology from before it.
            News::Newer => match current {
                Some(current) if current.epoch == told.epoch && previous.is_some() => previous.clone(),
                Some(current) if current.epoch > 0 => Some(current.clone()),
                _ => None,
            },
        };
        if news == News::Newer {
            tracing::debug!(epoch = told.epoch, phase = told.phase.number(), told_by = %told.told_by, "topology");
            self.counters.topology_changes.count();
        }
        self.route(&held, Topologies { current: Some(Arc::new(told)), previous });
        news
    }

    /// Whether calls go through the seeds when other nodes fail them. It holds from the next topology on.
    pub(crate) fn use_seeds(&self, uses_seeds: bool) {
        if !self.uses_seeds.swap(uses_seeds, Relaxed) && uses_seeds {
            tracing::warn!(
                "a node does not answer at the address that it advertises; correct advertise_grpc, or use routing=contact"
            );
        }
    }

    /// Forgets the topology from before the last change.
    pub(crate) fn forget_previous(&self) {
        let held = self.routes();
        self.route(&held, Topologies { previous: None, ..held.topologies.clone() });
    }

    /// Only ever called by the task that follows the topology, and before it starts.
    fn route(&self, held: &Routes, topologies: Topologies) {
        let Some(current) = &topologies.current else { return };
        let mut others =
            topologies.previous.as_ref().map_or_else(Vec::new, |previous| leaving(previous, current));
        others.extend(
            self.seeds
                .iter()
                .filter(|_| self.uses_seeds.load(Relaxed))
                .filter_map(|it| stand_in(current, it)),
        );
        let mut known: BTreeMap<&str, &Arc<Node>> =
            held.nodes.iter().flatten().map(|node| (node.address.as_str(), node)).collect();
        let mut node = |told: &TopologyNode| {
            let address = told.grpc_address.as_str();
            let new = || {
                let (heard, counters) = (self.heard.clone(), self.counters.clone());
                Arc::new(Node::new(address.to_owned(), &self.config, heard, counters))
            };
            (!address.is_empty()).then(|| known.remove(address).cloned().unwrap_or_else(new))
        };
        let nodes = current.nodes.iter().chain(&others).map(&mut node).collect();
        let router = Router::new(current.clone(), &others, self.config.zone.as_deref());
        let leaders = Router::new(current.clone(), &others, None);
        self.routes.store(Arc::new(Routes { router, leaders, nodes, topologies, heard: self.heard.clone() }));
    }
}

/// Any node of `topology`, as it answers at the address of a seed.
fn stand_in(topology: &Topology, seed: &str) -> Option<TopologyNode> {
    Some(TopologyNode {
        grpc_address: seed.into(),
        live: true,
        ready: true,
        ..topology.nodes.first()?.clone()
    })
}

/// The nodes of `previous` that can be reached and have no place in `current`.
fn leaving(previous: &Topology, current: &Topology) -> Vec<TopologyNode> {
    let stays = |node: &TopologyNode| {
        current
            .nodes
            .iter()
            .any(|other| other.grpc_address == node.grpc_address || other.node_id == node.node_id)
    };
    previous.nodes.iter().filter(|node| !node.grpc_address.is_empty() && !stays(node)).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::topology::testing::told;
    use shoal_proto::types::WriterId;
    use shoal_proto::wire::kv::v1 as kv;

    fn cluster() -> Cluster {
        let (seeds, heard) = (vec!["host-0:1".to_owned()], Heard::new(WriterId::client(1)));
        Cluster::new(seeds, ClientConfig::default(), Arc::new(heard), Arc::default(), Seed(1))
    }

    fn topology(epoch: u64, phase: u32, nodes: u16) -> Topology {
        kv::TopologyResponse { phase, ..told(7, epoch, nodes, 1, vec![0]) }.try_into().unwrap()
    }

    fn addresses(cluster: &Cluster) -> Vec<String> {
        cluster.routes().nodes.iter().flatten().map(|node| node.address.clone()).collect()
    }

    /// It never yields, so the jobs stay in their queues and nothing is dialled.
    #[tokio::test]
    async fn a_call_joins_those_that_wait_for_an_owner_that_is_as_good() {
        let (cluster, mut told) = (cluster(), told(7, 1, 4, 3, vec![0, 1, 2]));
        told.nodes[2].ready = false;
        cluster.take(told.try_into().unwrap());
        let routes = cluster.routes();
        let after_queuing = |index: usize, jobs| {
            let node = routes.nodes[index].as_ref().unwrap();
            node.on_success(Duration::ZERO);
            (0..jobs).for_each(|_| {
                assert!(node.try_submit(crate::call::Job::Channel(tokio::sync::oneshot::channel().0)))
            });
            routes.in_company(0, Duration::ZERO).unwrap().0
        };
        assert_eq!(after_queuing(3, 1), 0, "no owner");
        assert_eq!(after_queuing(2, 1), 0, "rebuilding");
        assert_eq!(after_queuing(1, 1), 1);
        assert_eq!(after_queuing(1, JOINED_CALLS), 0, "full");
    }

    #[tokio::test]
    async fn through_all_phases_of_a_change_the_nodes_from_before_it_stay_candidates() {
        let cluster = cluster();
        assert_eq!(cluster.take(topology(1, 3, 3)), News::Newer);
        let leaver = cluster.routes().nodes[2].clone().unwrap();
        for phase in 0..=3 {
            assert_eq!(cluster.take(topology(2, phase, 2)), News::Newer);
            assert_eq!(addresses(&cluster), ["host-0:1", "host-1:1", "host-2:1"], "phase {phase}");
        }
        assert!(Arc::ptr_eq(&leaver, cluster.routes().nodes[2].as_ref().unwrap()), "its streams are kept");
        let held = cluster.routes().topologies.clone();
        assert_eq!((held.previous.unwrap().epoch, held.current.unwrap().epoch), (1, 2));
        cluster.forget_previous();
        assert_eq!(addresses(&cluster), ["host-0:1", "host-1:1"]);
    }

    #[tokio::test]
    async fn nothing_older_and_nothing_foreign_is_taken_over() {
        let cluster = cluster();
        cluster.take(topology(2, 1, 3));
        assert_eq!(cluster.take(topology(2, 0, 2)), News::Older);
        assert_eq!(cluster.take(topology(1, 3, 2)), News::Older);
        assert_eq!(cluster.take(told(8, 9, 2, 1, vec![0]).try_into().unwrap()), News::Foreign);
        let current = cluster.routes().topologies.current.clone().unwrap();
        assert_eq!((current.epoch, current.nodes.len()), (2, 3));
        assert_eq!(cluster.counters.read(0, 0).topologies_refused, 3);
    }

    #[tokio::test]
    async fn the_same_ring_told_again_renews_who_lives_and_keeps_the_streams() {
        let cluster = cluster();
        cluster.take(topology(1, 3, 2));
        let before = cluster.routes().nodes[0].clone().unwrap();
        let mut again = topology(1, 3, 2);
        again.nodes[0].live = false;
        assert_eq!(cluster.take(again), News::Same);
        assert!(Arc::ptr_eq(&before, cluster.routes().nodes[0].as_ref().unwrap()));
        assert_eq!(cluster.routes().next(0, &[]).map(|(index, _)| index), Some(1));
    }
}
