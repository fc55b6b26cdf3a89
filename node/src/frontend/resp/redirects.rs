//! Has cluster clients ask again who owns which slots.
//!
//! They ask when they connect, and then only when something fails or a request is answered `MOVED`. Here any node answers for any
//! key, so a client would go on to pass over a node that has come back or joined. A few of its reads are redirected therefore, as
//! Redis redirects them.
//!
//! Nobody says that it is a cluster client, and any other would take `MOVED` for a failure. One that routes by slots is known by
//! what it asks a node for: keys from everywhere but from the parts of some other nodes.
//!
//! Some libraries do not even ask when a node has died. node-redis gets the push `SMIGRATED`; `router` sees to go-redis and redis-rs.
//!
//! redis-py and ioredis show that they route by slot only on three nodes or more. No client is redirected after `READONLY` or
//! `CLIENT TRACKING`. go-redis, and redis-rs after a `PING`, get one `MOVED` on a connection that has read enough keys with `GET`
//! (13 on three nodes), all of this node. GLIDE is told only the first owner of each range.

mod router;

use super::{
    RespFrontend,
    command::told_ranges,
    push::maintenance,
    session::{Mode, Session},
};
use crate::{
    admin::{ClusterInfo, NodeAddress},
    limits,
};
use futures::StreamExt as _;
use parking_lot::Mutex;
use router::Router;
use shoal_proto::types::{NodeId, UnixMillis};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write as _,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

/// Libraries whose cluster clients repeat at the other node whatever is redirected: in pipelines, too, and if they have not heard of
/// that node. All others are left alone.
const FOLLOW: [&[u8]; 2] = [b"redis-py", b"ioredis"];
const SLOTS: usize = 16_384;
const SLOT_BITS: usize = SLOTS.ilog2() as usize;
/// How unlikely it must be, in bits, that a client which does not route asks for just these slots. Far more than chance needs: keys
/// are not drawn by chance. Nobody who has met three quarters of the slots comes that far.
const PROOF: f64 = 120.0;
/// Reads of one connection that are looked at for one map.
const LOOKS: u32 = 10_000;
/// Redirects of one connection for one map. redis-py asks again after the fifth.
const REDIRECTS: u32 = 8;
/// Redirects of all connections for one map: they end, even if other nodes go on telling clients another.
const ALL_REDIRECTS: u64 = 10_000;
/// Time between two of them: most clients have asked again by then.
const PAUSE: Duration = Duration::from_millis(200);
/// How long nothing must change before clients hear of it.
const SETTLE: Duration = Duration::from_millis(100);
/// How often the map is looked at after a change, a second apart. A dead node stays in it while its last stream is fresh.
const LOOKS_AT_MAP: u64 = limits::FRESH_STREAM.as_secs() + 2;

/// The newest map, for all connections.
#[derive(Debug, Default)]
pub(super) struct Redirects {
    /// How many maps there have been.
    number: AtomicU64,
    /// Redirects for the newest.
    told: AtomicU64,
    // Both held for an instant, when a connection begins to be watched and when one may be redirected.
    map: Mutex<Option<Arc<Map>>>,
    /// Hosts from which this node was asked who owns which slots.
    askers: Mutex<BTreeSet<String>>,
}

/// Which node comes first for each slot, as cluster clients are told.
#[derive(Debug)]
struct Map {
    /// This one, then the others.
    nodes: Vec<First>,
    /// Places in `nodes`, by slot.
    places: Vec<u16>,
    /// Most members seem to live. A node that is cut off comes first for everything, and must draw no clients.
    has_majority: bool,
}

/// A node that comes first for some slots.
#[derive(Debug)]
struct First {
    node: NodeId,
    /// Where its RESP frontend is.
    address: String,
    /// For how many slots.
    slots: usize,
}

impl RespFrontend {
    /// Follows who owns which slots, until `shutdown` completes.
    pub async fn follow_owners(self: Arc<Self>, shutdown: impl Future<Output = ()>) {
        let (mut shutdown, mut topologies) = (pin!(shutdown), self.info.topologies());
        let (mut looks, mut announced) = (LOOKS_AT_MAP, None);
        loop {
            tokio::select! {
                biased;
                () = &mut shutdown => return,
                Some(_) = topologies.next(), if self.live.cluster_redirects() => looks = 0,
                () = tokio::time::sleep(if looks == 0 { SETTLE } else { limits::RESP_SWEEP }), if looks < LOOKS_AT_MAP => {
                    // Who comes or goes may do so again. Clients have asked meanwhile, so that even the same map is news to them.
                    let map = Map::of(&*self.info).filter(|map| looks < 2 || self.redirects.differs(map));
                    looks += 1;
                    let Some(map) = map.map(Arc::new) else { continue };
                    self.redirects.update(map.clone());
                    if map.has_majority && let Some(before) = announced.replace(map.clone()) {
                        self.announce_moves(&before, &map);
                    }
                }
            }
        }
    }

    fn announce_moves(&self, before: &Map, after: &Map) {
        let moves = before.moves_to(after);
        if !moves.is_empty() && self.failover.as_ref().is_some_and(|it| !it.is_stopping()) {
            let push = maintenance::migrated(&moves, self.backend.now());
            self.clients.notify(|session| maintenance::needs_migrated(session).then(|| push.clone()));
        }
    }
}

impl Redirects {
    fn differs(&self, map: &Map) -> bool {
        self.map.lock().as_ref().is_none_or(|known| !known.has_same_nodes(map))
    }

    fn update(&self, map: Arc<Map>) {
        *self.map.lock() = Some(map);
        self.told.store(0, Relaxed);
        self.number.fetch_add(1, Relaxed);
    }

    /// A client with this address asks who owns which slots.
    pub(super) fn asks(&self, peer: &str) {
        let mut askers = self.askers.lock();
        if askers.len() >= limits::RESP_ASKERS {
            askers.clear();
        }
        askers.insert(host(peer).to_owned());
    }

    fn has_asked(&self, peer: &str) -> bool {
        self.askers.lock().contains(host(peer))
    }

    /// Counts one more redirect, if there may be one.
    fn admit(&self) -> bool {
        self.told.fetch_add(1, Relaxed) < ALL_REDIRECTS
    }
}

impl Map {
    /// `None` while there is no ring, or one that comes first is not ready for what it would be asked.
    fn of(info: &dyn ClusterInfo) -> Option<Self> {
        let status = info.status();
        let members = || status.nodes.iter().filter(|node| node.member);
        let has_majority = 2 * members().filter(|node| node.live).count() > members().count();
        let ready: BTreeSet<NodeId> =
            status.nodes.into_iter().filter(|node| node.info.ready).map(|node| node.info.node_id).collect();
        let first = |it: &NodeAddress| First {
            node: it.node_id.clone(),
            address: format!("{}:{}", it.host, it.port),
            slots: 0,
        };
        let mut nodes = vec![first(&info.me())];
        let mut places = vec![0; SLOTS];
        let ranges = told_ranges(info);
        for range in &ranges {
            let owner = range.owners.first().filter(|owner| ready.contains(&owner.node_id))?;
            let known = nodes.iter().position(|first| first.node == owner.node_id);
            let place = known.unwrap_or_else(|| {
                nodes.push(first(owner));
                nodes.len() - 1
            });
            let slots = &mut places[usize::from(range.start)..=usize::from(range.end)];
            slots.fill(place as u16);
            nodes[place].slots += slots.len();
        }
        (!ranges.is_empty()).then_some(Self { nodes, places, has_majority })
    }

    fn address(&self, slot: usize) -> &str {
        &self.nodes[usize::from(self.places[slot])].address
    }

    fn has_same_nodes(&self, other: &Self) -> bool {
        let has = |first: &First| other.nodes.iter().any(|it| it.address == first.address);
        self.nodes.len() == other.nodes.len() && self.nodes.iter().all(has)
    }

    /// The slots that another node comes first for in `after`, such as `0-15,32-47`, by their old and their new address.
    fn moves_to<'a>(&'a self, after: &'a Self) -> BTreeMap<[&'a str; 2], String> {
        let mut moves = BTreeMap::<_, String>::new();
        let (ways, mut start) =
            (Vec::from_iter((0..SLOTS).map(|slot| [self, after].map(|it| it.address(slot)))), 0);
        for run in ways.chunk_by(|a, b| a == b) {
            if run[0][0] != run[0][1] {
                let slots = moves.entry(run[0]).or_default();
                let comma = if slots.is_empty() { "" } else { "," };
                let _ = write!(slots, "{comma}{start}-{}", start + run.len() - 1);
            }
            start += run.len();
        }
        moves
    }

    /// How unlikely it is, in bits, that somebody who does not route has asked for so many slots and met none but this node and
    /// `others`. There are many groups of others, and any would do.
    fn proof(&self, slots: usize, others: &BTreeSet<u16>) -> f64 {
        let met = others.iter().map(|place| self.nodes[usize::from(*place)].slots).sum::<usize>();
        let share = (met + self.nodes[0].slots) as f64 / SLOTS as f64;
        slots as f64 * -share.log2() - others.len() as f64 * (self.nodes.len() as f64).log2()
    }

    /// How far slots can spread for which this node and `others` come first.
    fn room(&self, others: &BTreeSet<u16>) -> usize {
        let mut spread = Spread::default();
        let met = |place: &u16| *place == 0 || others.contains(place);
        (0..).zip(&self.places).filter(|(_, place)| met(place)).for_each(|(slot, _)| spread.add(slot));
        spread.bits()
    }
}

/// What one connection has read since the map changed, or since it began.
#[derive(Debug, Default)]
pub(super) struct Watch {
    /// The number of the map.
    number: u64,
    /// `None` when there is nothing more to find out.
    map: Option<Arc<Map>>,
    looks: u32,
    slots: BTreeSet<u16>,
    spread: Spread,
    /// Who comes first for them, but for this node.
    others: BTreeSet<u16>,
    /// How far they can spread, once that matters.
    room: Option<usize>,
    redirects: u32,
    /// No redirect before then.
    rests_until: UnixMillis,
    /// It outlasts the maps.
    router: Router,
}

impl Watch {
    /// Whether reads of the connection should be shown to [`Watch::redirect`].
    pub(super) fn is_on(&mut self, redirects: &Redirects) -> bool {
        let number = redirects.number.load(Relaxed);
        if number != self.number {
            let (map, router) = (redirects.map.lock().clone(), std::mem::take(&mut self.router));
            *self = Self { number, map, router, ..Self::default() };
            self.router.meet(self.map.as_ref());
        }
        self.map.is_some()
    }

    /// Looks at a read of `slot`. Returns where the client should rather go, if it should be told.
    /// That is only possible for a read that `is_alone`: one among others may be of a pipeline, which some would repeat as a whole.
    pub(super) fn redirect(
        &mut self,
        redirects: &Redirects,
        session: &Session,
        slot: u16,
        is_alone: bool,
        now: UnixMillis,
    ) -> Option<String> {
        let map = self.map.take()?;
        if Router::is_for(session) {
            let address =
                self.router.redirects(&map, slot, is_alone).then(|| map.address(slot.into()).to_owned());
            self.looks += 1;
            self.map = (!self.router.is_plain() && self.looks < LOOKS).then_some(map);
            return address;
        }
        let place = map.places[usize::from(slot)];
        if self.slots.len() < limits::RESP_SLOTS_SEEN {
            self.slots.insert(slot);
        }
        self.spread.add(slot);
        if place != 0 && self.others.insert(place) {
            self.room = None;
        }
        self.looks += 1;
        let can_be_proven = map.proof(limits::RESP_SLOTS_SEEN, &self.others) >= PROOF;
        let may_be_told = follows(&session.library)
            && !session.reads_replicas
            && session.mode == Mode::Cluster
            && !session.is_single_slot;
        if !may_be_told || !can_be_proven || self.looks >= LOOKS || self.redirects >= REDIRECTS {
            return None;
        }
        let is_due = place != 0 && is_alone && now >= self.rests_until;
        let is_told = is_due
            && map.proof(self.slots.len(), &self.others) >= PROOF
            && self.is_spread(&map, redirects, &session.peer)
            && redirects.admit();
        let address = is_told.then(|| map.nodes[usize::from(place)].address.clone());
        if is_told {
            self.redirects += 1;
            self.rests_until = UnixMillis(now.0 + PAUSE.as_millis() as u64);
        }
        self.map = Some(map);
        address
    }

    /// Whether the slots have nothing in common but whose they are. All may lie in one half because that is these nodes' part, or
    /// because the keys are numbered in a row; then it matters that somebody at the client's host routes by slots.
    fn is_spread(&mut self, map: &Map, redirects: &Redirects, peer: &str) -> bool {
        let bits = self.spread.bits();
        bits == SLOT_BITS
            || (bits >= *self.room.get_or_insert_with(|| map.room(&self.others)) && redirects.has_asked(peer))
    }
}

/// The host of an address with a port.
pub(super) fn host(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}

/// Whether clients of this library do as they are told. Some name in brackets what is built upon them.
fn follows(library: &[u8]) -> bool {
    let name = library.split(|byte| *byte == b'(').next().unwrap_or_default();
    FOLLOW.contains(&name)
}

/// Which bits of slots differ independently of each other. The hash of keys is linear: those that are numbered in a row may all lie
/// in one half of the slots, and say little of their client.
#[derive(Debug, Default)]
struct Spread {
    first: Option<u16>,
    /// A basis of the differences, by highest bit.
    basis: [u16; SLOT_BITS],
}

impl Spread {
    fn add(&mut self, slot: u16) {
        let mut difference = slot ^ *self.first.get_or_insert(slot);
        while let Some(bit) = difference.checked_ilog2() {
            let with_bit = &mut self.basis[bit as usize];
            if *with_bit == 0 {
                *with_bit = difference;
            }
            difference ^= *with_bit;
        }
    }

    /// How many there are.
    fn bits(&self) -> usize {
        self.basis.iter().filter(|difference| **difference != 0).count()
    }
}

#[cfg(test)]
mod tests;
