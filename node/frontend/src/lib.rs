//! The frontends. Each translates its protocol to a [`Command`] and a [`Reply`] to its protocol; nothing else reaches the
//! coordinator.
//!
//! [`resp`], `memcached`, `http` and [`grpc`] are the protocols. All run their requests through a [`Dispatcher`], after an
//! [`Authorizer`] has checked the client. [`error_map`] words the errors for each.
//!
//! This crate is a part of `shoal-node`. Only the items that `shoal-node` re-exports are a stable API.

mod admission;
mod authorizer;
mod backend;
mod batch;
mod dispatcher;
pub mod error_map;
#[cfg(any(test, fuzzing))]
pub mod fuzzing;
pub mod grpc;
// The router stands on the real network stack.
#[cfg(not(madsim))]
pub mod http;
#[cfg(not(madsim))]
pub mod memcached;
// The simulator knows no connections.
mod earlier_writes;
#[cfg(not(madsim))]
pub mod places;
mod receive;
pub mod resp;
mod revocation;
#[cfg(not(madsim))]
pub mod standard;
mod tracking;

use admission::Denial;
pub use authorizer::{Authorizer, Refusal};
pub use backend::Backend;
pub(crate) use batch::execute_all;
pub use dispatcher::{Answered, Dispatcher, Waiting};
use shoal_commands::program;
pub use tracking::changes::report_changes;

/// The first name of [`Authorizer`].
#[deprecated(note = "it is called `Authorizer`")]
pub type Gate = Authorizer;

use bytes::Bytes;
use shoal_node_base::{auth::Scope, metrics::Operation};
use shoal_node_coordinator::{
    CoordinatorError, ExistedReply, Expiry, ExpiryCondition, GetReply, LeaseCommand, LeaseReply, Outcome,
    QueryReply, RequestOptions, SetReply,
    operations::{
        Explanation, FlushReply, KeyFilter, MembersReply, NamespaceReply, ScanReply, ScanRequest, SlotReply,
        Slots,
    },
};
use shoal_proto::types::{
    Database, Key, Keyspace, NamespaceLevels, NodeId, OperationNumber, Output, Program, Value,
};
use std::sync::Arc;

/// A request in no particular protocol.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Command {
    /// Read a key.
    Get(Key),
    /// Store a value.
    Set(Key, Value, Expiry),
    /// Delete a key.
    Delete(Key),
    /// Change when a key expires.
    Expire(Key, Expiry),
    /// Change it if this holds of when it would have.
    ExpireIf(Key, Expiry, ExpiryCondition),
    /// Read a key, and change when it expires.
    GetAndExpire(Key, Expiry),
    /// Acquire, fill, extend or release the lease of a key.
    Lease(Key, Box<LeaseCommand>),
    /// Read and change keys in one step; under this number, if the client repeats operations.
    Perform(Arc<Program>, Option<OperationNumber>),
    /// Run a program that only reads, at the level of a read.
    Query(Arc<Program>),
    /// Tell what every owner holds under a key.
    Explain(Key),
    /// Tell what a key and its value are charged.
    Usage(Key),
    /// Drop all keys that begin alike.
    Flush {
        /// How; no bytes at all mean every key.
        prefix: Bytes,
        /// Wait until this node has dropped it from memory, too.
        swept: bool,
    },
    /// Drop all keys of one keyspace.
    FlushKeyspace {
        /// Which.
        keyspace: Keyspace,
        /// Wait until this node has dropped them from memory, too.
        swept: bool,
    },
    /// Give two databases each other's keys.
    SwapDatabases(Database, Database),
    /// Change the levels of requests that name none, on keys that begin so.
    SetNamespace(Bytes, NamespaceLevels),
    /// Have a node become a member.
    AddMember {
        /// Which.
        node: NodeId,
        /// The member whose place it takes, if it does not come in addition.
        replaces: Option<NodeId>,
    },
    /// Have a member leave.
    RemoveMember {
        /// Which.
        node: NodeId,
        /// Whatever that loses.
        accept_loss: bool,
    },
    /// Have keys have so many owners.
    SetReplicas(u32),
    /// Take a step of a walk over all keys.
    Scan(ScanRequest),
    /// The same over the keys of some hash slots, at the level of the request.
    ScanSlots(ScanRequest, Slots),
    /// Count the keys of each of these hash slots.
    CountSlots(Slots),
    /// Tell all keys at once, if they are not too many.
    Keys(KeyFilter),
    /// Tell a key of chance.
    RandomKey,
    /// Tell the keys of a hash slot.
    Slot {
        /// Which.
        slot: u16,
        /// How many at most; all are counted.
        limit: u32,
    },
    /// Run one of the listings above, or a program without keys, in this keyspace instead of the first.
    ListIn(Keyspace, Box<Command>),
    /// Take a step of a walk over all keys at the level of the request, and tell whether it may lack some.
    Survey(ScanRequest),
}

/// A request that a frontend has translated, or why it could not be.
pub(crate) type Translated = Result<(Command, RequestOptions), CoordinatorError>;

/// An answer in no particular protocol.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    /// To [`Command::Get`] and [`Command::GetAndExpire`].
    Value(GetReply),
    /// To [`Command::Set`].
    Stored(SetReply),
    /// To [`Command::Delete`].
    Deleted(ExistedReply),
    /// To [`Command::Expire`] and [`Command::ExpireIf`].
    Touched(ExistedReply),
    /// To [`Command::Lease`].
    Leased(Box<LeaseReply>),
    /// To [`Command::Perform`].
    Performed(Output),
    /// To [`Command::Query`].
    Queried(QueryReply),
    /// To [`Command::Explain`].
    Explained(Box<Explanation>),
    /// To [`Command::Usage`]; `None` of a key without a value.
    Usage(Option<u64>),
    /// To [`Command::Flush`] and [`Command::FlushKeyspace`].
    Flushed(FlushReply),
    /// To [`Command::SwapDatabases`].
    Swapped,
    /// To [`Command::SetNamespace`].
    Namespace(NamespaceReply),
    /// To [`Command::AddMember`], [`Command::RemoveMember`] and [`Command::SetReplicas`].
    Members(MembersReply),
    /// To [`Command::Scan`], [`Command::Keys`] and [`Command::RandomKey`].
    Scanned(ScanReply),
    /// To [`Command::Slot`].
    Slot(SlotReply),
    /// To [`Command::CountSlots`]: each slot with its count.
    SlotCounts(Vec<(u16, u64)>),
    /// To [`Command::Survey`]: the step, and whether an owner that was not heard may hold further keys.
    Surveyed(ScanReply, bool),
}

impl Reply {
    /// What the answer was worth; `None` of answers which no level applies to.
    #[must_use]
    pub fn outcome(&self) -> Option<&Outcome> {
        match self {
            Self::Value(reply) => Some(&reply.outcome),
            Self::Stored(reply) => Some(&reply.outcome),
            Self::Deleted(reply) | Self::Touched(reply) => Some(&reply.outcome),
            Self::Leased(reply) => reply.outcome(),
            Self::Queried(reply) => reply.outcome.as_ref(),
            Self::Performed(_)
            | Self::Explained(_)
            | Self::Usage(_)
            | Self::Flushed(_)
            | Self::Swapped
            | Self::Namespace(_)
            | Self::Members(_)
            | Self::Scanned(_)
            | Self::Surveyed(..)
            | Self::SlotCounts(_)
            | Self::Slot(_) => None,
        }
    }
}

/// Why REST and gRPC cannot return a stream.
const STREAM_NEEDS_RESP: &str = "wrong type: the key holds a stream; read it with XRANGE over RESP";

impl Command {
    /// Runs `program` as a query if it only reads, and otherwise as an atomic operation.
    fn of_program(program: Arc<Program>, number: Option<OperationNumber>) -> Self {
        if program::is_query(&program) { Self::Query(program) } else { Self::Perform(program, number) }
    }

    /// The key the command is about, or the first of them; `None` when it is about all of them.
    #[must_use]
    pub fn key(&self) -> Option<&Key> {
        match self {
            Self::Get(key)
            | Self::Set(key, ..)
            | Self::Delete(key)
            | Self::Expire(key, _)
            | Self::ExpireIf(key, ..)
            | Self::GetAndExpire(key, _)
            | Self::Lease(key, _)
            | Self::Explain(key)
            | Self::Usage(key) => Some(key),
            Self::Perform(program, _) | Self::Query(program) => program.keys.first().map(|named| &named.key),
            Self::Flush { .. }
            | Self::FlushKeyspace { .. }
            | Self::SwapDatabases(..)
            | Self::SetNamespace(..)
            | Self::AddMember { .. }
            | Self::RemoveMember { .. }
            | Self::SetReplicas(_)
            | Self::Scan(_)
            | Self::ScanSlots(..)
            | Self::Survey(_)
            | Self::CountSlots(_)
            | Self::Keys(_)
            | Self::RandomKey
            | Self::ListIn(..)
            | Self::Slot { .. } => None,
        }
    }

    /// The new expiry and its condition, if the command changes an expiry and reads no value.
    fn expiry_change(&self) -> Option<(Expiry, ExpiryCondition)> {
        match *self {
            Self::Expire(_, expiry) => Some((expiry, ExpiryCondition::default())),
            Self::ExpireIf(_, expiry, condition) => Some((expiry, condition)),
            _ => None,
        }
    }

    /// Bytes of its key and value.
    #[must_use]
    pub fn payload_bytes(&self) -> usize {
        let value = match self {
            Self::Set(_, value, _) => value.as_bytes().len(),
            Self::Lease(_, command) if let LeaseCommand::Fill(_, Some(value), _) = &**command => value.size(),
            Self::Perform(program, _) | Self::Query(program) => return program.bytes(),
            _ => 0,
        };
        self.key().map_or(0, |key| key.as_bytes().len()) + value
    }

    /// What it asks for of the data of one key; `None` when it is a question about it, or about all keys.
    #[must_use]
    pub fn operation(&self) -> Option<Operation> {
        match self {
            Self::Get(_) | Self::Query(_) => Some(Operation::Get),
            Self::Set(..) => Some(Operation::Set),
            Self::Delete(_) => Some(Operation::Delete),
            Self::Expire(..) | Self::ExpireIf(..) | Self::GetAndExpire(..) => Some(Operation::Expire),
            Self::Perform(..) => Some(Operation::Atomic),
            Self::Lease(_, command) => command.operation(),
            Self::Explain(_)
            | Self::Usage(_)
            | Self::Flush { .. }
            | Self::FlushKeyspace { .. }
            | Self::SwapDatabases(..)
            | Self::SetNamespace(..)
            | Self::AddMember { .. }
            | Self::RemoveMember { .. }
            | Self::SetReplicas(_)
            | Self::Scan(_)
            | Self::ScanSlots(..)
            | Self::Survey(_)
            | Self::CountSlots(_)
            | Self::Keys(_)
            | Self::RandomKey
            | Self::ListIn(..)
            | Self::Slot { .. } => None,
        }
    }

    /// What a client must be allowed to do for it.
    #[must_use]
    pub fn scope(&self) -> Scope {
        if self.is_read() { Scope::Read } else { Scope::Write }
    }

    /// Whether it changes nothing.
    #[must_use]
    pub fn is_read(&self) -> bool {
        match self {
            Self::Get(_)
            | Self::Query(_)
            | Self::Explain(_)
            | Self::Usage(_)
            | Self::Scan(_)
            | Self::ScanSlots(..)
            | Self::Survey(_)
            | Self::CountSlots(_)
            | Self::Keys(_)
            | Self::RandomKey
            | Self::Slot { .. } => true,
            Self::ListIn(_, command) => command.is_read(),
            Self::Set(..)
            | Self::Perform(..)
            | Self::Lease(..)
            | Self::Delete(_)
            | Self::Expire(..)
            | Self::ExpireIf(..)
            | Self::GetAndExpire(..)
            | Self::Flush { .. }
            | Self::FlushKeyspace { .. }
            | Self::SwapDatabases(..)
            | Self::SetNamespace(..)
            | Self::AddMember { .. }
            | Self::RemoveMember { .. }
            | Self::SetReplicas(_) => false,
        }
    }
}

/// The first name of [`Dispatcher`].
#[deprecated(note = "it is called `Dispatcher`")]
pub type Door = Dispatcher;
