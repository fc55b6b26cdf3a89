//! The `shoal` command: the server, the operator's commands and the client's commands. `command_line` lists them,
//! and names the module that runs each.

mod bench;
mod cells;
mod check_config;
mod command_line;
mod config;
mod contact;
mod content;
mod database;
mod dev;
mod diagnosis;
mod explain;
mod flush;
mod foreign_conf;
mod health;
mod heap;
mod help;
mod hot_keys;
mod http_client;
mod key_argument;
mod key_commands;
mod kubernetes;
mod level;
mod log_format;
mod manuals;
mod members;
mod memcached_conf;
mod mget;
mod migration;
mod namespace;
mod node_start;
mod output;
mod plan;
mod prefix;
mod quota;
mod recover;
mod redis_conf;
mod regions;
mod reload;
mod remote;
mod ring;
mod run;
mod scan;
mod serve;
mod settings;
mod snapshot_space;
mod spool;
mod status;
mod tiers;
mod tls_options;
mod token;
mod top;
mod trace;
mod ttl;
mod workers;

use command_line::Cli;
use std::process::ExitCode;
use tokio::runtime::Runtime;

/// Exit code of a command that found nothing.
const NOTHING: u8 = 1;
/// Exit code of a command that failed.
const TROUBLE: u8 = 2;

fn main() -> ExitCode {
    let _flush = output::FlushGuard;
    let cli = Cli::of_process();
    let runtime = cli.runtime();
    let run = |runtime: Runtime| {
        let outcome = runtime.block_on(cli.run());
        // Whatever still waits, such as for DNS, waits for nothing.
        runtime.shutdown_background();
        outcome
    };
    match runtime.and_then(run) {
        Ok(code) => code,
        Err(error) => {
            output::complain(&output::one_line(&error));
            ExitCode::from(TROUBLE)
        }
    }
}
