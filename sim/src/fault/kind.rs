use FaultKind::*;
use serde::{Deserialize, Serialize};
use std::{fmt, str::FromStr};

/// Declares the kinds, each with its name.
macro_rules! kinds {
    ($($(#[$doc:meta])* $kind:ident = $name:literal,)*) => {
        /// The kinds of faults a seed can draw.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        #[serde(rename_all = "snake_case")]
        pub enum FaultKind { $($(#[$doc])* $kind,)* }

        impl FaultKind {
            /// All kinds.
            pub const ALL: [Self; 34] = [$(Self::$kind),*];

            /// What people call it.
            #[must_use]
            pub fn name(self) -> &'static str {
                [$($name),*][self as usize]
            }
        }
    };
}

kinds! {
    /// A node dies and comes back with empty memory.
    Restart = "restart",
    /// All nodes do, one after the other.
    RollingRestart = "rolling restart",
    /// A node dies at a certain point of its work, such as between an apply and its acknowledgement.
    CrashPoint = "crash point",
    /// A node falls silent without closing its streams, and dies.
    SilentDeath = "silent death",
    /// A node stays away for longer than writes are kept for it.
    LongDeath = "long death",
    /// A node stops for a while.
    Pause = "pause",
    /// A node answers its peers, but late.
    SlowOwner = "slow owner",
    /// The nodes split in two groups that do not hear each other.
    Halves = "halves",
    /// Every node hears a majority, each another one.
    MajoritiesRing = "majorities ring",
    /// A few nodes are cut off one by one, and come back in another order.
    SwizzleClog = "swizzle clog",
    /// One node no longer hears another.
    OneWay = "one way",
    /// A node hears no other and no other hears it.
    Isolate = "isolate",
    /// A node is told nothing by gossip, while data flows.
    GossipCut = "gossip cut",
    /// What a node is sent by peers vanishes, while gossip flows.
    DataCut = "data cut",
    /// A node loses all its streams to peers.
    BreakStreams = "break streams",
    /// Messages arrive twice, and old ones again.
    Repeat = "repeat",
    /// A coordinator sends writes to as few owners as its level asks.
    MinimalQuorum = "minimal quorum",
    /// Packets get lost.
    Loss = "loss",
    /// Packets take longer.
    Latency = "latency",
    /// Now and then a packet takes seconds.
    Spikes = "spikes",
    /// Many calls at once.
    Burst = "burst",
    /// Messages of a coordinator are held back while another owner restarts, and arrive after it has.
    LateAcrossRestart = "late across restart",
    /// A node restarts empty within reach of a co-owner that lags, and out of reach of the one that does not.
    RestartApart = "restart apart",
    /// A node's wall clock is set, and later set right.
    ClockSet = "clock set",
    /// A node's wall clock is set to and fro.
    ClockStrobe = "clock strobe",
    /// A node restarts with a wall clock that is wrong, and is written through at once.
    RestartAstray = "restart astray",
    /// A node whose monotonic clock has leapt, and others, read a value that is about to expire.
    ExpiryApart = "expiry apart",
    /// All nodes stop in order and start again.
    FullRestart = "full restart",
    /// A value is written through a node whose clock has leapt, and then through one that has not heard of that.
    WritersApart = "writers apart",
    /// A value is made to stay, of which one owner does not hear before it expires there.
    PersistApart = "persist apart",
    /// A node leaves the ring, whatever else is happening, and joins again, some in the place of another.
    LeaveAndJoin = "leave and join",
    /// So does one that dies as it joins, and comes back once it was given up.
    DieJoining = "die joining",
    /// One node joins while another is to leave: two changes are asked for at once.
    TwoAtOnce = "two at once",
    /// A minority is cut off for longer than any window: writes are no longer kept for it, and others wait for it no longer.
    LongSplit = "long split",
}

impl FaultKind {
    /// It concerns the network as a whole, and may go on while others come and go.
    #[must_use]
    pub fn is_weather(self) -> bool {
        matches!(self, Loss | Latency | Spikes)
    }

    /// It only changes who the owners are, and goes on while other faults come and go.
    #[must_use]
    pub fn is_change(self) -> bool {
        matches!(self, LeaveAndJoin | TwoAtOnce)
    }

    /// It is drawn apart from the others, with what tries changes of the members most.
    #[must_use]
    pub fn is_of_members(self) -> bool {
        self.is_change() || matches!(self, DieJoining | LongSplit)
    }

    /// The nodes it hits cannot be counted on meanwhile.
    #[must_use]
    pub fn takes_nodes_out(self) -> bool {
        !self.is_change()
            && !matches!(
                self,
                Loss | BreakStreams | Repeat | GossipCut | Burst | ClockSet | ClockStrobe | ExpiryApart
            )
    }

    /// It is about one key, whose owners play different parts.
    #[must_use]
    pub fn is_scripted(self) -> bool {
        matches!(self, LateAcrossRestart | RestartApart | ExpiryApart | PersistApart | WritersApart)
    }
}

impl fmt::Display for FaultKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for FaultKind {
    type Err = String;

    /// Knows every kind by its name, with dashes for spaces.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let found = Self::ALL.into_iter().find(|kind| kind.name() == text.replace('-', " "));
        found.ok_or_else(|| {
            let names: Vec<String> = Self::ALL.iter().map(|kind| kind.name().replace(' ', "-")).collect();
            format!("there is no fault '{text}': expected one of {}", names.join(", "))
        })
    }
}
