//! Full nodes: eviction, quotas, flash and the size of the process.

mod backpressure;
mod doubts;
mod eviction;
mod flash;
mod full_nodes;
mod home_alone;
mod homes;
// Elsewhere a socket may take a whole reply.
#[cfg(target_os = "linux")]
mod large_replies;
mod late_homes;
mod namespaces;
mod nothing_returns;
mod resident_memory;
mod room;
mod second_copies;
#[cfg(target_os = "linux")]
mod sockets;
mod sole_copies;
