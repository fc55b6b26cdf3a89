//! Pure: who the first members are, when they found the cluster, and which seat is kept for one that comes late.
//!
//! The *first members* are the nodes behind the configured seeds. Each seed is one first member, with two exceptions: a single
//! name stands for all its addresses, and so do several names if `first_members` is larger than their number.
//!
//! A first member that is out of sight gets a *seat*: a member with generation floor 0. When it arrives under another id, it
//! proposes a record that gives it the seat, once gossip has shown no other node of that name for 2 s. It does so under the expected id, too,
//! if it has another zone or capacity than the seat. The healer then moves the vnodes that are in the wrong place.
//!
//! All nodes get the same list of seeds, and a majority of it elects the first record. So there is one founding, whatever the
//! network does.
//!
//! **Rejected:** an appointed founder, which must be up. Founding with the nodes in sight, which makes ownership a matter of
//! timing and can give two clusters.
//!
//! **Cost:** a minority cannot found a cluster.

use shoal_membership::{ClusterView, NodeInfo, gossip::Seeds, ring::change};
use shoal_proto::types::{InvalidNodeId, Member, NodeId, NodeState, RingRecord};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    net::SocketAddr,
    time::Duration,
};

/// With a majority of the first members in sight, how long to wait for the rest before founding without their word.
const STRAGGLERS: Duration = Duration::from_secs(5);
/// The same while a name may stand for more nodes than DNS tells so far: with all that it tells in sight, and with fewer.
const UNSURE_OF_ALL: Duration = Duration::from_secs(10);
const UNSURE: Duration = Duration::from_secs(30);
/// How much later each further candidate stands for election, so that they rarely compete.
pub(super) const CANDIDATE_SPACING: Duration = Duration::from_millis(300);
/// No start of a node has a smaller generation: a member of which none is known has never started.
const FIRST_GENERATION: u64 = 1 << NodeState::SALT_BITS;

/// The first members, as far as DNS tells.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Founders {
    /// By the name that voters call each: the addresses it may be found at.
    list: BTreeMap<String, BTreeSet<SocketAddr>>,
    /// The name that may stand for more of them than are in the list.
    unsure: Option<String>,
    /// How many there must be, if someone has told.
    told: Option<usize>,
}

/// What a node without a record waits for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Wait {
    /// Those before it in the list have their chance to found the cluster.
    Turn,
    /// A majority is in sight: the others have their chance to come.
    Stragglers(Vec<String>),
    /// There may be more than those in sight.
    Unsure { name: String, of: usize, patience: Duration },
    /// Too few are in sight.
    Absent { absent: Vec<String>, sighted: usize, of: usize },
    /// Nobody is known behind the name.
    Unknown(String),
    /// Several nodes stand behind a name that counts as one.
    Crowded(String),
    /// The seeds stand for more than were told.
    TooMany { found: usize, told: usize },
    /// It is no first member, and has nobody to learn of a cluster from.
    Outside(Vec<String>),
}

/// A time in which neither the first members nor who of them is in sight have changed.
#[derive(Debug, Default)]
pub(super) struct Lull {
    voters: Vec<String>,
    sighted: Vec<NodeId>,
    since: Duration,
}

impl Lull {
    /// How long it has lasted at `now`.
    pub(super) fn lasts(
        &mut self,
        founders: &Founders,
        sighted: &BTreeMap<String, NodeInfo>,
        now: Duration,
    ) -> Duration {
        let (voters, sighted) =
            (founders.voters(), sighted.values().map(|node| node.node_id.clone()).collect::<Vec<_>>());
        if (&self.voters, &self.sighted) != (&voters, &sighted) {
            *self = Self { voters, sighted, since: now };
        }
        now.saturating_sub(self.since)
    }
}

impl Founders {
    /// The first members that `seeds` stand for, given that there are `told` of them and that this node gossips at `me`. A name
    /// alone, or one that has to make up for missing ones, stands for each of its addresses; any other for one member, however
    /// many addresses that has. `is_alias` says whether an address is but another one of this node.
    pub(super) fn of(
        seeds: &Seeds,
        told: Option<usize>,
        me: &str,
        is_alias: impl Fn(&SocketAddr) -> bool,
    ) -> Self {
        let me: Option<SocketAddr> = me.parse().ok();
        let mut unsure = None;
        let mut list = BTreeMap::new();
        for (seed, found) in seeds {
            let found = reachable(found, me);
            let is_one = || found.iter().all(|address| Some(*address) == me || is_alias(address));
            let stands_for_each = match told {
                Some(told) => told > seeds.len(),
                None => seeds.len() == 1 && found.len() > 1 && !is_one(),
            };
            if told.is_none() && !is_sure(seed) && (seeds.len() == 1 || found.len() > 1) {
                unsure = Some(seed.clone());
            }
            if stands_for_each {
                list.extend(
                    found.into_iter().map(|address| (address.to_string(), BTreeSet::from([address]))),
                );
            } else {
                list.insert(seed.clone(), found);
            }
        }
        if let (Some(told), Some(seed)) = (told, seeds.keys().next()) {
            // Whoever DNS does not know yet.
            for number in list.len() + 1..=told {
                list.insert(format!("{number}@{seed}"), BTreeSet::new());
            }
        }
        Self { list, unsure, told }
    }

    /// Who votes on epoch 1, sorted.
    pub(super) fn voters(&self) -> Vec<String> {
        self.list.keys().cloned().collect()
    }

    /// First members that gossip tells of, by the name they have in the list.
    pub(super) fn sight(&self, view: &ClusterView) -> BTreeMap<String, NodeInfo> {
        let sighted = self.behind_each(view).into_iter().filter_map(|(name, behind)| {
            let best = behind.into_iter().max_by_key(|node| (node.node_id == *view.me(), node.live));
            Some((name.clone(), best?.clone()))
        });
        sighted.collect()
    }

    /// What this node waits for before it stands for election, given who is `sighted` and for how long that has been so; `None`
    /// when it is time.
    pub(super) fn wait(
        &self,
        view: &ClusterView,
        sighted: &BTreeMap<String, NodeInfo>,
        unchanged: Duration,
    ) -> Option<Wait> {
        if let Some(told) = self.told.filter(|told| self.list.len() > *told) {
            return Some(Wait::TooMany { found: self.list.len(), told });
        }
        let is_crowded = |(_, behind): &(&String, Vec<&NodeInfo>)| {
            let live = behind.iter().filter(|node| node.live);
            live.map(|node| &node.addresses.gossip).collect::<BTreeSet<_>>().len() > 1
        };
        if let Some((name, _)) = self.behind_each(view).into_iter().find(is_crowded) {
            return Some(Wait::Crowded(name.clone()));
        }
        let Some(rank) = sighted.values().position(|node| node.node_id == *view.me()) else {
            let unknown = self.unsure.clone().filter(|_| self.list.values().all(BTreeSet::is_empty));
            return Some(unknown.map_or_else(|| Wait::Outside(self.as_known()), Wait::Unknown));
        };
        let (here, of) = (sighted.len(), self.list.len());
        let absent = || self.list.keys().filter(|name| !sighted.contains_key(*name)).cloned().collect();
        if here * 2 <= of {
            return Some(Wait::Absent { absent: absent(), sighted: here, of });
        }
        let patience = match (&self.unsure, here == of) {
            (None, true) => Duration::ZERO,
            (None, false) => STRAGGLERS,
            (Some(_), true) if of > 1 => UNSURE_OF_ALL,
            (Some(_), _) => UNSURE,
        };
        if unchanged >= patience + CANDIDATE_SPACING * rank as u32 {
            return None;
        }
        Some(match &self.unsure {
            _ if unchanged >= patience => Wait::Turn,
            Some(name) => Wait::Unsure { name: name.clone(), of, patience },
            None => Wait::Stragglers(absent()),
        })
    }

    /// What a first member is called that is absent when the cluster is founded: by its address, as it calls itself unless it
    /// is told otherwise, or else as it is called here.
    ///
    /// # Errors
    /// Never: the last resort is a name.
    pub(super) fn name_of_absent(&self, name: &str, number: usize) -> Result<NodeId, InvalidNodeId> {
        let addresses = self.list.get(name).filter(|addresses| addresses.len() == 1);
        let address = addresses.and_then(BTreeSet::first).map(ToString::to_string);
        // What DNS takes for a name may be too long for a node.
        let mut known =
            address.as_deref().into_iter().chain([name]).filter_map(|name| NodeId::new(name).ok());
        known.next().map_or_else(|| NodeId::new(&format!("first-member-{number}")), Ok)
    }

    /// The member whose place this node takes: it is a first member under another name than it was expected by. Such a
    /// member has never been seen, and is no other first member that may still come.
    pub(super) fn seat(&self, record: &RingRecord, view: &ClusterView) -> Option<NodeId> {
        let me = view.nodes().get(view.me())?;
        if record.index_of(view.me()).is_some() {
            return None;
        }
        let (mine, others): (Vec<_>, Vec<_>) =
            self.list.iter().partition(|(name, addresses)| is_behind(name, addresses, me));
        let is_called = |member: &Member, (name, addresses): &(&String, &BTreeSet<SocketAddr>)| {
            let id = member.node_id.as_str();
            id == *name || addresses.iter().any(|address| address.to_string() == id)
        };
        let free = || record.members().iter().filter(|member| has_never_started(member, view));
        let own = free().find(|member| mine.iter().any(|one| is_called(member, one)));
        let any = || free().find(|member| !others.iter().any(|one| is_called(member, one)));
        own.or_else(any).filter(|_| !mine.is_empty()).map(|member| member.node_id.clone())
    }

    fn as_known(&self) -> Vec<String> {
        let known = self.list.iter().map(|(name, addresses)| match addresses.is_empty() {
            true => format!("{name} (unknown to DNS)"),
            false => name.clone(),
        });
        known.collect()
    }

    /// Whether this node is one of them.
    pub(super) fn include(&self, me: &NodeInfo) -> bool {
        self.list.iter().any(|(name, addresses)| is_behind(name, addresses, me))
    }

    /// The nodes that [are behind](is_behind) each name, some of them twice. Every view asks, so it does not try each pair.
    fn behind_each<'a>(&'a self, view: &'a ClusterView) -> BTreeMap<&'a String, Vec<&'a NodeInfo>> {
        let (mut names, mut behind) =
            (BTreeMap::<SocketAddr, Vec<&String>>::new(), BTreeMap::<_, Vec<_>>::new());
        for (name, addresses) in &self.list {
            addresses.iter().for_each(|address| names.entry(*address).or_default().push(name));
        }
        for node in view.nodes().values() {
            let gossip = &node.addresses.gossip;
            let found = gossip.parse().ok().and_then(|address: SocketAddr| names.get(&address));
            let literal = self.list.get_key_value(gossip).map(|(name, _)| name);
            for name in found.into_iter().flatten().copied().chain(literal) {
                behind.entry(name).or_default().push(node);
            }
        }
        behind
    }
}

fn is_behind(name: &str, addresses: &BTreeSet<SocketAddr>, node: &NodeInfo) -> bool {
    let gossip = &node.addresses.gossip;
    gossip == name || gossip.parse().is_ok_and(|address| addresses.contains(&address))
}

/// Whether `me` is a late first member under the expected id, whose zone and capacity the record still has to learn.
pub(super) fn has_unfit_seat(record: &RingRecord, me: &Member) -> bool {
    let is_seat = |it: &Member| it.node_id == me.node_id && it.generation_floor < FIRST_GENERATION;
    record.members().iter().any(is_seat) && !change::fits(record, me)
}

fn has_never_started(member: &Member, view: &ClusterView) -> bool {
    let is_known = |known: &NodeId, generation| *known == member.node_id && generation >= FIRST_GENERATION;
    member.generation_floor < FIRST_GENERATION
        && !view.nodes().contains_key(&member.node_id)
        && !view.members().iter().any(|seen| is_known(&seen.node_id, seen.generation))
}

/// Addresses of the kind that this node has, if there are any: nodes with IPv4 and IPv6 gossip by one of them.
fn reachable(found: &BTreeSet<SocketAddr>, me: Option<SocketAddr>) -> BTreeSet<SocketAddr> {
    let is_alike = |address: &&SocketAddr| me.is_none_or(|me| me.is_ipv4() == address.is_ipv4());
    let alike: BTreeSet<SocketAddr> = found.iter().filter(is_alike).copied().collect();
    if alike.is_empty() { found.clone() } else { alike }
}

/// Whether a seed alone says all: an address, or the name of this very machine.
fn is_sure(seed: &str) -> bool {
    seed.parse::<SocketAddr>().is_ok() || seed.starts_with("localhost:")
}

impl fmt::Display for Wait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Turn => write!(f, "the first members are about to found the cluster"),
            Self::Stragglers(absent) => {
                write!(
                    f,
                    "waits {STRAGGLERS:?} for {} before the cluster is founded without",
                    absent.join(", ")
                )
            }
            Self::Unsure { name, of, patience } => write!(
                f,
                "waits {patience:?} in case {name} comes to stand for more first members than {of}; if there are no \
                 more, first_members = {of} saves the time"
            ),
            Self::Absent { absent, sighted, of } => write!(
                f,
                "waits for {}: {sighted} of {of} first members in sight, {} are needed to found the cluster",
                absent.join(", "),
                of / 2 + 1
            ),
            Self::Unknown(name) => write!(f, "waits for DNS to tell of {name}"),
            Self::Crowded(name) => write!(
                f,
                "several nodes are behind {name}, which counts as one first member: say with first_members how many \
                 there are"
            ),
            Self::TooMany { found, told } => {
                write!(f, "the seeds stand for {found} first members, first_members says {told}")
            }
            Self::Outside(founders) => {
                write!(
                    f,
                    "sees no cluster, and is none of the first members: {}; if it is to be one, its seed must list \
                     its own address too; if they run, `shoal status` there tells \
                     whether its secret or its cluster name differs",
                    founders.join(", ")
                )
            }
        }
    }
}

#[cfg(test)]
mod tests;
