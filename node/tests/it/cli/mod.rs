//! The `shoal` command, and what else operators use.

mod backups;
mod bad_settings;
mod bench;
mod cluster_config;
mod command_line;
mod explain;
mod live_settings;
mod metrics;
mod migration;
mod pods;
mod rdb;
mod request_log;
mod trace;
