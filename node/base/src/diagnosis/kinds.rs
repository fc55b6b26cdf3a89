//! The one list of troubles. It feeds the verdict, and through the metric `shoal_troubles` the alerts.

/// When a trouble degrades the verdict.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Degrades {
    /// Clients suffer, also at a gateway.
    Always,
    /// A gateway's own trouble harms no key.
    OnMembers,
    /// It is a warning. So is every mistake of a client, or else any probe could degrade a cluster.
    Never,
}

macro_rules! kinds {
    ($($kind:ident $name:literal $degrades:ident,)*) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub(super) enum Kind { $($kind,)* }

        impl Kind {
            pub(super) const ALL: &[Self] = &[$(Self::$kind,)*];

            pub(super) fn name(self) -> &'static str {
                match self { $(Self::$kind => $name,)* }
            }

            pub(super) fn degrades(self) -> Degrades {
                match self { $(Self::$kind => Degrades::$degrades,)* }
            }
        }
    };
}

// The gravest first.
kinds! {
    LostMajority "lost_majority" Always,
    WrongSecret "wrong_secret" OnMembers,
    Undialled "undialled" OnMembers,
    Dead "dead" OnMembers,
    Silent "silent" OnMembers,
    NoGossip "no_gossip" OnMembers,
    CertificateExpired "certificate_expired" Always,
    CrashLoop "crash_loop" OnMembers,
    LostData "lost_data" OnMembers,
    OtherRing "other_ring" OnMembers,
    DiskFailing "disk_failing" OnMembers,
    FlashFailing "flash_failing" OnMembers,
    MemoryFull "memory_full" OnMembers,
    RefusedConnections "refused_connections" Always,
    Slow "slow" OnMembers,
    Notice "notice" OnMembers,
    Rebuilding "rebuilding" OnMembers,
    FailedRequests "failed_requests" Always,
    RegionDown "region_down" OnMembers,
    RegionBehind "region_behind" OnMembers,
    RefusedFiles "refused_files" Always,
    RefusedSecret "refused_secret" Never,
    RefusedCluster "refused_cluster" Never,
    CertificateExpires "certificate_expires" Never,
    NoTokens "no_tokens" Never,
    OldBackup "old_backup" Never,
    RareFailures "rare_failures" Never,
    TombstonePressure "tombstone_pressure" Never,
    DroppedTombstones "dropped_tombstones" Never,
    DroppedHints "dropped_hints" Never,
    RegionGap "region_gap" Never,
    EvictedConnections "evicted_connections" Never,
    FailedHandshakes "failed_handshakes" Never,
    FailedLogins "failed_logins" Never,
    ForbiddenRequests "forbidden_requests" Never,
    OverQuota "over_quota" Never,
    RefusedCommands "refused_commands" Never,
    UnsafeClient "unsafe_client" Never,
    OtherSettings "other_settings" Never,
    Proxied "proxied" Never,
    EarlierLoss "earlier_loss" Never,
    LateHome "late_home" Never,
    SlowReads "slow_reads" Never,
    FlashSlow "flash_slow" Never,
    FlashRefuses "flash_refuses" Never,
    HotKeys "hot_keys" Never,
    // A node of a later release has told of it.
    Other "other" Never,
    // `FewCopies` knows when it degrades all the same.
    FewCopies "few_copies" Never,
    WeakSpot "weak_spot" Never,
}

impl Kind {
    pub(super) fn named(name: &str) -> Self {
        Self::ALL.iter().copied().find(|kind| kind.name() == name).unwrap_or(Self::Other)
    }

    /// Whether its findings tell of different things, so that only equal ones merge.
    pub(super) fn has_subjects(self) -> bool {
        matches!(self, Self::Notice | Self::RefusedCommands | Self::OtherSettings | Self::Other)
    }
}
