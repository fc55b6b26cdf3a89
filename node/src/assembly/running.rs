//! A node at work, and the order in which it stops.

use super::{NodeError, core::Core};
use crate::info::NodeFacts;
use futures::future::{OptionFuture, join, join_all};
use shoal_membership::{
    env::SnapshotFile,
    gossip::{Gossip, GossipEvent},
};
use shoal_node_base::{admin::ClusterInfo, auth::Auth, limits, runtime_config::RuntimeConfig, tasks::Tasks};
use shoal_node_coordinator::Coordinator;
use shoal_node_frontend::resp::RespFrontend;
use shoal_node_replica::{
    LocalReplica,
    full_cache::second_copies,
    leadership::RENEWAL,
    rebuild,
    snapshot::{self, KnownTime},
};
use shoal_peer::message::AnnounceStop;
use shoal_proto::types::{Entry, Key, Vnode};
use std::{sync::Arc, time::Duration};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// A slow disk writes and reads a snapshot at this rate.
const RESTART_BYTES_PER_SECOND: u64 = 25_000_000;
/// After so long, gossip has told some others.
const GOSSIP_SPREAD: Duration = Duration::from_millis(1_500);
/// How long connections that are cut off may take to end. Only a blocked thread makes them wait.
const CUT_OFF: Duration = Duration::from_secs(15);
/// How long the workers then have to end before they are dropped.
const STOP: Duration = Duration::from_secs(2);

/// A node at work. Dropped, it stops at once; [`RunningNode::shutdown`] stops it in order.
pub struct RunningNode {
    pub(super) auth: Arc<Auth>,
    pub(super) info: Arc<NodeFacts>,
    pub(super) resp: Arc<RespFrontend>,
    pub(super) core: Core,
    pub(super) gossip: Option<Gossip>,
    /// Closes the frontends.
    pub(super) closing: CancellationToken,
    pub(super) frontends: Vec<JoinHandle<()>>,
    pub(super) workers: Tasks,
    pub(super) leave_on_stop: Duration,
    pub(super) snapshot: Option<Arc<dyn SnapshotFile>>,
    /// The time of the snapshot that it has taken back.
    pub(super) resumed_from: Option<KnownTime>,
}

/// A node that has stopped, and what it held.
pub struct StoppedNode {
    local: Arc<LocalReplica>,
    snapshot: Option<Arc<dyn SnapshotFile>>,
    resumed_from: Option<KnownTime>,
    /// Nothing of it runs any more.
    is_still: bool,
}

impl RunningNode {
    /// Facts about the node and its cluster.
    #[must_use]
    pub fn info(&self) -> Arc<dyn ClusterInfo> {
        self.info.clone()
    }

    /// The settings that can change while the node runs.
    #[must_use]
    pub fn live(&self) -> Arc<RuntimeConfig> {
        self.core.live.clone()
    }

    /// Tells it how much memory it takes beside its store, so that old versions and clients get only what is left.
    #[doc(hidden)]
    pub fn note_beside_store(&self, bytes: u64) {
        if self.core.coordinator.buffers.note_beside_store(bytes as usize) {
            let local = self.local();
            local.store.drop_idle_pins(local.now());
        }
    }

    /// Sleeps for about `period`, until the node wakes for its own periodic work.
    #[doc(hidden)]
    pub async fn next_tick(&self, period: Duration) {
        self.core.replicas.peers.cores.ticks.next(period).await;
    }

    /// The credentials that clients are asked for, to be replaced when they change.
    #[must_use]
    pub fn auth(&self) -> Arc<Auth> {
        self.auth.clone()
    }

    /// The node's coordinator, for callers in the same process.
    #[must_use]
    pub fn coordinator(&self) -> Arc<Coordinator> {
        self.core.coordinator.clone()
    }

    /// Takes the number of lines that the log of the process has lost so far.
    #[doc(hidden)]
    pub fn note_dropped_log_lines(&self, total: u64) {
        let counter = &self.core.metrics.log_lines_dropped;
        counter.inc_by(total.saturating_sub(counter.get()));
    }

    /// Tells its diagnosis why changes of its files were `refused`, and whether it lets all in for an empty tokens file.
    #[doc(hidden)]
    pub fn note_files(&self, refused: Vec<String>, lacks_tokens: bool) {
        self.info.note_files(refused, lacks_tokens);
    }

    /// The node's own copy, for callers in the same process.
    #[must_use]
    pub fn local(&self) -> Arc<LocalReplica> {
        self.core.replicas.local.clone()
    }

    /// Everything the node holds, as of now, in no particular order. It blocks while it reads flash.
    #[must_use]
    pub fn dump(&self) -> Vec<(Key, Entry)> {
        let vnodes = self.core.cluster.view().record().map_or(0, |record| record.table().vnodes());
        let (store, now) = (&self.core.replicas.local.store, self.core.replicas.local.now());
        let mut entries = Vec::new();
        for vnode in (0..vnodes).map(Vnode) {
            let mut after = None;
            loop {
                let (page, next) = store.scan_held(vnode, after, usize::MAX, now);
                entries.extend(
                    page.into_iter().filter_map(|(key, held)| Some((key, store.read_blocking(held)?))),
                );
                match next {
                    Some(hash) => after = Some(hash),
                    None => break,
                }
            }
        }
        entries
    }

    /// Makes a call on each thread that serves connections.
    #[doc(hidden)]
    pub async fn on_each_core(&self, call: fn()) {
        join_all(self.spawn_on_each_core(call)).await;
    }

    /// The same without waiting for it.
    #[doc(hidden)]
    pub fn spawn_on_each_core(&self, call: impl Fn() + Clone + Send + 'static) -> Vec<JoinHandle<()>> {
        let calls = self.core.cores.each().iter().zip(std::iter::repeat(call));
        calls.map(|(core, call)| core.spawn(async move { call() })).collect()
    }

    /// Pretends that these nodes have no network to other nodes. Streams to them end, and none opens.
    #[doc(hidden)]
    pub fn unplug(&self, nodes: std::collections::BTreeSet<shoal_proto::types::NodeId>) {
        self.core.cluster.unplug(nodes);
        self.core.replicas.peers.break_streams_to(|peer| self.core.cluster.is_unplugged(Some(peer)));
    }

    /// Drops every stream to a peer; each is opened again.
    pub fn break_links(&self) {
        self.core.replicas.peers.break_streams();
    }

    /// Waits for something after which the node must not go on.
    pub async fn wait_fatal(&self) -> NodeError {
        let Some(gossip) = &self.gossip else { return NodeError::GossipEnded("stopped".into()) };
        let event = tokio::select! {
            biased;
            event = next_event(gossip) => event,
            incarnation = rebuild::displaced(&self.core.replicas.local) => {
                GossipEvent::DuplicateNodeId { incarnation, gossip: ([0; 4], 0).into() }
            }
        };
        fatal(&self.core, event).await
    }

    /// Leaves the ring, if it was told to do so before it stops. Requests go on meanwhile.
    pub async fn leave(&self) {
        if self.leave_on_stop.is_zero() || self.core.cluster.view().my_index().is_none() {
            return;
        }
        match self.core.coordinator.operations().members.leave(self.leave_on_stop).await {
            Ok(()) => tracing::info!("this node has left the cluster"),
            Err(error) => tracing::warn!(%error, "this node stops without having left"),
        }
    }

    /// What stopping now would risk, beside the members that are about to stop. After `None` they count this node among those, so it
    /// has to stop.
    #[doc(hidden)]
    pub async fn claim_stop(&self) -> Option<shoal_node_base::admin::StopRisk> {
        if let Some(risk) = self.info.stop_risk() {
            return Some(risk);
        }
        let risk = |others: &_| {
            let view = self.core.cluster.view();
            crate::info::stop_risk_beside(&view, |member| member.node_id == *view.me(), others)
        };
        self.core.failover.claim_stop(risk).await
    }

    /// Asks the members to keep this node's place while it writes and reads a large snapshot.
    async fn announce_restart(&self) {
        let bytes = self.snapshot.as_ref().map_or(0, |_| self.core.replicas.local.store.stats().bytes);
        let time = Duration::from_secs(bytes / RESTART_BYTES_PER_SECOND);
        if time > 2 * GOSSIP_SPREAD {
            self.core.cluster.wish(Some(shoal_membership::Wish::Restart(time)));
            tokio::time::sleep(GOSSIP_SPREAD).await;
        }
    }

    /// Edits in place no longer, and waits until the other owners have the last results.
    async fn resign(&self) {
        let (view, replicas) = (self.core.cluster.view(), &self.core.replicas);
        replicas.local.vnodes.begin_stop();
        if view.has_edits_at_one() {
            let others = view.nodes().values().filter(|node| node.live && node.node_id != *view.me());
            join_all(Vec::from_iter(
                others.map(|node| replicas.peers.ask(&node.node_id, AnnounceStop, 4 * RENEWAL)),
            ))
            .await;
            // Meanwhile the leases are given back, and the edits that were on their way are answered.
            tokio::time::sleep(2 * RENEWAL).await;
            if let Some(answered) = self.core.coordinator.await_writes() {
                answered.await;
            }
        }
        self.core.coordinator.await_tails().await;
    }

    /// Stops: clients are told where to go, popular keys are handed over, frontends close, requests in progress are answered, stalled clients are cut off, hints
    /// are handed over, workers end, gossip falls silent.
    pub async fn shutdown(mut self) -> StoppedNode {
        self.announce_restart().await;
        self.resp.announce_stop().await;
        second_copies::before_stop(&self.core.replicas).await;
        self.resign().await;
        self.closing.cancel();
        let frontends = std::mem::take(&mut self.frontends);
        let is_still = tokio::time::timeout(limits::DRAIN + CUT_OFF, join_all(frontends)).await.is_ok();

        // Those that fail become hints.
        join(OptionFuture::from(self.core.coordinator.await_writes()), self.core.coordinator.await_rounds())
            .await;
        self.core.replicas.peers.await_unshared_writes(limits::DRAIN).await;
        self.core.hints.hand_over(&self.core.replicas, &self.core.cluster, limits::HINT_FAREWELL).await;
        // Not before: requests in progress and hints need the links to their owners.
        self.core.shutdown.cancel();
        let workers = std::mem::take(&mut self.workers).finish(STOP).await;
        if workers > 0 {
            tracing::warn!(workers, "some workers did not stop in time, and are dropped");
        }
        // The next start could not tell them from confirmed edits.
        let acceptor = self.core.replicas.local.acceptor();
        acceptor.vnodes_with_tails().into_iter().for_each(|vnode| acceptor.discard_tail(vnode));
        let _ = self.core.replicas.local.ring.saved().await;
        if let Some(gossip) = self.gossip.take() {
            gossip.shutdown().await;
        }
        StoppedNode {
            local: self.core.replicas.local.clone(),
            snapshot: self.snapshot.clone(),
            resumed_from: self.resumed_from,
            is_still,
        }
    }
}

/// Waits for ever if gossip ends without an event.
async fn next_event(gossip: &Gossip) -> GossipEvent {
    let mut events = gossip.events();
    let event = events.wait_for(Option::is_some).await.ok().and_then(|event| event.clone());
    let Some(event) = event else {
        tracing::error!("gossip has ended: this node keeps its data, but counts as down until it restarts");
        return std::future::pending().await;
    };
    event
}

/// The error with which a node ends after `event`.
pub(super) async fn fatal(core: &Core, event: GossipEvent) -> NodeError {
    match event {
        GossipEvent::DuplicateNodeId { incarnation, gossip: address } => {
            // A state file that was lost or put back has to pass the starts that the others remember. No count ends a living node.
            core.replicas.local.ring.skip_starts(incarnation).await;
            NodeError::DuplicateNodeId { node: core.cluster.me().node_id, incarnation, address }
        }
        GossipEvent::Terminated(why) => NodeError::GossipEnded(why),
    }
}

impl StoppedNode {
    /// Leaves what the node held to its next start, if there is a place for it. Takes as long as writing all of it does.
    /// Returns whether the next start has all of it.
    pub fn leave_memory(self) -> bool {
        self.try_leave_memory()
            .inspect_err(|error| tracing::error!(%error, "snapshot not written"))
            .unwrap_or(false)
    }

    /// The same, which tells a failure from a node that has no place for a snapshot, or has never served.
    ///
    /// # Errors
    /// [`NodeError::NotKept`].
    pub fn try_leave_memory(self) -> Result<bool, NodeError> {
        let local = &self.local;
        if local.cluster.view().my_index().is_none() {
            // It held nothing.
            return Ok(true);
        }
        // A node that still waits for the others does not know the time, but holds all of its last snapshot.
        let now =
            local.time.wall_error_us().map(|wall_ahead_us| KnownTime { at: local.now(), wall_ahead_us });
        let (Some(file), Some(time)) = (&self.snapshot, now.or(self.resumed_from)) else { return Ok(false) };
        let (stats, tiers) = (local.store.stats(), local.store.tier_stats());
        // A failure of flash must not cost the memory, too. The next start evicts what it cannot read.
        let synced = local.store.sync_flash();
        self.write_snapshot(&**file, time).map_err(|cause| NodeError::NotKept {
            values: stats.entries,
            bytes: stats.bytes + tiers.flash_bytes,
            cause: format!("the snapshot cannot be written: {cause}"),
        })?;
        synced.map_err(|error| NodeError::NotKept {
            values: tiers.flash_entries,
            bytes: tiers.flash_bytes,
            cause: format!("flash cannot be synced: {error}"),
        })?;
        let compressed = local.store.saves_compressed();
        tracing::info!(values = stats.entries, compressed, "snapshot written");
        Ok(true)
    }

    fn write_snapshot(&self, file: &dyn SnapshotFile, time: KnownTime) -> Result<(), String> {
        if !self.is_still {
            return Err("a thread still serves requests".into());
        }
        snapshot::save(&self.local, time, file)
            .map_err(|error| error.to_string())
            .and_then(|checksum| self.local.ring.leave_snapshot(checksum).map_err(|error| error.to_string()))
            // Half of it would only take room. If it cannot go either, it is known to be of no use.
            .inspect_err(|_| drop(file.remove()))
    }
}

impl Drop for RunningNode {
    fn drop(&mut self) {
        self.core.shutdown.cancel();
    }
}
