use super::region::{Arrival, Change, RegionMarks, Summarize, VnodeSummary};
use super::{
    Accept, Ballot, Decision, EditBallot, Entry, Generations, Key, KeyDigests, Keyspace, LeaseAnswer,
    LeaseOp, MessageBatch, NodeId, NodeReport, OperationNumber, Phase, PlainWrites, Prepare, Program,
    Promise, RingRecord, Tag, Value, ValueType, Version, Vnode,
};
use bytes::Bytes;
use std::sync::Arc;

/// Why an entry is written: only users' writes count as use of the key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// A client's request.
    User,
    /// Read repair.
    Repair,
    /// A hint that is replayed.
    Hint,
    /// Anti-entropy pulls it from another owner.
    Round,
    /// A rebuild pulls it from another owner.
    Rebuild,
}

/// Where the next page of a pull begins: after this hash within this vnode.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PullCursor {
    /// The vnode last sent from.
    pub vnode: Vnode,
    /// The last hash sent from it.
    pub hash: u64,
}

/// Which keys a listing asks for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyListing {
    /// Of which vnodes, ascending.
    pub vnodes: Vec<Vnode>,
    /// Of this hash slot alone.
    pub slot: Option<u16>,
    /// Of this keyspace alone. The keys keep its prefix.
    pub keyspace: Keyspace,
    /// With values of this type alone.
    pub value_type: Option<ValueType>,
    /// Where the last page ended. Of a hash only the upper [`KeyListing::POSITION_BITS`] count: pages end between two
    /// of these, so that a position fits a cursor of a client.
    pub after: Option<PullCursor>,
    /// About how many keys a page may have.
    pub limit: u32,
    /// The incarnation that is asked: another one keeps its keys in another order, and refuses.
    pub source_generation: u64,
}

impl KeyListing {
    /// How much of a hash tells where a page ended.
    pub const POSITION_BITS: u32 = 32;
}

/// What the owners of some vnodes are asked to do in a pass of anti-entropy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RoundAction {
    /// Refuse older writes from now on, and say what there is.
    Seal,
    /// Everything that any owner said it has has been sent to you: let nothing more be installed.
    Confirm,
    /// All owners have confirmed.
    Settle,
    /// Answer as to a seal, but raise no watermark.
    Compare,
}

/// A step of a pass of anti-entropy about some vnodes that have the same owners.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Round {
    /// The step.
    pub action: RoundAction,
    /// The pass is about everything with a stamp up to here.
    pub through: Tag,
    /// Of which vnodes.
    pub vnodes: Vec<Vnode>,
}

/// How an owner stands with one vnode in a pass of anti-entropy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct RoundState {
    /// It did what it was asked. If not, it knows of other generations of the owners, or is not rebuilt.
    pub took_part: bool,
    /// Up to where it knows that all owners have confirmed.
    pub settled: Option<Tag>,
    /// The sum over everything beyond that and up to the bound: equal on owners that hold the same.
    pub sum: u64,
    /// How much that is.
    pub count: u64,
}

/// What is held under a key, by the hash of the key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Listed {
    /// The hash, the same on all nodes of the cluster.
    pub hash: u64,
    /// The version. That of an eviction record has no hash of the value.
    pub version: Version,
    /// The value was given up; its owner counts as holding it all the same.
    pub ghost: bool,
}

/// What is asked of the list of what an owner holds of a vnode.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Listing {
    /// Of which vnode.
    pub vnode: Vnode,
    /// With a stamp above this one.
    pub above: Option<Tag>,
    /// And at or under this one.
    pub through: Tag,
    /// The last hash of the page before.
    pub after: Option<u64>,
    /// How much one page may have.
    pub limit: u32,
}

/// What one node may ask of another.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReplicaOp {
    /// What do you hold under `key`? The value is sent only if it is newer than `known`.
    Read {
        /// The key.
        key: Key,
        /// What the coordinator has already.
        known: Option<Version>,
    },
    /// [`Self::Read`] for a backup. Counts as no use of the key.
    #[doc(hidden)]
    Peek { key: Key, known: Option<Version> },
    /// Which version do you hold under `key`? Counts as no use of it.
    ReadVersion {
        /// The key.
        key: Key,
    },
    /// Keep `entry` under `key` unless a larger version stands there.
    Write {
        /// The key.
        key: Key,
        /// The new state.
        entry: Entry,
        /// Why it is written.
        cause: Cause,
    },
    /// "I restarted with empty memory as this generation": adopt it, then say what you hold.
    RebuildBegin {
        /// Who rebuilds.
        node: NodeId,
        /// Its new generation.
        generation: u64,
        /// Of which vnodes.
        vnodes: Vec<Vnode>,
    },
    /// Send the entries of these vnodes, page by page.
    RebuildPull {
        /// Who rebuilds.
        node: NodeId,
        /// Its generation.
        generation: u64,
        /// Of which vnodes, ascending.
        vnodes: Vec<Vnode>,
        /// Where the last page ended.
        after: Option<PullCursor>,
        /// About how large a page may be.
        max_bytes: u32,
        /// The incarnation that is asked: another one has other memory, and refuses.
        source_generation: u64,
        /// Only the most used entries of each page.
        popular: bool,
    },
    /// Paxos, first phase.
    RingPrepare {
        /// For the record of this epoch.
        epoch: u64,
        /// The proposer's ballot.
        ballot: Ballot,
        /// Who votes, sorted.
        voters: Vec<String>,
    },
    /// Paxos, second phase.
    RingAccept {
        /// The proposer's ballot.
        ballot: Ballot,
        /// The proposed record.
        record: Box<RingRecord>,
        /// Who votes, sorted.
        voters: Vec<String>,
    },
    /// This record was chosen: adopt it.
    RingLearn(Box<RingRecord>),
    /// Which record do you have?
    RingFetch,
    /// How are you?
    Report,
    /// What do you know of `key`? Changes nothing and counts as no use of it.
    Inspect {
        /// The key.
        key: Key,
    },
    /// What do your clocks read?
    ReadClock,
    /// Which keys with values do you hold? Changes nothing and counts as no use of them.
    ListKeys(KeyListing),
    /// Take a step of a pass of anti-entropy.
    Round(Round),
    /// What do you hold that is not settled?
    List(Listing),
    /// The same for eviction records alone.
    ListEvictionRecords(Listing),
    /// Send what you hold under these hashes.
    Fetch {
        /// Of which vnode.
        vnode: Vnode,
        /// The hashes.
        hashes: Vec<u64>,
        /// About how many bytes the answer may have.
        max_bytes: u32,
    },
    /// Take over what another owner has evicted: older values of these keys go.
    Ghosts {
        /// Of which vnode.
        vnode: Vnode,
        /// Hashes of keys, and what was evicted under them.
        ghosts: Vec<(u64, Version)>,
    },
    /// Take these changes from another region. Their vnodes have the same owners.
    Import(Arc<[Change]>, Arrival),
    /// How does a vnode stand towards other regions?
    Summarize(Box<Summarize>),
    /// Keep a hint that the asking node, which stops, has kept until now.
    KeepHint {
        /// For whom.
        node: NodeId,
        /// The key.
        key: Key,
        /// What was written.
        entry: Entry,
    },
    /// Do you hold the same under these keys as I do? Where you do, it counts as a read, under the
    /// [stamp](super::Fence::digest) that is part of the digest.
    CompareDigests(KeyDigests),
    /// Take these, as far as there is nothing else to say of them.
    WriteEach(Arc<PlainWrites>),
    /// Grant, extend or redeem the lease of this key.
    Lease(Key, LeaseOp),
    /// Lead this atomic operation.
    Perform(Arc<Program>, OperationNumber),
    /// Run this program, which only reads, on your own copy of its key. The number seeds what it draws by chance.
    Query(Arc<Program>, u64),
    /// A round of edits, first phase.
    Prepare(Arc<Prepare>),
    /// A round of edits, second phase.
    Accept(Arc<Accept>),
    /// Give these messages to your clients.
    Publish(MessageBatch),
    /// A packed call, which only the crate `shoal-peer` reads.
    #[doc(hidden)]
    Call(Bytes),
}

impl ReplicaOp {
    /// The keys of a request of a client. Those of rounds and background work do not count.
    #[doc(hidden)]
    pub fn keys(&self) -> impl Iterator<Item = &Key> {
        let (one, several) = match self {
            Self::Read { key, .. }
            | Self::Peek { key, .. }
            | Self::ReadVersion { key }
            | Self::Inspect { key }
            | Self::Lease(key, _)
            | Self::Write { key, .. } => (Some(key), &[][..]),
            Self::Perform(program, _) | Self::Query(program, _) => (None, &program.keys[..]),
            _ => (None, &[][..]),
        };
        one.into_iter().chain(several.iter().map(|named| &named.key))
    }
}

/// What a replica holds under a key.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReadAnswer {
    /// False while the replica rebuilds: its silence proves nothing.
    pub votes: bool,
    /// What it holds; `None` when it never saw the key or forgot it.
    pub version: Option<Version>,
    /// The value, when live and newer than what the coordinator had.
    pub value: Option<Value>,
    /// The tag of what it evicted under the key before all owners had confirmed it. Only where it holds nothing.
    pub ghost: Option<Tag>,
    /// Up to where it has confirmed what there is of the vnode.
    pub confirmed: Option<Tag>,
    /// Up to where it knows that all owners have.
    pub settled: Option<Tag>,
    /// The version is an edit that came in an [`Accept`]. Without a version: the replica holds all values that have reached it.
    pub accepted: bool,
}

/// What became of a write on one replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct WriteAnswer {
    /// The larger version that stood there already, if one did.
    pub superseded_by: Option<Version>,
    /// A live value stood there before.
    pub was_live: bool,
}

/// How a co-owner stands with one vnode.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RebuildState {
    /// It holds what it must: its reads and pulls count.
    pub ready: bool,
    /// The generations under which all owners were empty at once, if that is how it became ready.
    pub founding: Option<Generations>,
    /// Up to where it refuses writes.
    pub sealed: Option<Tag>,
    /// Up to where it has all there is.
    pub confirmed: Option<Tag>,
    /// Up to where it knows that all owners have confirmed.
    pub settled: Option<Tag>,
    /// The largest ballot of edits that it has promised.
    pub promised: Option<EditBallot>,
    /// Its watermarks towards other regions, if it knows any.
    pub regions: Option<RegionMarks>,
}

/// A co-owner's answer to the start of a rebuild.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RebuildStates {
    /// The answering node's generation.
    pub generation: u64,
    /// Its record's number.
    pub number: (u64, Phase),
    /// Parallel to the vnodes asked for.
    pub states: Vec<RebuildState>,
}

/// Some entries of the vnodes that are pulled.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RebuildPage {
    /// Keys and what stands under them.
    pub entries: Vec<(Key, Entry)>,
    /// How often each was used lately; empty if the owner does not count.
    pub uses: Vec<u8>,
    /// Where to go on; `None` at the end.
    pub next: Option<PullCursor>,
}

/// Some keys of the vnodes that are listed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct KeysPage {
    /// Keys that had values.
    pub keys: Vec<Key>,
    /// Where to go on; `None` at the end. A page can be empty and yet not the last.
    pub next: Option<PullCursor>,
}

/// What a node's clocks read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClockReading {
    /// The largest tick it has made or seen ([`Tag::ticks`](super::Tag::ticks)).
    pub ticks: u64,
    /// All vnodes of the node are rebuilt: it has seen the tag of everything it must hold.
    pub ready: bool,
    /// The cluster's time in Unix microseconds, or the node's wall clock as long as it does not know the cluster's time.
    pub unix_us: u64,
    /// It knows the cluster's time.
    pub trusted: bool,
}

/// An acceptor's answer to a prepare or an accept.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RingVote {
    /// Promised or accepted; what had been accepted before.
    Granted {
        /// The highest ballot accepted so far and its record.
        accepted: Option<(Ballot, Box<RingRecord>)>,
    },
    /// A larger ballot was promised.
    Outbid {
        /// That ballot.
        promised: Ballot,
    },
    /// A record of that epoch or a later one is already chosen.
    Chosen(Box<RingRecord>),
    /// The node will not vote in this election at all.
    Refused(String),
}

/// How far a node's memory of a vnode can be trusted since it started empty. Only ever grows while the node runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Trust {
    /// Just started: not even write acknowledgements count.
    Starting,
    /// Enough co-owners know of this incarnation: write acknowledgements count, reads do not.
    Rebuilding,
    /// It holds what it must.
    Ready,
}

/// What one node knows of a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Inspection {
    /// The answering start of the node.
    pub generation: u64,
    /// It owns the key's vnode by its own record.
    pub owner: bool,
    /// How far its memory of the vnode can be trusted.
    pub trust: Trust,
    /// What it holds; `None` when it never saw the key or forgot it.
    pub version: Option<Version>,
    /// The value's length, 0 without one.
    pub value_bytes: u64,
    /// The value's type, the default without one.
    pub value_type: ValueType,
    /// The tag of what it evicted under the key before all owners had confirmed it. Only where it holds nothing.
    pub ghost: Option<Tag>,
    /// Nodes it keeps a hint of the key for.
    pub hinted: Vec<NodeId>,
    /// How often the key was used lately, up to a small number; `None` where that is not counted.
    pub uses: Option<u32>,
    /// Up to where it knows that all owners of the vnode agree.
    pub settled: Option<Tag>,
}

/// Why a replica did not do what it was asked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Refusal {
    /// The coordinator is behind.
    StaleStamp {
        /// The newer record, if that is what it lacks.
        record: Option<Box<RingRecord>>,
        /// The generations the replica knows of the vnode's owners.
        generations: Generations,
    },
    /// The replica is behind: send it the record first.
    Behind {
        /// Its epoch, 0 without a record.
        epoch: u64,
        /// Its phase.
        phase: u32,
    },
    /// It does not own the vnode.
    NotOwner,
    /// The deadline had passed before the work began.
    Late,
    /// A bound was hit.
    Overloaded,
    /// It has just restarted and not yet heard from enough co-owners: nothing it does counts.
    Starting,
    /// The owners compare what they have of the vnode up to here, and nothing older is taken any more.
    Sealed {
        /// The largest stamp that is refused.
        through: Tag,
    },
    /// Its memory is full and it gives nothing up: nothing was stored.
    Full,
    /// The request can never succeed as it is.
    Invalid(String),
    /// It has promised this ballot, and takes no part in a round under it.
    Outbid(EditBallot),
    /// It does not hold the version that a patch builds on, or a value to run a query on. Nothing was stored.
    LacksBase,
}

/// What one node answers another.
#[derive(Debug, Clone, PartialEq)]
pub enum ReplicaAnswer {
    /// To [`ReplicaOp::Read`] and, never with a value, to [`ReplicaOp::ReadVersion`].
    Read(ReadAnswer),
    /// To [`ReplicaOp::Write`].
    Write(WriteAnswer),
    /// To [`ReplicaOp::RebuildBegin`].
    RebuildStates(RebuildStates),
    /// To [`ReplicaOp::RebuildPull`].
    RebuildPage(RebuildPage),
    /// To [`ReplicaOp::RingPrepare`] and [`ReplicaOp::RingAccept`].
    RingVote(RingVote),
    /// To [`ReplicaOp::RingFetch`] and [`ReplicaOp::RingLearn`].
    RingState(Option<Box<RingRecord>>),
    /// To [`ReplicaOp::Report`].
    Report(Box<NodeReport>),
    /// To [`ReplicaOp::Inspect`].
    Inspection(Inspection),
    /// To [`ReplicaOp::ReadClock`].
    Clock(ClockReading),
    /// To [`ReplicaOp::ListKeys`].
    Keys(KeysPage),
    /// To [`ReplicaOp::Round`], parallel to its vnodes.
    Round(Vec<RoundState>),
    /// To [`ReplicaOp::List`].
    Listed {
        /// In ascending order of hash.
        page: Vec<Listed>,
        /// Whether there is more beyond the last of them.
        more: bool,
    },
    /// To [`ReplicaOp::Fetch`].
    Fetched {
        /// What is held under them.
        entries: Vec<(Key, Entry)>,
        /// How many of the hashes, from the first on, that answers.
        answered: u32,
    },
    /// To [`ReplicaOp::Ghosts`].
    GhostsTaken,
    /// To [`ReplicaOp::Summarize`].
    Summary(Box<VnodeSummary>),
    /// To [`ReplicaOp::KeepHint`].
    HintKept,
    /// To [`ReplicaOp::CompareDigests`], parallel to its keys: whether the replica votes and holds the same.
    DigestsCompared(Vec<bool>),
    /// To [`ReplicaOp::WriteEach`], parallel to its writes: whether it was taken. What was not is to be sent by itself.
    WrittenEach(Vec<bool>),
    /// To [`ReplicaOp::Lease`].
    Lease(LeaseAnswer),
    /// To [`ReplicaOp::Perform`] and [`ReplicaOp::Query`].
    Decision(Decision),
    /// To [`ReplicaOp::Prepare`].
    Promise(Promise),
    /// To [`ReplicaOp::Accept`], [`ReplicaOp::Import`] and [`ReplicaOp::Publish`].
    Accepted,
    /// To anything.
    Refused(Refusal),
    /// The packed reply to a call.
    #[doc(hidden)]
    Called(Bytes),
}
