//! The flags of a row. `COMMAND INFO` reports those that Redis has, and the ACL categories follow from them.

/// A set of the constants of this module.
pub type Flags = u64;

macro_rules! flags {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        #[expect(non_camel_case_types, clippy::upper_case_acronyms, reason = "each numbers the constant of its name")]
        enum Bit { $($name,)* }
        $($(#[$doc])* pub const $name: Flags = 1 << Bit::$name as u32;)*
    };
}

flags! {
    // Categories of ACL rules. `Category` adds those that follow from other flags.
    /// `@keyspace`: works on keys of any type.
    KEYSPACE,
    /// `@string`
    STRING,
    /// `@bitmap`
    BITMAP,
    /// `@hyperloglog`
    HYPERLOGLOG,
    /// `@hash`
    HASH,
    /// `@list`
    LIST,
    /// `@set`
    SET,
    /// `@sortedset`
    SORTED_SET,
    /// `@geo`
    GEO,
    /// `@stream`
    STREAM,
    /// `@connection`
    CONNECTION,
    /// `@transaction`
    TRANSACTION,
    /// `@scripting`
    SCRIPTING,
    /// `@dangerous`
    DANGEROUS,
    /// `@admin` and `@dangerous`, without the flag [`ADMIN`].
    IN_ADMIN,

    // Flags of Redis that Shoal acts on.
    /// Changes keys or libraries.
    WRITE,
    /// Reads keys, and changes none.
    READ_ONLY,
    /// May add data, so a full node or a quota refuses it.
    DENY_OOM,
    /// Is meant for operators.
    ADMIN,
    /// Publishes or subscribes.
    PUBSUB,
    /// Scripts cannot call it.
    NO_SCRIPT,
    /// Waits for an element.
    BLOCKING,
    /// `@fast`; all other commands are `@slow`.
    FAST,
    /// Runs before the client has authenticated.
    NO_AUTH,
    /// Runs without keys, too.
    NO_MANDATORY_KEYS,

    // Flags of Redis that Shoal only reports, because clients read them.
    /// `loading`
    LOADING,
    /// `stale`
    STALE,
    /// `skip_monitor`
    SKIP_MONITOR,
    /// `skip_slowlog`
    SKIP_SLOWLOG,
    /// `asking`
    ASKING,
    /// `movablekeys`. Movable keys imply it.
    MOVABLE_KEYS,
    /// `allow_busy`
    ALLOW_BUSY,

    // Shoal's own.
    /// Needs the scope `write` without the flag [`WRITE`].
    MAY_WRITE,
    /// The scope `read` is enough despite the flag [`ADMIN`].
    FOR_READERS,
    /// ACL rules may name its first argument, although that is no subcommand.
    FIRST_ARGUMENT_RULES,
    /// May carry a password, so `MONITOR` hides it and its subcommands.
    SECRET,
    /// A RESP2 subscriber may send it.
    FOR_SUBSCRIBERS,
    /// Runs at once after `MULTI`.
    UNQUEUED,
    /// Is refused after `MULTI`.
    NOT_IN_MULTI,
    /// Its code serves scripts only. Clients and transactions get the node's own reply.
    SCRIPT_CODE,
    /// Joins its pipelined neighbours on the same key in one atomic operation. Its reply must be short, since one receipt holds
    /// the replies of them all.
    BATCHABLE,
    /// Its effect follows from the value of its one key alone, exactly as in Redis. So an import can replay it.
    REPLAYABLE,
    /// Moves data from its first key to its second, and needs no free memory for that.
    MOVES,
    /// Takes elements that blocked clients may be waiting for.
    POPS,
    /// Takes keys of several slots, too, though not in one step.
    CROSSES_SLOTS,
    /// May compute for milliseconds, so it runs on a thread that serves no clients.
    COMPUTES,
    /// The same, if its arguments are large.
    DECODES,
    /// Its code lists the keys of a single-slot database.
    LISTS,
    /// An argument with a `*` names further keys.
    PATTERNS,
    /// Answers with the field of a hash that follows its key, if there is one. An owner finds that without decoding the hash.
    FIELD,
    /// Its code walks over all keys of a single-slot database, which its route can do beside the rounds.
    WALKS,
}

/// Redis serves it while loading, and on a stale replica.
pub const ANY_TIME: Flags = LOADING | STALE;

/// The flags that `COMMAND INFO` reports, in the order of Redis.
pub(super) const NAMES: [(Flags, &str); 17] = [
    (WRITE, "write"),
    (READ_ONLY, "readonly"),
    (DENY_OOM, "denyoom"),
    (ADMIN, "admin"),
    (PUBSUB, "pubsub"),
    (NO_SCRIPT, "noscript"),
    (BLOCKING, "blocking"),
    (LOADING, "loading"),
    (STALE, "stale"),
    (SKIP_MONITOR, "skip_monitor"),
    (SKIP_SLOWLOG, "skip_slowlog"),
    (ASKING, "asking"),
    (FAST, "fast"),
    (NO_AUTH, "no_auth"),
    (NO_MANDATORY_KEYS, "no_mandatory_keys"),
    (MOVABLE_KEYS, "movablekeys"),
    (ALLOW_BUSY, "allow_busy"),
];
