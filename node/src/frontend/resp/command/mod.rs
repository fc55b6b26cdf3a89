//! Pure: every command the frontend knows, and what becomes of a request.

mod acl;
mod admission;
mod atomic;
mod blocking;
mod client;
mod cluster;
mod config;
mod connection;
mod consistency;
mod database;
mod diagnosis;
mod dump;
mod error;
mod function;
mod hello;
mod introspection;
mod key;
mod keyspace;
mod lease;
mod object;
mod pubsub;
mod refused;
mod script;
mod server;
mod slots;
mod string;
mod syntax;
mod transaction;

pub(super) use admission::charge;
pub(super) use cluster::told_ranges;
pub(super) use error::CommandError;
pub(super) use pubsub::{check_subscribed, is_subscription};
pub(super) use transaction::{prepare_asking, prepare_within, read_at_quorum, tell_output};

use super::{
    RespFrontend,
    blocking::Blocking,
    plan::{Plan, ToAnswer},
    request::Request,
    session::Session,
    transaction::Transaction,
    writer::Writer,
};
use crate::{
    auth::Scope,
    coordinator::RequestOptions,
    frontend::Command,
    metrics::Refused,
    operations::ConfigChange,
    program::{
        self,
        directory::Directory,
        is,
        keys::{ALL, COUNTED_PAIRS, FIRST, FROM_SECOND, Keys, NONE, PAIRS, SECOND, TWO},
        number,
    },
};
use shoal_proto::types::{Key, Keyspace, UnixMillis};
use std::sync::LazyLock;

/// What is to be done about a request.
#[derive(Debug)]
pub(super) enum Prepared {
    /// Run this.
    Plan(Plan),
    /// Run this until it finds an element, once everything before it has been answered.
    Blocking(Box<Blocking>),
    /// Have the cluster agree on this, once everything before it has been answered.
    ChangeUsers(Box<ConfigChange>),
    /// Let the connection answer, once everything before it has been.
    Local(fn(&mut Context<'_>, &Request) -> Result<(), CommandError>, Request),
    /// Answer this error, once everything before it has been.
    Refused(CommandError),
}

/// What commands answered by the connection itself work with.
pub(super) struct Context<'a> {
    pub(super) frontend: &'a RespFrontend,
    pub(super) session: &'a mut Session,
    pub(super) transaction: &'a mut Transaction,
    pub(super) writer: Writer<'a>,
}

/// Finds the command of `request` and checks its arguments.
pub(super) fn prepare(
    frontend: &RespFrontend,
    session: &mut Session,
    request: Request,
    now: UnixMillis,
) -> Prepared {
    try_prepare(frontend, session, request, now).unwrap_or_else(Prepared::Refused)
}

fn try_prepare(
    frontend: &RespFrontend,
    session: &mut Session,
    mut request: Request,
    now: UnixMillis,
) -> Result<Prepared, CommandError> {
    let mut options = RequestOptions { consistency: session.consistency, ..RequestOptions::default() };
    let mut spec = permitted(frontend, session, &request)?;
    session.command = spec.name;
    let mut plan = match spec.handler {
        Handler::Data(translate) | Handler::Levelless(translate) => translate(&request, now)?,
        Handler::Across(translate) => translate(frontend, session, &request)?,
        Handler::Script(translate) => translate(frontend, &request)?,
        Handler::Local(answer) => return Ok(Prepared::Local(answer, request)),
        Handler::Either(translate, answer) => match translate(&request)? {
            Some(plan) => plan,
            None => return Ok(Prepared::Local(answer, request)),
        },
        Handler::EitherFor(translate, answer) => match translate(frontend, session, &request)? {
            Some(plan) => plan,
            None => return Ok(Prepared::Local(answer, request)),
        },
        Handler::Custom(prepare) => return prepare(frontend, request),
        Handler::Early(begin) => {
            begin(frontend, &request)?;
            return Ok(Prepared::Local(cluster::accepted, request));
        }
        Handler::Level if request.len() <= 2 => return Ok(Prepared::Local(consistency::cl, request)),
        Handler::Level => {
            options.consistency = consistency::level(&request)?;
            request.skip(2);
            spec = permitted(frontend, session, &request)?;
            let Handler::Data(translate) = spec.handler else { return Err(CommandError::NoLevel(spec.name)) };
            translate(&request, now)?
        }
    };
    if let Some(identity) = session.identity.as_ref().filter(|it| !it.is_unchecked()) {
        admission::confine(identity, spec, &mut plan)
            .map_err(|it| admission::deny(frontend, session, identity, it))?;
    }
    if session.keyspace != Keyspace::FIRST && !matches!(spec.handler, Handler::Across(_)) {
        plan.relocate(session.keyspace)?;
    }
    if let Some(program) = plan.program() {
        // A wrong count of keys takes options for keys, which then seem to span slots.
        if spec.keys.movable.is_some()
            && !atomic::share_slot(frontend, &program.keys)
            && let Some(error) = program::argument_error(&program.arguments, now)
        {
            return Err(error.into());
        }
        if let Some(blocking) = blocking::prepare(frontend, session, &plan, program)? {
            return Ok(blocking);
        }
        if !atomic::share_slot(frontend, &program.keys) && !program::crosses_slots(program) {
            return Err(CommandError::CrossSlot);
        }
    }
    if spec.name == "DUMP" {
        plan.terms.translate = dump::answer_in(frontend.live.dump_format());
    }
    plan.terms.with_outcome = session.with_outcome && matches!(spec.handler, Handler::Data(_));
    Ok(Prepared::Plan(plan.named(spec.name, options)))
}

/// Whether who watches all commands may see the one that was just prepared: none that may carry a secret, and none of those who
/// may not give it.
pub(super) fn may_be_shown(prepared: &Prepared, session: &Session) -> bool {
    !matches!(prepared, Prepared::Refused(_)) && !["ACL", "AUTH", "HELLO"].contains(&session.command)
}

/// One command.
#[derive(Debug, Clone, Copy)]
struct Spec {
    /// In capitals.
    name: &'static str,
    /// What follows the name, as manuals write it.
    arguments: &'static str,
    /// What it does, for people.
    summary: &'static str,
    /// How many arguments, the name included; at least that many when negative.
    arity: i64,
    flags: &'static [&'static str],
    keys: Keys,
    handler: Handler,
}

#[derive(Debug, Clone, Copy)]
enum Handler {
    /// Becomes a plan for the coordinator.
    Data(fn(&Request, UnixMillis) -> Result<Plan, CommandError>),
    /// Becomes a plan that no level changes.
    Levelless(fn(&Request, UnixMillis) -> Result<Plan, CommandError>),
    /// Becomes a plan that may span databases, so it chooses the keyspaces itself.
    Across(fn(&RespFrontend, &Session, &Request) -> Result<Plan, CommandError>),
    /// Runs code that this node may have kept. The argument after its name counts the keys.
    Script(fn(&RespFrontend, &Request) -> Result<Plan, CommandError>),
    /// Answered by the connection.
    Local(fn(&mut Context<'_>, &Request) -> Result<(), CommandError>),
    /// One or the other, depending on the subcommand.
    Either(fn(&Request) -> Result<Option<Plan>, CommandError>, LocalHandler),
    /// The same, depending also on the node and the client.
    EitherFor(PlanFor, LocalHandler),
    /// Decides by itself what is to be done.
    Custom(fn(&RespFrontend, Request) -> Result<Prepared, CommandError>),
    /// Begins something before its turn, and is answered OK at its turn.
    Early(fn(&RespFrontend, &Request) -> Result<(), CommandError>),
    /// `CL`: answered by the connection, or a level before another command.
    Level,
}

impl Spec {
    fn accepts(&self, arguments: usize) -> bool {
        let (arguments, least) = (arguments as u64, self.arity.unsigned_abs());
        if self.arity < 0 { arguments >= least } else { arguments == least }
    }

    /// What a client must be allowed to do for it; `None` when it may still have to prove who it is.
    fn scope(&self) -> Option<Scope> {
        let is = |flag| self.flags.contains(&flag);
        match (is("no_auth"), is("write") || is("admin")) {
            (true, _) => None,
            (false, true) => Some(Scope::Write),
            (false, false) => Some(Scope::Read),
        }
    }
}

const READ: &[&str] = &["readonly", "fast"];
const WRITE: &[&str] = &["write"];
const PLAIN: &[&str] = &["fast", "loading", "stale"];
/// Where its keys are, `COMMAND GETKEYS` tells.
const MOVABLE: &[&str] = &["fast", "loading", "stale", "movablekeys"];
const MOVABLE_READ: &[&str] = &["readonly", "movablekeys"];
const MOVABLE_WRITE: &[&str] = &["write", "movablekeys"];
/// They tell what other clients do.
const TELLING: &[&str] = &["admin", "loading", "stale"];
const UNPROVEN: &[&str] = &["fast", "loading", "stale", "no_auth"];

/// Subcommands that change more than the client's own connection: Redis flags them `admin`, their siblings not.
const ADMIN: &[(&str, &str)] = &[
    ("ACL", "DELUSER"),
    ("ACL", "DRYRUN"),
    ("ACL", "GETUSER"),
    ("ACL", "LIST"),
    ("ACL", "LOAD"),
    ("ACL", "LOG"),
    ("ACL", "SAVE"),
    ("ACL", "SETUSER"),
    ("ACL", "USERS"),
    ("CLIENT", "KILL"),
    ("CLIENT", "PAUSE"),
    ("CLIENT", "UNPAUSE"),
    ("CONFIG", "RESETSTAT"),
    ("CONFIG", "REWRITE"),
    ("CONFIG", "SET"),
    ("FUNCTION", "DELETE"),
    ("FUNCTION", "FLUSH"),
    ("FUNCTION", "LOAD"),
    ("SCRIPT", "FLUSH"),
];

type Translate = fn(&Request, UnixMillis) -> Result<Plan, CommandError>;
type PlanFor = fn(&RespFrontend, &Session, &Request) -> Result<Option<Plan>, CommandError>;
type LocalHandler = fn(&mut Context<'_>, &Request) -> Result<(), CommandError>;

const fn read(
    name: &'static str,
    arguments: &'static str,
    summary: &'static str,
    arity: i64,
    keys: Keys,
    plan: Translate,
) -> Spec {
    Spec { flags: READ, ..write(name, arguments, summary, arity, keys, plan) }
}

const fn write(
    name: &'static str,
    arguments: &'static str,
    summary: &'static str,
    arity: i64,
    keys: Keys,
    plan: Translate,
) -> Spec {
    Spec { name, arguments, summary, arity, flags: WRITE, keys, handler: Handler::Data(plan) }
}

/// One that `program` runs as an atomic operation.
const fn atomic(
    name: &'static str,
    arguments: &'static str,
    summary: &'static str,
    arity: i64,
    keys: Keys,
) -> Spec {
    write(name, arguments, summary, arity, keys, atomic::perform)
}

/// One that `program` runs on the result of a plain read.
const fn inspect(name: &'static str, arguments: &'static str, summary: &'static str, arity: i64) -> Spec {
    read(name, arguments, summary, arity, FIRST, atomic::query)
}

const fn local(
    name: &'static str,
    arguments: &'static str,
    summary: &'static str,
    arity: i64,
    answer: LocalHandler,
) -> Spec {
    Spec { name, arguments, summary, arity, flags: PLAIN, keys: NONE, handler: Handler::Local(answer) }
}

/// One that a client may give that has still to authenticate.
const fn unproven(
    name: &'static str,
    arguments: &'static str,
    summary: &'static str,
    arity: i64,
    answer: LocalHandler,
) -> Spec {
    Spec { flags: UNPROVEN, ..local(name, arguments, summary, arity, answer) }
}

const fn flush(name: &'static str, summary: &'static str, plan: Translate) -> Spec {
    let handler = Handler::Levelless(plan);
    Spec { name, arguments: "[ASYNC | SYNC]", summary, arity: -1, flags: WRITE, keys: NONE, handler }
}

const fn scripted(
    name: &'static str,
    summary: &'static str,
    flags: &'static [&'static str],
    plan: fn(&RespFrontend, &Request) -> Result<Plan, CommandError>,
) -> Spec {
    let arguments = "script numkeys [key [key ...]] [arg [arg ...]]";
    Spec { name, arguments, summary, arity: -3, flags, keys: NONE, handler: Handler::Script(plan) }
}

const fn either(
    name: &'static str,
    summary: &'static str,
    keys: Keys,
    plan: fn(&Request) -> Result<Option<Plan>, CommandError>,
    answer: LocalHandler,
) -> Spec {
    let (arguments, handler) = ("subcommand [argument ...]", Handler::Either(plan, answer));
    Spec { name, arguments, summary, arity: -2, flags: &["readonly"], keys, handler }
}

/// Reads the first key, and answers what `answer` makes of the reply.
fn reading(request: &Request, answer: ToAnswer) -> Result<Plan, CommandError> {
    Ok(Plan::one(Command::Get(Key::new(request.shared(1))?), answer))
}

/// The commands that `program` does not offer itself. The function that a row names says what the coordinator is asked and what the client is answered.
const SPECS: &[Spec] = &[
    Spec {
        name: "ACL",
        arguments: "subcommand [argument ...]",
        summary: "Manages the users of the whole cluster",
        arity: -2,
        flags: PLAIN,
        keys: NONE,
        handler: Handler::Custom(acl::acl),
    },
    atomic("APPEND", "key value", "Appends to a value", 3, FIRST),
    local("ASKING", "", "Accepted: every node serves every key", 1, cluster::accepted),
    unproven("AUTH", "[username] password", "Authenticates the connection", -2, acl::auth),
    inspect("BITCOUNT", "key [start end [BYTE | BIT]]", "Counts the set bits of a value", -2),
    atomic(
        "BITFIELD",
        "key [GET type offset | SET type offset value | INCRBY type offset increment | OVERFLOW mode ...]",
        "Reads and changes integers within a value",
        -2,
        FIRST,
    ),
    inspect("BITFIELD_RO", "key [GET type offset ...]", "Reads integers within a value", -2),
    atomic(
        "BITOP",
        "AND|OR|XOR|NOT|DIFF|DIFF1|ANDOR|ONE destkey key [key ...]",
        "Combines values bit by bit",
        -4,
        FROM_SECOND,
    ),
    inspect("BITPOS", "key bit [start [end [BYTE | BIT]]]", "Finds the first set or clear bit", -3),
    Spec {
        name: "CL",
        arguments: "[level [command [argument ...]]]",
        summary: "Tells or sets the connection's consistency level, or runs one command at a level",
        arity: -1,
        flags: MOVABLE,
        keys: NONE,
        handler: Handler::Level,
    },
    local(
        "CLIENT",
        "subcommand [argument ...]",
        "Tells and sets what a connection says of itself",
        -2,
        client::client,
    ),
    Spec {
        flags: &["readonly"],
        handler: Handler::EitherFor(cluster::plan, cluster::cluster),
        ..local(
            "CLUSTER",
            "subcommand [argument ...]",
            "Tells who owns which hash slots",
            -2,
            cluster::cluster,
        )
    },
    Spec {
        flags: &["readonly"],
        ..read(
            "CLUSTERSCAN",
            "cursor [MATCH pattern] [COUNT count] [TYPE type]",
            "Walks over all keys of the whole cluster, at a consistency level",
            -2,
            NONE,
            slots::cluster_scan,
        )
    },
    local(
        "COMMAND",
        "[subcommand [argument ...]]",
        "Tells which commands there are",
        -1,
        introspection::command,
    ),
    Spec {
        flags: TELLING,
        ..local(
            "COMMANDLOG",
            "subcommand [argument ...]",
            "Tells which commands were slow or large",
            -2,
            diagnosis::command_log,
        )
    },
    local(
        "CONFIG",
        "subcommand [argument ...]",
        "Tells settings, and changes those that can change while the node runs",
        -2,
        config::config,
    ),
    Spec {
        handler: Handler::Across(database::copy),
        ..atomic("COPY", "source destination [DB index] [REPLACE]", "Copies a value with its expiry", -3, TWO)
    },
    Spec {
        handler: Handler::EitherFor(slots::dbsize, server::dbsize),
        ..local("DBSIZE", "", "Counts the values of the selected database on this node", 1, server::dbsize)
    },
    Spec {
        name: "DEBUG",
        arguments: "SLEEP seconds",
        summary: "Keeps all clients of this node waiting for a time, if debug_sleep allows it",
        arity: -2,
        flags: TELLING,
        keys: NONE,
        handler: Handler::Early(diagnosis::debug),
    },
    atomic("DECR", "key", "Subtracts 1 from an integer", 2, FIRST),
    atomic("DECRBY", "key decrement", "Subtracts from an integer", 3, FIRST),
    write("DEL", "key [key ...]", "Deletes keys, at QUORUM unless a level is chosen", -2, ALL, key::delete),
    atomic("DELIFEQ", "key value", "Deletes a key if it has this value", 3, FIRST),
    local("DISCARD", "", "Forgets the commands since MULTI", 1, transaction::discard),
    local("ECHO", "message", "Answers the message", 2, connection::echo),
    scripted("EVAL", "Runs a Lua script on keys of one slot", MOVABLE_WRITE, script::eval),
    scripted("EVALSHA", "Runs a script by its SHA-1", MOVABLE_WRITE, script::eval_sha),
    scripted("EVALSHA_RO", "Runs a script that only reads, by its SHA-1", MOVABLE_READ, script::eval_sha),
    scripted("EVAL_RO", "Runs a Lua script that only reads", MOVABLE_READ, script::eval),
    local(
        "EXEC",
        "",
        "Runs the commands since MULTI, in one step if their keys share a slot",
        1,
        transaction::exec,
    ),
    read("EXISTS", "key [key ...]", "Counts the keys that exist", -2, ALL, key::exists),
    write(
        "EXPIRE",
        "key seconds [NX | XX | GT | LT]",
        "Lets a key expire after a time",
        -3,
        FIRST,
        key::expire,
    ),
    write(
        "EXPIREAT",
        "key unix-time-seconds [NX | XX | GT | LT]",
        "Lets a key expire at an instant",
        -3,
        FIRST,
        key::expire_at,
    ),
    read("EXPIRETIME", "key", "Tells when a key expires, in Unix seconds", 2, FIRST, key::expire_time),
    scripted("FCALL", "Runs a function by its name", MOVABLE_WRITE, function::call),
    scripted("FCALL_RO", "Runs a function that only reads", MOVABLE_READ, function::call),
    flush("FLUSHALL", "Drops all keys of the whole cluster", keyspace::flush_all),
    flush(
        "FLUSHDB",
        "Drops all keys of the selected database, in the whole cluster",
        keyspace::flush_database,
    ),
    local("FUNCTION", "subcommand [argument ...]", "Manages this node's libraries", -2, function::function),
    read("GET", "key", "Reads a value", 2, FIRST, string::get),
    inspect("GETBIT", "key offset", "Reads one bit of a value", 3),
    atomic("GETDEL", "key", "Reads a value and deletes it", 2, FIRST),
    write(
        "GETEX",
        "key [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | PERSIST]",
        "Reads a value, and then changes when it expires",
        -2,
        FIRST,
        string::getex,
    ),
    read("GETRANGE", "key start end", "Reads a part of a value", 4, FIRST, string::getrange),
    atomic("GETSET", "key value", "Stores a value and answers the old one", 3, FIRST),
    unproven(
        "HELLO",
        "[protover [AUTH username password] [SETNAME clientname]]",
        "Greets, and chooses RESP2 or RESP3",
        -1,
        hello::hello,
    ),
    Spec {
        flags: TELLING,
        ..local(
            "HOTKEYS",
            "GET [COUNT count]",
            "Tells which keys this node is asked for most",
            -2,
            diagnosis::hot_keys,
        )
    },
    atomic("INCR", "key", "Adds 1 to an integer", 2, FIRST),
    atomic("INCRBY", "key increment", "Adds to an integer", 3, FIRST),
    atomic("INCRBYFLOAT", "key increment", "Adds to a decimal number", 3, FIRST),
    local("INFO", "[section [section ...]]", "Tells about this node", -1, server::info),
    Spec {
        name: "KEYS",
        arguments: "pattern",
        summary: "Tells all keys of the cluster that match, up to 250,000",
        arity: 2,
        flags: &["readonly"],
        keys: NONE,
        handler: Handler::Levelless(keyspace::keys),
    },
    Spec {
        flags: TELLING,
        ..local(
            "LATENCY",
            "subcommand [argument ...]",
            "Tells when commands took long",
            -2,
            diagnosis::latency,
        )
    },
    either(
        "MEMORY",
        "Tells what a key is charged, and what memory is used for",
        SECOND,
        object::memory_plan,
        object::memory,
    ),
    read("MGET", "key [key ...]", "Reads many values", -2, ALL, string::mget),
    Spec {
        flags: TELLING,
        ..local("MONITOR", "", "Shows every command that this node is sent", 1, diagnosis::monitor)
    },
    Spec {
        handler: Handler::Across(database::move_key),
        ..atomic("MOVE", "key db", "Moves a key to another database", 3, FIRST)
    },
    write("MSET", "key value [key value ...]", "Stores many values", -3, PAIRS, string::mset),
    Spec {
        flags: MOVABLE_WRITE,
        ..write(
            "MSETEX",
            "numkeys key value [key value ...] [NX | XX] [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | KEEPTTL]",
            "Stores many values with an expiry",
            -4,
            COUNTED_PAIRS,
            string::msetex,
        )
    },
    atomic("MSETNX", "key value [key value ...]", "Stores many values if none of the keys exists", -3, PAIRS),
    local("MULTI", "", "Keeps the commands that follow until EXEC", 1, transaction::multi),
    either("OBJECT", "Tells how a value is kept", SECOND, object::object_plan, object::object),
    write("PERSIST", "key", "Takes the expiry of a key away", 2, FIRST, key::persist),
    write(
        "PEXPIRE",
        "key milliseconds [NX | XX | GT | LT]",
        "Lets a key expire after a time",
        -3,
        FIRST,
        key::pexpire,
    ),
    write(
        "PEXPIREAT",
        "key unix-time-milliseconds [NX | XX | GT | LT]",
        "Lets a key expire at an instant",
        -3,
        FIRST,
        key::pexpire_at,
    ),
    read("PEXPIRETIME", "key", "Tells when a key expires, in Unix milliseconds", 2, FIRST, key::pexpire_time),
    local("PING", "[message]", "Answers PONG, or the message", -1, connection::ping),
    write(
        "PSETEX",
        "key milliseconds value",
        "Stores a value that expires after a time",
        4,
        FIRST,
        string::psetex,
    ),
    read("PTTL", "key", "Tells how long a key has to live, in milliseconds", 2, FIRST, key::pttl),
    unproven("QUIT", "", "Closes the connection", -1, connection::quit),
    Spec {
        name: "RANDOMKEY",
        arguments: "",
        summary: "Tells a key of the cluster, drawn by chance",
        arity: 1,
        flags: &["readonly"],
        keys: NONE,
        handler: Handler::Levelless(keyspace::random_key),
    },
    local("READONLY", "", "Accepted: every node serves reads and writes", 1, cluster::readonly),
    local("READWRITE", "", "Accepted: every node serves reads and writes", 1, cluster::readwrite),
    atomic("RENAMENX", "key newkey", "Moves a value to a key that does not exist", 3, TWO),
    unproven("RESET", "", "Makes the connection as it began", 1, connection::reset),
    local("ROLE", "", "Answers master: every node takes writes", 1, server::role),
    Spec {
        name: "SCAN",
        arguments: "cursor [MATCH pattern] [COUNT count] [TYPE type]",
        summary: "Walks over all keys of the whole cluster",
        arity: -2,
        flags: &["readonly"],
        keys: NONE,
        handler: Handler::Across(slots::scan),
    },
    local("SCRIPT", "subcommand [argument ...]", "Manages this node's scripts", -2, script::script),
    local("SELECT", "index", "Selects one of 16 databases", 2, database::select),
    write(
        "SET",
        "key value [NX | XX | IFEQ value | IFNE value | IFDEQ digest | IFDNE digest] [GET] [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | KEEPTTL]",
        "Stores a value",
        -3,
        FIRST,
        string::set,
    ),
    atomic("SETBIT", "key offset value", "Sets or clears one bit of a value", 4, FIRST),
    write("SETEX", "key seconds value", "Stores a value that expires after a time", 4, FIRST, string::setex),
    atomic("SETNX", "key value", "Stores a value unless the key exists", 3, FIRST),
    atomic("SETRANGE", "key offset value", "Overwrites a part of a value", 4, FIRST),
    Spec {
        name: "SHOAL.EXPLAIN",
        arguments: "key",
        summary: "Tells what every owner of a key holds, and where hints of it wait",
        arity: 2,
        flags: &["readonly"],
        keys: FIRST,
        handler: Handler::Levelless(key::explain),
    },
    atomic(
        "SHOAL.LIMIT",
        "key rate burst [PERIOD milliseconds] [COST units]",
        "Takes units of a rate limit",
        -4,
        FIRST,
    ),
    atomic("SHOAL.LOCK", "key milliseconds", "Takes a lock and returns its fencing token", 3, FIRST),
    local(
        "SHOAL.OUTCOME",
        "[ON | OFF]",
        "Tells or sets whether answers come with what they were worth",
        -1,
        consistency::outcome,
    ),
    atomic("SHOAL.RENEW", "key token milliseconds", "Changes when a held lock expires", 4, FIRST),
    atomic("SHOAL.UNLOCK", "key token", "Frees a held lock", 3, FIRST),
    Spec {
        flags: TELLING,
        ..local(
            "SLOWLOG",
            "subcommand [argument ...]",
            "Tells which commands took long",
            -2,
            diagnosis::slow_log,
        )
    },
    read("STRLEN", "key", "Tells the length of a value", 2, FIRST, string::strlen),
    read("SUBSTR", "key start end", "Reads a part of a value, as GETRANGE does", 4, FIRST, string::getrange),
    Spec {
        name: "SWAPDB",
        arguments: "index1 index2",
        summary: "Swaps two databases for all Redis clients",
        arity: 3,
        flags: WRITE,
        keys: NONE,
        handler: Handler::Levelless(database::swap),
    },
    local("TIME", "", "Tells the cluster's time", 1, server::time),
    read(
        "TOUCH",
        "key [key ...]",
        "Counts the keys that exist, and counts as their use",
        -2,
        ALL,
        key::exists,
    ),
    read("TTL", "key", "Tells how long a key has to live, in seconds", 2, FIRST, key::ttl),
    read("TYPE", "key", "Tells the type of a value", 2, FIRST, key::type_name),
    write("UNLINK", "key [key ...]", "Deletes keys, as DEL does", -2, ALL, key::delete),
    local("UNWATCH", "", "Forgets the watched keys", 1, transaction::unwatch),
    Spec {
        keys: ALL,
        ..local(
            "WATCH",
            "key [key ...]",
            "Lets the next EXEC fail if one of the keys changes",
            -2,
            transaction::watch,
        )
    },
];

/// The tables of all files. Their rows outrank those of `program`.
const TABLES: &[&[Spec]] = &[SPECS, dump::SPECS, lease::SPECS, pubsub::SPECS];

static DIRECTORY: LazyLock<Directory<Spec>> = LazyLock::new(|| {
    let specs = TABLES.iter().copied().flatten().copied().chain(program::all().filter_map(offered));
    Directory::new(specs.map(|spec| (spec.name, spec)))
});

/// The row of a command that `program` offers: a query if it only reads, and else an atomic operation.
fn offered(command: &program::Command) -> Option<Spec> {
    let (arguments, summary) = command.manual?;
    let flags = match (command.is_read(), command.keys.movable) {
        (true, None) => READ,
        (true, Some(_)) => MOVABLE_READ,
        (false, None) => WRITE,
        (false, Some(_)) => MOVABLE_WRITE,
    };
    let plan = if command.is_read() { atomic::query } else { atomic::perform };
    Some(Spec { flags, ..write(command.name, arguments, summary, command.arity.into(), command.keys, plan) })
}

/// The names of all commands.
pub(super) fn names() -> impl Iterator<Item = &'static str> {
    DIRECTORY.sorted().into_iter().map(|spec| spec.name)
}

/// The command that `request` runs, behind a level too, and the key that follows its name. Each is empty if there is none.
pub(super) fn name_and_key(request: &Request) -> (&'static str, &[u8]) {
    let at = if request.len() > 2 && is(request.argument(0), "CL") { 2 } else { 0 };
    match lookup(request.argument(at)) {
        Some(spec) if spec.keys.first == 1 => (spec.name, request.argument(at + 1)),
        spec => (spec.map_or("", |spec| spec.name), &[]),
    }
}

/// The command `request` names.
fn find(request: &Request) -> Result<&'static Spec, CommandError> {
    let name = request.argument(0);
    let unknown = || refused::reason(name).unwrap_or_else(|| CommandError::unknown(request));
    let spec = lookup(name).ok_or_else(unknown)?;
    if spec.accepts(request.len()) { Ok(spec) } else { Err(CommandError::Arity(spec.name)) }
}

/// The same, if the client may give it. Every request passes here, the one after `CL` as well.
fn permitted(
    frontend: &RespFrontend,
    session: &Session,
    request: &Request,
) -> Result<&'static Spec, CommandError> {
    let spec = match find(request) {
        Err(CommandError::Refused { .. }) if session.identity.is_none() => {
            frontend.gate.count(Refused::Missing);
            return Err(CommandError::Unproven);
        }
        found => found?,
    };
    if let Some(identity) = &session.identity
        && let Some(permissions) = identity.restrictions()
    {
        admission::check(permissions, spec, request)
            .map_err(|it| admission::deny(frontend, session, identity, it))?;
    }
    // Nothing is looked up for who may do everything.
    if session.identity.as_ref().is_some_and(|identity| identity.scope() == Scope::Write) {
        return Ok(spec);
    }
    let admin = ADMIN.iter().find(|(name, sub)| *name == spec.name && is(request.argument(1), sub));
    let needed = if admin.is_some() { Some(Scope::Write) } else { spec.scope() };
    let (why, error) = match (&session.identity, needed) {
        (_, None) => return Ok(spec),
        (Some(identity), Some(scope)) if identity.scope() >= scope => return Ok(spec),
        (Some(identity), _) => {
            let user = identity.name().to_owned();
            let command = admin.map_or_else(|| spec.name.to_owned(), |(name, sub)| format!("{name}|{sub}"));
            (Refused::Forbidden, CommandError::Forbidden { user, command })
        }
        (None, _) => (Refused::Missing, CommandError::Unproven),
    };
    frontend.gate.count(why);
    Err(error)
}

/// The command of that name, in any case.
fn lookup(name: &[u8]) -> Option<&'static Spec> {
    DIRECTORY.get(name)
}

#[cfg(test)]
mod tests;
