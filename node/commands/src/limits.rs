//! The bounds of commands and scripts. `shoal_node::limits` has all others.

use std::time::Duration;

/// The longest TTL of a lock in milliseconds: 3,650 days.
pub const LOCK_MS: u64 = 3_650 * 24 * 60 * 60 * 1_000;
/// The longest period of a rate limit in milliseconds, and the longest time in which its burst becomes available.
pub const RATE_MS: u64 = LOCK_MS;
/// The largest rate and the largest burst.
pub const RATE_UNITS: u64 = 1_000_000_000_000;
/// Keys of a round that several operations share, of a blocking command, of `WATCH`, and of a command on several slots.
pub const ATOMIC_KEYS: usize = 256;
/// Keys of one atomic operation, declared or not. Job queues move a thousand jobs in a script, each with several keys.
pub const ROUND_KEYS: usize = 16_384;
/// Keys of a single-slot database that a `KEYS` of its own walks in one round, while all other commands wait.
pub const ROUND_LISTED_KEYS: u64 = 100_000;
/// Their bytes.
pub const ROUND_KEY_BYTES: usize = 1024 * 1024;
/// Bytes of the arguments of an atomic operation, of its output, and of the values of one round.
pub const ATOMIC_BYTES: usize = 9 * 1024 * 1024;
/// Bytes of values that the commands of one atomic operation copy or scan.
pub const PROGRAM_WORK_BYTES: usize = 256 * 1024 * 1024;
/// An operation that copies or scans more is the last of its round.
pub const SHARED_ROUND_WORK_BYTES: usize = 256 * 1024;
/// The work of one element of a collection, beside its bytes.
pub const ELEMENT_WORK_BYTES: usize = 96;
/// Expired fields that one edit of their hash removes, beside those that it names.
pub(crate) const EXPIRED_FIELDS: usize = 512;
/// The work of finding or changing one record of a stream, such as a pending entry.
pub(crate) const STREAM_RECORD_WORK_BYTES: usize = 1024;
/// Bytes of a stream beyond which it takes no entry. The rest of a collection's room is for the consumers that drain it.
pub(crate) const STREAM_BYTES: usize = if cfg!(test) { 1024 * 1024 } else { 448 * 1024 * 1024 };
/// `XREADGROUP` delivers no further entry after this much work, which keeps its round short.
pub(crate) const STREAM_READ_WORK_BYTES: usize = 16 * 1024 * 1024;
/// A reply of a stream takes no further entry after this much work. The rest of a program's work suffices for the largest entry.
pub(crate) const STREAM_PAGE_WORK_BYTES: usize = PROGRAM_WORK_BYTES / 4 * 3;
/// Bytes of such a reply that are kept for what stands around its entries.
pub(crate) const STREAM_FRAME_BYTES: usize = 1024;
/// A program with more arguments is slow.
pub const QUICK_ARGUMENTS: usize = 256;
/// So is one that restores more bytes.
pub const QUICK_PAYLOAD_BYTES: usize = 16 * 1024;
/// The longest number that `INCRBYFLOAT` reads.
pub const FLOAT_BYTES: usize = 5 * 1024;
/// A write that follows `WATCH` may have a tag that is this much older.
pub(crate) const WATCH_SKEW: Duration = Duration::from_secs(1);
/// Steps of a script, or of all scripts of a transaction: several times what Redis runs in 50 ms.
pub const SCRIPT_STEPS: usize = 100_000_000;
/// A script that takes more steps ends its round.
pub const SCRIPT_SHARED_STEPS: usize = 50_000;
/// Bytes that a script may hold at once.
pub const SCRIPT_MEMORY_BYTES: usize = 64 * 1024 * 1024;
/// Bytes of an error or a status from a script.
pub const SCRIPT_LINE_BYTES: usize = 4 * 1024;
/// How deep MessagePack and patterns may nest in a script. Each level takes stack.
pub const SCRIPT_NESTING: usize = 128;
/// How deep JSON may nest, as in Redis.
pub const SCRIPT_JSON_NESTING: usize = 1_000;
/// Values of a script that Rust holds at once under the allocator's limit.
pub const SCRIPT_HANDLES: usize = 8 * SCRIPT_NESTING;
/// An interpreter that holds more bytes after a script is dropped.
pub const SCRIPT_IDLE_BYTES: usize = 4 * 1024 * 1024;
/// So is one that has compiled so many scripts.
pub const SCRIPTS_COMPILED: usize = 128;
/// Bytes of a script or a library. Each call carries them, and compiling may take quadratic time.
pub const SCRIPT_BYTES: usize = 64 * 1024;
/// Bytes of values in one reply.
pub const RESP_ANSWER_BYTES: usize = 120 * 1024 * 1024;
/// Bytes of a user's name, and of a rule that is no password.
pub const ACL_WORD_BYTES: usize = 256;
/// Bytes of a pattern that keys are matched against.
pub const SCAN_PATTERN_BYTES: usize = 1_024;
/// Bytes of the strings in a payload of `DUMP`, or in one string of an RDB file, uncompressed. Redis may take more for a value than
/// Shoal does.
pub const RDB_RECORD_BYTES: u64 = 32 * 1024 * 1024;
/// The same of a whole record of a file.
pub(crate) const RDB_FILE_RECORD_BYTES: u64 = 1024 * 1024 * 1024;
/// Elements of a collection in a file. Each takes some hundred bytes while it is read.
pub(crate) const RDB_FILE_ELEMENTS: usize = 1 << 28;
/// The work of one part of a long collection that an import writes.
pub(crate) const IMPORT_PART_BYTES: usize = if cfg!(test) { 512 } else { 256 * 1024 };
/// Bytes that the reader of an RDB file allocates on the word of a length alone.
pub(crate) const RDB_TRUSTED_BYTES: usize = 1_024;
