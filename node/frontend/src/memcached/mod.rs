//! The frontend for memcached clients: the text protocol with its classic and its meta commands, and the binary one. The first byte
//! of a connection says which.
//!
//! ```text
//! bytes -> parser -> frame -> command (classic) or meta -> coordinator -> tell -> bytes
//! ```
//!
//! Commands that read and write in one step run as programs: see `writes`.

mod binary;
mod classic;
mod connection;
#[cfg(any(test, fuzzing))]
pub(crate) mod fuzzing;
mod later;
mod meta;
mod parser;
mod quick;
mod reads;
mod request;
mod statistics;
mod text;
mod writes;

pub use connection::{serve, serve_from};

use crate::{Authorizer, Dispatcher};
use later::Later;
use shoal_node_base::{admin::ClusterInfo, metrics::Connections, runtime_config::RuntimeConfig};
use std::sync::Arc;

/// Told wherever a client asks: one that speaks memcached 1.6, and which it is.
const VERSION: &str = concat!("1.6.0-shoal-", env!("CARGO_PKG_VERSION"));

/// What all connections of the frontend share.
pub struct MemcachedFrontend {
    dispatcher: Dispatcher,
    gate: Authorizer,
    info: Arc<dyn ClusterInfo>,
    live: Arc<RuntimeConfig>,
    connections: Arc<Connections>,
    /// What large requests and answers take together.
    /// The flush that is still to come.
    later: Later,
}

impl MemcachedFrontend {
    /// A frontend before `dispatcher` for whom `gate` lets in, with as many places as `live` has for clients.
    #[must_use]
    pub fn new(
        dispatcher: Dispatcher,
        gate: Authorizer,
        info: Arc<dyn ClusterInfo>,
        live: Arc<RuntimeConfig>,
        connections: Arc<Connections>,
    ) -> Self {
        Self { dispatcher, gate, info, live, connections, later: Later::default() }
    }
}

/// The first name of [`MemcachedFrontend`].
#[deprecated(note = "it is called `MemcachedFrontend`")]
pub type MemcachedDoor = MemcachedFrontend;
