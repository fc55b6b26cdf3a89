//! What an owner answers when it is asked for a page of its keys.

use shoal_proto::types::{KeysPage, Vnode};

/// The outcome of [`ListKeys`](super::ListKeys).
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Listing {
    /// The page, and what the owner may lack of it.
    Page(KeysPage, Gaps),
    /// The owner does not trust its memory of the vnodes from the first through this one, as during a rebuild.
    Untrusted(Vnode),
    /// The owner has not answered, or another start of it was meant.
    Unanswered,
}

/// Why other owners may hold keys that a page lacks. An owner without either is complete.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Gaps {
    /// It has evicted values, so any other owner may be alone with a key.
    pub evicted: bool,
    /// It has had no room for keys that a quorum holds.
    pub declined: bool,
}
