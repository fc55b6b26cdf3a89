//! The bounds of a node. The store, the links and the commands keep their own, and this module re-exports the public ones.
//!
//! Beside `max_memory`, a process needs:
//!
//! - 45 MiB, and 8 KiB per connection
//! - 0.2 MiB per idle thread, and some 2 MiB per busy one. With up to three threads, and eight more per GiB of `max_memory`, the
//!   heap has huge pages and a thread takes up to 8 MiB.
//! - up to an eighth of `max_memory` for freed memory, before it goes back to the system
//! - up to a quarter of the bytes of collections beyond 4 KiB, because the allocator rounds sizes up
//! - up to a tenth of `max_memory` for hints
//! - under `noeviction` and `volatile-*`, up to a quarter of `max_memory` and 24 bytes per key while a full node drains
//! - with atomic operations, 25 MiB for their receipts, and up to 64 MiB for large answers such as popped elements
//! - up to `client_memory` (256 MiB) for the requests and replies of all protocols, and a quarter more while RESP competes with
//!   the others
//!
//! An overloaded node:
//!
//! - starts only the requests that it can finish in time, and lets busy connections take turns.
//! - accepts one new connection per port every 10 ms, so connected clients come first. Up to 1,024 (or `net.core.somaxconn`) more
//!   wait in the system's backlog; others retry after a second or more.
//! - drops work whose caller no longer waits. Over gRPC that is the case once three quarters of the caller's time have passed.
//! - refuses what does not fit a queue with `OVERLOADED`, or keeps it as a hint. The Rust client waits for room for half of the
//!   call's time.
//! - receives at most a tenth more load from retries of the Rust client and extra requests between nodes.
//! - closes new connections at once when it has no free file descriptors, and reserves 64 for HTTP so that `/health/live`
//!   answers. It raises its own limit as far as the system allows, and warns if that is too low.

pub use shoal_commands::limits::{
    ACL_WORD_BYTES, ATOMIC_BYTES, ATOMIC_KEYS, ELEMENT_WORK_BYTES, FLOAT_BYTES, LOCK_MS, PROGRAM_WORK_BYTES,
    QUICK_ARGUMENTS, QUICK_PAYLOAD_BYTES, RATE_MS, RATE_UNITS, RDB_RECORD_BYTES, RESP_ANSWER_BYTES,
    ROUND_KEY_BYTES, ROUND_KEYS, SCAN_PATTERN_BYTES, SCRIPT_BYTES, SCRIPT_HANDLES, SCRIPT_IDLE_BYTES,
    SCRIPT_LINE_BYTES, SCRIPT_MEMORY_BYTES, SCRIPT_NESTING, SCRIPT_SHARED_STEPS, SCRIPT_STEPS,
    SCRIPTS_COMPILED, SHARED_ROUND_WORK_BYTES,
};

use std::time::Duration;

pub use shoal_store::limits::{
    FLASH_SEGMENT_BYTES, GUARDED_PERCENT_FOR_VALUES, HURRY_AT_PRESSURE, LOCKS_PERCENT, REGION_OVERDUE_STEPS,
    REGION_SAMPLE_USES, SMALL_COLLECTION_BYTES, STORE_SHARD_BYTES, STORE_SHARD_BYTES_MAX,
    STORE_SHARD_BYTES_MIN, STORE_SHARDS, TAG_BUCKET,
};

pub use shoal_peer::limits::{
    BULK_BYTES, FEW_PEERS, LOGGED_AGAIN, PEER_BATCH_BYTES, PEER_BATCH_OPS, PEER_CALLS, PEER_HANDSHAKE,
    PEER_MESSAGE_BYTES, PEER_QUEUE, PEER_QUEUE_BYTES, UNPROVEN_PEER_BYTES, UNPROVEN_PEERS, WRITES,
};

/// Whether so many `members` pace their work, so that it does not grow with their square.
pub const fn is_large_cluster(members: usize) -> bool {
    members > FEW_PEERS + 1
}

/// Plain reads and writes that a core may have under way at other nodes after a rest: those of one whole pipeline.
pub const INITIAL_WINDOW: usize = RESP_BATCH;
/// The most that all cores together may have. As atomic operations, they fit the queue of one link.
pub const NODE_WINDOW: usize = ATOMIC_WEIGHT * PEER_QUEUE;
/// The window of each core may grow to so many, however many cores there are.
pub const CORE_WINDOW: usize = 4 * INITIAL_WINDOW;
/// An atomic operation counts as so many of them.
pub const ATOMIC_WEIGHT: usize = 4;

/// Backups of single-slot databases that a node leads at once.
pub const UNDO_LOGS: usize = 4;
/// The keys that are edited during such a backup, and their old values that it has not fetched yet.
pub const UNDO_LOG_BYTES: usize = 128 << 20;
/// What it fetches of them at once.
pub const UNDO_PAGE_BYTES: usize = 512 << 10;

/// How often one operation waits for flash before it is refused.
pub const FLASH_LOADS: usize = 8;
/// The longest that a command waits for others only to keep its order, whatever its timeout.
pub const ORDER_PATIENCE: Duration = Duration::from_secs(1);
/// Keys that an older release asks a peer to compare at once.
pub const DIGESTS: usize = 1_024;
/// Bytes of them, such that other operations are not held up.
pub const DIGEST_BYTES: usize = BULK_BYTES / 2;
/// Bytes of the keys and values in one gRPC message of writes.
pub const WRITE_BYTES: usize = BULK_BYTES / 2;
/// Requests that memory is taken for when a client sends more than one at once.
pub const USUAL_RUN: usize = 16;
/// Keys whose memory is fetched together. More would push each other out of the processor's cache.
pub const PREFETCHED: usize = 32;
/// Bytes of a key and its value that memory is taken for.
pub const USUAL_ENTRY_BYTES: usize = 128;
/// What a small entry takes in a page of the store.
pub const SMALL_ENTRY_BYTES: usize = 100;
/// Members whose clocks a node asks for in one poll.
pub const CLOCKS_ASKED: usize = 12;
/// The largest gRPC message: one value of the largest size, its key, and room for the envelope.
pub const MAX_MESSAGE_BYTES: usize = 12 * 1024 * 1024;

/// Leases that one node has out, whatever `source_loads` says.
pub const LEASES: usize = 100_000;
/// The longest lease in milliseconds. Its holder may extend it.
pub const LEASE_MS: u64 = 600_000;
/// The milliseconds of a lease whose caller names none.
pub const DEFAULT_LEASE_MS: u64 = 5_000;
/// The longest wait for another caller's load in milliseconds.
pub const LEASE_WAIT_MS: u64 = 60_000;
/// Requests that wait for loads at one node.
pub const LEASE_WAITERS: usize = 16_384;

/// Atomic operations that wait in one lane of their leader.
pub const ATOMIC_QUEUE: usize = 16_384;
/// Their bytes.
pub const ATOMIC_QUEUE_BYTES: usize = 64 * 1024 * 1024;
/// Locks of edits in place. Further vnodes share them.
pub const VNODE_LOCKS: usize = 1_024;
/// How long a leader lease lasts. The edits of a leader that has died wait about that long.
pub const LEADER_LEASE: Duration = Duration::from_millis(200);
/// How far the leaders of one lane may be ahead of the other owners with their edits in place.
pub const TAIL_BYTES: usize = 4 * 1024 * 1024;
/// Pipelined repeats of one command on one key that a sole owner runs as one operation. More would not count as small.
pub const REPEATED_EDITS: usize = 24;
/// The bytes of their requests.
pub const REPEATED_EDIT_BYTES: usize = 8 * 1024;
/// The longest string that a sole owner edits in place.
pub const IN_PLACE_STRING_BYTES: usize = 64 * 1024;
/// Atomic operations in one round.
pub const ATOMIC_BATCH: usize = 256;
/// Their bytes.
pub const ATOMIC_KEY_BYTES: usize = 512 * 1024;
/// About the least that a patch takes. No smaller value is compared with its base.
pub const PATCH_BYTES: usize = 64;
/// A string up to this size travels whole, and so does a renamed value. A patch would cost its owners more than it saves.
pub const UNPATCHED_BYTES: usize = 1024;
/// Values that a command on several hash slots fetches, together.
pub const CROSS_SLOT_BYTES: usize = 64 * 1024 * 1024;
/// Of them, how many it fetches at once.
pub const CROSS_SLOT_READS: usize = 4;
/// A query that copies or scans more is slow, and runs again on a thread of its own.
pub const QUERY_WORK_BYTES: usize = 1024 * 1024;
/// The same for the query of a peer, which would have to ask again. It suffices for every output that a message takes.
pub const PEER_QUERY_WORK_BYTES: usize = 4 * ATOMIC_BYTES;
/// Links for small operations to one peer. Each has its own bounds on what waits.
pub(crate) const LINKS_PER_PEER: usize = 4;
/// Slow programs, such as scripts, that run at once, each on a thread.
pub const SLOW_PROGRAMS: usize = 4;
/// Bytes of the receipts by which a node knows a repeated operation. It drops the oldest beyond them.
pub const RECEIPT_BYTES: usize = 16 * 1024 * 1024;
/// Unused: a receipt keeps an output of any size.
pub const RECEIPT_OUTPUT_BYTES: usize = 1_024;
/// Bytes of an output that lasts as long as its receipt. Larger ones would soon push out all other receipts.
pub const SMALL_OUTPUT_BYTES: usize = 256;
/// Bytes of the larger outputs that a node keeps.
pub const LARGE_OUTPUTS_BYTES: usize = 64 * 1024 * 1024;
/// How long it keeps one.
pub const LARGE_OUTPUT_LIFE: Duration = Duration::from_secs(30);
/// Bytes of the blocking pops that a node keeps for other coordinators.
pub const KEPT_POP_BYTES: usize = 16 * 1024 * 1024;
/// Bytes of receipts of earlier rounds in one message.
pub const SENT_RECEIPT_BYTES: usize = 1024 * 1024;

/// The scripts of a round may run for one part in so many of its time: they fail before their coordinators turn to another leader.
pub const SCRIPT_TIME_DIVISOR: u32 = 5;
/// A script that runs out of time runs once more, with this many times the timeout.
pub const SCRIPT_EXTENSION: u32 = 5;
/// Unused: undeclared keys count like declared ones.
pub const SCRIPT_DERIVED_KEYS: usize = 8;
/// Scripts of which a leader remembers that they use undeclared keys.
pub const REHEARSED_SCRIPTS: usize = 1_024;
/// Scripts that a node keeps from `EVAL`.
pub const SCRIPTS: usize = 500;
/// Bytes of those, and of the scripts that it keeps from `SCRIPT LOAD`.
pub const SCRIPT_CACHE_BYTES: usize = 32 * 1024 * 1024;
/// Scripts in one answer to another node.
pub const SENT_SCRIPTS: usize = 64;
/// Libraries of functions in a cluster.
pub const LIBRARIES: usize = 128;
/// Their bytes. Every copy of the ring record carries them.
pub const LIBRARY_BYTES: usize = 4 * 1024 * 1024;

/// gRPC connections served at once, those of peers among them; further ones are closed unless they are a peer's. As many more may
/// still owe their preface.
pub const GRPC_CLIENTS: usize = 4_096;
/// Calls of one gRPC connection that run at the same time.
pub const GRPC_STREAMS: u32 = 1_024;
/// Bytes of unsent replies at which the further calls of a gRPC connection wait.
#[cfg(not(madsim))]
pub const GRPC_UNSENT_BYTES: usize = 8 * 1024 * 1024;
/// Bytes of answers below which a gRPC connection waits for those that are nearly ready before it writes.
pub const GRPC_SMALL_WRITE: usize = 4 * 1024;
/// How long a gRPC connection is silent before its client is asked whether it is still there.
pub const GRPC_PING: Duration = Duration::from_secs(30);
/// How long it then has to answer before its connection is closed: one that reads nothing cannot.
pub const GRPC_PONG: Duration = Duration::from_secs(20);

/// Operations of one gRPC pipeline that run or wait to be sent back; at this many the stream is not read further.
pub const PIPELINE_IN_FLIGHT: usize = 1_024;
/// Bytes of values a pipeline's client may leave unread before none of its further operations begins.
pub const PIPELINE_UNSENT_BYTES: usize = 64 * 1024 * 1024;
/// An operation of a pipeline is dropped unless this part of its time is left when it can begin: one in so many.
pub const PIPELINE_LEAST_LEFT: u32 = 4;
/// Results in one message of a pipeline.
pub const PIPELINE_BATCH_OPS: usize = 256;
/// Bytes of values after which a pipeline's message takes no further result.
pub const PIPELINE_BATCH_BYTES: usize = 256 * 1024;

/// Keys in one batch call over gRPC or REST.
pub const BATCH_KEYS: usize = 10_000;
/// Of them, operations that run at the same time.
pub const BATCH_IN_FLIGHT: usize = 1_024;
/// Bytes of values in the answer to one batch call.
pub const BATCH_VALUE_BYTES: usize = 10 * 1024 * 1024;

/// RESP connections served at once unless set otherwise; further ones are told so and closed.
pub const RESP_CLIENTS: usize = 10_000;
/// The most they can be set to.
pub const MAX_CLIENTS: u64 = 1_000_000;
/// Bytes of replies a RESP client may leave unread unless set otherwise: room for the largest answer.
pub const RESP_UNREAD_BYTES: usize = 128 * 1024 * 1024;
/// Bytes of requests and replies held for all clients together unless set otherwise.
pub const RESP_CLIENT_BYTES: usize = 256 * 1024 * 1024;
/// Hints, links, transfers and old versions may take one part in so many of `max_memory` before clients get less.
pub const BESIDE_STORE_PART: usize = 5;
/// What the program itself may take. The manual's rule has another 96 MiB, for what arrives between two measurements.
pub const PROGRAM_BYTES: usize = 32 * 1024 * 1024;
/// A lower setting does not hold for the other protocols, so that their largest request and answer fit.
pub const LEAST_BUFFER_BYTES: usize = 64 * 1024 * 1024;
/// A request or reply of up to so many bytes is never refused for lack of them.
pub const SMALL_BODY_BYTES: usize = 16 * 1024;
/// How long a connection is silent before the operating system asks whether its client is still there, unless set
/// otherwise, in seconds.
pub const TCP_KEEPALIVE: u64 = 300;
/// The longest it can be set to.
pub const MAX_TCP_KEEPALIVE: u64 = 32_767;
/// The least memory a node can be given: less cannot hold a few of the largest values beside the index.
pub const MIN_MEMORY_BYTES: u64 = 16 * 1024 * 1024;
/// The size of an answer to `shoal health`, or of an object from the Kubernetes API.
pub const HTTP_FETCH_BYTES: usize = 4 * 1024 * 1024;
/// How long such an answer may take.
pub const HTTP_FETCH_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a pod tries to reach the Kubernetes API.
pub const KUBERNETES_API_PATIENCE: Duration = Duration::from_secs(30);
/// The name that a connection gives itself or its library. `client_memory` does not count it.
pub const CLIENT_NAME_BYTES: usize = 4 * 1024;
/// Connections accepted and not yet taken over by their frontend.
pub const ACCEPTED_AHEAD: usize = 16;
/// TLS handshakes under way at one frontend; one more ends that which has been under way for longest.
pub const HANDSHAKES: usize = 512;
/// How long a TLS handshake may take.
pub const HANDSHAKE_PATIENCE: Duration = Duration::from_secs(5);
/// How long a frontend rests after each connection while more is to be done than the node keeps up with.
pub const CROWDED_PAUSE: Duration = Duration::from_millis(10);
/// How long accepting rests after it failed.
pub const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// Connections that the operating system keeps for each frontend until it accepts them, or fewer if the system's own limit is lower:
/// beyond them it ignores clients, which knock again after a second and more.
pub const BACKLOG: i32 = 1_024;
/// Files that a node needs beside the connections of its clients.
pub const OTHER_FILES: u64 = 256;
/// Files that no client can have when a process has used up all others: a third is the node's own, the rest is for HTTP, so that
/// it still says that it lives.
pub const SPARE_FILES: u64 = 96;
/// Arguments of one RESP command.
pub const RESP_ARGUMENTS: usize = 1024 * 1024;
/// Bytes of one RESP command as sent; the rest of a longer one is thrown away and answered with an error.
pub const RESP_REQUEST_BYTES: usize = 64 * 1024 * 1024;
/// Bytes thrown away for one RESP command before its connection is closed instead.
pub const RESP_SKIPPED_BYTES: usize = 512 * 1024 * 1024;
/// Encoded replies beyond which a RESP connection writes before it runs further commands.
pub const RESP_CHUNK_BYTES: usize = 256 * 1024;
/// Bytes of a value from which on it is not copied into the reply: that costs more than to hand it on as it is. It may
/// keep the message of a peer it came with.
pub const RESP_SHARED_BYTES: usize = 64 * 1024;
/// Bytes that one RESP connection may move before others have their turn, and the most that it reads at once: some ten microseconds.
pub const RESP_TURN_BYTES: usize = 128 * 1024;
/// A command counts as so many more of these bytes.
pub const COMMAND_TURN_BYTES: usize = RESP_TURN_BYTES / RESP_BATCH;
/// So many do not count each time that a client has waited for all its replies. A modest client thus never queues for a turn.
pub const FREE_TURN_BYTES: usize = RESP_TURN_BYTES / 16;
/// A connection that reads so many at once queues before it runs them. Otherwise a burst would have its first turns all together.
pub const BUSY_READ_BYTES: usize = FREE_TURN_BYTES / 2;
/// Items of a reply beyond which it is encoded in slices of that size.
pub const RESP_SLICE_ITEMS: usize = 8_192;
/// Pieces that replies are given to the socket in, at most at once.
pub const RESP_PIECES: usize = 72;
/// Bytes of replies that the socket is given at once. Each further call for a large value wakes its client again.
pub const RESP_WRITE_BYTES: usize = RESP_PIECES * 16 * 1024;
/// A socket takes no further bytes while so many wait in it unsent. Those in flight do not count, so a long path stays full.
#[cfg(all(not(madsim), target_os = "linux"))]
pub const SOCKET_UNSENT_BYTES: u32 = 64 * 1024;
/// Room made for every read from a RESP connection.
pub const RESP_READ_BYTES: usize = 16 * 1024;
/// How long a client may take over a request it has begun, and leave a reply unread, before its connection is closed.
pub const RESP_STALL: Duration = Duration::from_secs(60);
/// How much a client has to take or send within that time to be given as much again.
pub const RESP_STEP_BYTES: usize = 64 * 1024;
/// Room for replies that a connection keeps between commands; what was more is given back.
pub const RESP_KEPT_BYTES: usize = 4 * 1024;
/// How often clients are looked through for those that have been idle for too long.
pub const RESP_SWEEP: Duration = Duration::from_secs(1);
/// Slots that are remembered of what one connection reads, to tell whether its client routes by them.
pub const RESP_SLOTS_SEEN: usize = 256;
/// Hosts that are remembered because somebody there asked who owns which slots.
pub const RESP_ASKERS: usize = 4_096;
/// For so long after it was opened a stream shows that a node lives, which gossip may be yet to believe.
pub const FRESH_STREAM: Duration = Duration::from_secs(10);
/// Capacity allocated on the word of a length header before its contents arrive.
pub const RESP_TRUSTED_CAPACITY: usize = 1_024;
/// Longest inline command.
pub const RESP_INLINE_BYTES: usize = 64 * 1024;
/// Bytes of values held for one RESP connection that are not yet encoded; what is read beyond it waits for its turn.
pub const RESP_OUTPUT_BYTES: usize = 64 * 1024 * 1024;
/// Bytes of requests that a RESP client may send while its replies wait. From then on these pile up, until it has read them: it may
/// be one that sends all before it reads.
pub const RESP_AHEAD_BYTES: usize = 32 * 1024 * 1024;
/// Bytes of the commands that a RESP client has sent since `MULTI`.
pub const RESP_QUEUED_BYTES: usize = 128 * 1024 * 1024;
/// Commands of one connection that run at the same time.
pub const RESP_BATCH: usize = 1_024;
/// A slow program counts as so many of them: it takes long, and its answer may be large.
pub const RESP_SLOW_WEIGHT: usize = 64;
/// Slow programs that a connection runs in place before others have their turn.
pub const RESP_TURN_SCRIPTS: usize = 128;
/// Pipelined edits of one slot that run as one atomic operation.
pub const RESP_SERIES: usize = 48;
/// Commands of one slot and connection that may be under way and wait for each other, while those of other slots pass them.
pub const RESP_SLOT_DEPTH: usize = 8;
/// Blocking pops of a key take turns until so many in a row have ended without finding it empty.
pub const BLOCKED_TURNS: usize = 32;
/// Keys of blocked clients in one question to an owner.
pub const CHECKED_KEYS: usize = 128;
/// Such questions that are under way to one owner.
pub const CHECKS: usize = 8;
/// The longest value that is read where it lies, while others who want its part of the store wait.
pub const SHOWN_VALUE_BYTES: usize = 16 * 1024;
/// Pairs of a key and a client that has read it, of which the client is to be told when the key changes. What is beyond is told at
/// once.
pub const TRACKED_KEYS: usize = 256 * 1024;
/// Beginnings of keys of which a client can be told when any of them changes.
pub const TRACKED_PREFIXES: usize = 16 * 1024;
/// Keys that have changed, or commands of others, of which a client can have yet to be told. Of more it is told in sum.
pub const NEWS: usize = 1_024;
/// Bytes of them.
pub const NEWS_BYTES: usize = 256 * 1024;
/// Bytes of published messages that wait for one peer, which loses further ones, or for one subscriber, which is disconnected.
pub const PUBSUB_QUEUE_BYTES: usize = 32 * 1024 * 1024;
/// How long a peer has to take a batch of messages before the next one leaves.
pub const PUBSUB_PATIENCE: Duration = Duration::from_secs(10);
/// How often a node tells its peers that it has keyspace events on.
pub const PUBSUB_HEARTBEAT: Duration = Duration::from_secs(1);
/// How long they remember that, and its last batch.
pub const PUBSUB_LEASE: Duration = Duration::from_secs(30);
/// How long a node sends a peer only the messages of the channels that the peer has named.
pub const PUBSUB_INTEREST_LEASE: Duration = Duration::from_secs(5);
/// Distinct patterns that the clients of a node subscribe to. Every message is held against each.
pub const PUBSUB_PATTERNS: usize = 4_096;
/// The names whose subscribers a node tells the others of. Each of those keeps them.
pub const PUBSUB_COUNTS_BYTES: usize = 1024 * 1024;
/// Bytes of all subscriptions on a node.
pub const SUBSCRIPTIONS_BYTES: usize = 128 * 1024 * 1024;
/// Keys of which a leader remembers that clients are blocked on them.
pub const AWAITED_KEYS: usize = 256 * 1024;
/// Bytes of an argument that are shown to who watches the commands of others.
pub const SHOWN_BYTES: usize = 128;
/// Arguments that are shown of a command.
pub const SHOWN_ARGUMENTS: usize = 32;
/// A command that takes so long is noted.
pub const SLOW_COMMAND: Duration = Duration::from_millis(10);
/// A larger request or reply is noted.
pub const LARGE_COMMAND_BYTES: usize = 1024 * 1024;
/// Commands that each log of slow or large ones remembers.
pub const SLOW_COMMANDS: usize = 128;
/// Seconds in which there were slow commands that are remembered.
pub const SLOW_SECONDS: usize = 160;
/// A larger request or reply makes its key a big one for `shoal top`. Smaller values may be sent where nothing looks at their size.
pub const BIG_VALUE_BYTES: usize = SHOWN_VALUE_BYTES;
/// Callers, and big keys, that a node counts while it samples.
pub(crate) const SAMPLED_ROWS: usize = 64;
/// Rows of each list in a node's report of its traffic.
pub const TRAFFIC_ROWS: usize = 16;
/// Events of one traced request.
pub const TRACE_EVENTS: usize = 256;

/// Names of masters that the Sentinel port remembers having been asked for.
pub const SENTINEL_NAMES: usize = 256;
/// Subscriptions of one of its clients.
pub const SENTINEL_SUBSCRIPTIONS: usize = 64;
/// Bytes of such a name, channel or pattern.
pub const SENTINEL_NAME_BYTES: usize = 128;
/// Arguments of one RESP command of a client that has still to authenticate.
pub const UNPROVEN_ARGUMENTS: usize = 10;
/// Bytes of one of them.
pub const UNPROVEN_ARGUMENT_BYTES: usize = 16 * 1024;
/// Bytes read from such a client and not yet understood.
pub const UNPROVEN_INPUT_BYTES: usize = 1024 * 1024;
/// How long a client may take to authenticate over RESP or memcached, or to begin to speak on the gRPC or the Sentinel port.
pub const UNPROVEN_PATIENCE: Duration = Duration::from_secs(10);
/// Wrong passwords on one RESP connection before it is closed.
pub const WRONG_PASSWORDS: u32 = 10;
/// How long a client waits to be told that its password is wrong. Nobody else does.
pub const WRONG_PASSWORD_PAUSE: Duration = Duration::from_millis(250);
/// Bytes of the names and rules of all users together. Every copy of the ring record carries them.
pub const ACL_BYTES: usize = 64 * 1024;
/// Arguments of one `ACL` command.
pub const ACL_ARGUMENTS: usize = 1024;
/// Entries of `ACL LOG`.
pub const ACL_LOG_ENTRIES: usize = 128;
/// Users and databases that have default levels.
pub const LEVEL_HOLDERS: usize = 256;
/// Quotas of a cluster.
pub const QUOTAS: usize = 64;
/// The largest limit of a quota. Metrics and JSON show it exactly.
pub const QUOTA_LIMIT: u64 = 1 << 53;
/// How often a node tells the others what it uses of each quota.
pub const QUOTA_REPORT_EVERY: Duration = Duration::from_millis(500);
/// How long the last report of a silent node counts.
pub const QUOTA_REPORT_LIFE: Duration = Duration::from_secs(5);

/// Longest line of a memcached client. A `get` of more keys is taken in parts that are no longer.
pub const MEMCACHED_LINE_BYTES: usize = 64 * 1024;
/// A memcached client that sends on instead of reading is served until it has left so many bytes of replies unread.
#[cfg(not(madsim))]
pub const MEMCACHED_UNSENT_BYTES: usize = 4 * 1024 * 1024;
/// It is served only while so much of `client_memory` is free, so it never crowds out a client that reads.
#[cfg(not(madsim))]
pub const MEMCACHED_AHEAD_ROOM_BYTES: usize = LEAST_BUFFER_BYTES / 2;
/// Unused: memcached connections count in `client_memory`.
pub const MEMCACHED_BUFFER_BYTES: usize = 256 * 1024 * 1024;

/// HTTP connections served at once. One more replaces the oldest that has sent no request, or else is told so and closed.
pub const HTTP_CLIENTS: usize = 4_096;
/// Bytes of the head of one HTTP request. Its target may take 65,534 of them, which is what the HTTP library can hold.
pub const HTTP_HEAD_BYTES: usize = 128 * 1024;
/// How long the head of an HTTP request may take to arrive, and a connection may stay without one. Load balancers keep idle
/// connections for 60 s as a rule: whoever closes first must not be the node, or it closes under a request.
pub const HTTP_HEAD_PATIENCE: Duration = Duration::from_secs(75);
/// How long the body of an HTTP request may take to arrive.
pub const HTTP_BODY_PATIENCE: Duration = Duration::from_secs(60);
/// Bytes of a key's address that an answer to its write repeats: Node.js takes 16 KiB of headers in all.
pub const HTTP_LOCATION_BYTES: usize = 4 * 1024;
/// Entity tags in the `If-Match` of a write.
pub const HTTP_ENTITY_TAGS: usize = 64;
/// What is read of the rest of an HTTP request that was refused, and how long that may take, so that its connection can be
/// used again.
pub const HTTP_LEFTOVER_BYTES: usize = 256 * 1024;
/// See [`HTTP_LEFTOVER_BYTES`].
pub const HTTP_LEFTOVER_PATIENCE: Duration = Duration::from_millis(250);
/// How long a client may go on sending once it was told that its HTTP connection closes.
pub const HTTP_LINGER: Duration = Duration::from_secs(10);
/// How long a client may leave an HTTP answer unread before its connection is closed.
pub const HTTP_STALL: Duration = Duration::from_secs(60);
/// Bytes of a JSON body: every byte of the largest value may be escaped as six.
pub const HTTP_JSON_BYTES: usize = 6 * shoal_proto::types::MAX_VALUE_BYTES + 1024;
/// Bytes of a JSON body that lists keys.
pub const HTTP_KEYS_JSON_BYTES: usize = 8 * 1024 * 1024;
/// Bytes of a JSON body that has neither keys nor values.
pub const HTTP_SMALL_JSON_BYTES: usize = 1024;
/// Bytes of requests and answers held for all HTTP, gRPC and memcached clients together, if `client_memory` sets no limit.
pub const HTTP_BUFFER_BYTES: usize = 256 * 1024 * 1024;
/// Bytes of a hot key that the answer about the whole cluster shows.
pub const HOT_KEY_SHOWN_BYTES: usize = 256;

/// The longest a request may ask to wait.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

/// The default of `read_patience`.
pub const READ_PATIENCE: Duration = Duration::from_millis(50);
/// After a silence of this length, the other nodes send the clients of a node elsewhere.
pub const DOWN_AFTER: Duration = Duration::from_millis(1_700);

/// A node's hedges and repairs may be a tenth of its requests and so many more: enough to ask elsewhere for everything that
/// was in flight to one peer when that falls silent.
pub const EXTRA_BURST: usize = PEER_QUEUE;

/// Answered reads, and writes, that wait to be looked into; further ones are not.
pub const SAMPLES_WAITING: usize = 64;
/// Writes that are watched at the same time.
pub const SAMPLES_AT_ONCE: usize = 16;
/// Changes of expiry that wait for their value, because an owner has not taken them without it.
pub const TOUCHES_WAITING: usize = 16_384;
/// Those whose values are being fetched.
pub const TOUCHES_AT_ONCE: usize = 16;
/// Of writes one in so many is watched until all owners show it. A prime, lest pipelines of 64 always show the same one.
pub const WRITES_SAMPLED: u32 = 1_021;
/// How long it is watched.
pub const WATCHED_FOR: Duration = Duration::from_secs(10);
/// Of the reads that one owner answered, one in so many is compared with the other owners unless set otherwise.
pub const SAMPLED_READS: u32 = 251;

/// Keys that are explained at once; each asks every member.
pub const EXPLANATIONS: usize = 16;
/// How long an explanation waits for members that do not answer.
pub const EXPLANATION_TIMEOUT: Duration = Duration::from_millis(500);

/// Bytes of hints kept for one target.
pub const HINT_BYTES_PER_TARGET: usize = 128 * 1024 * 1024;
/// All hints together may take this part of memory: one in so many bytes.
pub const HINT_MEMORY_DIVISOR: u64 = 10;
/// Hints being replayed to one target at once.
pub const HINTS_IN_FLIGHT: usize = 256;
/// Their bytes, beyond which no further one is added. Small hints share their stream with the requests of clients.
pub const HINT_BYTES_IN_FLIGHT: usize = 256 * 1024;
/// How long a node that stops waits for its connections before it cuts them off.
pub const DRAIN: Duration = Duration::from_secs(5);
/// How long a node that stops tries to get rid of its hints.
pub const HINT_FAREWELL: Duration = Duration::from_secs(3);
/// How long a hint is worth keeping.
pub const HINT_WINDOW: Duration = Duration::from_secs(600);

/// How long a member may be away before the others go on without what it holds: until then they keep every deletion for it.
pub const FORGET_AFTER: Duration = Duration::from_secs(3600);
/// The part of the room for tombstones and eviction records that may be taken before they go on without it sooner.
pub const FORGET_AT_PRESSURE: f64 = 0.5;

/// Bytes of one page that is looked through for what was flushed.
pub const FLUSH_PAGE_BYTES: usize = 32 * 1024;
/// Entries that are looked through for what was flushed in one step of background work.
pub const FLUSH_PAGE_ENTRIES: usize = 128;
/// How long a flush may take unless it says otherwise: every member writes to its disk three times.
pub const FLUSH_PATIENCE: Duration = Duration::from_secs(5);
/// An owner slows writers down once guarded tombstones take this part of its memory.
pub const BACKPRESSURE_AT_SHARE: f64 = 0.2;
/// Each coordinator may then write at the rate that would use up the room for them in this time.
pub const BACKPRESSURE_SPAN: Duration = Duration::from_secs(2);
/// Flushes that one node coordinates at once.
pub const FLUSHES: usize = 16;
/// Flushes of all nodes for which an owner holds its seals.
pub const SEAL_HOLDS: usize = 64 * FLUSHES;

/// Values on a node up to which `DBSIZE` of a cluster client counts; beyond them it estimates.
pub const DBSIZE_COUNTED: u64 = 100_000;
/// Once an owner has been silent for so long, rounds take the keys that the others lack for missing.
pub const SOLE_COPY_PATIENCE: Duration = Duration::from_millis(500);
/// The patterns of listings that a node keeps for one absent owner. A further one puts all keys of its vnodes in doubt.
pub const DOUBT_PATTERNS: usize = 16;
/// The missed keys that a node keeps for absent owners, and as many for itself. Each takes 18 bytes in a snapshot.
pub const DOUBT_KEYS: usize = 250_000;
/// Those in one message.
pub const DOUBT_PAGE_KEYS: usize = 2_048;
/// For so long after a doubt is delivered, values may arrive that its owner has sent before it.
pub const DOUBT_LINGER: Duration = Duration::from_secs(2);
/// The bytes of all patterns in doubts, beyond which no further one is kept.
pub const DOUBT_BYTES: usize = 2 * 1024 * 1024;

/// Keys in one page of a scan, whatever was asked for.
pub const SCAN_KEYS: u32 = 1_000;
/// Bytes of keys after which a page of a scan ends.
pub const SCAN_PAGE_BYTES: usize = 256 * 1024;
/// Entries that are looked at for one page of a scan.
pub const SCAN_PAGE_ENTRIES: usize = 4_096;
/// To look at a vnode costs as much as to look at so many entries, however few it has.
pub const SCAN_VNODE_ENTRIES: usize = 32;
/// Bytes of entries that are looked at in one step.
pub const SCAN_STEP_BYTES: usize = 16 * 1024;
/// Neighbouring vnodes that one page of a scan is about.
pub const SCAN_VNODES: usize = 128;
/// Pages that one call of a scan asks for until it has as many keys as it wants.
pub const SCAN_PAGES: usize = 8;

/// Keys that one answer tells at most where all are asked for; then there is an error, and a scan to be made.
pub const KEYS_TOLD: usize = 250_000;
/// Bytes of these keys.
pub const KEYS_TOLD_BYTES: usize = 16 * 1024 * 1024;
/// How long such keys are looked for.
pub const KEYS_PATIENCE: Duration = Duration::from_secs(10);
/// Such answers that are put together at once; others wait.
pub const KEYS_AT_ONCE: usize = 8;

/// How long an import or an export waits for a connection.
pub const MIGRATION_DIAL: Duration = Duration::from_secs(10);
/// How long a server may be silent to them, and how long the cluster may fail all their requests.
pub const MIGRATION_PATIENCE: Duration = Duration::from_secs(60);
/// Their pause after a failure. It exceeds what the clocks of two coordinators differ by.
pub const MIGRATION_RETRY_PAUSE: Duration = Duration::from_millis(600);
/// Bytes of their requests in one pipeline.
pub const MIGRATION_PIPELINE_BYTES: usize = 2 * 1024 * 1024;
/// Bytes that they keep of one reply or replicated command.
pub const MIGRATION_REPLY_BYTES: u64 = 1024 * 1024 * 1024;
/// How deep its arrays may nest.
pub const MIGRATION_REPLY_DEPTH: usize = 16;
/// Kinds of skipped data that their report tells apart.
pub const MIGRATION_REASONS: usize = 32;
/// Keys that it names of each kind.
pub const MIGRATION_EXAMPLES: usize = 20;
/// Bytes of writes that an import sorts by slot. The more there are, the more share a round.
pub const IMPORT_SORTED_BYTES: usize = 32 * 1024 * 1024;
/// Bytes of one replication stream that wait in the importer. Further ones wait in the source.
pub const IMPORT_STREAM_BYTES: usize = 256 * 1024 * 1024;
/// Of them, how many one batch takes.
pub const IMPORT_BATCH_BYTES: u64 = 4 * 1024 * 1024;
/// The least time between two batches, so that a busy key is not copied for each change.
pub const IMPORT_BATCH_PAUSE: Duration = Duration::from_millis(20);
/// Words of edits after which a request that replays them takes no more.
pub const IMPORT_REPLAYED_WORDS: usize = 16 * 1024;
/// Bytes of one copy. Redis may take more for a collection than Shoal does. A whole reply has room for this.
#[doc(hidden)]
pub const IMPORT_PAYLOAD_BYTES: u64 = MIGRATION_REPLY_BYTES / 8 * 7;
/// Elements that an import takes from one list at once, for other lists. Together they must fit the answer of one operation.
#[doc(hidden)]
pub const IMPORT_MOVES: usize = 64;
/// Renames of one batch that an import replays. Each waits for all changes before it, so further ones are copied.
#[doc(hidden)]
pub const IMPORT_RENAMES: usize = 64;
/// Copies that the source is asked for at once.
pub const IMPORT_COPIES: usize = 64;
/// Keys of which an import remembers that they are ahead of the stream, and as many that Shoal cannot hold.
pub const IMPORT_TRACKED_KEYS: usize = 256 * 1024;
/// How often an idle import acknowledges its offset and checks the source's slots.
pub const IMPORT_HEARTBEAT: Duration = Duration::from_millis(500);
/// How long an import tries to reach its source again.
pub const IMPORT_RECONNECT_PATIENCE: Duration = Duration::from_secs(600);

/// The most bytes in one page of entries. Snapshots and comparisons between regions use pages of this size.
pub const REBUILD_PAGE_BYTES: u32 = 128 * 1024;
/// Bytes in a page that a node asks of another owner. Both of them handle it in one step of background work.
pub const STEP_PAGE_BYTES: u32 = 32 * 1024;
/// Bytes in one chunk of a long collection, and one more element. The simulation's are small, so that most transfers take several.
pub const CHUNK_BYTES: u32 = if cfg!(madsim) { 8 * 1024 } else { 64 * 1024 };
/// The same between regions, where each takes a long trip.
pub const REGION_CHUNK_BYTES: u32 = if cfg!(madsim) { 32 * 1024 } else { 512 * 1024 };
/// A transfer of more bytes is *lengthy*: it is paced, and the only one of its key.
pub const LENGTHY_TRANSFER_BYTES: u64 = if cfg!(madsim) { 100 * 1024 } else { 8 * 1024 * 1024 };
/// Lengthy transfers to one node at once.
pub const LENGTHY_TRANSFERS: usize = 4;
/// All transfers to it at once.
pub const TRANSFERS: usize = 32;
/// Those and the ones that wait.
pub const ADMITTED_TRANSFERS: usize = 1_024;
/// Bytes of a collection while its gaps are filled: parts of the old version, and parts of the new one.
pub const TRANSFERRED_BYTES: usize = 2 * shoal_proto::types::MAX_COLLECTION_BYTES;
/// The most threads that encode or decode a snapshot, beside the one that has the file. The simulation has only that one.
pub const SNAPSHOT_THREADS: usize = if cfg!(madsim) { 0 } else { 16 };
/// Vnodes that a node copies at the same time.
pub const REBUILD_VNODES: usize = 32;
/// The most pages that a rebuild or anti-entropy has under way.
pub const PAGES_IN_FLIGHT: u32 = 32;
/// Their bytes, unless one alone is larger.
pub const BYTES_IN_FLIGHT: usize = 2 * 1024 * 1024;
/// Co-owners that a rebuilding node of 0.1.1 copies at the same time.
#[deprecated(note = "a rebuild copies all co-owners at once")]
pub const REBUILD_SOURCES: usize = 2;
/// Entries among which a warm-up picks the most used ones at a time.
pub const WARM_UP_SAMPLE: usize = 256;
/// An entry that a warm-up only examines counts as so many bytes of its page. It costs nearly as much time as one that is sent.
pub const WARM_UP_EXAMINED_BYTES: usize = 128;
/// The popular keys in one report to a partner.
pub const REPORTED_KEYS: usize = 2048;
/// The sampled hits about which the other owners are asked at once.
pub const REPORTED_SAMPLES: usize = 64;
/// The reports whose keys a node refetches at once.
pub const REFETCHES: usize = 16;
/// One page of a refetch has at most so many keys...
pub const REFETCH_KEYS: usize = 256;
/// ...and so many bytes, or else one value.
pub const REFETCH_PAGE_BYTES: usize = 128 * 1024;
/// The bytes a second that a node refetches after reports, for each of its cores.
pub const REFETCH_RATE: usize = 16 * 1024 * 1024;
/// A smaller value counts as so many bytes, for the processor time that it takes.
pub const REFETCH_LEAST_BYTES: usize = 8 * 1024;
/// Vnodes in one step of a pass of anti-entropy.
pub const ROUND_VNODES: usize = 1_024;
/// The most keys in one page of a list, and in one question for entries.
pub const ROUND_PAGE: usize = 1_024;
/// Keys in one page of a list that this node asks for or chooses. It is read in one step of background work.
pub const LISTED_KEYS: usize = 256;
/// Vnodes whose owners are brought together by one node at once.
pub const ROUND_MENDS: usize = 16;
/// Writes to one owner of what it lacks that are under way at once.
pub const ROUND_IN_FLIGHT: usize = 64;
/// What the passes of 0.1.1 may send and be sent, in bytes a second.
#[deprecated(note = "the delay of clients paces anti-entropy")]
pub const ROUND_BYTES_PER_SECOND: u64 = 1024 * 1024;
/// How long owners have to answer one question of a pass.
pub const ROUND_ANSWER: Duration = Duration::from_secs(2);
/// How long tombstones are kept where owners have never begun to agree.
pub const TOMBSTONE_LIFE: Duration = Duration::from_secs(3600);
/// The part of a node's memory that is for tombstones alone.
pub const TOMBSTONE_SHARE: f64 = 0.05;

/// Regions, this one included.
pub const REGIONS: usize = 8;
/// Bytes of copies that one region has not acknowledged. Further ones are left to comparisons.
pub const REGION_BACKLOG_BYTES: usize = 64 * 1024 * 1024;
/// How long a copy may wait for its link. It would arrive after its time is sealed.
pub const REGION_COPY_AGE: Duration = Duration::from_secs(2);
/// Bytes of one message to a region, and one more value.
pub const REGION_BATCH_BYTES: usize = 128 * 1024;
/// Batches of copies on their way to one region.
pub const REGION_BATCHES: usize = 64;
/// Requests to one region that wait for an answer.
pub const REGION_CALLS: usize = 4_096;
/// Requests of one stream that a node serves at once.
pub const REGION_REQUESTS: usize = 256;
/// How long a node of another region may take to connect and prove itself.
pub const REGION_CONNECT: Duration = Duration::from_secs(3);
/// How long it may be silent before the next address is dialled.
pub const REGION_SILENCE: Duration = Duration::from_secs(4);
/// How long it may take to answer.
pub const REGION_ANSWER: Duration = Duration::from_secs(30);
/// Vnodes that a node compares with other regions at once.
pub const REGION_COMPARISONS: usize = 24;
/// The popular keys a second that a node reports to other regions.
pub const REGION_REPORTED_KEYS: usize = 4_096;
/// The keys that are popular in other regions, and that a node waits to fetch again.
pub const REGION_WANTED_KEYS: usize = 16_384;
/// Keys that one request of a comparison asks for.
pub const REGION_FETCHED_KEYS: usize = 256;
/// How far the times of two regions may differ.
pub const REGION_CLOCK_OFFSET: Duration = Duration::from_secs(5);

/// Keys whose requests are counted to find the hottest.
pub const HOT_KEYS: usize = 128;
/// Bytes of a key beyond which it is not among them.
pub const HOT_KEY_BYTES: usize = 1_024;
/// The hottest of them, as a node reports them.
pub const HOT_KEYS_REPORTED: usize = 16;
/// Keys that copies serve at once: the most read ones.
pub const HOT_SPOTS: usize = 16;
/// The largest string of which a node keeps a copy. For collections it is [`SMALL_COLLECTION_BYTES`].
pub const HOT_COPY_BYTES: usize = 1024 * 1024;
/// Reads that a gRPC pipeline tracks before its client drops them all, so that unused ones leave [`TRACKED_KEYS`].
pub const PIPELINE_TRACKED_READS: usize = TRACKED_KEYS / 2;
/// How long other nodes have to report.
pub const REPORT_TIMEOUT: Duration = Duration::from_millis(300);
/// How long their reports are good for: however many ask, nodes are not asked more often.
pub const REPORT_LIFE: Duration = Duration::from_secs(1);

/// Bytes that scripts may add at one leader to a prefix that has reached its quota, until its usage falls.
pub(crate) const QUOTA_RESERVE_BYTES: u64 = 256 * 1024;
/// So many of those scripts are recognised if they run again.
pub(crate) const QUOTA_CHARGED_SCRIPTS: usize = 64;

const KEY_AND_VALUE: usize = shoal_proto::types::MAX_KEY_BYTES + shoal_proto::types::MAX_VALUE_BYTES;

const _: () = assert!(MAX_MESSAGE_BYTES + 2 * ATOMIC_BYTES + SENT_RECEIPT_BYTES <= PEER_MESSAGE_BYTES);
const _: () = assert!(PEER_BATCH_BYTES + KEY_AND_VALUE + 1024 * 1024 < MAX_MESSAGE_BYTES);
const _: () = assert!(PIPELINE_BATCH_BYTES + KEY_AND_VALUE < MAX_MESSAGE_BYTES);
const _: () =
    assert!(BATCH_KEYS * 128 + BATCH_VALUE_BYTES < MAX_MESSAGE_BYTES, "an outcome takes less than 128 bytes");
const _: () = assert!(REBUILD_PAGE_BYTES as usize + KEY_AND_VALUE < MAX_MESSAGE_BYTES);
const _: () = assert!(ROUND_IN_FLIGHT <= PEER_QUEUE && ROUND_PAGE * 96 < PEER_BATCH_BYTES);
const _: () = assert!(
    SCAN_PAGE_BYTES + SCAN_STEP_BYTES + shoal_proto::types::MAX_KEY_BYTES < MAX_MESSAGE_BYTES / 4,
    "clients decode 4 MiB"
);
const _: () = assert!(KEY_AND_VALUE < RESP_REQUEST_BYTES && RESP_REQUEST_BYTES < RESP_SKIPPED_BYTES);
const _: () = assert!(KEY_AND_VALUE < RESP_OUTPUT_BYTES);
const _: () = assert!(KEY_AND_VALUE < BATCH_VALUE_BYTES, "there is room for one value, whichever it is");
const _: () = assert!(
    RESP_ANSWER_BYTES + 5 * RESP_ARGUMENTS + RESP_CHUNK_BYTES < RESP_UNREAD_BYTES,
    "where there is no value, five bytes say so"
);
const _: () = assert!(RESP_AHEAD_BYTES < RESP_REQUEST_BYTES && RESP_REQUEST_BYTES < RESP_QUEUED_BYTES);
const _: () = assert!(MIN_MEMORY_BYTES >= 2 * shoal_proto::types::MAX_VALUE_BYTES as u64);
const _: () = assert!(UNPROVEN_ARGUMENTS * (UNPROVEN_ARGUMENT_BYTES + 32) < UNPROVEN_INPUT_BYTES);
const _: () = assert!(RESP_INLINE_BYTES < UNPROVEN_INPUT_BYTES);
const _: () =
    assert!(HOT_KEYS_REPORTED <= HOT_KEYS && HOT_KEYS_REPORTED * (HOT_KEY_BYTES + 32) < PEER_BATCH_BYTES);
const _: () = assert!(HTTP_JSON_BYTES < LEAST_BUFFER_BYTES && 6 * BATCH_VALUE_BYTES < LEAST_BUFFER_BYTES);
const _: () = assert!(KEY_AND_VALUE < STORE_SHARD_BYTES_MIN as usize);

/// The first name of [`TOMBSTONE_LIFE`].
#[deprecated(note = "it is called `TOMBSTONE_LIFE`")]
pub const MARKER_LIFE: Duration = TOMBSTONE_LIFE;

/// The first name of [`TOMBSTONE_SHARE`].
#[deprecated(note = "it is called `TOMBSTONE_SHARE`")]
pub const MARKER_SHARE: f64 = TOMBSTONE_SHARE;
