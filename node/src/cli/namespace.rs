//! `shoal namespace`.

use super::{config, key_commands::Target, output, remote::Remote, settings};
use clap::{Args, Subcommand};
use serde::Serialize;
use shoal_client::{Client, ClientError, Consistency, Namespace, NamespaceLevels, NamespaceSet};
use shoal_node::store::Codec;
use shoal_proto::types::COMPRESSION_OF_NAMESPACE;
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
    #[command(flatten)]
    options: Options,
    #[command(flatten)]
    target: Target,
}

/// A level that is not given is left to a shorter prefix, else to each node's settings. Levels and compression are set apart.
#[derive(Debug, Args)]
#[group(required = true, multiple = true)]
struct Options {
    /// Level of reads
    #[arg(long, value_name = "LEVEL")]
    read: Option<Consistency>,
    /// Level of writes and of changes of expiry
    #[arg(long, value_name = "LEVEL")]
    write: Option<Consistency>,
    /// Level of deletes
    #[arg(long, value_name = "LEVEL")]
    delete: Option<Consistency>,
    /// Codec of cold strings, in the place of the setting compression
    #[arg(long, value_name = "off|lz4|zstd", value_parser = settings::read::<Codec>)]
    compression: Option<Codec>,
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
pub(super) struct ValueInfo {
    prefix: String,
    read: Option<&'static str>,
    write: Option<&'static str>,
    delete: Option<&'static str>,
    /// Everything of it at or under this tag is gone; 0 if it was never flushed.
    flush_tag: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    compression: Option<String>,
}

impl NamespaceCommand {
    pub(crate) async fn run(self) -> anyhow::Result<ExitCode> {
        match self.action {
            Action::Set(Set { prefix, options: Options { read, write, delete, compression }, target }) => {
                let (remote, levels) =
                    (Remote::connect(&target, None).await?, NamespaceLevels { read, write, delete });
                if let Some(codec) = compression {
                    let changed =
                        remote.client().set_setting(&codec_setting(&prefix), Some(codec.name())).await?;
                    if levels == NamespaceLevels::default() {
                        return config::report(&target, changed).map(|()| ExitCode::SUCCESS);
                    }
                }
                set_levels(&remote, &target, &prefix, levels).await?;
            }
            Action::Rm(Rm { prefix, target }) => {
                let remote = Remote::connect(&target, None).await?;
                if codecs(remote.client()).await?.contains_key(&prefix) {
                    remote.client().set_setting(&codec_setting(&prefix), None).await?;
                }
                set_levels(&remote, &target, &prefix, NamespaceLevels::default()).await?;
            }
            Action::List(List { target }) => {
                let remote = Remote::connect(&target, None).await?;
                let shown = describe(&remote.status().await?.namespaces, codecs(remote.client()).await?);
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
    levels: NamespaceLevels,
) -> anyhow::Result<()> {
    let NamespaceSet { epoch, adopted, members } = remote.set_namespace(prefix.as_bytes(), levels).await?;
    if target.json {
        return output::json(&Report { epoch, adopted, members });
    }
    output::line(format!("changed: epoch {epoch}, adopted by {adopted} of {members} members"))
}

fn codec_setting(prefix: &str) -> String {
    [COMPRESSION_OF_NAMESPACE, prefix].concat()
}

/// The codecs of namespaces, by prefix.
pub(super) async fn codecs(client: &Client) -> anyhow::Result<BTreeMap<String, String>> {
    let settings = match client.configuration(None).await {
        // The first release has no settings of the cluster.
        Err(ClientError::Protocol(_)) => Vec::new(),
        configuration => configuration?.settings,
    };
    let codec =
        |it: shoal_client::Setting| Some((it.name.strip_prefix(COMPRESSION_OF_NAMESPACE)?.into(), it.value));
    Ok(settings.into_iter().filter_map(codec).collect())
}

/// All prefixes that have levels, a flush or a codec, in order.
pub(super) fn describe(namespaces: &[Namespace], codecs: BTreeMap<String, String>) -> Vec<ValueInfo> {
    let mut shown: BTreeMap<_, _> =
        namespaces.iter().map(|it| (it.prefix.clone(), ValueInfo::from(it))).collect();
    for (prefix, codec) in codecs {
        let bare = Namespace { prefix: prefix.into(), ..Namespace::default() };
        shown.entry(bare.prefix.clone()).or_insert_with(|| (&bare).into()).compression = Some(codec);
    }
    shown.into_values().collect()
}

/// Writes them as a table, nothing if there are none.
pub(super) fn print(shown: &[ValueInfo]) -> anyhow::Result<()> {
    if shown.is_empty() {
        return Ok(());
    }
    let has_codecs = shown.iter().any(|it| it.compression.is_some());
    let headings = ["namespace", "read", "write", "delete", "flushed", "compression"];
    let codec = |it: &ValueInfo| has_codecs.then(|| it.compression.clone().unwrap_or_else(|| "-".into()));
    let rows = shown.iter().map(|it| it.row().into_iter().chain(codec(it)).collect());
    output::table(&headings[..headings.len() - usize::from(!has_codecs)], &Vec::from_iter(rows))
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
