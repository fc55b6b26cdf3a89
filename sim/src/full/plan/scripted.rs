//! Pure: the plans of scripts. The seed decides only which calls are made, and how long packets take.

use super::{Outage, Plan, SETTLED_MS, Step, Work, evict_beside, refetch_across_calls};
use crate::{
    options::Options,
    scripts::{
        Script,
        situations::{FAILOVER, LATE_REFETCH, LESS_MEMORY, ONE_COPY, SPLIT_PAIR},
    },
    skew::Skew,
};
use shoal_node::store::{EvictionPolicy, MemoryPolicy};
use std::time::Duration;

impl Plan {
    /// Returns the plan of `script`, if it is one of this workload.
    pub(crate) fn of_script(script: &Script, seed: u64) -> Option<Self> {
        let (nodes, vnodes, steps) = match script.name {
            name if name == ONE_COPY.name => (3, 4, vec![Step::Replicas(1), Step::Work(Work::Calls(100))]),
            name if name == LESS_MEMORY.name => {
                (3, 4, vec![Step::Work(Work::Store(80)), Step::Memory(50), Step::Away(0, Outage::Killed)])
            }
            // With so many vnodes, the pair is a quorum of some.
            name if name == SPLIT_PAIR.name => {
                (5, 32, vec![Step::Quiet, Step::Wait(SETTLED_MS), Step::Split([0, 1]), Step::Heal])
            }
            name if name == FAILOVER.name => {
                let reads = [Work::Favour(0), Work::Favour(0), Work::Cache(40)].map(Step::Work).repeat(4);
                (
                    3,
                    4,
                    [reads, vec![Step::Away(0, Outage::Killed), Step::Wait(1_000), Step::Work(Work::Recall)]]
                        .concat(),
                )
            }
            name if name == LATE_REFETCH.name => {
                (3, 4, [evict_beside(0), refetch_across_calls(0, 3 * SETTLED_MS)].concat())
            }
            _ => return None,
        };
        let evicts = [FAILOVER.name, LATE_REFETCH.name].contains(&script.name);
        let options = Options {
            nodes,
            vnodes,
            skews: vec![Skew::default(); nodes],
            memory: 768 << 10,
            gossip_interval: Duration::from_millis(500),
            settle_step: Duration::from_secs(1),
            rebuild_patience: Duration::from_secs(15),
            ..script.scenario(seed).options
        };
        Some(Self {
            options,
            founders: nodes,
            policy: MemoryPolicy::AllKeys(if evicts {
                EvictionPolicy::Lru
            } else {
                EvictionPolicy::NoEviction
            }),
            graces: vec![Duration::from_secs(3); nodes],
            steps: [vec![Step::Work(Work::Populate)], steps, vec![Step::Recover]].concat(),
        })
    }
}
