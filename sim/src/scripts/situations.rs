//! Scripts that bring about a situation that few drawn runs meet.
//!
//! `sim/tests/simulation.rs` says which situation each is to meet.

use super::{Script, calm, delete, leap, ms, read, script, unheard_by, with_a_gateway, write};
use crate::{fault::Step, options::Options, plan::Episode};
use std::time::Duration;

/// Those that play one episode.
pub(crate) const EPISODES: &[(Script, Episode)] = &[
    (script("down-to-one-copy", &[]), Episode::DownToOneCopy),
    (script("restart-with-too-little-memory", &[]), Episode::TooLittleMemory),
    (script("two-of-five-split-off", &[]), Episode::SplitPair),
    (script("death-of-the-only-reader", &["keep_hits_to_itself"]), Episode::DeathOfTheReader),
    (script("refetch-across-a-deletion", &["refetch_any_value"]), Episode::LateRefetch),
    (script("death-after-a-pop", &[]), Episode::DeathAfterPop),
];

pub(super) const SCRIPTS: &[Script] = &[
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
