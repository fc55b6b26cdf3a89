//! Pure: memory that the other shards lend to one shard, for an entry that is larger than its share.
//!
//! Shares are small when the limit of a large store was lowered. There is one loan at a time: a new loan ends the old
//! one, whose shard then evicts its large entry.

use shoal_proto::types::{Key, Vnode};

/// Room beside the entry, for the growth of the index.
const SLACK: u64 = 64 * 1024;

/// The key that needs the loan.
pub(super) struct Loan {
    pub(super) shard: usize,
    pub(super) vnode: Vnode,
    pub(super) key: Key,
    /// The shard's limit with the loan.
    pub(super) bytes: u64,
}

impl Loan {
    /// The loan that makes room for an entry of `bytes` in a shard whose overhead is `taken`. `None` if it would leave
    /// the other shards less than that overhead.
    pub(super) fn for_entry(
        (vnode, key): (Vnode, &Key),
        shard: usize,
        (bytes, taken): (u64, u64),
        shares: Shares,
    ) -> Option<Self> {
        let bytes = bytes + taken + SLACK;
        let left = shares.max_bytes.checked_sub(bytes)?;
        (left >= (shares.count - 1) * (taken + SLACK)).then(|| Self { shard, vnode, key: key.clone(), bytes })
    }
}

/// How the limit is divided.
#[derive(Clone, Copy)]
pub(super) struct Shares {
    pub(super) max_bytes: u64,
    pub(super) count: u64,
}

impl Shares {
    /// The limit of each shard while there is no loan.
    fn even(self) -> u64 {
        self.max_bytes / self.count
    }

    /// The limit of this shard.
    pub(super) fn of(self, shard: usize, loan: Option<&Loan>) -> u64 {
        match loan {
            None => self.even(),
            Some(loan) if loan.shard == shard => loan.bytes,
            Some(loan) => self.max_bytes.saturating_sub(loan.bytes) / (self.count - 1).max(1),
        }
    }
}
