//! `shoal config`.

use crate::{diagnosis::explained, key_commands::Target, output, remote::Remote};
use clap::Subcommand;
use serde_json::json;
use shoal_client::{Configured, Setting};
use std::process::ExitCode;

#[derive(Debug, Subcommand)]
pub(crate) enum ConfigCommand {
    /// Change a setting on all nodes; it outranks their files, flags and CONFIG SET
    Set {
        /// The setting, such as max_memory
        name: String,
        /// Its value, such as 4GiB
        value: String,
        #[command(flatten)]
        target: Target,
    },
    /// Show the settings that can change, and whether the cluster or the node sets them
    Get {
        /// Show only this one
        name: Option<String>,
        #[command(flatten)]
        target: Target,
    },
    /// Return each node to its own value
    Unset {
        /// The setting
        name: String,
        #[command(flatten)]
        target: Target,
    },
}

impl ConfigCommand {
    pub(crate) async fn run(self) -> anyhow::Result<ExitCode> {
        let (Self::Set { target, .. } | Self::Get { target, .. } | Self::Unset { target, .. }) = &self;
        let client = Remote::connect(target, None).await?.into_client();
        match &self {
            Self::Set { name, value, .. } => {
                report(target, explained(&client, client.set_setting(name, Some(value)).await).await?)?
            }
            Self::Unset { name, .. } => {
                report(target, explained(&client, client.set_setting(name, None).await).await?)?
            }
            Self::Get { name, .. } => show(target, &client.configuration(name.as_deref()).await?.settings)?,
        }
        Ok(ExitCode::SUCCESS)
    }
}

pub(crate) fn report(
    target: &Target,
    Configured { epoch, adopted, members, .. }: Configured,
) -> anyhow::Result<()> {
    if target.json {
        return output::json(&json!({ "epoch": epoch, "adopted": adopted, "members": members }));
    }
    output::line(format!("changed: epoch {epoch}, adopted by {adopted} of {members} members"))
}

fn show(target: &Target, settings: &[Setting]) -> anyhow::Result<()> {
    let source = |setting: &Setting| if setting.is_cluster_wide { "cluster" } else { "node" };
    if target.json {
        let each =
            settings.iter().map(|it| json!({ "name": it.name, "value": it.value, "source": source(it) }));
        return output::json(&Vec::from_iter(each));
    }
    let rows = settings.iter().map(|it| vec![it.name.clone(), it.value.clone(), source(it).into()]);
    output::table(&["setting", "value", "source"], &Vec::from_iter(rows))
}
