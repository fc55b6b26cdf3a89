//! Follows one Redis or Valkey as its replica: loads its snapshot, then applies its changes in batches.

mod apply;
mod backlog;
mod change;
mod guard;
mod link;
mod lookup;
mod queues;
mod replay;
pub(super) mod rights;

use super::{
    cluster::Cluster,
    connection::{Connection, Interrupted, interrupted},
    load::load,
    report::Progress,
    source::{self, Shard, Source},
};
use crate::output;
use anyhow::{Context as _, Result};
use backlog::Backlog;
use guard::FailoverGuard;
use link::{Link, Position};
use lookup::Lookup;
use shoal_node::limits;
use std::{fs::File, sync::Arc};
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

/// Two streams then hold the changes of one key, in no order.
const RESHARDED: &str = "slots have moved between its shards: import again when resharding has ended";

/// What the replicas of all shards share.
pub(super) struct Job {
    pub(super) source: Source,
    pub(super) shards: Vec<Shard>,
    /// End after the snapshot.
    pub(super) once: bool,
    /// The cluster has keys from elsewhere, so it must not be emptied.
    pub(super) merge: bool,
    pub(super) progress: Arc<Progress>,
    /// Apply what the source has by now, and end.
    pub(super) stop: CancellationToken,
}

pub(super) struct Replica<'a> {
    job: &'a Job,
    number: usize,
    shard: Shard,
    cluster: Cluster,
    backlog: Backlog,
    /// The cluster and the backlog together have everything up to here.
    position: Option<Position>,
    /// When the cluster last got something from the source.
    heard: Option<Instant>,
}

impl<'a> Replica<'a> {
    pub(super) fn new(job: &'a Job, number: usize, cluster: Cluster) -> Self {
        let shard = job.shards[number].clone();
        Self { job, number, shard, cluster, backlog: Backlog::default(), position: None, heard: None }
    }

    pub(super) async fn run(mut self) -> Result<()> {
        let mut told = None;
        loop {
            let is_last = self.job.stop.is_cancelled();
            let Err(error) = Box::pin(self.synchronize()).await else { return Ok(()) };
            let error = error.context(format!("import from {}", self.shard.address));
            let is_recent = self.heard.is_some_and(|at| at.elapsed() < limits::IMPORT_RECONNECT_PATIENCE);
            if is_last || !is_recent || !error.is::<Interrupted>() {
                return Err(error);
            }
            if std::mem::replace(&mut told, self.heard) != self.heard {
                self.job.progress.say(&format!("{}; connecting again", output::one_line(&error)));
            }
            sleep(limits::MIGRATION_RETRY_PAUSE).await;
            self.backlog.reconnected();
            self.find_primary().await?;
        }
    }

    /// Works for as long as one connection lasts.
    async fn synchronize(&mut self) -> Result<()> {
        let Job { source, progress, .. } = self.job;
        let (address, mut guard) = (self.shard.address.clone(), FailoverGuard::new(progress));
        // First, so that the guard does not take the source's last free connection.
        let mut connection = source.connect(&address).await?;
        guard.check(&mut connection).await?;
        let link = tokio::select! {
            biased;
            link = self.attach(connection) => link?,
            never = guard.watch(source, &address) => match never {},
        };
        let Some(mut link) = link else { return Ok(()) };
        (self.position, self.heard) = (Some(link.position.clone()), Some(Instant::now()));
        let mut lookup = Lookup::new(source.connect(&address).await?).await?;
        progress.report().lag.entry(self.number).or_default();
        progress.say(&format!("following {address}"));
        self.follow(&mut link, &mut lookup, &mut guard).await
    }

    /// Becomes a replica, and loads the snapshot if there is one. Returns the stream unless the import ends there.
    async fn attach(&mut self, connection: Connection) -> Result<Option<Link>> {
        let (link, snapshot) = Link::open(connection, self.position.as_ref(), &self.job.progress).await?;
        // The source need not keep changes that nobody will apply.
        let mut link = (!self.job.once).then_some(link);
        if let Some(snapshot) = snapshot {
            let selected = self.load(snapshot).await?;
            link.iter_mut().for_each(|link| link.position.selected = selected);
        }
        Ok(link)
    }

    /// Returns the database in which the stream goes on.
    async fn load(&mut self, snapshot: File) -> Result<u64> {
        let Job { source, progress, .. } = self.job;
        progress.report().lag.remove(&self.number);
        if self.heard.is_some() {
            progress.say(&format!("starting over from a new snapshot of {}", self.shard.address));
            // A snapshot does not tell which keys were deleted.
            self.flush(None, None).await?;
        }
        let loaded =
            load(snapshot, "its snapshot", source.database, None, &mut self.cluster, progress).await?;
        self.backlog = Backlog::default();
        self.backlog.unsupported = loaded.unsupported;
        progress.report().snapshots += 1;
        Ok(loaded.selected)
    }

    async fn follow(
        &mut self,
        link: &mut Link,
        lookup: &mut Lookup,
        guard: &mut FailoverGuard<'_>,
    ) -> Result<()> {
        let (mut last_offset, mut checked) = (None, Instant::now());
        loop {
            let began = Instant::now();
            self.copy_stale(lookup).await?;
            let is_applied = self.backlog.stale.is_empty();
            if is_applied {
                link.acknowledge();
            }
            self.heard = Some(Instant::now());
            let (is_stopping, end) = (self.job.stop.is_cancelled(), lookup.offset().await?);
            self.job.progress.report().lag.insert(self.number, end.saturating_sub(link.position.offset));
            let has_reached = |offset: u64| is_applied && link.position.offset >= offset;
            let is_done = is_stopping && has_reached(*last_offset.get_or_insert(end));
            if is_done || checked.elapsed() >= limits::IMPORT_HEARTBEAT {
                self.check_slots(lookup).await?;
                guard.check(&mut lookup.connection).await?;
                checked = Instant::now();
            }
            if is_done {
                return Ok(());
            }
            // Its writes are paused by then, so an offset from after the question is its last.
            if has_reached(end)
                && guard::is_shutting_down(&mut lookup.connection).await?
                && has_reached(lookup.offset().await?)
            {
                return Err(interrupted("it shuts down"));
            }
            sleep_until(began + limits::IMPORT_BATCH_PAUSE).await;
            let mut effects = link.read().await?;
            lookup.resolve(&mut effects).await?;
            // The source takes no part in this step, so a reconnect never finds it half done.
            self.apply(effects).await?;
            self.backlog.advance(link.position.offset);
            self.position = Some(link.position.clone());
        }
    }

    async fn check_slots(&self, lookup: &mut Lookup) -> Result<()> {
        if self.shard.slots.is_empty() {
            return Ok(());
        }
        let shards = source::shards(&lookup.connection.ask("CLUSTER SLOTS").await?, &self.shard.address)?;
        self.own(shards)?;
        let is_primary = lookup.connection.ask("ROLE").await?.at(0)?.text()? == "master";
        if is_primary { Ok(()) } else { Err(interrupted("its shard has another primary")) }
    }

    /// Follows a failover in a Redis Cluster.
    async fn find_primary(&mut self) -> Result<()> {
        for other in self.job.shards.iter().filter(|shard| !shard.slots.is_empty()) {
            if let Ok(shards) = self.job.source.shards(&other.address).await {
                self.shard = self.own(shards).context("the source is a Redis Cluster")?;
                break;
            }
        }
        Ok(())
    }

    fn own(&self, shards: Vec<Shard>) -> Result<Shard> {
        shards.into_iter().find(|shard| shard.slots == self.shard.slots).context(RESHARDED)
    }
}
