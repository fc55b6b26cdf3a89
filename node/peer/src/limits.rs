//! The bounds of links.

use std::time::Duration;

/// Requests and batches to one peer that may be queued or in flight: beyond it a write becomes a hint and a read asks elsewhere.
pub const PEER_QUEUE: usize = 4_096;
/// Their bytes.
pub const PEER_QUEUE_BYTES: usize = 64 * 1024 * 1024;
/// Requests in one message to a peer.
pub const PEER_BATCH_OPS: usize = 256;
/// About how many bytes of payload one message to a peer carries.
pub const PEER_BATCH_BYTES: usize = 256 * 1024;
/// The largest message between members: the edits of a round, its outputs, and the outputs of the round that it builds on.
pub const PEER_MESSAGE_BYTES: usize = 31 * 1024 * 1024;
/// Payload beyond which a request travels on the bulk stream.
pub const BULK_BYTES: usize = 64 * 1024;
/// The longest that a copy may travel there. While its bytes arrive it outlasts its timeout, so that it is not sent again behind itself.
pub const LONGEST_COPY: Duration = Duration::from_secs(60);

/// Scripts that both ends of a stream remember.
pub const SCRIPTS_PER_STREAM: usize = 64;
/// Operations in one batch.
pub const BATCH_OPS: usize = 1_024;
/// Bytes of operations beyond which the next one opens another batch.
pub const BATCH_BYTES: usize = 64 * 1024;
/// Bytes of answers to one batch beyond which an owner adds no further values.
pub const BATCH_ANSWER_BYTES: usize = 2 * 1024 * 1024;
/// Bytes of a batch that are worth waking another core.
pub const SHARE_BYTES: usize = 16 * 1024;
/// Writes in one gRPC message.
pub const WRITES: usize = 256;

/// Attempts to connect to one peer that may be under way at once on each link.
pub const PEER_CALLS: usize = 4;
/// Handshakes that a node has begun with its peers, and not yet waited long for.
pub const PEER_HANDSHAKES: usize = 32;
/// A node with more peers asks each of them less often, and gives each more time.
pub const FEW_PEERS: usize = 12;
/// How long a peer may take to prove itself.
pub const PEER_HANDSHAKE: Duration = Duration::from_secs(5);
/// Peer streams that have still to prove themselves at the same time; further ones are refused and tried again.
pub const UNPROVEN_PEERS: usize = 256;
/// Bytes on one of them; a handshake takes less than a thousand, and its padding.
pub const UNPROVEN_PEER_BYTES: usize = 16 * 1024;
/// The padding of the last message of a handshake. It fills a jumbo frame.
pub const HANDSHAKE_PADDING_BYTES: usize = 9_000;
/// How soon the same complaint is logged again.
pub const LOGGED_AGAIN: Duration = Duration::from_secs(30);

const _: () = assert!(PEER_BATCH_OPS <= PEER_QUEUE);
const _: () = assert!(BATCH_ANSWER_BYTES + BULK_BYTES + 64 * BATCH_OPS < PEER_MESSAGE_BYTES);
