//! What the replica, the coordinator and the frontends of a node share.
//!
//! This crate is a part of `shoal-node`. Only the items that `shoal-node` re-exports are a stable API.
//!
//! - **Settings:** `config` has those of a start, `runtime_config` those that change while the node runs, and `limits` the fixed bounds.
//! - **Clients:** `auth` knows who they are, `quota` limits them, and `tls` secures their connections and those of peers.
//! - **Threads:** `cores` runs requests, and `workers` and `tasks` background work.
//! - **Operators:** `metrics`, `request_log` and `hot_keys` count, `admin` describes a cluster, and `diagnosis` judges it.

#![expect(missing_docs, reason = "most public items serve only the other parts of the node")]

pub mod admin;
pub mod auth;
pub mod config;
pub mod cores;
pub mod diagnosis;
pub mod hot_keys;
pub mod limits;
pub mod lobby;
pub mod metrics;
pub mod mutant;
pub mod quota;
pub mod request_log;
pub mod runtime_config;
pub mod tasks;
pub mod testing;
pub mod tls;
pub mod workers;
