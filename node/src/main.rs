//! The `shoal` command: the server, the operator's commands and the client's commands.

mod cli;

use cli::{Cli, output};
use std::process::ExitCode;
use tokio::runtime::Runtime;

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
            ExitCode::from(cli::TROUBLE)
        }
    }
}
