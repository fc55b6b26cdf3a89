//! The commands of Redis 8.8 and Valkey 9.1 that Shoal lacks. ACL rules may name them, so that a server's users import unchanged.

use crate::table::prelude::*;

const COMPUTING: &str = "computes from whole values; read them, and compute in the client";
const REPLICATION: &str = "is about a leader and its replicas, and there are none: a level (CL) says how many owners of the key \
    take part before a command is answered";
const PERSISTENCE: &str = "is about data on disk; this store keeps it in the memory of its nodes only";
const MIGRATION: &str =
    "would let any client make the node connect elsewhere; use DUMP and RESTORE, or shoal export";
const OPERATION: &str = "would let any client disturb the node, and is not offered";
const SENTINEL: &str = "has a port of its own, which the setting sentinel opens";

pub(crate) const COMMANDS: &[Command] = &[
    Command::refused("LCS", COMPUTING),
    Command::refused("FAILOVER", REPLICATION),
    Command::refused("PSYNC", REPLICATION),
    Command::refused("REPLCONF", REPLICATION),
    Command::refused("REPLICAOF", REPLICATION),
    Command::refused("SLAVEOF", REPLICATION),
    Command::refused("SYNC", REPLICATION),
    Command::refused("BGREWRITEAOF", PERSISTENCE),
    Command::refused("BGSAVE", PERSISTENCE),
    Command::refused("LASTSAVE", PERSISTENCE),
    Command::refused("SAVE", PERSISTENCE),
    Command::refused("MIGRATE", MIGRATION),
    Command::refused("MODULE", OPERATION).flags(FIRST_ARGUMENT_RULES),
    Command::refused("SHUTDOWN", OPERATION),
    Command::refused("SENTINEL", SENTINEL),
    Command::unknown("ARCOUNT"),
    Command::unknown("ARDEL"),
    Command::unknown("ARDELRANGE"),
    Command::unknown("ARGET"),
    Command::unknown("ARGETRANGE"),
    Command::unknown("ARGREP"),
    Command::unknown("ARINFO"),
    Command::unknown("ARINSERT"),
    Command::unknown("ARLASTITEMS"),
    Command::unknown("ARLEN"),
    Command::unknown("ARMGET"),
    Command::unknown("ARMSET"),
    Command::unknown("ARNEXT"),
    Command::unknown("AROP"),
    Command::unknown("ARRING"),
    Command::unknown("ARSCAN"),
    Command::unknown("ARSEEK"),
    Command::unknown("ARSET"),
    Command::unknown("LOLWUT"),
    Command::unknown("PFDEBUG"),
    Command::unknown("PFSELFTEST"),
    Command::unknown("TRIMSLOTS"),
    Command::unknown("VADD"),
    Command::unknown("VCARD"),
    Command::unknown("VDIM"),
    Command::unknown("VEMB"),
    Command::unknown("VGETATTR"),
    Command::unknown("VINFO"),
    Command::unknown("VISMEMBER"),
    Command::unknown("VLINKS"),
    Command::unknown("VRANDMEMBER"),
    Command::unknown("VRANGE"),
    Command::unknown("VREM"),
    Command::unknown("VSETATTR"),
    Command::unknown("VSIM"),
    // Redisson sends it before its first lock, and takes no other error than that of an unknown command.
    Command::unknown("WAITAOF"),
    Command::unknown("XACKDEL"),
    Command::unknown("XCFGSET"),
    Command::unknown("XDELEX"),
    Command::unknown("XIDMPRECORD"),
    Command::unknown("XNACK"),
];
