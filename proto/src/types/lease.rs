//! Leases: what a coordinator asks of the owner that grants them, and what that answers.

use super::{Tag, Version};

/// Names one lease. Tokens lie from 2^52 to 2^53: below every revision of a value, and exact in JSON.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaseToken(pub u64);

impl LeaseToken {
    const FIRST: u64 = 1 << 52;

    /// The token with the low bits of `hash`.
    #[must_use]
    pub fn from_hash(hash: u64) -> Self {
        Self(Self::FIRST + hash % Self::FIRST)
    }

    /// Whether an owner may have made it.
    #[must_use]
    pub fn is_well_formed(self) -> bool {
        self == Self::from_hash(self.0)
    }
}

/// A request about the lease of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LeaseOp {
    /// Grant it.
    Acquire {
        /// How long it lasts.
        for_ms: u32,
        /// The revision that the coordinator has read.
        seen: Option<Tag>,
        /// Any change of the key ends the lease, because its holder may store without the token.
        ends_on_write: bool,
    },
    /// Let it last so many milliseconds from now; 0 ends it.
    Extend(LeaseToken, u32),
    /// Tell the tag of the loaded value, once.
    Redeem(LeaseToken),
}

/// The answer to a [`LeaseOp`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LeaseAnswer {
    /// The caller holds the lease.
    Held(LeaseToken),
    /// Another caller holds it.
    Taken,
    /// Ask again: too many leases are out, or anti-entropy is comparing the time of this one.
    Busy,
    /// The owner holds a newer value than the coordinator has read.
    Present(Version),
    /// Store the value under this tag.
    Store(Tag),
    /// This change has come since the grant. The lease has ended.
    Superseded(Tag),
    /// The token holds no lease of the key at this owner.
    Unknown,
}
