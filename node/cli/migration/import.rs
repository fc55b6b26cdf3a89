//! `shoal import` and `shoal restore`.

use super::{
    NO_ROOM, PIPE,
    cluster::{Cluster, ClusterOptions, Scan},
    load::{Loaded, load},
    namespace, parse,
    replica::{Job, Replica, rights},
    report::Progress,
    source::{Source, SourceTls},
    users,
};
use crate::{remote::Remote, run::Signals};
use anyhow::{Context as _, Result, anyhow, ensure};
use clap::Args;
use futures::future::{LocalBoxFuture, try_join_all};
use shoal_client::{NodeStatus, Status};
use shoal_node::limits;
use shoal_proto::types::DATABASES;
use shoal_proto::types::{Database, LevelsOf};
use std::{
    fs::File,
    io,
    os::{fd::AsFd as _, unix::fs::FileTypeExt as _},
    path::{Path, PathBuf},
    process::ExitCode,
    sync::Arc,
};
use tokio::task::spawn_blocking;
use tokio_util::sync::CancellationToken;

const LATER_WRITES: &str = "later writes of the append-only log (import the dump.rdb of a BGSAVE)";

/// `shoal import`.
#[derive(Debug, Args)]
pub(crate) struct Import {
    #[arg(
        help = "An RDB file or - for standard input, an ACL file, or redis[s]://[USER:PASSWORD@]HOST[:PORT][/DATABASE]; REDISCLI_AUTH may hold the password"
    )]
    source: PathBuf,
    /// End after the server's snapshot, instead of following its changes until Ctrl-C
    #[arg(long)]
    once: bool,
    /// Keep the cluster's other keys: fail where a replica would empty itself
    #[arg(long)]
    merge: bool,
    #[command(flatten)]
    tls: SourceTls,
    #[command(flatten)]
    cluster: ClusterOptions,
}

/// `shoal restore`.
#[derive(Debug, Args)]
pub(crate) struct Restore {
    /// A file from shoal backup, or - for standard input; its keys replace those of the same names
    file: PathBuf,
    #[command(flatten)]
    cluster: ClusterOptions,
}

impl Import {
    pub(crate) async fn run(self) -> Result<ExitCode> {
        if let Some(text) = users::read(&self.source)? {
            return Box::pin(users::import(&text, &self.cluster)).await;
        }
        let url = self.source.to_string_lossy();
        let source = url.contains("://").then(|| Source::new(&url, &self.tls)).transpose()?;
        let (run, mut cluster) = Run::begin(&self.cluster).await?;
        let work = async {
            match source {
                Some(source) => self.replicate(source, &mut cluster, &run).await,
                None => run.load(&self.source, None, &mut cluster).await.map(drop),
            }
        };
        run.supervise("imported", Box::pin(work)).await
    }

    async fn replicate(&self, source: Source, cluster: &mut Cluster, run: &Run) -> Result<()> {
        let shards = source.shards(&source.address).await?;
        for database in (0..DATABASES as u64).filter(|it| source.takes(*it) && !self.once && !self.merge) {
            ensure!(
                Scan::new(database).page(cluster).await?.is_none(),
                "the cluster has keys in database {database}: keep them with --merge, or drop all with shoal flush"
            );
        }
        rights::check_cluster(cluster).await?;
        for shard in shards.iter().filter(|_| !self.once) {
            rights::check_source(&source, shard, &run.progress).await?;
        }
        let job = Job {
            source,
            shards,
            once: self.once,
            merge: self.merge,
            progress: run.progress.clone(),
            stop: run.stop.clone(),
        };
        let replicas =
            (0..job.shards.len()).map(|shard| Replica::new(&job, shard, cluster.fork(shard)).run());
        try_join_all(replicas).await.map(drop)
    }
}

impl Restore {
    pub(crate) async fn run(self) -> Result<ExitCode> {
        let (run, mut cluster) = Run::begin(&self.cluster).await?;
        let work = async {
            let loaded = run.load(&self.file, Some(&run.remote), &mut cluster).await?;
            if let Some(why) = loaded.library_refusal {
                anyhow::bail!("cannot restore a library of functions: {why}");
            }
            for field in loaded.namespaces {
                let (prefix, levels) =
                    namespace::decode(&field).context("a namespace in the file is damaged")?;
                run.remote.set_namespace(prefix, levels).await.context("cannot restore a namespace")?;
            }
            for field in loaded.edit_levels {
                let (holder, levels) = namespace::decode_edit_levels(&field)
                    .context("levels of edits in the file are damaged")?;
                let (name, text) = (holder.setting(), levels.to_text());
                run.remote
                    .client()
                    .set_setting(&name, Some(&text))
                    .await
                    .context("cannot restore levels of edits")?;
            }
            for field in loaded.database_levels {
                let (database, levels) = namespace::decode(&field)
                    .and_then(|(number, levels)| Some((Database::new(parse::<u8>(number)?)?, levels)))
                    .context("the levels of a database in the file are damaged")?;
                let (name, text) = (LevelsOf::Database(database).setting(), levels.to_text());
                run.remote
                    .client()
                    .set_setting(&name, Some(&text))
                    .await
                    .context("cannot restore the levels of a database")?;
            }
            Ok(())
        };
        run.supervise("restored", Box::pin(work)).await
    }
}

/// A file is read twice, so what comes from a pipe goes into a temporary one.
async fn open(path: &Path) -> Result<File> {
    let mut file = match path == Path::new(PIPE) {
        true => io::stdin().as_fd().try_clone_to_owned()?.into(),
        false => File::open(path)?,
    };
    let metadata = file.metadata()?;
    ensure!(!metadata.is_dir(), "it is a folder; for an append-only log, import the dump.rdb of a BGSAVE");
    if metadata.is_file() {
        return Ok(file);
    }
    ensure!(!metadata.file_type().is_char_device(), "it is a terminal or another device");
    let mut copy = tempfile::tempfile().context(NO_ROOM)?;
    spawn_blocking(move || io::copy(&mut file, &mut copy).map(|_| copy)).await?.context(NO_ROOM)
}

/// What both commands do around their work.
struct Run {
    remote: Remote,
    before: Status,
    as_json: bool,
    progress: Arc<Progress>,
    stop: CancellationToken,
}

impl Run {
    async fn begin(options: &ClusterOptions) -> Result<(Self, Cluster)> {
        let (remote, before, cluster) = Box::pin(options.connect()).await?;
        let (progress, stop) = (Arc::new(Progress::new()), CancellationToken::new());
        Ok((Self { remote, before, as_json: options.target.json, progress, stop }, cluster))
    }

    async fn load(&self, path: &Path, settings: Option<&Remote>, cluster: &mut Cluster) -> Result<Loaded> {
        let title =
            if path == Path::new(PIPE) { "standard input".into() } else { path.display().to_string() };
        let file = open(path).await.with_context(|| format!("cannot open the file {title}"))?;
        let loaded = load(file, &title, None, settings, cluster, &self.progress).await?;
        // A replica may keep its primary's snapshot as the base, which then lacks the mark.
        if loaded.is_log_base || title.ends_with(".base.rdb") {
            self.progress.report().skip(LATER_WRITES, None);
        }
        Ok(loaded)
    }

    async fn supervise(&self, verb: &str, work: LocalBoxFuture<'_, Result<()>>) -> Result<ExitCode> {
        let signals = Signals::install()?;
        let outcome = tokio::select! {
            biased;
            () = self.aborted(signals) => Err(anyhow!("interrupted: the cluster has only a part of the data")),
            never = self.progress.show() => match never {},
            outcome = work => outcome,
        };
        if let Err(error) = outcome {
            if self.progress.report().keys > 0 {
                // The first error matters more than one of the output.
                let _ = self.progress.finish(verb, self.as_json);
            }
            return Err(error);
        }
        match self.evictions().await {
            Ok(evicted) => self.progress.report().evicted = evicted,
            Err(error) => {
                self.progress.say(&format!("cannot tell whether the cluster has evicted keys: {error}"))
            }
        }
        self.progress.finish(verb, self.as_json)
    }

    /// The first signal lets replicas catch up, if any follows its source.
    async fn aborted(&self, mut signals: Signals) {
        signals.received().await;
        if !self.progress.report().lag.is_empty() {
            self.progress.say("applying the last changes; interrupt again to give them up");
            self.stop.cancel();
            signals.received().await;
        }
    }

    async fn evictions(&self) -> Result<u64> {
        // A node keeps the reports of its peers for a while.
        if self.progress.began.elapsed() > limits::REPORT_LIFE {
            tokio::time::sleep(limits::REPORT_LIFE).await;
        }
        let count = |node: &NodeStatus| Some(node.report.as_ref()?.stats.evictions);
        let growth = |node: &NodeStatus| {
            count(node)?.checked_sub(count(self.before.nodes.iter().find(|it| it.node_id == node.node_id)?)?)
        };
        Ok(self.remote.status().await?.nodes.iter().filter_map(growth).sum())
    }
}
