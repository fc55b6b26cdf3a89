use crate::scenario::Call;
use serde::{Deserialize, Serialize};
use std::{iter::Once, time::Duration};

/// State of the network between all nodes.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Weather {
    /// Share of packets that get lost, in percent.
    pub loss_percent: u32,
    /// The shortest way, in milliseconds.
    pub latency_min_ms: u64,
    /// The longest way, in milliseconds.
    pub latency_max_ms: u64,
    /// One packet in ten takes seconds.
    #[serde(default)]
    pub spikes: bool,
}

/// A place of the product's code at which a node can be made to misbehave, as networks and machines do.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Quirk {
    /// What peers ask of the node vanishes.
    SwallowRequests,
    /// What peers ask of it arrives twice.
    RepeatRequests,
    /// What peers asked of it arrives again later.
    ReplayRequests,
    /// It is told nothing by gossip.
    SwallowGossip,
    /// What it tells by gossip arrives twice.
    RepeatGossip,
    /// What it told by gossip arrives again later.
    ReplayGossip,
    /// It sends writes to as few owners as their level asks.
    MinimalQuorum,
    /// It answers peers late.
    SlowOwner,
    /// It saves votes and ring records late. With [`How::Percent`], its writes to flash fail instead.
    SlowDisk,
    /// It dies once it has stored what a peer sent, before it says so.
    DieBeforeAcknowledging,
    /// It dies once it has kept a hint, before the client is answered.
    DieAfterHint,
    /// It dies once it has repaired what was read, before the client is answered.
    DieAfterRepair,
}

impl Quirk {
    /// What the place is called where the product looks for it.
    #[must_use]
    pub const fn place(self) -> &'static str {
        match self {
            Self::SwallowRequests => "peer requests swallowed",
            Self::RepeatRequests => "peer request repeated",
            Self::ReplayRequests => "peer request replayed",
            Self::SwallowGossip => "gossip swallowed",
            Self::RepeatGossip => "gossip repeated",
            Self::ReplayGossip => "gossip replayed",
            Self::MinimalQuorum => "minimal quorum",
            Self::SlowOwner => "slow owner",
            Self::SlowDisk => "slow disk",
            Self::DieBeforeAcknowledging => "applied, not acknowledged",
            Self::DieAfterHint => "hinted, not acknowledged",
            Self::DieAfterRepair => "repaired, not answered",
        }
    }

    /// Gossip knows nodes by their addresses.
    #[must_use]
    pub fn is_of_gossip(self) -> bool {
        matches!(self, Self::SwallowGossip | Self::RepeatGossip | Self::ReplayGossip)
    }
}

/// How a node misbehaves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum How {
    /// In so many of a hundred cases.
    Percent(u32),
    /// It takes so long every time.
    Slow(Duration),
    /// It dies, once.
    Crash,
}

/// One thing done to the cluster.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Step {
    /// The node dies; its memory is gone, its state file stays.
    Kill(usize),
    /// The node stops in order, and leaves its memory to its next start.
    Stop(usize),
    /// It starts again.
    Start(usize),
    /// Nothing runs on the node any more.
    Pause(usize),
    /// It runs on.
    Resume(usize),
    /// What `from` sends to `to` is held back.
    Cut {
        /// Sender.
        from: usize,
        /// Receiver.
        to: usize,
    },
    /// What was held back is delivered.
    Mend {
        /// Sender.
        from: usize,
        /// Receiver.
        to: usize,
    },
    /// All streams of the node to peers end.
    BreakStreams(usize),
    /// The node misbehaves from now on.
    Misbehave {
        /// Who.
        node: usize,
        /// Where.
        quirk: Quirk,
        /// How.
        how: How,
    },
    /// It behaves again.
    Behave {
        /// Who.
        node: usize,
        /// Where.
        quirk: Quirk,
    },
    /// A client calls, and the next step waits for the answer. Clients are numbered apart from all others, and each keeps its
    /// connection.
    Call {
        /// Who.
        client: u16,
        /// Through which node, unless the client chooses by itself.
        via: usize,
        /// For what.
        call: Call,
    },
    /// The same, but only the client's next call waits for the answer.
    BeginCall {
        /// Who.
        client: u16,
        /// Through which node, unless the client chooses by itself.
        via: usize,
        /// For what.
        call: Call,
    },
    /// Time passes until the last call of this client is answered.
    AwaitAnswer(u16),
    /// A client writes the key the fault is about through this node at QUORUM; nobody waits for it.
    Write(usize),
    /// A client reads it.
    Read(usize),
    /// A client writes it for a short time.
    WriteBriefly(usize, Duration),
    /// A client makes it stay for ever.
    Persist(usize),
    /// The node's monotonic clock leaps ahead by so much, for good.
    Leap(usize, Duration),
    /// The node's wall clock is set so far ahead of where it would be; zero sets it right.
    SetWall {
        /// Whose.
        node: usize,
        /// Negative is behind.
        ahead_ms: i64,
    },
    /// So many clients write and read at once, through all nodes.
    Burst(u16),
    /// The network changes.
    Weather(Weather),
    /// The node leaves the ring, as soon as that is possible.
    Leave(usize),
    /// It is to become a member; nobody waits for it.
    BeginJoin(usize),
    /// It becomes a member again, as soon as that is possible.
    Join(usize),
    /// It becomes one in the place of another.
    Replace {
        /// Who comes.
        node: usize,
        /// Who goes.
        old: usize,
    },
    /// The same, but nobody waits for it.
    BeginReplace {
        /// Who comes.
        node: usize,
        /// Who goes.
        old: usize,
    },
    /// It forms a new cluster with the members that it reaches, if these are no majority.
    Recover(usize),
    /// Time passes.
    Wait(Duration),
    /// Time passes until every node is ready, but no longer than this; if some are not by then, the fault kills no more.
    AwaitReady(Duration),
    /// Time passes until a node that is to die at some point has got there, but no longer than this.
    AwaitCrash(Duration),
}

impl Step {
    /// The step that ends what this one begins.
    pub(crate) fn undoing(self) -> Option<Self> {
        Some(match self {
            Self::Kill(node) | Self::Stop(node) => Self::Start(node),
            Self::Pause(node) => Self::Resume(node),
            Self::Cut { from, to } => Self::Mend { from, to },
            Self::Misbehave { node, quirk, .. } => Self::Behave { node, quirk },
            Self::SetWall { node, .. } => Self::SetWall { node, ahead_ms: 0 },
            _ => return None,
        })
    }

    /// What others ask of a node from now on waits for so long before it is looked at.
    pub(crate) fn slow(node: usize, millis: u64) -> Self {
        Self::Misbehave { node, quirk: Quirk::SlowOwner, how: How::Slow(Duration::from_millis(millis)) }
    }
}

/// A step is a sequence of one.
impl IntoIterator for Step {
    type Item = Self;
    type IntoIter = Once<Self>;

    fn into_iter(self) -> Self::IntoIter {
        std::iter::once(self)
    }
}
