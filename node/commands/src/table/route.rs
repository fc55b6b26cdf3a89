//! How the RESP frontend serves a command. The frontend matches these enums exhaustively, so no row can lack its handler.

use crate::expiry::Timing;

/// The way of a request from a client. Scripts and transactions run the row's code instead.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Route {
    /// The leader of its keys runs the code as an atomic operation.
    Atomic,
    /// An owner runs the code on the value of its key. The coordinator does on those of several keys, without their expiries.
    Query,
    /// The same for code on one key that may need its expiry, and needs no elements of a collection.
    Read,
    /// The connection runs the code, which needs no key.
    Keyless,
    /// The coordinator reads and writes its keys without a leader, at the request's consistency level.
    Plain(Plain),
    /// A handler of the frontend serves it.
    Node(Handler),
    /// The reply lists the subcommands of its container.
    Help,
    /// Shoal lacks it, for this reason.
    Refused(&'static str),
    /// Clients get `unknown command`: Shoal lacks it, or only nodes send it.
    Unknown,
}

impl Route {
    /// Whether `CL level` may precede the command.
    #[inline]
    #[must_use]
    pub fn takes_level(self) -> bool {
        matches!(self, Self::Atomic | Self::Query | Self::Read | Self::Plain(_))
    }
}

/// The requests that the coordinator serves without a leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(missing_docs, reason = "each is named after its command")]
pub enum Plain {
    ClusterScan,
    Delete,
    Exists,
    Expire(Timing),
    Extend,
    Fill,
    Get,
    GetEx,
    GetMany,
    Lease,
    Persist,
    Release,
    Restore,
    Set,
    SetEx(Timing),
    SetMany,
    SetManyEx,
}

/// The commands that need the node or the connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(missing_docs, reason = "each is named after its command")]
pub enum Handler {
    Accept,
    Acl,
    Auth,
    Client,
    Cluster,
    Command,
    CommandLog,
    Config,
    Copy,
    CountKeysInSlot,
    DbSize,
    Debug,
    DeleteUsers,
    Discard,
    Eval,
    EvalSha,
    Exec,
    Explain,
    FCall,
    FlushAll,
    FlushDb,
    Frequency,
    Function,
    Hello,
    HotKeys,
    IdleTime,
    Info,
    Keys,
    KeysInSlot,
    Latency,
    Level,
    MemoryStats,
    MemoryUsage,
    Monitor,
    Move,
    Multi,
    Outcome,
    Ping,
    PubSub,
    Publish,
    Quit,
    RandomKey,
    ReadOnly,
    ReadWrite,
    Reset,
    Role,
    SPublish,
    Scan,
    Script,
    Select,
    SetUser,
    SlotStats,
    SlowLog,
    Subscribe(Subscription),
    SwapDb,
    Unsubscribe(Subscription),
    Unwatch,
    Wait,
    Watch,
}

/// The kinds of subscription.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Subscription {
    /// To one channel.
    Channel,
    /// To all channels that match.
    Pattern,
    /// To one shard channel.
    ShardChannel,
}
