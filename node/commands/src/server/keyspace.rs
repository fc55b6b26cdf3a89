//! Commands on whole databases.

use crate::{listing, table::prelude::*};

pub(crate) const COMMANDS: &[Command] = &[
    Command::node("DBSIZE", 1, Handler::DbSize)
        .doc("", "Counts the values of the selected database on this node")
        .code(listing::count)
        .flags(KEYSPACE | READ_ONLY | FAST | COMPUTES | LISTS)
        .group("server"),
    Command::node("FLUSHALL", -1, Handler::FlushAll)
        .doc("[ASYNC | SYNC]", "Drops all keys of the whole cluster")
        .flags(KEYSPACE | DANGEROUS | WRITE)
        .group("server"),
    Command::node("FLUSHDB", -1, Handler::FlushDb)
        .doc("[ASYNC | SYNC]", "Drops all keys of the selected database, in the whole cluster")
        .flags(KEYSPACE | DANGEROUS | WRITE)
        .group("server"),
    Command::node("KEYS", 2, Handler::Keys)
        .doc("pattern", "Returns all keys of the cluster that match, up to 250,000")
        .code(listing::keys)
        .flags(KEYSPACE | DANGEROUS | READ_ONLY | COMPUTES | LISTS | WALKS),
    Command::node("RANDOMKEY", 1, Handler::RandomKey)
        .doc("", "Returns a random key of the cluster")
        .flags(KEYSPACE | READ_ONLY),
    Command::node("SCAN", -2, Handler::Scan)
        .doc("cursor [MATCH pattern] [COUNT count] [TYPE type]", "Walks over all keys of the whole cluster")
        .code(listing::scan)
        .flags(KEYSPACE | READ_ONLY | COMPUTES | LISTS),
    Command::node("SWAPDB", 3, Handler::SwapDb)
        .doc("index1 index2", "Swaps two databases for all Redis clients")
        .flags(KEYSPACE | DANGEROUS | WRITE | FAST)
        .group("server"),
];
