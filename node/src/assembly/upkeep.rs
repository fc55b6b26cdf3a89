//! Workers that keep the store within its limits, and the state file up to date.

use shoal_node_base::{cores::Ticks, mutant, runtime_config::RuntimeConfig};
use shoal_node_replica::LocalReplica;
use std::{pin::pin, sync::Arc, time::Duration};
use tokio_util::sync::CancellationToken;

/// How often expired entries are reclaimed.
const EXPIRE_EVERY: Duration = Duration::from_millis(100);
/// How long a node that stops goes on writing its log.
const FLASH_DRAIN: Duration = Duration::from_secs(1);
/// Losses are logged at one in so many of these turns.
const LOSS_TURNS: u64 = 10;
/// How often a state file that could not be written is tried again.
const SAVE_AGAIN: Duration = Duration::from_secs(1);

/// Writes the state file again after a failure, until there is room.
pub(super) async fn retry_saves(local: Arc<LocalReplica>, ticks: Ticks, shutdown: CancellationToken) {
    while shutdown.run_until_cancelled(ticks.next(SAVE_AGAIN)).await.is_some() {
        if local.ring.save_error().is_some() {
            let _ = local.ring.saved().await;
        }
    }
}

/// Reclaims expired entries and outputs, and compresses cold values.
pub(super) async fn expire(local: Arc<LocalReplica>, ticks: Ticks, shutdown: CancellationToken) {
    // By a wall clock that is ahead the store would get there first, and then wait for the cluster's time to come after.
    tokio::select! {
        biased;
        () = shutdown.cancelled() => return,
        () = local.time.wait_trusted() => {}
    }
    // However many expire at once, all are reclaimed now, and nobody waits for more than a few of them.
    let keep_up = || local.store.keep_up(|| mutant::judged_at(local.now()));
    let until_tick = async || {
        let mut tick = pin!(ticks.next(EXPIRE_EVERY));
        loop {
            tokio::select! {
                biased;
                () = &mut tick => return,
                () = local.store.exceeds_limit() => keep_up().await,
            }
        }
    };
    for turn in 0u64.. {
        let work = async {
            until_tick().await;
            local.lanes().expire_outputs(local.now());
            keep_up().await;
        };
        tokio::select! {
            biased;
            () = shutdown.cancelled() => return,
            () = work => {}
        }
        if turn.is_multiple_of(LOSS_TURNS)
            && let (keys @ 1.., bytes) = local.store.take_lost()
        {
            tracing::error!(keys, bytes, "this node has lost copies that its eviction policy spares");
        }
    }
}

/// Writes the log. The records that a slow device leaves in its buffer at shutdown go into the snapshot.
pub(super) async fn write_flash(local: Arc<LocalReplica>, shutdown: CancellationToken) {
    let drained = async {
        shutdown.cancelled().await;
        _ = tokio::time::timeout(FLASH_DRAIN, local.store.drain_flash()).await;
    };
    tokio::select! {
        biased;
        () = drained => {}
        () = local.store.write_flash() => {}
    }
}

/// Lets the store follow its limit and its compression, and measures it for `quotas`.
pub(super) async fn resize(
    local: Arc<LocalReplica>,
    live: Arc<RuntimeConfig>,
    quotas: impl Future<Output = ()>,
    shutdown: CancellationToken,
) {
    let (mut changes, mut quotas) = (live.changes(), std::pin::pin!(quotas));
    loop {
        // A new limit visits every shard, and most changes are of other settings.
        if local.store.max_bytes() != live.max_memory() {
            local.store.set_max_bytes(live.max_memory());
        }
        local.store.set_compression(live.compression());
        tokio::select! {
            biased;
            () = shutdown.cancelled() => return,
            // The sender lives as long as `live`.
            _ = changes.changed() => {}
            () = &mut quotas => return,
        }
    }
}
