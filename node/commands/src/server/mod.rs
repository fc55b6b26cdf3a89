//! Commands about a node, a connection or a whole database. The RESP frontend of a node serves them.
//!
//! Some have code for scripts. Any owner may run a script, so that code describes no single node.

pub(crate) mod acl;
pub(crate) mod cluster;
pub(crate) mod connection;
pub(crate) mod diagnosis;
pub(crate) mod keyspace;
pub(crate) mod scripting;

use crate::{ProgramError, REDIS_VERSION, Workspace, is, table::prelude::*, words};
use bytes::Bytes;
use shoal_proto::types::Output;

pub(crate) const COMMANDS: &[Command] = &[
    Command::node("COMMAND", -1, Handler::Command)
        .doc("", "Describes all commands")
        .subcommands(COMMAND)
        .flags(CONNECTION | ANY_TIME)
        .group("server"),
    Command::container("CONFIG", "Returns and changes settings", CONFIG),
    Command::node("INFO", -1, Handler::Info)
        .doc("[section [section ...]]", "Describes this node")
        .script_code(info)
        .flags(DANGEROUS | ANY_TIME),
    Command::node("ROLE", 1, Handler::Role)
        .doc("", "Returns master: every node takes writes")
        .flags(DANGEROUS | NO_SCRIPT | ANY_TIME | FAST | IN_ADMIN),
    Command::new("TIME", 1, Route::Keyless)
        .doc("", "Returns the cluster's time")
        .code(time)
        .flags(ANY_TIME | FAST),
];

const COMMAND: &[Command] = &[
    Command::node("COMMAND|COUNT", 2, Handler::Command)
        .doc("", "Counts the commands")
        .flags(CONNECTION | ANY_TIME),
    Command::node("COMMAND|DOCS", -2, Handler::Command)
        .doc("[command [command ...]]", "Returns the summaries and the arguments of commands")
        .flags(CONNECTION | ANY_TIME),
    Command::node("COMMAND|GETKEYS", -3, Handler::Command)
        .doc("command [arg [arg ...]]", "Returns the keys of a command")
        .flags(CONNECTION | ANY_TIME),
    Command::node("COMMAND|GETKEYSANDFLAGS", -3, Handler::Command)
        .doc("command [arg [arg ...]]", "Returns the keys of a command, and how it uses them")
        .flags(CONNECTION | ANY_TIME),
    Command::node("COMMAND|INFO", -2, Handler::Command)
        .doc("[command [command ...]]", "Returns the arity, flags, keys and categories of commands")
        .flags(CONNECTION | ANY_TIME),
    Command::node("COMMAND|LIST", -2, Handler::Command)
        .doc("[FILTERBY <MODULE module | ACLCAT category | PATTERN pattern>]", "Lists the names of commands")
        .flags(CONNECTION | ANY_TIME),
    Command::help("COMMAND|HELP").flags(CONNECTION),
];

const CONFIG: &[Command] = &[
    Command::node("CONFIG|GET", -3, Handler::Config)
        .doc("pattern [pattern ...]", "Returns the settings that match, by Shoal's names and by Redis's")
        .flags(ADMIN | NO_SCRIPT | ANY_TIME | FOR_READERS),
    Command::node("CONFIG|RESETSTAT", 2, Handler::Config)
        .doc("", "Resets the counters of INFO, but not those of /metrics")
        .flags(ADMIN | NO_SCRIPT | ANY_TIME),
    Command::refused("CONFIG|REWRITE", "The server is running without a config file"),
    Command::node("CONFIG|SET", -4, Handler::Config)
        .doc("setting value [setting value ...]", "Changes settings of this node until it stops")
        .flags(ADMIN | NO_SCRIPT | ANY_TIME),
    Command::help("CONFIG|HELP"),
];

/// `INFO [section...]`: the fields that are the same on all nodes.
fn info(_: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    let sections = [
        ("Server", format!("redis_version:{REDIS_VERSION}\r\nredis_mode:cluster")),
        ("Replication", "role:master\r\nconnected_slaves:0".into()),
        ("Cluster", "cluster_enabled:1".into()),
    ];
    let is_asked = |name| words(&arguments[1..]).any(|word| is(word, name));
    let wants_all = arguments.len() == 1 || ["all", "default", "everything"].into_iter().any(is_asked);
    let wanted = sections.iter().filter(|(name, _)| wants_all || is_asked(name));
    let texts: Vec<_> = wanted.map(|(name, fields)| format!("# {name}\r\n{fields}\r\n")).collect();
    Ok(Output::Bulk(texts.join("\r\n").into()))
}

fn time(workspace: &mut Workspace<'_>, _: &[Bytes]) -> Result<Output, ProgramError> {
    let millis = workspace.now().0;
    let parts = [millis / 1000, millis % 1000 * 1000];
    Ok(Output::Array(parts.map(|part| Output::Bulk(part.to_string().into())).into()))
}
