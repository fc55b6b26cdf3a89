//! Commands that manage the scripts and libraries of the cluster.

use crate::table::prelude::*;

pub(crate) const COMMANDS: &[Command] = &[
    Command::container("FUNCTION", "Manages the cluster's libraries", FUNCTION).group("scripting"),
    Command::container("SCRIPT", "Manages the cluster's scripts", SCRIPT).group("scripting"),
];

const FUNCTION: &[Command] = &[
    Command::node("FUNCTION|DELETE", 3, Handler::Function)
        .doc("library-name", "Drops a library")
        .flags(SCRIPTING | WRITE | NO_SCRIPT),
    Command::node("FUNCTION|FLUSH", -2, Handler::Function)
        .doc("[ASYNC | SYNC]", "Drops all libraries")
        .flags(SCRIPTING | WRITE | NO_SCRIPT),
    Command::node("FUNCTION|KILL", 2, Handler::Function)
        .doc("", "Returns NOTBUSY: a function ends at its limits")
        .flags(SCRIPTING | NO_SCRIPT | ALLOW_BUSY),
    Command::node("FUNCTION|LIST", -2, Handler::Function)
        .doc("[LIBRARYNAME pattern] [WITHCODE]", "Describes the libraries")
        .flags(SCRIPTING | NO_SCRIPT),
    Command::node("FUNCTION|LOAD", -3, Handler::Function)
        .doc("[REPLACE] code", "Keeps a library on all nodes")
        .flags(SCRIPTING | WRITE | DENY_OOM | NO_SCRIPT),
    Command::help("FUNCTION|HELP").flags(SCRIPTING),
];

const SCRIPT: &[Command] = &[
    Command::node("SCRIPT|EXISTS", -3, Handler::Script)
        .doc("sha1 [sha1 ...]", "Checks which scripts the cluster has")
        .flags(SCRIPTING | NO_SCRIPT),
    Command::node("SCRIPT|FLUSH", -2, Handler::Script)
        .doc("[ASYNC | SYNC]", "Drops all scripts")
        .flags(SCRIPTING | NO_SCRIPT | MAY_WRITE),
    Command::node("SCRIPT|KILL", 2, Handler::Script)
        .doc("", "Returns NOTBUSY: a script ends at its limits")
        .flags(SCRIPTING | NO_SCRIPT | ALLOW_BUSY),
    Command::node("SCRIPT|LOAD", 3, Handler::Script)
        .doc("script", "Keeps a script on all nodes, and returns its SHA-1")
        .flags(SCRIPTING | NO_SCRIPT | STALE),
    Command::help("SCRIPT|HELP").flags(SCRIPTING),
];
