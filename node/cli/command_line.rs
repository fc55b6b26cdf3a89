//! The commands and their common flags, and which function runs each.

use crate::{
    bench, cells, check_config, config, database, dev, explain, flush, health, help, hot_keys, key_commands,
    level, manuals, members, mget, migration, namespace, plan, quota, recover, ring, scan, serve, status,
    top, ttl,
};
use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use std::{num::NonZeroUsize, process::ExitCode, thread::available_parallelism};
use tokio::runtime::{Builder, Runtime};

/// A leaderless distributed in-memory cache.
#[derive(Debug, Parser)]
#[command(name = "shoal", version, disable_help_subcommand = true)]
pub(crate) struct Cli {
    /// Threads that do the work [default: one per core]
    #[arg(long, global = true, value_name = "N")]
    threads: Option<NonZeroUsize>,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a whole local cluster in this process, or give one of its nodes a fault
    Dev(dev::Dev),
    /// Run one node
    Serve(serve::Serve),
    /// Print the value of a key; exit code 1 when there is none
    Get(key_commands::Get),
    /// Print the values of many keys, a line each; exit code 1 when one has none
    Mget(mget::Mget),
    /// Store a value
    Set(key_commands::Set),
    /// Delete a key
    Del(key_commands::Del),
    /// Show or set the time to live of a key; exit code 1 when there is none
    Ttl(ttl::Ttl),
    /// Show each owner's copy of a key, and what will repair them if they differ
    Explain(explain::Explain),
    /// Print the keys of a cluster, a line each; exit code 1 when there is none
    Scan(scan::Scan),
    /// Delete all keys of a cluster, or those with a prefix
    Flush(flush::Flush),
    /// Show or set default consistency levels per key prefix
    Namespace(namespace::NamespaceCommand),
    /// Show or change the default levels of users and databases
    #[command(subcommand)]
    Level(level::LevelCommand),
    /// Show or choose the databases that behave as one Redis server
    #[command(subcommand)]
    Database(database::DatabaseCommand),
    /// Show or change settings on all nodes at once
    #[command(subcommand)]
    Config(config::ConfigCommand),
    /// Show or set limits of memory and requests per key prefix
    #[command(subcommand)]
    Quota(quota::QuotaCommand),
    /// Copy the keys of a running Redis or Valkey or of an RDB file, or the users of an ACL file; exit code 1 when some are left out
    Import(migration::Import),
    /// Write all keys to an RDB file that Redis and Valkey read
    Export(migration::Export),
    /// Write all keys and namespaces to a file
    Backup(migration::Backup),
    /// Load a backup into a cluster of any size
    Restore(migration::Restore),
    /// Make a cluster of the survivors of a lost majority; without --confirm it shows the loss, with exit code 1
    Recover(recover::Recover),
    /// Make a node a member: it takes over its share of the keys
    Join(members::Join),
    /// Move a node's keys away and remove it
    Leave(members::Leave),
    /// Remove a member, dead or alive; the others take over its keys
    Remove(members::Remove),
    /// Set N, the number of owners of each key
    Replicas(members::Replicas),
    /// Show or make a change of several members at once
    Plan(plan::Plan),
    /// Show or change how users are divided among several clusters
    Cells(cells::CellsCommand),
    /// Show how a cluster is, what mends it, and its nodes
    Status(status::Status),
    /// Watch a cluster's requests, errors, latency, callers and keys
    Top(top::Top),
    /// Ask a node whether it is live, ready or safe to stop; exit code 1 when it is not
    Health(health::Health),
    /// Show each node's share of the keys
    Ring(ring::Ring),
    /// Show the keys with the most requests
    #[command(name = "hotkeys")]
    HotKeys(hot_keys::HotKeys),
    /// Send generated load or replay a trace, and measure the answers
    Bench(Box<bench::Bench>),
    /// Check the settings of a node and show what it would run with
    CheckConfig(check_config::CheckConfig),
    /// Print the completion script for a shell
    Completions(manuals::Completions),
    /// Write the man pages into a directory
    Man(manuals::Man),
}

impl Cli {
    /// Reads the command line, or prints what is wrong with it and exits.
    pub(crate) fn of_process() -> Self {
        let mut shoal = help::grouped(Self::command());
        Self::from_arg_matches(&shoal.get_matches_mut())
            .unwrap_or_else(|error| error.format(&mut shoal).exit())
    }

    /// The runtime the command runs on.
    pub(crate) fn runtime(&self) -> anyhow::Result<Runtime> {
        if matches!(self.command, Command::Serve(_) | Command::Dev(_)) {
            // Nodes start their own threads.
            return Ok(Builder::new_current_thread().enable_all().build()?);
        }
        let mut builder = Builder::new_multi_thread();
        if let Some(threads) = self.threads {
            builder.worker_threads(threads.get());
        }
        Ok(builder.enable_all().build()?)
    }

    /// Runs the command.
    pub(crate) async fn run(self) -> anyhow::Result<ExitCode> {
        match self.command {
            Command::Dev(command) => Box::pin(command.run(self.threads)).await,
            Command::Serve(command) => {
                let threads = self.threads.or_else(|| available_parallelism().ok());
                command.run(threads.unwrap_or(NonZeroUsize::MIN)).await
            }
            Command::Get(command) => command.run().await,
            Command::Mget(command) => command.run().await,
            Command::Set(command) => command.run().await,
            Command::Del(command) => command.run().await,
            Command::Ttl(command) => command.run().await,
            Command::Explain(command) => command.run().await,
            Command::Scan(command) => command.run().await,
            Command::Flush(command) => command.run().await,
            Command::Namespace(command) => command.run().await,
            Command::Database(command) => command.run().await,
            Command::Config(command) => command.run().await,
            Command::Level(command) => command.run().await,
            Command::Quota(command) => command.run().await,
            Command::Import(command) => command.run().await,
            Command::Export(command) => command.run().await,
            Command::Backup(command) => command.run().await,
            Command::Restore(command) => command.run().await,
            Command::Recover(command) => command.run().await,
            Command::Join(command) => command.run().await,
            Command::Leave(command) => command.run().await,
            Command::Remove(command) => command.run().await,
            Command::Replicas(command) => command.run().await,
            Command::Plan(command) => command.run().await,
            Command::Cells(command) => Box::pin(command.run()).await,
            Command::Status(command) => command.run().await,
            Command::Top(command) => Box::pin(command.run()).await,
            Command::Health(command) => command.run().await,
            Command::Ring(command) => command.run().await,
            Command::HotKeys(command) => command.run().await,
            Command::Bench(command) => command.run().await,
            Command::CheckConfig(command) => command.run(),
            Command::Completions(command) => command.run(),
            Command::Man(command) => command.run(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_two_flags_clash() {
        Cli::command().debug_assert();
    }

    #[test]
    fn settings_are_flags_of_serve() {
        let cli =
            Cli::try_parse_from(["shoal", "serve", "--bootstrap", "--max-memory", "2GiB", "--threads", "2"]);
        let Command::Serve(serve) = cli.unwrap().command else { panic!("serve expected") };
        assert_eq!(serve.flags.values["bootstrap"], "true");
        assert_eq!(serve.flags.values["max_memory"], "2GiB");
        assert_eq!(serve.flags.values.len(), 2);
    }
}
