//! The bounds of batchers.

/// Sockets that one system call reads or writes.
pub(crate) const SOCKETS: usize = 64;
/// Bytes that a batcher reads from a socket. The socket's task reads the rest.
pub(crate) const READ_BYTES: usize = 4 * 1024 - 64;
/// Bytes that a socket holds for its batcher. To copy more would cost more than a system call.
pub(crate) const HELD_BYTES: usize = 16 * 1024;
/// Readable sockets that may wait at a batcher before it counts as crowded.
pub(crate) const CROWD: usize = 256;
