//! Pure: the words every crate uses.

mod cluster_config;
mod collection;
mod consensus;
mod consistency;
mod database;
mod edit_levels;
mod event;
mod key;
mod key_digests;
mod last_write_wins;
mod lease;
mod levels;
mod message;
mod node_id;
mod paged;
mod plain_writes;
mod program;
mod region;
mod replica_op;
mod report;
mod ring;
mod session;
mod settings;
mod single_slot;
mod snapshot;
mod stamp;
mod tiers;
mod time;
mod value;

pub use cluster_config::{ClusterConfig, Quota};
pub use collection::{Collection, Element, Gap, MAX_ELEMENTS, Sequence, Splice};
pub use consensus::{Accept, EditBallot, KeyCopy, Patch, Prepare, Promise, Receipt};
pub use consistency::{Consistency, UnknownConsistency};
pub use database::{DATABASES, Database, Databases, Keyspace, KeyspaceSize};
#[doc(hidden)]
pub use edit_levels::{EditLevels, EditLevelsOf};
pub use event::{EventClasses, KeyEvent, UnknownEventClass};
pub use key::{Key, KeyTooLong, MAX_KEY_BYTES};
pub use key_digests::{InvalidKeyDigests, KeyDigests};
pub use last_write_wins::{CopyState, Entry, InvalidEntry, Tag, Version, WriterId};
pub use lease::{LeaseAnswer, LeaseOp, LeaseToken};
#[doc(hidden)]
pub use levels::LevelsOf;
pub use message::{Message, MessageBatch, MessageKind};
pub use node_id::{InvalidNodeId, MAX_NODE_ID_BYTES, NodeId};
#[doc(hidden)]
pub use paged::{PAGE_BYTES, Pages};
pub use plain_writes::{InvalidPlainWrites, PlainWrite, PlainWrites, PlainWritesMut};
pub use program::{Decision, NamedKey, OperationNumber, Output, Program, Setback};
pub use region::{
    Arrival, Change, RegionId, RegionMarks, RegionProgress, RegionStatus, Summarize, VnodeSummary,
};
pub use replica_op::{
    Cause, ClockReading, Inspection, KeyListing, KeysPage, Listed, Listing, PullCursor, ReadAnswer,
    RebuildPage, RebuildState, RebuildStates, Refusal, ReplicaAnswer, ReplicaOp, RingVote, Round,
    RoundAction, RoundState, Trust, WriteAnswer,
};
pub use report::{HotKey, HotSpot, NodeReport, NodeStats, PeerLink, WorkerStatus};
pub use ring::{
    Ballot, Handover, InvalidRecord, MAX_MEMBERS, MAX_REPLICAS, MAX_VNODES, Member, NodeState, OwnerTable,
    Owners, Phase, RingRecord, Vnode,
};
pub use session::{InvalidSession, Seen, Session};
pub use settings::{
    InvalidNamespace, MAX_NAMESPACES, MAX_PREFIX_BYTES, Namespace, NamespaceLevels, Settings,
};
#[doc(hidden)]
pub use single_slot::SingleSlots;
pub use snapshot::{SnapshotHead, SnapshotPage};
pub use stamp::{Fence, Generations};
pub use tiers::{COMPRESSION_OF_NAMESPACE, TierStats};
pub use time::{UnixMicros, UnixMillis};
pub use value::{
    CollectionTooLarge, MAX_COLLECTION_BYTES, MAX_VALUE_BYTES, SHORT_COLLECTION_BYTES, Value, ValueTooLong,
    ValueType,
};

/// The first name of [`Fence`].
#[deprecated(note = "it is called `Fence`")]
pub type Stamp = Fence;

/// The first name of [`Entry`].
#[deprecated(note = "it is called `Entry`")]
pub type Stamped = Entry;
