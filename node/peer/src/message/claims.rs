//! How a leader asks the other owners for the right to edit in place.

use shoal_proto::types::{Tag, Vnode};

/// Asks for the leader lease of one vnode.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Claim {
    /// The vnode.
    pub vnode: Vnode,
    /// The ballot with which the leader's term has begun. A renewal has the same.
    pub ballot: Tag,
    /// See [`fence`](crate::batch::fence).
    pub fence: u64,
}

/// An owner's answer to a [`Claim`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Grant {
    /// It serves no other leader until the lease ends.
    Granted,
    /// It may grant the same claim later.
    Withheld,
    /// Another node has led since the ballot, so the term is over.
    Outbid,
}
