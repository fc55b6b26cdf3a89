//! The Shoal server.
//!
//! ```text
//! request:     frontend -> coordinator -> replica -> store | peer stream
//! membership:  gossip -> view -> ring record -> plan
//! ```
//!
//! A request enters by a [`frontend`], is planned and counted by the [`coordinator`], and served by the copies of
//! its key ([`replica`]): this node's [`store`] and, over one long-lived stream each, its peers'. [`ring`] agrees on who
//! owns what, [`rebuild`] fills the memory of a restarted node, and [`assembly`] puts it all together. Most of these
//! modules re-export an internal crate, which `docs/ARCHITECTURE.md` shows.
//!
//! # Embedding a node
//!
//! A node is a library call: it takes its configuration, the effects that differ per node, and bound sockets. This one
//! founds a cluster of itself on free ports, and keeps nothing on disk:
//!
//! ```
//! use shoal_membership::{Env, Seed, env::{MemoryState, SystemClock}};
//! use shoal_node::{Node, Sockets, config::{ListenAddresses, NodeConfig}, coordinator::{Expiry, RequestOptions}};
//! use shoal_proto::types::{Key, Value};
//! use std::{sync::Arc, time::Duration};
//!
//! # tokio::runtime::Runtime::new()?.block_on(async {
//! let [listen] = ListenAddresses::free()?;
//! let (clock, state) = (Arc::new(SystemClock::default()), Arc::new(MemoryState::default()));
//! let env = Env { clock, seed: Seed(1), state, snapshot: None };
//! let node = Node::start(NodeConfig::local(listen, &[]), env, Sockets::bind(&listen).await?).await?;
//!
//! while !node.info().is_ready() {
//!     tokio::time::sleep(Duration::from_millis(10)).await;
//! }
//! let coordinator = node.coordinator();
//! let (key, options) = (Key::new("greeting")?, RequestOptions::default());
//! coordinator.set(key.clone(), Value::new("hello")?, Expiry::Never, &options).await?;
//! let found = coordinator.get(key, &options).await?;
//! assert_eq!(found.value, Some(Value::new("hello")?));
//! node.shutdown().await;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! # })?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! Several nodes can share a process. Give each its own addresses and `Seed`, and all of them the same gossip addresses as seeds.
//!
//! # The supported API
//!
//! | To | Use |
//! |---|---|
//! | start and stop a node | [`Node`], [`RunningNode`], [`Sockets`], and `Env` of [`shoal_membership`] |
//! | configure it | [`config`], [`StartOptions`], and the types of their fields |
//! | read and write keys in the same process | `get`, `set`, `delete` and `expire` of [`Coordinator`](coordinator::Coordinator), with [`shoal_proto::types`] |
//! | do so from another process | [`shoal_client`] |
//! | write a gRPC client | `kv`, `atomic`, `collections`, `leases` and `admin` of [`shoal_proto::wire`] |
//!
//! The other modules are public for the `shoal` command, the simulation and the benchmarks. What a release has exported there
//! keeps compiling, but new features need not appear in it.
//!
//! Enums, results and generated messages of this crate and of `shoal-proto` may gain variants and fields, so match them with `_`
//! and `..`. Structs that programs fill in, such as [`NodeConfig`](config::NodeConfig), gain none.

mod api;
pub mod assembly;
mod info;
pub mod listen;

pub use api::{
    admin, anti_entropy, auth, config, coordinator, frontend, hot_keys, limits, metrics, operations, program,
    rebuild, region, replica, ring, runtime_config, store, timekeeper, tls,
};
#[doc(hidden)]
pub use api::{diagnosis, rdb};
pub use assembly::{Node, NodeError, RunningNode, StartOptions, StoppedNode};
pub use listen::Sockets;

// Names from the first release, for programs that use them.
#[doc(hidden)]
pub use anti_entropy as settle;
#[doc(hidden)]
pub use runtime_config as live;

/// Its Rust is tested with this crate.
#[cfg(doctest)]
#[doc = include_str!("../../docs/use/CLIENTS.md")]
struct Clients;

/// Code that follows the changelog compiles with both builds of 0.1.0 and with later versions.
///
/// ```rust
/// use shoal_node::{coordinator::Outcome, frontend::{Command, Reply}};
/// use shoal_proto::{types::Key, wire::admin::v1::StatusResponse};
///
/// fn is_complete(outcome: Outcome) -> bool {
///     let Outcome { asked, answered, .. } = outcome;
///     asked == answered
/// }
///
/// fn plainly_written(command: &Command) -> Option<&Key> {
///     match command {
///         Command::Set(key, ..) | Command::Delete(key) => Some(key),
///         _ => None,
///     }
/// }
///
/// fn is_hit(reply: &Reply) -> bool {
///     matches!(reply, Reply::Value(found) if found.value.is_some())
/// }
///
/// let mock = StatusResponse { epoch: 7, ..Default::default() };
/// ```
#[cfg(doctest)]
struct Changelog;
