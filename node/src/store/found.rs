use shoal_proto::types::{Entry, Version};

/// What is known of a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Found {
    /// A value or a tombstone is held.
    Held(Entry),
    /// This version was given up before all owners had confirmed it: older ones are not to be believed. It comes without
    /// the hash of the value.
    Ghost(Version),
    /// Nothing, or what all owners have agreed on.
    Nothing,
}
