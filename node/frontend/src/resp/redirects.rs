//! Has cluster clients ask again who owns which slots.
//!
//! They ask when they connect, and then only when something fails or a request is answered `MOVED`. Here any node answers for any
//! key, so a client would go on to pass over a node that has come back or joined. A few of its requests are redirected therefore, as
//! Redis redirects them: by `follower` on the cluster port, and by `watch` on the RESP port. A client that has asked for it also
//! gets the push `SMIGRATED`.

mod confirmation;
mod follower;
mod map;
mod router;
mod start;
mod watch;

pub(super) use follower::{Follower, Keyed};
pub(super) use watch::Watch;

use super::{RespFrontend, push::maintenance, session::Mode};
use confirmation::Confirmation;
use futures::StreamExt as _;
use map::Map;
use parking_lot::Mutex;
use shoal_node_base::limits;
use std::{
    collections::BTreeSet,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};
use watch::ALL_REDIRECTS;

/// How long nothing must change before clients hear of it.
const SETTLE: Duration = Duration::from_millis(100);
/// How often the map is looked at after a change, a second apart. A dead node stays in it while its last stream is fresh.
const LOOKS_AT_MAP: u64 = limits::FRESH_STREAM.as_secs() + 2;

/// What all connections share.
#[derive(Debug, Default)]
pub(super) struct Redirects {
    on_resp_port: Newest,
    on_cluster_port: Newest,
    /// When the map of the cluster port last changed, in milliseconds.
    changed_at: AtomicU64,
    confirmation: Confirmation,
    /// This node has owned keys since it started, so clients may have it in their maps.
    has_owned: AtomicBool,
    /// Redirects for the newest map of the RESP port.
    told: AtomicU64,
    /// Hosts from which this node was asked who owns which slots. Held for an instant.
    askers: Mutex<BTreeSet<String>>,
}

/// The newest map of a port.
#[derive(Debug, Default)]
struct Newest {
    /// How many maps there have been.
    number: AtomicU64,
    // Held for an instant, when a connection finds that the number has changed.
    map: Mutex<Option<Arc<Map>>>,
}

impl RespFrontend {
    /// Follows who owns which slots, until `shutdown` completes.
    pub async fn follow_owners(self: Arc<Self>, shutdown: impl Future<Output = ()>) {
        let (mut shutdown, mut topologies) = (pin!(shutdown), self.info.topologies());
        let has_cluster_port = self.failover.as_ref().is_some_and(|it| it.config.cluster_port.is_some());
        let mut announced = vec![(Mode::Cluster, None)];
        announced.extend(has_cluster_port.then_some((Mode::ClusterOnly, None)));
        let (mut looks, mut confirming) = (LOOKS_AT_MAP, pin!(self.confirm_maps()));
        loop {
            tokio::select! {
                biased;
                () = &mut shutdown => return,
                () = &mut confirming => {}
                Some(_) = topologies.next(), if self.live.cluster_redirects() => looks = 0,
                () = tokio::time::sleep(if looks == 0 { SETTLE } else { limits::RESP_SWEEP }), if looks < LOOKS_AT_MAP => {
                    for (mode, announced) in &mut announced {
                        // Who comes or goes may do so again. Clients have asked meanwhile, so that even the same map is news to them.
                        self.renew_map(*mode, looks < 2, announced);
                    }
                    looks += 1;
                }
            }
        }
    }

    /// Whether this node has handed all its keys over. A gateway, or a node that has yet to join, never had any.
    ///
    /// The list of members would tell too late: a node is often stopped before it hears that the change has ended.
    pub(super) fn has_left(&self) -> bool {
        let status = self.info.status();
        let owns = status.nodes.iter().any(|node| node.info.node_id == status.me && node.owned_vnodes > 0);
        self.redirects.has_owned.fetch_or(owns, Relaxed) && !owns
    }

    /// Gives the connections of a port the present map, and pushes what has moved since the `announced` one.
    fn renew_map(&self, mode: Mode, is_news_anyway: bool, announced: &mut Option<Arc<Map>>) {
        let Some(map) = Map::of(&*self.info, mode, self.has_left()).map(Arc::new) else { return };
        if mode == Mode::ClusterOnly {
            if self.redirects.on_cluster_port.get().as_ref() != Some(&map) {
                self.redirects.changed_at.store(self.backend.now().0, Relaxed);
                self.redirects.on_cluster_port.set(map.clone());
            }
        } else if map.is_ready() && (is_news_anyway || self.redirects.differs(&map)) {
            self.redirects.update(map.clone());
        }
        if map.is_ready()
            && !map.is_of_minority
            && let Some(before) = announced.replace(map.clone())
        {
            self.announce_moves(mode, &before, &map);
        }
    }

    fn announce_moves(&self, mode: Mode, before: &Map, after: &Map) {
        let (moves, generations) = (before.moves_to(after), after.generations());
        // A quick restart may fall between two looks. Clients that lost their connection have then been told a map without that node.
        let is_news = !moves.is_empty() || generations != before.generations();
        if is_news && self.failover.as_ref().is_some_and(|it| !it.is_stopping()) {
            let now = self.backend.now();
            let have_slots = after.nodes.iter().filter(|it| it.slots > 0).map(|it| &*it.address).collect();
            self.clients.notify(maintenance::migrated(&moves, &have_slots, generations, mode, now));
        }
    }
}

impl Newest {
    #[inline]
    fn number(&self) -> u64 {
        self.number.load(Relaxed)
    }

    fn get(&self) -> Option<Arc<Map>> {
        self.map.lock().clone()
    }

    fn set(&self, map: Arc<Map>) {
        *self.map.lock() = Some(map);
        self.number.fetch_add(1, Relaxed);
    }
}

impl Redirects {
    fn differs(&self, map: &Map) -> bool {
        self.on_resp_port.get().is_none_or(|known| !known.has_same_nodes(map))
    }

    fn update(&self, map: Arc<Map>) {
        self.told.store(0, Relaxed);
        self.on_resp_port.set(map);
    }

    /// A client of the cluster port has sent a command for another node.
    pub(super) fn note_stray(&self) {
        self.confirmation.ask();
    }

    /// A client with this address asks who owns which slots.
    pub(super) fn asks(&self, peer: &str) {
        let mut askers = self.askers.lock();
        if askers.len() >= limits::RESP_ASKERS {
            askers.clear();
        }
        askers.insert(host(peer).to_owned());
    }

    pub(super) fn has_asked(&self, peer: &str) -> bool {
        self.askers.lock().contains(host(peer))
    }

    /// Counts one more redirect, if there may be one.
    fn admit(&self) -> bool {
        self.told.fetch_add(1, Relaxed) < ALL_REDIRECTS
    }
}

/// The host of an address with a port.
pub(super) fn host(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}

#[cfg(test)]
mod testing;
