use super::{Consistency, InvalidNamespace, NodeId, Settings, WriterId};
use smallvec::SmallVec;
use std::collections::BTreeSet;

/// The most vnodes a cluster can have: one per hash slot.
pub const MAX_VNODES: u32 = 16_384;
/// The most members a ring record can name.
pub const MAX_MEMBERS: usize = 1_024;
/// The most owners a vnode can have.
pub const MAX_REPLICAS: usize = 9;

/// A block of neighbouring hash slots: the unit of placement.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Vnode(pub u16);

/// How far the change to a record's epoch has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Phase {
    /// The old owners alone.
    Old,
    /// Write both, read the old owners.
    WriteBothReadOld,
    /// Write both, read the new owners.
    WriteBothReadNew,
    /// The new owners alone: the change is finished.
    New,
}

impl Phase {
    /// The phase's number on the wire.
    #[must_use]
    pub fn number(self) -> u32 {
        match self {
            Self::Old => 0,
            Self::WriteBothReadOld => 1,
            Self::WriteBothReadNew => 2,
            Self::New => 3,
        }
    }

    /// The phase with this number.
    #[must_use]
    pub fn from_number(number: u32) -> Option<Self> {
        [Self::Old, Self::WriteBothReadOld, Self::WriteBothReadNew, Self::New]
            .into_iter()
            .find(|p| p.number() == number)
    }
}

/// Members by their indices: the owners of one vnode.
pub type Owners = SmallVec<[u16; 5]>;

/// One member of the ring.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// Its name.
    pub node_id: NodeId,
    /// No incarnation below this generation belongs to the cluster.
    pub generation_floor: u64,
    /// Unique among members.
    pub writer_id: WriterId,
    /// The failure domain it stands in.
    pub zone: String,
    /// Relative share of the data; 100 is the default.
    pub capacity: u32,
    /// Where peers reach it (`host:port`) unless gossip says otherwise; may be empty.
    pub peer_address: String,
    /// What it held up to `generation_floor` counts no longer, and nobody is of that generation itself: others go on without
    /// it until it has begun anew.
    pub left_behind: bool,
}

/// The preference list of every vnode, as indices into the record's members.
#[derive(Clone, PartialEq, Eq)]
pub struct OwnerTable {
    replicas: usize,
    owners: Vec<u16>,
}

/// The parts do not make a ring record.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidRecord {
    /// The number of vnodes is not a power of two between 1 and [`MAX_VNODES`].
    #[error("{0} vnodes: a power of two up to {MAX_VNODES} is required")]
    Vnodes(u32),
    /// The number of owners per vnode is out of range.
    #[error("{0} replicas: 1 to {MAX_REPLICAS} are allowed")]
    Replicas(usize),
    /// The table's length is not vnodes times replicas.
    #[error("owner table of {0} places does not have one row per vnode")]
    TableLength(usize),
    /// A row names a member twice or one that does not exist.
    #[error("vnode {0} does not have distinct existing owners")]
    Row(u16),
    /// No member, too many, or a name, writer id or capacity that is not allowed.
    #[error("invalid members: {0}")]
    Members(&'static str),
    /// Epochs begin at 1 and clusters have an id.
    #[error("record without {0}")]
    Missing(&'static str),
    /// The settings of keys that begin alike break a rule.
    #[error(transparent)]
    Namespaces(#[from] InvalidNamespace),
    /// The phase number is unknown.
    #[error("unknown phase {0}")]
    Phase(u32),
    /// Owners change in a phase in which they cannot, since an epoch that is still to come, or the number of vnodes does.
    #[error("invalid handover: {0}")]
    Handover(&'static str),
}

/// Vnodes on their way from some owners to others.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Handover {
    /// The epoch in which it began: it tells one change from another.
    pub began: u64,
    /// The owners that writes must reach as well: the new ones while the old are read, then the old.
    pub table: OwnerTable,
}

impl OwnerTable {
    /// A table from its rows laid end to end, `replicas` places each.
    ///
    /// # Errors
    /// When a bound is exceeded or a row names a member twice. That members exist is checked by [`RingRecord::new`].
    pub fn new(replicas: usize, owners: Vec<u16>) -> Result<Self, InvalidRecord> {
        if !(1..=MAX_REPLICAS).contains(&replicas) {
            return Err(InvalidRecord::Replicas(replicas));
        }
        if !owners.len().is_multiple_of(replicas) {
            return Err(InvalidRecord::TableLength(owners.len()));
        }
        let vnodes = owners.len() / replicas;
        if !vnodes.is_power_of_two() || vnodes > MAX_VNODES as usize {
            return Err(InvalidRecord::Vnodes(u32::try_from(vnodes).unwrap_or(u32::MAX)));
        }
        for (vnode, row) in owners.chunks_exact(replicas).enumerate() {
            if row.iter().enumerate().any(|(i, owner)| row[..i].contains(owner)) {
                return Err(InvalidRecord::Row(vnode as u16));
            }
        }
        Ok(Self { replicas, owners })
    }

    /// How many vnodes there are.
    #[must_use]
    pub fn vnodes(&self) -> u16 {
        (self.owners.len() / self.replicas) as u16
    }

    /// Owners per vnode.
    #[must_use]
    pub fn replicas(&self) -> usize {
        self.replicas
    }

    /// The preference list of `vnode`.
    ///
    /// # Panics
    /// When the vnode is not in the table.
    #[must_use]
    pub fn row(&self, vnode: Vnode) -> &[u16] {
        let start = usize::from(vnode.0) * self.replicas;
        &self.owners[start..start + self.replicas]
    }

    /// All rows in vnode order.
    pub fn rows(&self) -> impl ExactSizeIterator<Item = &[u16]> {
        self.owners.chunks_exact(self.replicas)
    }

    /// All rows laid end to end.
    #[must_use]
    pub fn places(&self) -> &[u16] {
        &self.owners
    }
}

impl std::fmt::Debug for OwnerTable {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "OwnerTable({} vnodes x {})", self.vnodes(), self.replicas)
    }
}

/// The agreed record: who the members are and who owns what, numbered by epoch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RingRecord {
    cluster_id: u64,
    epoch: u64,
    phase: Phase,
    members: Vec<Member>,
    table: OwnerTable,
    handover: Option<Handover>,
    settings: Settings,
}

impl RingRecord {
    /// A record from its parts.
    ///
    /// # Errors
    /// When a rule of the record is broken; the error names it.
    pub fn new(
        cluster_id: u64,
        epoch: u64,
        phase: Phase,
        members: Vec<Member>,
        table: OwnerTable,
        settings: Settings,
    ) -> Result<Self, InvalidRecord> {
        if cluster_id == 0 {
            return Err(InvalidRecord::Missing("a cluster id"));
        }
        if epoch == 0 {
            return Err(InvalidRecord::Missing("an epoch"));
        }
        if members.is_empty() || members.len() > MAX_MEMBERS {
            return Err(InvalidRecord::Members("there must be 1 to 1024"));
        }
        let names: BTreeSet<_> = members.iter().map(|m| &m.node_id).collect();
        let writers: BTreeSet<_> = members.iter().map(|m| m.writer_id).collect();
        if names.len() != members.len() || writers.len() != members.len() {
            return Err(InvalidRecord::Members("node ids and writer ids must be unique"));
        }
        if members.iter().any(|m| m.writer_id.is_client() || m.capacity == 0) {
            return Err(InvalidRecord::Members("writer ids must be members' and capacities positive"));
        }
        check_rows(&table, &members)?;
        Ok(Self { cluster_id, epoch, phase, members, table, handover: None, settings })
    }

    /// The same record, with vnodes on their way.
    ///
    /// # Errors
    /// When nothing can be in its phase, when it began after this epoch, and when the tables do not go together.
    pub fn with_handover(self, handover: Handover) -> Result<Self, InvalidRecord> {
        if !matches!(self.phase, Phase::WriteBothReadOld | Phase::WriteBothReadNew) {
            return Err(InvalidRecord::Handover("owners change in phases 1 and 2 only"));
        }
        if handover.began == 0 || handover.began > self.epoch {
            return Err(InvalidRecord::Handover("it began in another epoch than those so far"));
        }
        if handover.table.vnodes() != self.table.vnodes() {
            return Err(InvalidRecord::Handover("the number of vnodes never changes"));
        }
        check_rows(&handover.table, &self.members)?;
        Ok(Self { handover: Some(handover), ..self })
    }

    /// The record of the next epoch that differs from this one in its settings alone: vnodes that are on their way stay so.
    #[must_use]
    pub fn with_settings(&self, settings: Settings) -> Self {
        Self { epoch: self.epoch + 1, settings, ..self.clone() }
    }

    /// The record of the next epoch by which what `member` holds counts no longer: see [`Member::left_behind`]. `generation`
    /// is the last that it was known to be.
    #[must_use]
    pub fn leaving_behind(&self, member: u16, generation: u64) -> Self {
        let mut members = self.members.clone();
        if let Some(member) = members.get_mut(usize::from(member)) {
            member.generation_floor = generation.saturating_add(1);
            member.left_behind = true;
        }
        Self { epoch: self.epoch + 1, members, ..self.clone() }
    }

    /// The cluster's random identity.
    #[must_use]
    pub fn cluster_id(&self) -> u64 {
        self.cluster_id
    }

    /// The record's number.
    #[must_use]
    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    /// How far the change to this epoch has come.
    #[must_use]
    pub fn phase(&self) -> Phase {
        self.phase
    }

    /// Members, in the order the table counts them.
    #[must_use]
    pub fn members(&self) -> &[Member] {
        &self.members
    }

    /// The owner table: whose answers to reads count.
    #[must_use]
    pub fn table(&self) -> &OwnerTable {
        &self.table
    }

    /// The vnodes that are on their way; `None` unless owners change.
    #[must_use]
    pub fn handover(&self) -> Option<&Handover> {
        self.handover.as_ref()
    }

    /// The sets of owners in each of which a write to `vnode` needs its quorum. Reads ask the first. A vnode has a second set
    /// while its owners change.
    ///
    /// # Panics
    /// When the vnode is not in the table.
    #[inline]
    pub fn owner_sets(&self, vnode: Vnode) -> impl Iterator<Item = &[u16]> {
        let read = self.table.row(vnode);
        let differs = |set: &&[u16]| set.len() != read.len() || read.iter().any(|owner| !set.contains(owner));
        let other = self.handover.as_ref().map(|handover| handover.table.row(vnode));
        std::iter::once(read).chain(other.filter(differs))
    }

    /// The second of the [owner sets](Self::owner_sets).
    #[must_use]
    #[deprecated(note = "use `owner_sets`")]
    pub fn counterparts(&self, vnode: Vnode) -> Option<&[u16]> {
        self.owner_sets(vnode).nth(1)
    }

    /// All who hold `vnode`: its owners, and after them those that are owners only before or after the change.
    ///
    /// # Panics
    /// When the vnode is not in the table.
    #[must_use]
    pub fn holders(&self, vnode: Vnode) -> Owners {
        let mut holders = Owners::from_slice(self.table.row(vnode));
        for owner in self.owner_sets(vnode).nth(1).unwrap_or_default() {
            if !holders.contains(owner) {
                holders.push(*owner);
            }
        }
        holders
    }

    /// The cluster's settings.
    #[must_use]
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// What orders records: the higher one is the newer truth.
    #[must_use]
    pub fn number(&self) -> (u64, Phase) {
        (self.epoch, self.phase)
    }

    /// The index of a member in the table.
    #[must_use]
    pub fn index_of(&self, node: &NodeId) -> Option<u16> {
        self.members.iter().position(|m| m.node_id == *node).map(|i| i as u16)
    }

    /// How many owners make a quorum.
    #[must_use]
    pub fn quorum(&self) -> usize {
        Consistency::Quorum.required(self.table.replicas())
    }
}

fn check_rows(table: &OwnerTable, members: &[Member]) -> Result<(), InvalidRecord> {
    let stranger = |row: &[u16]| row.iter().any(|owner| usize::from(*owner) >= members.len());
    match table.rows().position(stranger) {
        Some(vnode) => Err(InvalidRecord::Row(vnode as u16)),
        None => Ok(()),
    }
}

/// A Paxos ballot for the record of one epoch: larger ballots win, proposers break ties.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ballot {
    /// Counted up by every attempt.
    pub round: u64,
    /// Who made it.
    pub proposer: NodeId,
}

/// What a node must not forget across restarts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeState {
    /// The node this state belongs to.
    pub node_id: NodeId,
    /// Tells the lives of the node's memory apart: every start with an empty one has a larger number.
    pub generation: u64,
    /// Tells the node's starts apart.
    pub incarnation: u64,
    /// The checksum of the snapshot that the next start may take its memory from. Good for one start.
    pub snapshot: Option<u64>,
    /// The last record the node adopted.
    pub record: Option<RingRecord>,
    /// The highest ballot promised for the epoch after `record`.
    pub promised: Option<Ballot>,
    /// The ballot and record accepted for the epoch after `record`.
    pub accepted: Option<(Ballot, RingRecord)>,
}

impl NodeState {
    /// Low bits of a generation, which tell starts with the same count apart; the bits above count.
    pub const SALT_BITS: u32 = 20;

    /// The state of a node that has never started.
    #[must_use]
    pub fn new(node_id: NodeId, salt: u64) -> Self {
        let generation = salt % (1 << Self::SALT_BITS);
        Self {
            node_id,
            generation,
            incarnation: generation,
            snapshot: None,
            record: None,
            promised: None,
            accepted: None,
        }
    }

    /// What a start, or a memory that is begun anew, is numbered with.
    #[must_use]
    pub fn next_generation(&self) -> u64 {
        self.incarnation.max(self.generation) + (1 << Self::SALT_BITS)
    }
}
