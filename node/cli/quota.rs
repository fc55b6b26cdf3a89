//! `shoal quota`.

use crate::{
    config::report, key_commands::Target, output, prefix::Literal, remote::Remote, settings::ByteSize,
};
use clap::Subcommand;
use serde_json::json;
use shoal_client::{Quota, QuotaUsage};
use std::{num::NonZeroU64, process::ExitCode};

#[derive(Debug, Subcommand)]
pub(crate) enum QuotaCommand {
    /// Replace the limits of the keys with a prefix
    Set {
        /// The key prefix, without a star; an empty one means every key
        prefix: String,
        /// Memory for one copy of their entries, such as 512MiB
        #[arg(long, value_name = "SIZE", value_parser = size, required_unless_present = "requests")]
        memory: Option<u64>,
        /// Requests per second at all nodes together
        #[arg(long, value_name = "N")]
        requests: Option<NonZeroU64>,
        #[command(flatten)]
        literal: Literal,
        #[command(flatten)]
        target: Target,
    },
    /// Show the quotas and their usage
    List {
        #[command(flatten)]
        target: Target,
    },
    /// Remove the limits of a prefix
    Rm {
        /// The key prefix
        prefix: String,
        #[command(flatten)]
        target: Target,
    },
}

impl QuotaCommand {
    pub(crate) async fn run(self) -> anyhow::Result<ExitCode> {
        let (Self::Set { target, .. } | Self::List { target } | Self::Rm { target, .. }) = &self;
        let client = Remote::connect(target, None).await?.into_client();
        match &self {
            Self::Set { prefix, memory, requests, literal, .. } => {
                literal.check(prefix)?;
                let quota = Quota::new(memory.unwrap_or(0), requests.map_or(0, NonZeroU64::get));
                report(target, client.set_quota(prefix.as_bytes(), quota).await?)?;
            }
            Self::Rm { prefix, .. } => {
                report(target, client.set_quota(prefix.as_bytes(), Quota::default()).await?)?
            }
            Self::List { .. } => show(target, &client.configuration(None).await?.quotas)?,
        }
        Ok(ExitCode::SUCCESS)
    }
}

fn size(text: &str) -> Result<u64, &'static str> {
    text.parse()
        .ok()
        .map(|ByteSize(bytes)| bytes)
        .filter(|bytes| *bytes > 0)
        .ok_or("expected a size above 0, such as 512MiB")
}

fn show(target: &Target, quotas: &[QuotaUsage]) -> anyhow::Result<()> {
    if target.json {
        let each = quotas.iter().map(|it| {
            json!({
                "prefix": output::printable(&it.prefix),
                "bytes": it.bytes,
                "max_bytes": it.quota.bytes,
                "requests": it.requests,
                "max_requests": it.quota.requests,
            })
        });
        return output::json(&Vec::from_iter(each));
    }
    let rows = quotas.iter().map(|it| {
        vec![
            if it.prefix.is_empty() {
                "(every key)".into()
            } else {
                output::printable(&it.prefix).into_owned()
            },
            it.bytes.to_string(),
            it.quota.bytes.map_or("-".into(), |limit| ByteSize(limit.get()).to_string()),
            it.requests.to_string(),
            it.quota.requests.map_or("-".into(), |limit| limit.to_string()),
        ]
    });
    output::table(&["prefix", "bytes", "limit", "requests/s", "limit"], &Vec::from_iter(rows))
}
