//! What a start takes over from the last one: the state file, and the snapshot if there is one.

use super::{NodeError, StartOptions};
use crate::{
    config::NodeConfig,
    limits, mutant,
    region::RegionConfig,
    runtime_config::RuntimeConfig,
    snapshot::{self, Resumed},
    store::{Store, StoreConfig},
};
use rand::Rng as _;
use shoal_membership::{Env, hooks::sometimes};
use shoal_proto::types::NodeState;

/// Counts this start, and returns its state and its memory.
pub(super) fn resume(
    config: &NodeConfig,
    options: &StartOptions,
    env: &Env,
    live: &RuntimeConfig,
) -> Result<(NodeState, Store, Option<Resumed>), NodeError> {
    let start = next_start(config, env)?;
    // The snapshot may need all the memory that the cluster has granted.
    start.state.record.iter().for_each(|record| live.follow_cluster(&record.settings().config().settings));
    let store_config = StoreConfig {
        max_bytes: live.max_memory(),
        policy: config.eviction_policy,
        vnodes: config.vnodes,
        seed: env.seed.derive("store index").0,
        marker_life: limits::TOMBSTONE_LIFE,
        marker_share: limits::TOMBSTONE_SHARE,
    };
    let regions = options.regions.as_ref().map(RegionConfig::ids).unwrap_or_default();
    take_back(start, env, || {
        let store = Store::with_policy(store_config, config.settle_step, live.memory_policy());
        store.set_compression(live.compression());
        store.with_regions(&regions).with_flash(options.flash.clone())
    })
}

/// A start that has been counted.
struct Start {
    state: NodeState,
    /// The checksum of the memory that the last one has left, and its generation.
    left: Option<(u64, u64)>,
}

/// Counts this start of the node, durably, before anyone hears of it, and before anything is made of what the last one has
/// left: that is good for one start.
fn next_start(config: &NodeConfig, env: &Env) -> Result<Start, NodeError> {
    let node_id = config.node_id.clone();
    // Salted: a node that lost its state file must not take a generation it had before, under which its empty memory would
    // be believed.
    let new = || NodeState::new(node_id.clone(), env.rng("generation").next_u64());
    let mut state = env.state.load()?.unwrap_or_else(new);
    if state.node_id != node_id {
        return Err(NodeError::OtherNode { found: state.node_id, expected: node_id });
    }
    let left = state.snapshot.map(|checksum| (checksum, state.generation));
    if !mutant::active("resume_again") {
        state.snapshot = None;
    }
    state.incarnation = state.next_generation();
    if state.record.is_none() || !mutant::active("keep_generation") {
        state.generation = state.incarnation;
    }
    env.state.save(&state)?;
    Ok(Start { state, left })
}

/// Takes up the memory that the last start has left, and its generation with it; otherwise the node begins with an empty one.
fn take_back(
    Start { mut state, left }: Start,
    env: &Env,
    new_store: impl Fn() -> Store,
) -> Result<(NodeState, Store, Option<Resumed>), NodeError> {
    let store = new_store();
    let (Some((checksum, generation)), Some(file)) = (left, &env.snapshot) else {
        return Ok((state, store, None));
    };
    if let Some(record) = &state.record {
        store.share_seed(record.settings().hash_seed);
    }
    let loaded = snapshot::load(&**file, checksum, &*env.clock, &store);
    if !mutant::active("resume_again")
        && let Err(error) = file.remove()
    {
        tracing::warn!(%error, "the snapshot of the last start is still there");
    }
    match loaded {
        Ok(resumed) => {
            state.generation = generation;
            env.state.save(&state)?;
            tracing::info!(
                entries = resumed.entries,
                stopped_at_ms = resumed.at().0,
                "took back what this node held"
            );
            sometimes("memory taken back");
            Ok((state, store, Some(resumed)))
        }
        Err(error) => {
            tracing::warn!(%error, "the snapshot of the last start is refused: this node begins empty");
            Ok((state, new_store(), None))
        }
    }
}
