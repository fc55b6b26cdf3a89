//! `shoal level`.

use super::{config::report, key_commands::Target, output, remote::Remote, settings};
use clap::{Args, Subcommand};
use serde_json::json;
use shoal_client::{Client, ClientError, Consistency, NamespaceLevels};
use shoal_proto::types::{Database, LevelsOf};
use std::process::ExitCode;

#[derive(Debug, Subcommand)]
pub(crate) enum LevelCommand {
    /// Replace the default levels of a user or a database
    Set {
        #[command(flatten)]
        holder: Holder,
        #[command(flatten)]
        levels: Levels,
        #[command(flatten)]
        target: Target,
    },
    /// Show the default levels of users and databases
    List {
        #[command(flatten)]
        target: Target,
    },
    /// Remove the default levels of a user or a database
    Rm {
        #[command(flatten)]
        holder: Holder,
        #[command(flatten)]
        target: Target,
    },
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub(crate) struct Holder {
    /// The name of a user, of ACL SETUSER or of the nodes' files
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// The number that Redis clients select, 0 to 15
    #[arg(long, value_name = "N", value_parser = settings::read::<Database>)]
    database: Option<Database>,
}

#[derive(Debug, Args)]
#[group(required = true, multiple = true)]
pub(crate) struct Levels {
    /// Level of reads
    #[arg(long, value_name = "LEVEL")]
    read: Option<Consistency>,
    /// Level of writes and of changes of expiry
    #[arg(long, value_name = "LEVEL")]
    write: Option<Consistency>,
    /// Level of deletes
    #[arg(long, value_name = "LEVEL")]
    delete: Option<Consistency>,
}

impl LevelCommand {
    pub(crate) async fn run(self) -> anyhow::Result<ExitCode> {
        let (Self::Set { target, .. } | Self::List { target } | Self::Rm { target, .. }) = &self;
        let client = Remote::connect(target, None).await?.into_client();
        match &self {
            &Self::Set { ref holder, levels: Levels { read, write, delete }, .. } => {
                let text = NamespaceLevels { read, write, delete }.to_text();
                report(target, client.set_setting(&holder.setting(), Some(&text)).await?)?;
            }
            Self::Rm { holder, .. } => report(target, client.set_setting(&holder.setting(), None).await?)?,
            Self::List { .. } => show(target, list(&client).await?)?,
        }
        Ok(ExitCode::SUCCESS)
    }
}

impl Holder {
    fn setting(&self) -> String {
        self.user
            .clone()
            .map_or(LevelsOf::Database(self.database.unwrap_or_default()), LevelsOf::User)
            .setting()
    }
}

/// The default levels of all users and databases.
pub(super) async fn list(client: &Client) -> anyhow::Result<Vec<(LevelsOf, NamespaceLevels)>> {
    let settings = match client.configuration(None).await {
        // The first release has no settings of the cluster.
        Err(ClientError::Protocol(_)) => Vec::new(),
        configuration => configuration?.settings,
    };
    let each = settings.iter();
    Ok(each
        .filter_map(|it| LevelsOf::of_setting(&it.name).zip(NamespaceLevels::from_text(&it.value)))
        .collect())
}

fn show(target: &Target, all: Vec<(LevelsOf, NamespaceLevels)>) -> anyhow::Result<()> {
    let names = |levels: NamespaceLevels| {
        [levels.read, levels.write, levels.delete].map(|it| it.map(Consistency::name))
    };
    if target.json {
        let each = all.into_iter().map(|(holder, levels)| {
            let (user, database) = match holder {
                LevelsOf::User(name) => (Some(name), None),
                LevelsOf::Database(database) => (None, Some(database.number())),
            };
            let [read, write, delete] = names(levels);
            json!({ "user": user, "database": database, "read": read, "write": write, "delete": delete })
        });
        return output::json(&Vec::from_iter(each));
    }
    let rows = all.into_iter().map(|(holder, levels)| {
        let holder = match holder {
            LevelsOf::User(name) => format!("user {}", output::printable(name.as_bytes())),
            LevelsOf::Database(database) => format!("database {database}"),
        };
        [holder].into_iter().chain(names(levels).map(|name| name.unwrap_or("-").into())).collect()
    });
    output::table(&["levels of", "read", "write", "delete"], &Vec::from_iter(rows))
}
