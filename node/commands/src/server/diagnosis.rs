//! Commands that show the load of a node, and its slow commands.

use crate::table::prelude::*;

const ALWAYS_COUNTED: &str = "hot keys are counted all the time, over the last second";
const SEE_METRICS: &str = "the metrics of the HTTP port have histograms of all requests";

pub(crate) const COMMANDS: &[Command] = &[
    Command::container("COMMANDLOG", "Shows the commands that were slow or large", COMMANDLOG),
    Command::node("DEBUG", -2, Handler::Debug)
        .doc("SLEEP seconds", "Pauses all clients of this node, if debug_sleep allows it")
        .flags(ADMIN | NO_SCRIPT | ANY_TIME | NOT_IN_MULTI | FIRST_ARGUMENT_RULES),
    Command::container("HOTKEYS", "Shows the most requested keys of this node", HOTKEYS),
    Command::container("LATENCY", "Shows when commands were slow", LATENCY),
    Command::node("MONITOR", 1, Handler::Monitor)
        .doc("", "Shows every command that this node receives")
        .flags(ADMIN | NO_SCRIPT | ANY_TIME),
    Command::container("SLOWLOG", "Shows the commands that were slow", SLOWLOG),
];

const COMMANDLOG: &[Command] = &[
    Command::node("COMMANDLOG|GET", 4, Handler::CommandLog)
        .doc(
            "count SLOW|LARGE-REQUEST|LARGE-REPLY",
            "Returns the latest entries, as SLOWLOG does. Large ones have bytes in place of microseconds",
        )
        .flags(ADMIN | ANY_TIME),
    Command::node("COMMANDLOG|LEN", 3, Handler::CommandLog)
        .doc("SLOW|LARGE-REQUEST|LARGE-REPLY", "Counts the entries")
        .flags(ADMIN | ANY_TIME),
    Command::node("COMMANDLOG|RESET", 3, Handler::CommandLog)
        .doc("SLOW|LARGE-REQUEST|LARGE-REPLY", "Clears the entries")
        .flags(ADMIN | ANY_TIME),
    Command::help("COMMANDLOG|HELP"),
];

const HOTKEYS: &[Command] = &[
    Command::node("HOTKEYS|GET", -2, Handler::HotKeys)
        .doc("[COUNT count]", "Returns the most requested keys and their requests per second")
        .flags(ADMIN | NO_SCRIPT),
    Command::refused("HOTKEYS|RESET", ALWAYS_COUNTED),
    Command::refused("HOTKEYS|START", ALWAYS_COUNTED),
    Command::refused("HOTKEYS|STOP", ALWAYS_COUNTED),
    Command::help("HOTKEYS|HELP"),
];

const LATENCY: &[Command] = &[
    Command::refused("LATENCY|DOCTOR", SEE_METRICS),
    Command::refused("LATENCY|GRAPH", SEE_METRICS),
    Command::node("LATENCY|HISTOGRAM", -2, Handler::Latency)
        .doc("[command [command ...]]", "Returns how many calls took up to each number of microseconds")
        .flags(ADMIN | NO_SCRIPT | ANY_TIME),
    Command::node("LATENCY|HISTORY", 3, Handler::Latency)
        .doc("event", "Returns each second in which a command took 10 ms or more, with its longest time")
        .flags(ADMIN | NO_SCRIPT | ANY_TIME),
    Command::node("LATENCY|LATEST", 2, Handler::Latency)
        .doc("", "Returns the latest such second")
        .flags(ADMIN | NO_SCRIPT | ANY_TIME),
    Command::node("LATENCY|RESET", -2, Handler::Latency)
        .doc("[event [event ...]]", "Clears these seconds")
        .flags(ADMIN | NO_SCRIPT | ANY_TIME),
    Command::help("LATENCY|HELP"),
];

const SLOWLOG: &[Command] = &[
    Command::node("SLOWLOG|GET", -2, Handler::SlowLog)
        .doc("[count [DETAILS]]", "Returns the latest requests that took 10 ms or more, by default 10")
        .flags(ADMIN | ANY_TIME),
    Command::node("SLOWLOG|LEN", 2, Handler::SlowLog).doc("", "Counts the entries").flags(ADMIN | ANY_TIME),
    Command::node("SLOWLOG|RESET", 2, Handler::SlowLog).doc("", "Clears the entries").flags(ADMIN | ANY_TIME),
    Command::help("SLOWLOG|HELP"),
];
