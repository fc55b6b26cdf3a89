//! What runs are made of: the traits of a cluster, the loads on it, and the faults that strike it.

use crate::fault::FaultKind;
use std::fmt;

/// Declares an enum with `ALL`, the variants that seeds draw. Those after a semicolon appear only in scripts.
macro_rules! drawn {
    ($(#[$about:meta])* $name:ident { $($(#[$doc:meta])* $variant:ident),* $(; $($scripted:ident),*)? }) => {
        $(#[$about])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub(crate) enum $name { $($(#[$doc])* $variant,)* $($($scripted,)*)? }

        impl $name {
            pub(crate) const ALL: &[Self] = &[$(Self::$variant),*];
        }
    };
}

drawn! {
    /// What a cluster may have. `Plan::has_trait` defines each.
    Trait {
        NoSpareNode, SpareNodes, OneCopy, FiveCopies, Room, Eviction, VolatilePolicy, NoEviction, Flash, Gateways, OneRegion,
        Regions, ThinLinks, TwoReleases, SkewedClocks, Defaults, ShortTimeouts, SelfHealing, AcceptLoss, Redelivery,
        OrderByConnection, OrderBySlot
    }
}

drawn! {
    /// A kind of clients, with keys of its own.
    Load {
        /// Reads, writes, deletions and expiry at all levels, through the Rust client.
        Registers,
        /// Makes the registers hot, and gives some of their clients a near cache.
        HotKeys,
        /// Counters, locks, compare-and-set, collections and pipelines.
        Atomic,
        /// Transactions and `BLMOVE`.
        Transfers,
        /// A consumer group, blocked pops and subscribers.
        Queues,
        /// Strings, counters and collections over RESP, and listings of them.
        Sessions,
        /// Large values that keep a small memory full.
        Cache,
        /// A client with `CLIENT TRACKING`.
        Tracking,
        /// Processes that load missing rows under leases.
        Loaders,
        /// Calls on the same keys in every region.
        Travellers,
        Flushes,
        /// Clients of every node that read keys which nobody removes, list them, and miss others.
        Residents
    }
}

drawn! {
    /// A fault in several acts, which depend on how the cluster reacts. `Stage::play` leads to the description of each.
    Episode {
        Change, Split, Deaths, Restarts, CrashLoop, Undialable, Rollback, Clones, Neighbours, LostZone, DeadPair, SplitPair,
        Outage, OutagesInTurn, RestartWhenFull, LeaveWhenFull, ChangeOfCopies, UnevenMemory, SoleCopies, Refetch, Forgetting,
        BriefOutage, Blackout, Standstill, RegionTrouble, GatewayStarts, GatewayApart, Throttle, Absence, Roll, OrderlyChange;
        Growth, DownToOneCopy, TooLittleMemory, RoomAgain, DeathOfTheReader, LateRefetch, DeathAfterPop, ListingDuringRefetch,
        Laggard, CacheAside
    }
}

/// The faults of all runs. Those of fixed steps have their own type, because users' tests name them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum AnyFault {
    Steps(FaultKind),
    Episode(Episode),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Part {
    Cluster(Trait),
    Load(Load),
    Fault(AnyFault),
}

impl Part {
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        let traits = Trait::ALL.iter().copied().map(Self::Cluster);
        let faults =
            Episode::ALL.iter().copied().map(AnyFault::Episode).chain(FaultKind::ALL.map(AnyFault::Steps));
        traits.chain(Load::ALL.iter().copied().map(Self::Load)).chain(faults.map(Self::Fault))
    }
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = match self {
            Self::Cluster(it) => format!("{it:?}"),
            Self::Load(it) => format!("{it:?}"),
            Self::Fault(AnyFault::Steps(it)) => it.to_string(),
            Self::Fault(AnyFault::Episode(it)) => format!("{it:?}"),
        };
        let spaced = name.chars().flat_map(|it| it.is_uppercase().then_some(' ').into_iter().chain([it]));
        f.write_str(String::from_iter(spaced).to_lowercase().trim_start())
    }
}
