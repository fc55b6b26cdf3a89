//! Knows where clients should go when a node fails, is cut off or stops.
//!
//! Any node serves any key, so nodes need not agree on that: each keeps its own [`Roster`], and nobody is elected.
//!
//! Gossip takes 3 s to notice silence. So a node that offers failover to clients sends each member a heartbeat, whose reply says
//! whether the member takes clients, and where. Silence is counted in heartbeats, so a node's own pause counts against nobody.
//!
//! **Cost:** ten calls a second to every member. Other nodes send none, and go by their view of the cluster.
//!
//! Every node also runs [`Probes`], to learn when its own clients may have gone elsewhere.

mod gap;
mod probes;
pub(crate) mod roster;
mod stops;

pub use probes::Probes;
pub(crate) use roster::Reach;
pub use roster::{Roster, Target};

use futures::{FutureExt as _, StreamExt as _, stream::FuturesUnordered};
use parking_lot::Mutex;
use shoal_membership::{Cluster, ClusterView, ring};
use shoal_node_base::{
    config::{Endpoint, FailoverConfig},
    limits,
};
use shoal_node_replica::Peers;
use shoal_peer::message::{GetStanding, PeerError, Standing};
use shoal_proto::types::{Database, NodeId};
use std::{
    collections::{BTreeMap, VecDeque},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::{
    sync::watch,
    time::{Instant, MissedTickBehavior, interval},
};
use tokio_util::sync::CancellationToken;

/// The time between two heartbeats.
pub const HEARTBEAT: Duration = Duration::from_millis(100);
/// How long a member has to answer one.
const TIMEOUT: Duration = Duration::from_secs(1);
/// Clients leave a member that has not answered so many. A pause of 1.5 s moves nobody.
const SILENT: u32 = (limits::DOWN_AFTER.as_millis() / HEARTBEAT.as_millis()) as u32;
/// A member counts as out of reach one heartbeat later: when a node closes its clients, the others already name another.
const UNREACHED: u32 = SILENT + 1;
/// How many replaced rosters are remembered, and for how long. Lettuce pauses for up to 30 s before it reconnects.
const FORMER_ROSTERS: usize = 16;
const FORMER_LIFE: Duration = Duration::from_secs(60);

/// What this node knows of the nodes that take clients.
pub struct Failover {
    pub config: FailoverConfig,
    cluster: Arc<Cluster>,
    peers: Arc<Peers>,
    // Held for an instant.
    heard: Mutex<BTreeMap<NodeId, Heard>>,
    is_stopping: AtomicBool,
    /// See [`Failover::claim_stop`].
    claims_stop: AtomicBool,
    /// As of the last heartbeat. Without heartbeats it stays empty.
    rosters: watch::Sender<Arc<Roster>>,
    /// Each with the time of its replacement, the latest first. Held for an instant.
    former: Mutex<VecDeque<(Instant, Arc<Roster>)>>,
}

/// What the heartbeats have found of a member.
#[derive(Default)]
struct Heard {
    unanswered: u32,
    standing: Standing,
}

impl Failover {
    pub fn new(config: FailoverConfig, cluster: Arc<Cluster>, peers: Arc<Peers>) -> Self {
        let rosters = watch::Sender::new(Arc::default());
        Self {
            config,
            cluster,
            peers,
            heard: Mutex::default(),
            is_stopping: false.into(),
            claims_stop: false.into(),
            rosters,
            former: Mutex::default(),
        }
    }

    /// Whether the settings need [heartbeats](Self::send_heartbeats).
    pub fn has_heartbeats(&self) -> bool {
        self.config.standalone.is_some() || self.config.sentinel.is_some() || self.config.close_when_cut_off
    }

    /// Follows the roster of a node that has heartbeats.
    pub fn subscribe(&self) -> watch::Receiver<Arc<Roster>> {
        self.rosters.subscribe()
    }

    /// The rosters that were replaced lately, the latest first.
    pub fn former_rosters(&self) -> Vec<Arc<Roster>> {
        let former = self.former.lock();
        former.iter().take_while(|(at, _)| at.elapsed() < FORMER_LIFE).map(|(_, it)| it.clone()).collect()
    }

    /// Whether the heartbeats show this node to be cut off.
    pub fn is_cut_off(&self) -> bool {
        self.rosters.borrow().reach.is_cut_off()
    }

    /// From now on this node takes no clients.
    pub fn begin_stop(&self) {
        self.is_stopping.store(true, Relaxed);
        if self.has_heartbeats() {
            self.publish();
        }
    }

    pub fn is_stopping(&self) -> bool {
        self.is_stopping.load(Relaxed)
    }

    /// The reply to a heartbeat.
    pub fn standing(&self) -> Standing {
        self.own_standing(&self.cluster.glance(), self.is_cut_off())
    }

    fn own_standing(&self, view: &ClusterView, is_cut_off: bool) -> Standing {
        let address = |it: &Option<Endpoint>| it.as_ref().map(|it| it.advertise.clone()).unwrap_or_default();
        Standing {
            takes_clients: is_ready(view, view.me()) && !is_cut_off && !self.is_stopping(),
            standalone: address(&self.config.standalone),
            sentinel: address(&self.config.sentinel),
        }
    }

    /// Where this node would send clients now.
    pub fn roster(&self) -> Roster {
        let view = self.cluster.view();
        let mut reached = self.reached(&view);
        let count = reached.len() + usize::from(view.my_index().is_some());
        let reach = Reach { reached: count, members: view.members().len() };
        // A gateway adds a hop, so it takes clients only if no member has a port for them.
        if view.my_index().is_some() || reached.values().all(|it| it.standalone.is_empty()) {
            reached.insert(view.me().clone(), self.own_standing(&view, reach.is_cut_off()));
        }
        let target = |(node, Standing { takes_clients, standalone, sentinel })| {
            let resp = view.nodes().get(&node).map(|it| it.addresses.resp.clone()).unwrap_or_default();
            takes_clients.then_some(Target { node, resp, standalone, sentinel })
        };
        Roster { targets: reached.into_iter().filter_map(target).collect(), owners: owners(&view), reach }
    }

    /// The other members within reach.
    fn reached(&self, view: &ClusterView) -> BTreeMap<NodeId, Standing> {
        let others = view.members().iter().filter(|member| member.node_id != *view.me());
        if !self.has_heartbeats() {
            let early = self.peers.ahead_of_gossip(view);
            let living = others.filter(|member| member.live || early.contains(&member.node_id));
            return living.map(|it| (it.node_id.clone(), gossiped(view, &it.node_id))).collect();
        }
        let (heard, unasked) = (self.heard.lock(), Heard::default());
        let reached = others.filter_map(|member| {
            let Heard { unanswered, standing } = heard.get(&member.node_id).unwrap_or(&unasked);
            let answers = *unanswered < SILENT && self.peers.is_up(&member.node_id);
            let standing = if answers { standing.clone() } else { Standing::default() };
            (*unanswered < UNREACHED).then(|| (member.node_id.clone(), standing))
        });
        reached.collect()
    }

    /// Sends heartbeats and publishes the roster, until shutdown.
    pub async fn send_heartbeats(self: Arc<Self>, shutdown: CancellationToken) {
        let (mut beats, mut views) = (interval(HEARTBEAT), self.cluster.subscribe());
        beats.set_missed_tick_behavior(MissedTickBehavior::Skip);
        let mut calls = FuturesUnordered::new();
        let call = |node: NodeId| self.peers.ask(&node, GetStanding, TIMEOUT).map(|reply| (node, reply));
        loop {
            tokio::select! {
                biased;
                () = shutdown.cancelled() => return,
                Some((node, reply)) = calls.next() => if !self.hear(&node, reply) { continue },
                _ = beats.tick() => calls.extend(self.count_heartbeat().into_iter().map(call)),
                // A link that breaks shows here, at once.
                Ok(()) = views.changed() => {}
            }
            self.publish();
        }
    }

    /// Returns the members that get one.
    fn count_heartbeat(&self) -> Vec<NodeId> {
        let (view, mut heard) = (self.cluster.view(), self.heard.lock());
        let mut before = std::mem::take(&mut *heard);
        for node in view.members().iter().map(|member| &member.node_id).filter(|node| *node != view.me()) {
            let Heard { unanswered, standing } = before.remove(node).unwrap_or_default();
            // The next link may lead to another start of the node.
            let standing = if self.peers.is_up(node) { standing } else { Standing::default() };
            heard.insert(node.clone(), Heard { unanswered: unanswered.saturating_add(1), standing });
        }
        heard.keys().cloned().collect()
    }

    /// Notes a reply. Returns whether it may change the roster.
    fn hear(&self, node: &NodeId, reply: Result<Standing, PeerError>) -> bool {
        let Ok(standing) = reply else { return false };
        self.heard.lock().get_mut(node).is_some_and(|heard| {
            let is_news = heard.unanswered >= SILENT || heard.standing != standing;
            *heard = Heard { unanswered: 0, standing };
            is_news
        })
    }

    fn publish(&self) {
        let roster = Arc::new(self.roster());
        let Reach { reached, members } = roster.reach;
        match (self.is_cut_off(), roster.reach.is_cut_off()) {
            (false, true) => tracing::warn!(reached, members, "this node is cut off"),
            (true, false) => tracing::info!(reached, members, "this node is no longer cut off"),
            _ => {}
        }
        self.rosters.send_if_modified(|last| {
            let is_new = *last != roster;
            if is_new {
                let mut former = self.former.lock();
                former.push_front((Instant::now(), std::mem::replace(last, roster)));
                former.truncate(FORMER_ROSTERS);
            }
            is_new
        });
    }
}

fn is_ready(view: &ClusterView, node: &NodeId) -> bool {
    view.nodes().get(node).is_some_and(|node| node.ready)
}

/// The standing of a node that answers no heartbeats.
fn gossiped(view: &ClusterView, node: &NodeId) -> Standing {
    Standing { takes_clients: is_ready(view, node), ..Standing::default() }
}

/// The owners of each single-slot database.
fn owners(view: &ClusterView) -> BTreeMap<Database, Vec<NodeId>> {
    let owners = |database| {
        let record = view.record()?;
        let slot = view.single_slot(record.settings().databases().keyspace(database))?;
        let owners = view.owners(ring::vnode_of_slot(slot, record.table().vnodes()));
        Some((database, owners.iter().map(|owner| view.member(*owner).node_id.clone()).collect()))
    };
    Database::all().filter_map(owners).collect()
}
