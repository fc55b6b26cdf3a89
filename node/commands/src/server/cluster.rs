//! The commands of Redis Cluster.

use crate::table::prelude::*;

pub(crate) const COMMANDS: &[Command] = &[
    Command::node("ASKING", 1, Handler::Accept)
        .doc("", "Accepted: every node serves every key")
        .flags(CONNECTION | FAST)
        .group("cluster"),
    Command::container("CLUSTER", "Describes who owns which hash slots", CLUSTER).group("cluster"),
    Command::new("CLUSTERSCAN", -2, Route::Plain(Plain::ClusterScan))
        .doc(
            "cursor [MATCH pattern] [COUNT count] [TYPE type] [WITHGAPS]",
            "Walks over all keys of the whole cluster, at a consistency level",
        )
        .flags(KEYSPACE | READ_ONLY)
        .group("cluster"),
    Command::node("READONLY", 1, Handler::ReadOnly)
        .doc("", "Accepted: every node serves reads and writes")
        .flags(CONNECTION | ANY_TIME | FAST)
        .group("cluster"),
    Command::node("READWRITE", 1, Handler::ReadWrite)
        .doc("", "Accepted: every node serves reads and writes")
        .flags(CONNECTION | ANY_TIME | FAST)
        .group("cluster"),
];

const CLUSTER: &[Command] = &[
    Command::node("CLUSTER|COUNTKEYSINSLOT", 3, Handler::CountKeysInSlot)
        .doc("slot", "Counts the keys of a slot")
        .flags(STALE),
    Command::node("CLUSTER|GETKEYSINSLOT", 4, Handler::KeysInSlot)
        .doc("slot count", "Lists some keys of a slot")
        .flags(STALE),
    Command::node("CLUSTER|INFO", 2, Handler::Cluster).doc("", "Describes the cluster").flags(ANY_TIME),
    Command::node("CLUSTER|KEYSLOT", 3, Handler::Cluster)
        .doc("name", "Returns the hash slot of a key")
        .flags(ANY_TIME),
    Command::node("CLUSTER|LINKS", 2, Handler::Cluster)
        .doc("", "Describes the links between this node and its peers")
        .flags(ANY_TIME),
    Command::node("CLUSTER|MYID", 2, Handler::Cluster).doc("", "Returns the id of this node").flags(ANY_TIME),
    Command::node("CLUSTER|NODES", 2, Handler::Cluster)
        .doc("", "Lists the nodes with their slots")
        .flags(ANY_TIME),
    Command::node("CLUSTER|REPLICAS", 3, Handler::Cluster)
        .doc("node-id", "Lists nothing: every node is a primary")
        .flags(ADMIN | ANY_TIME),
    Command::node("CLUSTER|SHARDS", 2, Handler::Cluster)
        .doc("", "Lists the ranges of slots with their owners and their health")
        .flags(ANY_TIME),
    Command::node("CLUSTER|SLOT-STATS", -4, Handler::SlotStats)
        .doc(
            "<SLOTSRANGE start end | ORDERBY KEY-COUNT [LIMIT limit] [ASC | DESC]>",
            "Counts the keys of the slots whose first owner is this node",
        )
        .flags(ANY_TIME),
    Command::node("CLUSTER|SLOTS", 2, Handler::Cluster)
        .doc("", "Lists the ranges of slots with their owners")
        .flags(ANY_TIME),
    Command::help("CLUSTER|HELP"),
];
