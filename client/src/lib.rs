//! The Rust client of Shoal.
//!
//! A [`Cache`] is given the address of any node. It follows the cluster's topology, sends each call straight to an owner of its key,
//! and to another node when that one is late or fails. Concurrent calls to a node travel together. Every request ends by its timeout.
//!
//! ```
//! use shoal_client::Cache;
//! use std::{error::Error, time::Duration};
//!
//! async fn greet() -> Result<(), Box<dyn Error>> {
//!     let cache = Cache::open("shoal://127.0.0.1:7381").await?;
//!     cache.set("greeting", "hello").ttl(Duration::from_secs(60)).await?;
//!     println!("{:?}", cache.get("greeting").quorum().await?);
//!
//!     let pages = cache.typed::<String>("page:").with_ttl(Duration::from_secs(300));
//!     println!("{}", pages.get_or_load("home", || tokio::fs::read_to_string("home.html")).await?);
//!
//!     let guard = cache.lock("reindex", Duration::from_secs(5)).await?; // renews itself until it is dropped
//!     println!("{:?}", guard.token());
//!     Ok(())
//! }
//! ```
//!
//! - [`Cache::open`] explains the URL, [`Call`] the options of a call, and [`Error`] whether a retry is safe.
//! - [`Cache::get_or_load`] and [`Cache::get_or_load_many`] load a missing value once for the whole cluster.
//! - [`Cache::command`] and [`Cache::query`] run any command of Redis on keys, and scripts.
//! - `Cache::typed` needs the feature `serde`, which is on by default. [`codec`] allows other formats.
//! - [`Stats`] has hits, misses and percentiles. Requests are `tracing` spans of the target `shoal_client::spans`, at the level `debug`.
//! - The [`Client`] below a cache has [`collections`], compare-and-set, rate limits, administration, and each answer's [`Outcome`].
//!
//! [`Regions`] fails over between clusters, [`Cells`] divides users among them, and [`Sharded`] spreads a list over nodes.

mod answers;
mod atomic;
mod attempt;
mod batch;
mod breaker;
mod cache;
mod call;
pub mod cells;
mod client;
mod clock;
mod cluster;
mod cluster_config;
pub mod collections;
mod command;
mod config;
mod contact;
mod copies;
mod course;
mod diagnostics;
mod driver;
mod error;
mod explain;
mod follow;
mod heard;
mod keyspace;
mod latency;
mod link;
mod load;
mod members;
mod mutant;
mod node;
mod outcome;
mod pipe;
mod recent_writes;
mod recovery;
mod regions;
mod retry;
mod router;
mod seed;
mod session;
mod sharded;
mod site;
mod span;
mod stats;
mod status;
mod tiers;
mod timeline;
mod tls;
mod token;
mod topology;
mod trace;
mod waits;
mod write_order;

pub use answers::{Deleted, Found, Stored, Touched};
pub use atomic::{Admission, Expected, FencingToken, RateLimit, Revision, Versioned};
pub use bytes::Bytes;
#[cfg(feature = "serde")]
pub use cache::Typed;
pub use cache::{Cache, Call, Error, LockGuard, NoLoader, ToKey, codec};
pub use cells::Cells;
pub use client::Client;
pub use cluster_config::{Configuration, Configured, QuotaUsage, Setting, SingleSlotDatabase};
pub use command::{FromReply, Reply, ToArguments};
pub use config::{CallOptions, ClientConfig, Routing};
pub use error::ClientError;
pub use explain::{Explanation, Held, OwnerCopy};
pub use keyspace::{Flushed, NamespaceSet, Scanned};
pub use load::{LoadError, Loaded, Source};
pub use members::MembersChanged;
pub use outcome::Outcome;
pub use regions::{Failover, Regions};
pub use session::Session;
pub use sharded::Sharded;
pub use shoal_proto::types::TierStats;
pub use shoal_proto::types::{
    Consistency, CopyState, HotKey, HotSpot, InvalidSession, Key, KeyTooLong, Namespace, NamespaceLevels,
    NodeId, NodeReport, NodeStats, OwnerTable, Phase, Quota, RegionStatus, Tag, Trust, UnixMillis, Value,
    ValueTooLong, ValueType, WorkerStatus,
};
#[doc(hidden)]
pub use shoal_proto::wire::admin::v1::{ChangeProgress, PlanRequest, PlanResponse};
pub use stats::Stats;
pub use status::{Activity, LocalStatus, NodeStatus, Status};
pub use tls::TlsConfig;
pub use token::{InvalidToken, Token};
pub use topology::{Topologies, Topology, TopologyNode};

/// Its Rust is tested with this crate.
#[cfg(doctest)]
#[doc = include_str!("../../README.md")]
struct Readme;

/// Likewise.
#[cfg(doctest)]
#[doc = include_str!("../../docs/use/ATOMIC.md")]
struct Atomic;

/// Likewise.
#[cfg(doctest)]
#[doc = include_str!("../../docs/use/RUST.md")]
struct Manual;
