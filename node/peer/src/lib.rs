//! The transport between Shoal nodes.
//!
//! This crate is a part of `shoal-node`. Only the items that `shoal_node::replica` re-exports are a stable API.
//!
//! ```text
//! coordinator -> Link -> queue -> stream ══> stream -> Server -> Handler
//! ```
//!
//! - A [`Link`] carries operations to one peer, in the order in which it gets them. A [`Server`] gives them to a [`Handler`].
//! - A plain read or write is a few bytes in a [`batch`], which all connections of a turn share. Every other operation is a
//!   [`ReplicaRequest`] with its own callback.
//! - A call is a typed request of [`message`], and [`round`] has the types of rounds of edits.
//! - A stream carries frames. Through a proxy that refuses them, it carries gRPC messages.
//! - Both sides prove themselves in a [`handshake`] first.
//!
//! From 13 threads on, a node may divide its vnodes among up to four streams for operations. Only writes that nobody waits for
//! [gather](Link::gather), and only their acknowledgements are delayed. A call needs no fence.

pub mod batch;
mod completeness;
mod counters;
mod forwarded;
mod handover;
pub mod handshake;
mod inbound;
pub mod limits;
mod link;
mod marks;
pub mod message;
mod rare;
mod request;
pub mod round;
mod server;
mod shares;
mod stream;
pub mod transfer;

pub use completeness::Completeness;
pub use counters::{LinkCounters, LinkCounts};
pub use forwarded::has_long_script;
pub use handover::in_batches;
pub use inbound::InboundLinks;
pub use link::{
    Awaited, Connect, ConnectError, Gathered, Handshakes, Landed, Link, LinkParts, PendingWrites, Resend,
    Resent, Ticket,
};
pub use marks::long_keys;
pub use rare::rare;
pub use request::{Done, ReplicaError, ReplicaRequest, ReplicaResult, accept_bytes, payload_bytes};
pub use server::{Handler, Proof, Received, Server};
pub use shares::Spawn;
pub use stream::{PREFACE, Socket};
