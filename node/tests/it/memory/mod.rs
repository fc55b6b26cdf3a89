//! Full nodes: eviction, quotas, flash and the size of the process.

mod eviction;
mod flash;
mod full_nodes;
mod namespaces;
mod nothing_returns;
mod resident_memory;
mod room;
mod second_copies;
#[cfg(target_os = "linux")]
mod sockets;
mod sole_copies;
