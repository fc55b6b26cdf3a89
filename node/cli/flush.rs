//! `shoal flush`.

use crate::{key_commands::Target, output, prefix::Literal, remote::Remote};
use clap::{Args, builder::NonEmptyStringValueParser};
use serde::Serialize;
use shoal_client::{Flushed, Tag};
use std::process::ExitCode;

/// `shoal flush`.
#[derive(Debug, Args)]
pub(crate) struct Flush {
    /// Really drop it
    #[arg(long, required = true)]
    yes: bool,
    /// Drop only keys that begin so
    #[arg(long, value_name = "PREFIX", value_parser = NonEmptyStringValueParser::new())]
    prefix: Option<String>,
    #[command(flatten)]
    literal: Literal,
    #[command(flatten)]
    target: Target,
}

#[derive(Serialize)]
struct Report {
    flushed: bool,
    /// All that was flushed at or under it is gone.
    tag: u64,
    epoch: u64,
    adopted: u32,
    members: u32,
}

impl Flush {
    pub(crate) async fn run(self) -> anyhow::Result<ExitCode> {
        let prefix = self.prefix.unwrap_or_default();
        self.literal.check(&prefix)?;
        let Flushed { tag, epoch, adopted, members } =
            Remote::connect(&self.target, None).await?.flush(prefix.as_bytes()).await?;
        if self.target.json {
            output::json(&Report { flushed: self.yes, tag: Tag::to_bits(tag), epoch, adopted, members })?;
        } else {
            output::line(format!("flushed: epoch {epoch}, adopted by {adopted} of {members} members"))?;
        }
        Ok(ExitCode::SUCCESS)
    }
}
