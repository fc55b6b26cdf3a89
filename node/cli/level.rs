//! `shoal level`.

use crate::{config::report, key_commands::Target, output, remote::Remote, settings};
use clap::{Args, Subcommand};
use serde_json::json;
use shoal_client::{Client, ClientError, Consistency, NamespaceLevels, Setting};
use shoal_proto::types::{Database, EditLevels, EditLevelsOf, LevelsOf};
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

/// The flags of `shoal level set` and `shoal namespace set`.
#[derive(Debug, Args)]
#[group(id = "levels", required = true, multiple = true)]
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
    /// Level of counters, collections, conditional writes and scripts
    #[arg(long, value_name = "one|quorum", value_parser = one_or_quorum)]
    edit: Option<Consistency>,
    /// Whether a read at ONE believes one owner's miss, or asks a second owner
    #[arg(long, value_name = "one|quorum", value_parser = one_or_quorum)]
    miss: Option<Consistency>,
    /// Set every level that is not named to ONE, as in Redis with asynchronous replicas
    #[arg(long = "async")]
    is_async: bool,
}

fn one_or_quorum(text: &str) -> Result<Consistency, &'static str> {
    text.parse()
        .ok()
        .filter(|level| EditLevels::CHOICES.contains(&Some(*level)))
        .ok_or("expected one or quorum")
}

impl Levels {
    pub(crate) fn chosen(&self) -> (NamespaceLevels, EditLevels) {
        let [read, write, delete, edit, miss] = [self.read, self.write, self.delete, self.edit, self.miss]
            .map(|level| level.or(self.is_async.then_some(Consistency::One)));
        (NamespaceLevels { read, write, delete }, EditLevels { edit, miss })
    }
}

impl LevelCommand {
    pub(crate) async fn run(self) -> anyhow::Result<ExitCode> {
        let (Self::Set { target, .. } | Self::List { target } | Self::Rm { target, .. }) = &self;
        let client = Remote::connect(target, None).await?.into_client();
        let (holder, (levels, of_edits)) = match &self {
            Self::Set { holder, levels, .. } => (holder.chosen(), levels.chosen()),
            Self::Rm { holder, .. } => (holder.chosen(), Default::default()),
            Self::List { .. } => return show(target, &client).await.map(|()| ExitCode::SUCCESS),
        };
        let text = (levels != NamespaceLevels::default()).then(|| levels.to_text());
        let set = async { Ok(client.set_setting(&holder.setting(), text.as_deref()).await?) };
        report(target, with_edit_levels(&client, &for_edits(&holder), of_edits, set).await?)?;
        Ok(ExitCode::SUCCESS)
    }
}

impl Holder {
    fn chosen(&self) -> LevelsOf {
        self.user.clone().map_or(LevelsOf::Database(self.database.unwrap_or_default()), LevelsOf::User)
    }
}

fn for_edits(holder: &LevelsOf) -> EditLevelsOf {
    match holder {
        LevelsOf::User(name) => EditLevelsOf::User(name.clone()),
        LevelsOf::Database(database) => EditLevelsOf::Database(*database),
    }
}

/// Replaces the `levels` of edits and misses, and then sets the `others`. If the cluster refuses either, it keeps its old levels.
pub(crate) async fn with_edit_levels<T>(
    client: &Client,
    holder: &EditLevelsOf,
    levels: EditLevels,
    others: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<T> {
    let old = edit_levels(client)
        .await?
        .into_iter()
        .find(|(other, _)| other == holder)
        .map(|it| it.1)
        .unwrap_or_default();
    // Older releases do not know the setting.
    if old == levels {
        return others.await;
    }
    client.set_setting(&holder.setting(), Some(&levels.to_text())).await?;
    let result = others.await;
    if result.is_err() {
        client.set_setting(&holder.setting(), Some(&old.to_text())).await?;
    }
    result
}

/// The settings of the cluster and the node.
pub(crate) async fn all_settings(client: &Client) -> anyhow::Result<Vec<Setting>> {
    match client.configuration(None).await {
        // The first release has no settings of the cluster.
        Err(ClientError::Protocol(_)) => Ok(Vec::new()),
        configuration => Ok(configuration?.settings),
    }
}

/// The default levels of all users and databases.
pub(crate) async fn list(client: &Client) -> anyhow::Result<Vec<(LevelsOf, NamespaceLevels)>> {
    let each = all_settings(client).await?.into_iter();
    Ok(each
        .filter_map(|it| LevelsOf::of_setting(&it.name).zip(NamespaceLevels::from_text(&it.value)))
        .collect())
}

/// The levels of edits and misses of all users, databases and namespaces.
pub(crate) async fn edit_levels(client: &Client) -> anyhow::Result<Vec<(EditLevelsOf, EditLevels)>> {
    let each = all_settings(client).await?.into_iter();
    Ok(each
        .filter_map(|it| EditLevelsOf::of_setting(&it.name).zip(EditLevels::from_text(&it.value)))
        .collect())
}

async fn show(target: &Target, client: &Client) -> anyhow::Result<()> {
    let mut all = Vec::from_iter(
        list(client)
            .await?
            .into_iter()
            .map(|(holder, it)| (for_edits(&holder), [it.read, it.write, it.delete, None, None])),
    );
    for (holder, EditLevels { edit, miss }) in edit_levels(client).await? {
        match all.iter_mut().find(|(other, _)| *other == holder) {
            Some((_, levels)) => levels[3..].copy_from_slice(&[edit, miss]),
            None => all.push((holder, [None, None, None, edit, miss])),
        }
    }
    let (mut documents, mut rows) = (Vec::new(), Vec::new());
    for (holder, levels) in all {
        let (title, user, database) = match holder {
            EditLevelsOf::User(name) => {
                (format!("user {}", output::printable(name.as_bytes())), Some(name), None)
            }
            EditLevelsOf::Database(database) => {
                (format!("database {database}"), None, Some(database.number()))
            }
            EditLevelsOf::Namespace(_) => continue,
        };
        let names @ [read, write, delete, edit, miss] = levels.map(|level| level.map(Consistency::name));
        let mut document =
            json!({ "user": user, "database": database, "read": read, "write": write, "delete": delete });
        if edit.or(miss).is_some() {
            (document["edit"], document["miss"]) = (edit.into(), miss.into());
        }
        documents.push(document);
        rows.push([title].into_iter().chain(names.map(|name| name.unwrap_or("-").into())).collect());
    }
    if target.json {
        output::json(&documents)
    } else {
        output::table(&["levels of", "read", "write", "delete", "edit", "miss"], &rows)
    }
}
