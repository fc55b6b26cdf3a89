//! Commands about a connection.

use crate::{ProgramError, Workspace, number::integer, table::prelude::*};
use bytes::Bytes;
use shoal_proto::types::{Database, Keyspace, Output};

const CLIENT_KILL_SYNTAX: &str = "<ip:port | [ID client-id] [TYPE NORMAL|MASTER|SLAVE|REPLICA|PUBSUB] [USER username] [ADDR ip:port] \
     [LADDR ip:port] [SKIPME YES|NO] [MAXAGE seconds]>";

pub(crate) const COMMANDS: &[Command] = &[
    Command::node("CL", -1, Handler::Level)
        .doc(
            "[level [command [argument ...]]]",
            "Returns or sets the connection's consistency level, or runs one command at a level",
        )
        .flags(CONNECTION | FAST | ANY_TIME | MOVABLE_KEYS),
    Command::container("CLIENT", "Describes and changes the connections of this node", CLIENT)
        .group("connection"),
    Command::new("ECHO", 2, Route::Keyless)
        .doc("message", "Returns the message")
        .code(|_, arguments| Ok(Output::Bulk(arguments[1].clone())))
        .flags(CONNECTION | ANY_TIME | FAST),
    Command::node("HELLO", -1, Handler::Hello)
        .doc("[protover [AUTH username password] [SETNAME clientname]]", "Greets, and chooses RESP2 or RESP3")
        .flags(CONNECTION | NO_SCRIPT | ANY_TIME | FAST | NO_AUTH | ALLOW_BUSY | SECRET),
    Command::node("PING", -1, Handler::Ping)
        .doc("[message]", "Returns PONG, or the message")
        .code(ping)
        .flags(CONNECTION | FAST | FOR_SUBSCRIBERS),
    Command::node("QUIT", -1, Handler::Quit)
        .doc("", "Closes the connection")
        .flags(CONNECTION | NO_SCRIPT | ANY_TIME | FAST | NO_AUTH | ALLOW_BUSY | UNQUEUED | FOR_SUBSCRIBERS),
    Command::node("RESET", 1, Handler::Reset)
        .doc("", "Resets the connection")
        .flags(CONNECTION | NO_SCRIPT | ANY_TIME | FAST | NO_AUTH | ALLOW_BUSY | UNQUEUED | FOR_SUBSCRIBERS),
    Command::node("SELECT", 2, Handler::Select)
        .doc("index", "Selects one of 16 databases")
        .script_code(select)
        .flags(CONNECTION | ANY_TIME | FAST | FIRST_ARGUMENT_RULES),
    Command::node("SHOAL.OUTCOME", -1, Handler::Outcome)
        .doc("[ON | OFF]", "Returns or sets whether replies carry their outcome")
        .flags(CONNECTION | FAST | ANY_TIME),
    Command::node("WAIT", 3, Handler::Wait)
        .doc(
            "numreplicas timeout",
            "Waits until so many other owners hold all earlier writes, and counts them",
        )
        .flags(CONNECTION | BLOCKING)
        .group("generic"),
];

const CLIENT: &[Command] = &[
    Command::node("CLIENT|CACHING", 3, Handler::Client)
        .doc("YES|NO", "Chooses whether the next command is tracked, with OPTIN or OPTOUT")
        .flags(CONNECTION | NO_SCRIPT | ANY_TIME),
    Command::node("CLIENT|GETNAME", 2, Handler::Client)
        .doc("", "Returns the name of this connection")
        .flags(CONNECTION | NO_SCRIPT | ANY_TIME),
    Command::node("CLIENT|GETREDIR", 2, Handler::Client)
        .doc("", "Returns 0 if tracking is on, and else -1")
        .flags(CONNECTION | NO_SCRIPT | ANY_TIME),
    Command::node("CLIENT|ID", 2, Handler::Client)
        .doc("", "Returns the id of this connection")
        .flags(CONNECTION | NO_SCRIPT | ANY_TIME),
    Command::node("CLIENT|INFO", 2, Handler::Client)
        .doc("", "Describes this connection")
        .flags(CONNECTION | NO_SCRIPT | ANY_TIME),
    Command::node("CLIENT|KILL", -3, Handler::Client)
        .doc(CLIENT_KILL_SYNTAX, "Closes connections of this node")
        .flags(CONNECTION | ADMIN | NO_SCRIPT | ANY_TIME),
    Command::node("CLIENT|LIST", -2, Handler::Client)
        .doc(
            "[TYPE NORMAL|MASTER|REPLICA|PUBSUB] [ID client-id [client-id ...]]",
            "Describes the connections of this node",
        )
        .flags(CONNECTION | ADMIN | NO_SCRIPT | ANY_TIME | FOR_READERS),
    Command::node("CLIENT|MAINT_NOTIFICATIONS", -3, Handler::Client)
        .doc(
            "ON|OFF [MOVING-ENDPOINT-TYPE type]",
            "Sends MOVING before this node stops, and SMIGRATED when others come or go",
        )
        .flags(CONNECTION | NO_SCRIPT | ANY_TIME),
    Command::node("CLIENT|NO-EVICT", 3, Handler::Client)
        .doc("ON|OFF", "Keeps this connection open when clients hold too much memory")
        .flags(CONNECTION | ADMIN | NO_SCRIPT | ANY_TIME | FOR_READERS),
    Command::node("CLIENT|NO-TOUCH", 3, Handler::Client)
        .doc("ON|OFF", "Accepted: a read still counts as a use of its key")
        .flags(CONNECTION | NO_SCRIPT | ANY_TIME),
    Command::node("CLIENT|PAUSE", -3, Handler::Client)
        .doc("milliseconds [WRITE | ALL]", "Pauses the commands, or the writes, of all clients of this node")
        .flags(CONNECTION | ADMIN | NO_SCRIPT | ANY_TIME),
    Command::node("CLIENT|REPLY", 3, Handler::Client)
        .doc("ON|OFF|SKIP", "Chooses which commands get a reply")
        .flags(CONNECTION | NO_SCRIPT | ANY_TIME | NOT_IN_MULTI),
    Command::node("CLIENT|SETINFO", 4, Handler::Client)
        .doc("<LIB-NAME name | LIB-VER version>", "Names the library of this connection")
        .flags(CONNECTION | NO_SCRIPT | ANY_TIME),
    Command::node("CLIENT|SETNAME", 3, Handler::Client)
        .doc("name", "Names this connection")
        .flags(CONNECTION | NO_SCRIPT | ANY_TIME),
    Command::node("CLIENT|TRACKING", -3, Handler::Client)
        .doc(
            "ON|OFF [PREFIX prefix ...] [BCAST] [OPTIN] [OPTOUT] [NOLOOP]",
            "Sends invalidations for the keys that this connection reads, or for prefixes",
        )
        .flags(CONNECTION | NO_SCRIPT | ANY_TIME),
    Command::node("CLIENT|TRACKINGINFO", 2, Handler::Client)
        .doc("", "Returns the settings of TRACKING")
        .flags(CONNECTION | NO_SCRIPT | ANY_TIME),
    Command::node("CLIENT|UNBLOCK", -3, Handler::Client)
        .doc("client-id [TIMEOUT | ERROR]", "Ends the wait of a blocked connection")
        .flags(CONNECTION | ADMIN | NO_SCRIPT | ANY_TIME),
    Command::node("CLIENT|UNPAUSE", 2, Handler::Client)
        .doc("", "Ends a pause")
        .flags(CONNECTION | ADMIN | NO_SCRIPT | ANY_TIME),
    Command::help("CLIENT|HELP").flags(CONNECTION),
];

fn ping(_: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    match arguments {
        [_] => Ok(Output::Status("PONG".into())),
        [_, message] => Ok(Output::Bulk(message.clone())),
        _ => Err(ProgramError::Arity("PING")),
    }
}

/// `SELECT index`, for the database that has the script's keys.
fn select(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result<Output, ProgramError> {
    let database =
        Database::new(integer(&arguments[1])?).ok_or(ProgramError::Invalid("DB index is out of range"))?;
    let keyspace = workspace.databases.keyspace(database);
    if workspace.cells().all(|(named, _)| Keyspace::of(named.key.as_bytes()) == keyspace) {
        Ok(Output::ok())
    } else {
        Err(ProgramError::Invalid("A script stays in its caller's database: send SELECT from the client"))
    }
}
