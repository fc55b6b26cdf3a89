//! `AUTH` and `ACL`.

use crate::table::prelude::*;

pub(crate) const COMMANDS: &[Command] = &[
    Command::container("ACL", "Manages the users of the whole cluster", ACL).flags(SECRET),
    Command::node("AUTH", -2, Handler::Auth)
        .doc("[username] password", "Authenticates the connection")
        .flags(CONNECTION | NO_SCRIPT | ANY_TIME | FAST | NO_AUTH | ALLOW_BUSY | SECRET),
];

const ACL: &[Command] = &[
    Command::node("ACL|CAT", -2, Handler::Acl)
        .doc("[category]", "Lists the categories, or the commands of one")
        .flags(NO_SCRIPT | ANY_TIME),
    Command::node("ACL|DELUSER", -3, Handler::DeleteUsers)
        .doc("username [username ...]", "Deletes users on all nodes")
        .flags(ADMIN | NO_SCRIPT | ANY_TIME),
    Command::node("ACL|DRYRUN", -4, Handler::Acl)
        .doc("username command [arg [arg ...]]", "Checks whether a user may run a command")
        .flags(ADMIN | NO_SCRIPT | ANY_TIME),
    Command::node("ACL|GENPASS", -2, Handler::Acl)
        .doc("[bits]", "Returns a random password, by default of 256 bits")
        .flags(NO_SCRIPT | ANY_TIME),
    Command::node("ACL|GETUSER", 3, Handler::Acl)
        .doc("username", "Returns the rules of a user")
        .flags(ADMIN | NO_SCRIPT | ANY_TIME),
    Command::node("ACL|LIST", 2, Handler::Acl)
        .doc("", "Returns the rules of all users")
        .flags(ADMIN | NO_SCRIPT | ANY_TIME),
    Command::refused("ACL|LOAD", "there is no ACL file: the cluster stores what ACL SETUSER sets"),
    Command::node("ACL|LOG", -2, Handler::Acl)
        .doc("[count | RESET]", "Returns or clears the latest denials of this node")
        .flags(ADMIN | NO_SCRIPT | ANY_TIME),
    Command::node("ACL|SAVE", 2, Handler::Acl)
        .doc("", "Does nothing: the cluster stores every change")
        .flags(ADMIN | NO_SCRIPT | ANY_TIME),
    Command::node("ACL|SETUSER", -3, Handler::SetUser)
        .doc("username [rule [rule ...]]", "Creates or changes a user on all nodes")
        .flags(ADMIN | NO_SCRIPT | ANY_TIME),
    Command::node("ACL|USERS", 2, Handler::Acl)
        .doc("", "Lists the names of all users")
        .flags(ADMIN | NO_SCRIPT | ANY_TIME),
    Command::node("ACL|WHOAMI", 2, Handler::Acl)
        .doc("", "Returns the user of this connection")
        .flags(NO_SCRIPT | ANY_TIME),
    Command::help("ACL|HELP"),
];
