//! Gives a simulated node the settings of a test, under the names that `shoal serve` has for them.

use crate::cluster::Tenant;
use humantime::parse_duration;
use shoal_node::{
    runtime_config::{RuntimeConfig, SetError},
    store::MemoryPolicy,
};
use std::error::Error;

/// Changes one setting for every start of the node.
pub(super) fn apply(node: &mut Tenant, name: &str, value: &str) -> Result<(), Box<dyn Error>> {
    let Tenant { config, start, live, .. } = node;
    match name {
        "eviction_policy" => {
            start.memory_policy = Some(MemoryPolicy::named(value).ok_or("there is no such policy")?)
        }
        "accept_loss" => start.accept_loss = value.parse()?,
        "dead_node_grace" => config.dead_node_grace = parse_duration(value)?,
        "gossip_interval" => config.gossip.interval = parse_duration(value)?,
        "read_patience" => config.read_patience = parse_duration(value)?,
        "rebuild_patience" => config.rebuild_patience = parse_duration(value)?,
        "sampled_reads" => config.sampled_reads = value.parse()?,
        "settle_step" => config.settle_step = parse_duration(value)?,
        _ => match RuntimeConfig::new(config).set(&[(name, value)]) {
            Ok(()) => live.push((name.to_owned(), value.to_owned())),
            Err(SetError::Refused { why, .. }) => return Err(why.into()),
            Err(SetError::Unknown(_)) => {
                return Err("simulated nodes have no such setting: see `Simulation::setting`".into());
            }
        },
    }
    Ok(())
}
