//! What an owner says together with an answer that lacks a key: how much that miss proves.

/// Whether an owner shows all values of the key's vnode that have reached it. Protocol 5 does not tell, so answers have an `Option` of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Completeness {
    /// It does. What it lacks is gone, or has not reached it yet.
    Complete,
    /// It has had no room for keys that may not be evicted. A quorum holds those.
    Declined,
    /// It has evicted values, so another owner may be alone with any key. It may have declined keys, too.
    Evicted,
    /// It hides its value of this key until another owner has vouched for it. So even as the home it cannot tell that the key is missing.
    InDoubt,
}
