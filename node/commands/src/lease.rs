//! Leases: one caller loads a missing value. The coordinator serves them.

use crate::table::keys::FIRST;
use crate::table::prelude::*;

const SHOAL_FILL_SYNTAX: &str =
    "key token value [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds]";

pub(crate) const COMMANDS: &[Command] = &[
    Command::new("SHOAL.EXTEND", 4, Route::Plain(Plain::Extend))
        .doc("key token milliseconds", "Changes when a lease expires")
        .on(FIRST)
        .flags(STRING | WRITE),
    Command::new("SHOAL.FILL", -4, Route::Plain(Plain::Fill))
        .doc(SHOAL_FILL_SYNTAX, "Stores a loaded value, unless the key has changed since its lease began")
        .on(FIRST)
        .flags(STRING | WRITE | DENY_OOM),
    Command::new("SHOAL.LEASE", -2, Route::Plain(Plain::Lease))
        .doc(
            "key [FOR milliseconds] [EARLY milliseconds] [WAIT milliseconds]",
            "Reads a value, or lets one caller load it",
        )
        .on(FIRST)
        .flags(STRING | WRITE),
    Command::new("SHOAL.RELEASE", 3, Route::Plain(Plain::Release))
        .doc("key token", "Gives a lease back")
        .on(FIRST)
        .flags(STRING | WRITE),
];
