//! What a start takes over from the last one: the state file, and the snapshot if there is one.
//!
//! A snapshot is valid while the state file has its checksum. A start that goes on to serve removes that, whether it has used the
//! snapshot or not. One that fails or is interrupted before leaves both to the next. An old image of the disk brings
//! back both: only the co-owners can tell that (`node/replica/src/rebuild/resumed.rs`).

use super::{NodeError, StartOptions};
use rand::Rng as _;
use shoal_membership::{Env, hooks::sometimes};
use shoal_node_base::{config::NodeConfig, limits, mutant, runtime_config::RuntimeConfig};
use shoal_node_replica::{
    region::RegionConfig,
    snapshot::{self, KnownTime, Resumed, SnapshotError},
};
use shoal_proto::types::{NodeState, UnixMillis};
use shoal_store::{Store, StoreConfig};
use std::io::ErrorKind;

/// A start that has been counted.
pub(super) struct Start {
    pub(super) state: NodeState,
    /// The number of the start before.
    pub(super) previous: u64,
    pub(super) store: Store,
    pub(super) resumed: Option<(Resumed, UnspentSnapshot)>,
}

/// The snapshot of a node that has taken it back, and has served nobody yet. Dropping this makes it valid again.
pub(super) struct UnspentSnapshot {
    env: Env,
    /// With the checksum.
    state: Option<NodeState>,
    time: KnownTime,
}

/// Counts this start, and returns its state and its memory.
pub(super) fn resume(
    config: &NodeConfig,
    options: &StartOptions,
    env: &Env,
    live: &RuntimeConfig,
) -> Result<Start, NodeError> {
    let last = last_state(config, env)?;
    // The snapshot may need all the memory that the cluster has granted.
    last.record.iter().for_each(|record| live.follow_cluster(&record.settings().config().settings));
    let store_config = StoreConfig {
        max_bytes: live.max_memory(),
        policy: config.eviction_policy,
        vnodes: config.vnodes,
        seed: env.seed.derive("store index").0,
        marker_life: limits::TOMBSTONE_LIFE,
        marker_share: limits::TOMBSTONE_SHARE,
    };
    let regions = options.regions.as_ref().map(RegionConfig::ids).unwrap_or_default();
    let new_store = || {
        let store = Store::with_divided_steps(store_config, config.settle_step, live.memory_policy());
        store.set_compression(live.compression());
        store.with_regions(&regions).with_flash(options.flash.clone())
    };
    let taken = take_back(&last, env, new_store)?;
    let (state, previous) = (next_state(&last, taken.is_some(), env.clock.wall()), last.incarnation);
    // Durably, before anyone hears of this start.
    env.state.save(&state)?;
    let Some((store, resumed)) = taken else {
        return Ok(Start { state, previous, store: new_store(), resumed: None });
    };
    let unspent = UnspentSnapshot {
        env: env.clone(),
        state: Some(NodeState { snapshot: last.snapshot, ..state.clone() }),
        time: resumed.time(),
    };
    Ok(Start { state, previous, store, resumed: Some((resumed, unspent)) })
}

fn last_state(config: &NodeConfig, env: &Env) -> Result<NodeState, NodeError> {
    let node_id = config.node_id.clone();
    // Salted: a node that lost its state file must not take a generation it had before, under which its empty memory would
    // be believed.
    let new = || NodeState::new(node_id.clone(), env.rng("generation").next_u64());
    let state = env.state.load()?.unwrap_or_else(new);
    if state.node_id != node_id {
        return Err(NodeError::OtherNode { found: state.node_id, expected: node_id });
    }
    Ok(state)
}

/// A node keeps its generation only with its memory.
fn next_state(last: &NodeState, has_memory: bool, wall: UnixMillis) -> NodeState {
    let (counted, salts) = (last.next_generation(), 1 << NodeState::SALT_BITS);
    // A state file from an old image counts a start again. The seconds tell the two apart, and mostly rank the later one higher.
    let incarnation =
        if last.record.is_some() { counted - counted % salts + wall.0 / 1_000 % salts } else { counted };
    let keeps_generation = has_memory || (last.record.is_some() && mutant::active("keep_generation"));
    NodeState {
        incarnation,
        generation: if keeps_generation { last.generation } else { incarnation },
        snapshot: last.snapshot.filter(|_| keeps_snapshot()),
        ..last.clone()
    }
}

/// The memory that the last start has left. Where an operator can still save it, the node rather fails than begins empty.
fn take_back(
    last: &NodeState,
    env: &Env,
    new_store: impl Fn() -> Store,
) -> Result<Option<(Store, Resumed)>, NodeError> {
    let Some(checksum) = last.snapshot else { return Ok(None) };
    let Some(file) = &env.snapshot else {
        tracing::warn!(
            "the last start has left a snapshot, but snapshot_dir is not set: this node begins empty"
        );
        return Ok(None);
    };
    let store = new_store();
    if let Some(record) = &last.record {
        store.share_seed(record.settings().hash_seed);
    }
    match snapshot::load(&**file, checksum, &*env.clock, &store) {
        Ok(resumed) => {
            let Resumed { entries, evicted, .. } = resumed;
            tracing::info!(entries, stopped_at_ms = resumed.time().at.0, "snapshot restored");
            if evicted > 0 {
                tracing::warn!(evicted, "values of the snapshot have no room any more, and are evicted");
            }
            sometimes("memory taken back");
            Ok(Some((store, resumed)))
        }
        Err(SnapshotError::Memory { missing }) => Err(NodeError::SnapshotTooLarge { missing }),
        Err(SnapshotError::Io(error)) if error.kind() != ErrorKind::NotFound => {
            Err(NodeError::SnapshotUnreadable(error.to_string()))
        }
        Err(error) => {
            tracing::error!(%error, "the snapshot of the last start is refused: this node begins empty, and leaves the file alone");
            Ok(None)
        }
    }
}

impl UnspentSnapshot {
    /// Makes the next start count on from `incarnation`, as the state that is saved on a drop would undo that.
    pub(super) fn skip_starts(&mut self, incarnation: u64) {
        self.state.iter_mut().for_each(|state| state.incarnation = state.incarnation.max(incarnation));
    }

    /// Removes the file: the node's memory is about to change. Returns when it was written.
    pub(super) fn spend(mut self) -> KnownTime {
        self.state = None;
        if let Some(file) = self.env.snapshot.as_ref().filter(|_| !keeps_snapshot())
            && let Err(error) = file.remove()
        {
            tracing::warn!(%error, "the snapshot of the last start is still there");
        }
        self.time
    }
}

impl Drop for UnspentSnapshot {
    fn drop(&mut self) {
        if let Some(Err(error)) = self.state.take().map(|state| self.env.state.save(&state)) {
            tracing::error!(%error, "the snapshot cannot be kept for the next start");
        }
    }
}

/// The deliberate bug of a snapshot that a later start takes again: it needs the file and its checksum.
fn keeps_snapshot() -> bool {
    mutant::resumes_again()
}
