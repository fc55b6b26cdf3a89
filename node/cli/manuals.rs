//! `shoal completions` and `shoal man`, which have the same source as `--help`.

use crate::{Cli, output};
use anyhow::Context as _;
use clap::{Args, CommandFactory as _};
use clap_complete::Shell;
use std::{fs, path::PathBuf, process::ExitCode};

/// `shoal completions`.
#[derive(Debug, Args)]
pub(crate) struct Completions {
    /// The shell that loads the script
    #[arg(ignore_case = true)]
    shell: Shell,
}

/// `shoal man`.
#[derive(Debug, Args)]
pub(crate) struct Man {
    /// Where the pages go, such as /usr/local/share/man/man1
    directory: PathBuf,
}

impl Completions {
    pub(crate) fn run(self) -> anyhow::Result<ExitCode> {
        // The generator would panic at a closed pipe.
        let mut script = Vec::new();
        clap_complete::generate(self.shell, &mut Cli::command(), "shoal", &mut script);
        output::write(&script)?;
        Ok(ExitCode::SUCCESS)
    }
}

impl Man {
    pub(crate) fn run(self) -> anyhow::Result<ExitCode> {
        fs::create_dir_all(&self.directory)
            .and_then(|()| clap_mangen::generate_to(Cli::command(), &self.directory))
            .with_context(|| format!("cannot write to {}", self.directory.display()))?;
        Ok(ExitCode::SUCCESS)
    }
}
