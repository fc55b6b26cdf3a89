//! The policies by their names, and the parts that each is made of.

use super::{Policy, SPARED, lfu, lru, random, s3_fifo, sparing::Sparing, ttl, w_tiny_lfu};
use shoal_proto::types::Entry;

/// How a store chooses what to evict when its memory is full. [`MemoryPolicy`] has further choices.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum EvictionPolicy {
    /// New values pass a window, and stay if they are used more often than what they would displace.
    #[default]
    WTinyLfu,
    /// New values pass a short queue, and stay if they were used in it.
    S3Fifo,
    /// The value that has not been used for longest.
    Lru,
    /// The value that is used least often.
    Lfu,
    /// None: writes that need room are refused.
    NoEviction,
}

/// Which keys a full store may evict, and in which order: what Redis calls `maxmemory-policy`.
///
/// The volatile policies evict only keys with an expiry. When the other keys fill the memory, writes that need room are refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum MemoryPolicy {
    /// Any key, by this policy.
    AllKeys(EvictionPolicy),
    /// Any key, by chance.
    AllKeysRandom,
    /// Keys with an expiry, by this policy.
    Volatile(EvictionPolicy),
    /// Keys with an expiry, by chance.
    VolatileRandom,
    /// The key that expires next.
    VolatileTtl,
}

/// The keys that a policy never evicts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Spared {
    None,
    WithoutExpiry,
    All,
}

/// The lists of `shard/eviction/copy_order.rs`. A header has no bits for further lists, so they are two that the policy leaves free.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CopyLists {
    pub(crate) extra: usize,
    pub(crate) popular: usize,
}

impl Spared {
    /// As in Redis, the expiries of its fields do not make a hash volatile.
    #[inline]
    pub(crate) fn includes(self, entry: &Entry) -> bool {
        match self {
            Self::None => false,
            Self::WithoutExpiry => entry.key_expiry().is_none(),
            Self::All => true,
        }
    }
}

impl EvictionPolicy {
    /// All of them.
    pub const ALL: [Self; 5] = [Self::WTinyLfu, Self::S3Fifo, Self::Lru, Self::Lfu, Self::NoEviction];

    /// Its name in the settings.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::WTinyLfu => "wtinylfu",
            Self::S3Fifo => "s3fifo",
            Self::Lru => "lru",
            Self::Lfu => "lfu",
            Self::NoEviction => "noeviction",
        }
    }

    /// The lists in which a value can stand: which of
    /// [`StoreStats::evictions_by_list`](crate::StoreStats::evictions_by_list) it is, and what it is called.
    #[must_use]
    pub fn lists(self) -> &'static [(usize, &'static str)] {
        match self {
            Self::WTinyLfu => &w_tiny_lfu::NAMES,
            Self::S3Fifo => &s3_fifo::NAMES,
            Self::Lru => &lru::NAMES,
            Self::Lfu => &[(0, "uses 0-1"), (1, "uses 2-3"), (2, "uses 4-7"), (3, "uses 8-15")],
            Self::NoEviction => &[(SPARED, "all")],
        }
    }
}

impl MemoryPolicy {
    /// All policies that have a name of their own.
    pub fn all() -> impl Iterator<Item = Self> {
        let evicting = EvictionPolicy::ALL.into_iter().filter(|it| *it != EvictionPolicy::NoEviction);
        let others = [Self::VolatileTtl, Self::VolatileRandom, Self::AllKeysRandom];
        EvictionPolicy::ALL.map(Self::AllKeys).into_iter().chain(evicting.map(Self::Volatile)).chain(others)
    }

    /// The policy that Shoal or Redis calls so.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::all().find(|policy| name == policy.name() || name == policy.redis_name())
    }

    /// Its name in the settings.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::AllKeys(policy) | Self::Volatile(policy @ EvictionPolicy::NoEviction) => policy.name(),
            Self::AllKeysRandom => "allkeys-random",
            Self::Volatile(EvictionPolicy::WTinyLfu) => "volatile-wtinylfu",
            Self::Volatile(EvictionPolicy::S3Fifo) => "volatile-s3fifo",
            Self::Volatile(EvictionPolicy::Lru) => "volatile-lru",
            Self::Volatile(EvictionPolicy::Lfu) => "volatile-lfu",
            Self::VolatileRandom => "volatile-random",
            Self::VolatileTtl => "volatile-ttl",
        }
    }

    /// The name that Redis has for it, or else its own.
    #[doc(hidden)]
    pub fn redis_name(self) -> &'static str {
        match self {
            Self::AllKeys(EvictionPolicy::Lru) => "allkeys-lru",
            Self::AllKeys(EvictionPolicy::Lfu) => "allkeys-lfu",
            other => other.name(),
        }
    }

    /// See [`EvictionPolicy::lists`].
    #[doc(hidden)]
    pub fn lists(self) -> &'static [(usize, &'static str)] {
        match self {
            Self::AllKeys(policy) | Self::Volatile(policy) => policy.lists(),
            Self::AllKeysRandom | Self::VolatileRandom => &[(random::QUEUE, "all")],
            Self::VolatileTtl => &[(ttl::QUEUE, "all")],
        }
    }

    /// The numbers and names of the lists of extra copies and of popular values, beside those of [`Self::lists`].
    #[doc(hidden)]
    pub fn lists_of_copies(self) -> impl Iterator<Item = (usize, &'static str)> {
        self.copy_lists().into_iter().flat_map(|lists| [(lists.extra, "extra"), (lists.popular, "popular")])
    }

    /// `None` unless it evicts by use.
    pub(crate) fn copy_lists(self) -> Option<CopyLists> {
        let goes_by_use =
            matches!(self, Self::AllKeys(_) | Self::Volatile(_)) && self.spared() != Spared::All;
        let mut free = (0..SPARED).filter(|list| self.lists().iter().all(|(taken, _)| taken != list));
        goes_by_use.then_some(CopyLists { extra: free.next_back()?, popular: free.next_back()? })
    }

    pub(crate) fn spared(self) -> Spared {
        match self {
            _ if EvictionPolicy::from(self) == EvictionPolicy::NoEviction => Spared::All,
            Self::AllKeys(_) | Self::AllKeysRandom => Spared::None,
            Self::Volatile(_) | Self::VolatileRandom | Self::VolatileTtl => Spared::WithoutExpiry,
        }
    }

    pub(crate) fn for_shard(self, seed: u64) -> Box<dyn Policy> {
        match (self, self.into()) {
            (Self::AllKeysRandom | Self::VolatileRandom, _) => Box::new(Sparing(random::Random::new(seed))),
            (Self::VolatileTtl, _) => Box::new(Sparing(ttl::Ttl)),
            (_, EvictionPolicy::WTinyLfu) => Box::new(Sparing(w_tiny_lfu::WTinyLfu::new(seed))),
            (_, EvictionPolicy::S3Fifo) => Box::new(Sparing(s3_fifo::S3Fifo::default())),
            (_, EvictionPolicy::Lfu) => Box::new(Sparing(lfu::Lfu::default())),
            // Where all values are spared, the list stays empty.
            (_, EvictionPolicy::Lru | EvictionPolicy::NoEviction) => Box::new(Sparing(lru::Lru)),
        }
    }
}

/// The order of eviction. LRU stands for the orders that have no variant.
impl From<MemoryPolicy> for EvictionPolicy {
    fn from(policy: MemoryPolicy) -> Self {
        match policy {
            MemoryPolicy::AllKeys(policy) | MemoryPolicy::Volatile(policy) => policy,
            MemoryPolicy::AllKeysRandom | MemoryPolicy::VolatileRandom | MemoryPolicy::VolatileTtl => {
                Self::Lru
            }
        }
    }
}
