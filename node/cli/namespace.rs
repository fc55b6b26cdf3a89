//! `shoal namespace`.

use crate::{
    config,
    key_commands::Target,
    level::{self, Levels},
    output,
    prefix::Literal,
    remote::Remote,
    settings,
};
use clap::{Args, Subcommand};
use serde::Serialize;
use shoal_client::{Consistency, Namespace, NamespaceLevels, NamespaceSet, Setting};
use shoal_node::store::Codec;
use shoal_proto::types::{COMPRESSION_OF_NAMESPACE, EditLevels, EditLevelsOf};
use std::{collections::BTreeMap, process::ExitCode};

/// `shoal namespace`.
#[derive(Debug, Args)]
pub(crate) struct NamespaceCommand {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Set the default levels or the compression of keys that begin so
    Set(Set),
    /// Show what was said of which keys
    List(List),
    /// Say nothing any more of keys that begin so
    Rm(Rm),
}

#[derive(Debug, Args)]
struct Set {
    /// The key prefix; an empty one means every key
    prefix: String,
    // A level that is not given is left to a shorter prefix, else to each node's settings. Levels and compression are set apart.
    #[command(flatten)]
    levels: Levels,
    /// Codec of cold strings, in the place of the setting compression
    #[arg(long, group = "levels", value_name = "off|lz4|zstd", value_parser = settings::read::<Codec>)]
    compression: Option<Codec>,
    #[command(flatten)]
    literal: Literal,
    #[command(flatten)]
    target: Target,
}

#[derive(Debug, Args)]
struct List {
    #[command(flatten)]
    target: Target,
}

#[derive(Debug, Args)]
struct Rm {
    /// The key prefix
    prefix: String,
    #[command(flatten)]
    target: Target,
}

#[derive(Serialize)]
struct Report {
    epoch: u64,
    adopted: u32,
    members: u32,
}

/// A namespace for people and programs.
#[derive(Debug, Serialize, PartialEq)]
pub(crate) struct ValueInfo {
    prefix: String,
    read: Option<&'static str>,
    write: Option<&'static str>,
    delete: Option<&'static str>,
    /// Everything of it at or under this tag is gone; 0 if it was never flushed.
    flush_tag: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    compression: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    edit: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    miss: Option<&'static str>,
}

impl NamespaceCommand {
    pub(crate) async fn run(self) -> anyhow::Result<ExitCode> {
        match self.action {
            Action::Set(Set { prefix, levels, compression, literal, target }) => {
                literal.check(&prefix)?;
                let (remote, levels) = (Remote::connect(&target, None).await?, levels.chosen());
                if let Some(codec) = compression {
                    let changed =
                        remote.client().set_setting(&codec_setting(&prefix), Some(codec.name())).await?;
                    if levels == Default::default() {
                        return config::report(&target, changed).map(|()| ExitCode::SUCCESS);
                    }
                }
                set_levels(&remote, &target, &prefix, levels).await?;
            }
            Action::Rm(Rm { prefix, target }) => {
                let remote = Remote::connect(&target, None).await?;
                if level::all_settings(remote.client())
                    .await?
                    .iter()
                    .any(|it| it.name == codec_setting(&prefix))
                {
                    remote.client().set_setting(&codec_setting(&prefix), None).await?;
                }
                set_levels(&remote, &target, &prefix, Default::default()).await?;
            }
            Action::List(List { target }) => {
                let remote = Remote::connect(&target, None).await?;
                let shown =
                    describe(&remote.status().await?.namespaces, level::all_settings(remote.client()).await?);
                if target.json { output::json(&shown)? } else { print(&shown)? }
            }
        }
        Ok(ExitCode::SUCCESS)
    }
}

async fn set_levels(
    remote: &Remote,
    target: &Target,
    prefix: &str,
    (levels, of_edits): (NamespaceLevels, EditLevels),
) -> anyhow::Result<()> {
    let (holder, set) =
        (EditLevelsOf::Namespace(prefix.into()), remote.set_namespace(prefix.as_bytes(), levels));
    let NamespaceSet { epoch, adopted, members } =
        level::with_edit_levels(remote.client(), &holder, of_edits, set).await?;
    if target.json {
        return output::json(&Report { epoch, adopted, members });
    }
    output::line(format!("changed: epoch {epoch}, adopted by {adopted} of {members} members"))
}

fn codec_setting(prefix: &str) -> String {
    [COMPRESSION_OF_NAMESPACE, prefix].concat()
}

/// All prefixes that have levels, a flush or a codec, in order.
pub(crate) fn describe(namespaces: &[Namespace], settings: Vec<Setting>) -> Vec<ValueInfo> {
    let mut shown: BTreeMap<_, _> =
        namespaces.iter().map(|it| (it.prefix.clone(), ValueInfo::from(it))).collect();
    for Setting { name, value, .. } in settings {
        let (prefix, levels) =
            match (name.strip_prefix(COMPRESSION_OF_NAMESPACE), EditLevelsOf::of_setting(&name)) {
                (Some(prefix), _) => (prefix.to_owned(), None),
                (_, Some(EditLevelsOf::Namespace(prefix))) => {
                    (prefix, Some(EditLevels::from_text(&value).unwrap_or_default()))
                }
                _ => continue,
            };
        let bare = Namespace { prefix: prefix.into(), ..Namespace::default() };
        let it = shown.entry(bare.prefix.clone()).or_insert_with(|| (&bare).into());
        match levels {
            Some(levels) => {
                [it.edit, it.miss] = [levels.edit, levels.miss].map(|level| level.map(Consistency::name))
            }
            None => it.compression = Some(value),
        }
    }
    shown.into_values().collect()
}

/// Writes them as a table, nothing if there are none.
pub(crate) fn print(shown: &[ValueInfo]) -> anyhow::Result<()> {
    if shown.is_empty() {
        return Ok(());
    }
    let mut headings = vec!["namespace", "read", "write", "delete", "flushed"];
    let mut rows = Vec::from_iter(shown.iter().map(ValueInfo::row));
    for (place, heading) in ["compression", "edit", "miss"].into_iter().enumerate() {
        let cells = shown.iter().map(|it| [it.compression.as_deref(), it.edit, it.miss][place]);
        if cells.clone().any(|cell| cell.is_some()) {
            headings.push(heading);
            rows.iter_mut().zip(cells).for_each(|(row, cell)| row.push(cell.unwrap_or("-").into()));
        }
    }
    output::table(&headings, &rows)
}

impl From<&Namespace> for ValueInfo {
    fn from(namespace: &Namespace) -> Self {
        let name = |level: Option<Consistency>| level.map(Consistency::name);
        Self {
            prefix: output::printable(&namespace.prefix).into_owned(),
            read: name(namespace.levels.read),
            write: name(namespace.levels.write),
            delete: name(namespace.levels.delete),
            flush_tag: namespace.flush_tag,
            compression: None,
            edit: None,
            miss: None,
        }
    }
}

impl ValueInfo {
    fn row(&self) -> Vec<String> {
        let level = |level: Option<&str>| level.unwrap_or("-").to_owned();
        let prefix = if self.prefix.is_empty() { "(every key)" } else { &self.prefix };
        let flushed = if self.flush_tag == 0 { "-" } else { "yes" };
        vec![prefix.into(), level(self.read), level(self.write), level(self.delete), flushed.into()]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_not_said_is_left_blank() {
        let levels = NamespaceLevels { read: Some(Consistency::Quorum), ..NamespaceLevels::default() };
        let users = Namespace { prefix: b"user:\x1b".as_slice().into(), levels, flush_tag: 7 };
        assert_eq!(ValueInfo::from(&users).row().join(" "), r"user:\x1b QUORUM - - yes");
        let all = Namespace { levels, ..Namespace::default() };
        assert_eq!(ValueInfo::from(&all).row().join(" "), "(every key) QUORUM - - -");
    }
}
