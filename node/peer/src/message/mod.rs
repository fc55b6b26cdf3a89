//! Calls between nodes: typed requests, each with the type of its reply. No release exports them, so they are free to grow.
//!
//! To add a call, add it to `calls.rs` and answer it in the node's [`Handler`](crate::Handler). A peer that lacks it answers
//! [`PeerError::UnknownCall`].
//!
//! A request or a reply travels as the number of its call, followed by its [packed](Packed) form.

mod calls;
mod claims;
mod doubts;
mod listing;
mod popular;
mod replies;
mod walks;

pub use calls::*;
pub use claims::{Claim, Grant};
pub use doubts::{Doubt, DoubtPage, KeyPattern, MissedKey, TagRange};
pub use listing::{Gaps, Listing};
pub use popular::{HashedKey, PopularKey, Refetched};
pub use replies::{
    Absent, Capacity, LastUse, OldValue, Period, Progress, RefusedCommands, Standing, Symptoms, Trouble,
    Troubles, Vitals,
};
pub use walks::{Changes, Entries, Walk};

use crate::batch::Packed;
use futures::future::BoxFuture;

/// A request whose reply has a known type.
pub trait Call: Into<Request> + Clone + Send + Sync + 'static {
    /// What the peer answers.
    type Reply: Send;

    /// `None` if `reply` belongs to another call.
    fn open(reply: Reply) -> Option<Self::Reply>;
}

/// Why a call has no reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum PeerError {
    /// The peer lives, but its release lacks the call.
    #[error("the peer does not know this call")]
    UnknownCall,
    /// The peer is out of reach, overloaded or late, or its reply is malformed. It may have acted.
    #[error("no reply")]
    NoReply,
}

/// What a node makes of a request.
pub enum Served {
    /// Its reply, before the next request of the stream is served; `None` for a call that it does not know.
    Now(Option<Reply>),
    /// Further requests are served meanwhile.
    Later(BoxFuture<'static, Reply>),
}

/// The bytes of a message.
pub fn packed(message: &impl Packed) -> bytes::Bytes {
    let mut bytes = Vec::new();
    message.pack(&mut bytes);
    bytes.into()
}

#[cfg(test)]
mod tests;
