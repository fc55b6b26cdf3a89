//! Scripts that bring about a situation that few drawn runs meet.
//!
//! `sim/tests/simulation.rs` says which situation each is to meet.

use super::{Script, calm, delete, leap, ms, read, unheard_by, with_a_gateway, write};
use crate::{fault::Step, options::Options};
use std::time::Duration;

// The steps of these five are in `full/plan/scripted.rs`.
pub(crate) const ONE_COPY: Script = without_steps("down-to-one-copy");
pub(crate) const LESS_MEMORY: Script = without_steps("restart-with-too-little-memory");
pub(crate) const SPLIT_PAIR: Script = without_steps("two-of-five-split-off");
pub(crate) const FAILOVER: Script =
    Script { catches: &["keep_hits_to_itself"], ..without_steps("death-of-the-only-reader") };
pub(crate) const LATE_REFETCH: Script =
    Script { catches: &["refetch_any_value"], ..without_steps("refetch-across-a-deletion") };
/// Its steps are in `queues/clients.rs`.
pub(crate) const DEATH_AFTER_POP: Script = without_steps("death-after-a-pop");

pub(super) const SCRIPTS: &[Script] = &[
    ONE_COPY,
    LESS_MEMORY,
    SPLIT_PAIR,
    FAILOVER,
    LATE_REFETCH,
    DEATH_AFTER_POP,
    // Node 3 answers nobody while it joins, for longer than the others wait for it.
    Script {
        name: "newcomer-that-is-silent",
        catches: &[],
        cluster: |options| Options {
            request_timeout: Duration::from_secs(3),
            rebuild_patience: Duration::from_secs(1),
            ..with_a_gateway(options)
        },
        steps: || {
            let silent = unheard_by(&[3], [vec![Step::BeginJoin(3)], ms(6_000)].concat());
            vec![vec![Step::Leave(3)], write(0), silent, read(1), vec![Step::Join(3)]]
        },
    },
    // Node 1 has not seen the tag of the write, which is ahead of its clock.
    Script {
        name: "deletion-by-a-slow-clock",
        catches: &[],
        cluster: calm,
        steps: || vec![leap(0), unheard_by(&[1], write(0)), delete(1), read(2)],
    },
];

/// A script that another workload plays, with a cluster and steps of its own.
const fn without_steps(name: &'static str) -> Script {
    Script { name, catches: &[], cluster: calm, steps: Vec::new }
}
