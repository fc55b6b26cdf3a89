//! `shoal database`.

use crate::{config::report, key_commands::Target, output, remote::Remote, settings};
use clap::Subcommand;
use serde::Serialize;
use shoal_client::SingleSlotDatabase;
use shoal_proto::types::Database;
use std::process::ExitCode;

#[derive(Debug, Subcommand)]
pub(crate) enum DatabaseCommand {
    /// Make an empty database behave as one Redis server
    Set {
        /// The number that Redis clients select, 0 to 15
        #[arg(value_parser = settings::read::<Database>)]
        database: Database,
        /// Keep all its keys in one hash slot, so that commands, transactions and scripts are atomic over any of them
        #[arg(long, required = true)]
        single_slot: bool,
        #[command(flatten)]
        target: Target,
    },
    /// Show the single-slot databases
    List {
        #[command(flatten)]
        target: Target,
    },
    /// Spread the keys of an empty database over the cluster again
    Unset {
        /// The number that Redis clients select, 0 to 15
        #[arg(value_parser = settings::read::<Database>)]
        database: Database,
        #[command(flatten)]
        target: Target,
    },
}

#[derive(Serialize)]
pub(crate) struct Described {
    database: u32,
    slot: u32,
    /// The first leads.
    owners: Vec<String>,
    keys: Option<u64>,
}

impl DatabaseCommand {
    pub(crate) async fn run(self) -> anyhow::Result<ExitCode> {
        let (Self::Set { target, .. } | Self::List { target } | Self::Unset { target, .. }) = &self;
        let remote = Remote::connect(target, None).await?;
        match self {
            Self::Set { database, .. } => report(target, remote.set_single_slot(database, true).await?)?,
            Self::Unset { database, .. } => report(target, remote.set_single_slot(database, false).await?)?,
            Self::List { .. } => match list(&remote).await? {
                databases if target.json => output::json(&databases)?,
                databases if databases.is_empty() => output::line("no single-slot databases")?,
                databases => print(&databases)?,
            },
        }
        Ok(ExitCode::SUCCESS)
    }
}

pub(crate) async fn list(remote: &Remote) -> anyhow::Result<Vec<Described>> {
    let each =
        |SingleSlotDatabase { database, slot, owners, keys, .. }| Described { database, slot, owners, keys };
    Ok(remote.single_slot_databases().await?.into_iter().map(each).collect())
}

pub(crate) fn print(databases: &[Described]) -> anyhow::Result<()> {
    if databases.is_empty() {
        return Ok(());
    }
    let row = |Described { database, slot, owners, keys }: &Described| {
        let (leader, others) = owners.split_at(owners.len().min(1));
        let keys = keys.map_or_else(|| "-".into(), |keys| keys.to_string());
        vec![database.to_string(), keys, slot.to_string(), leader.concat(), others.join(" ")]
    };
    let headings = ["single-slot database", "keys", "slot", "leader", "other owners"];
    output::table(&headings, &Vec::from_iter(databases.iter().map(row)))
}
