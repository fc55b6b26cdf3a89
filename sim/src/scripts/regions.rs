//! Runs of two regions that provoke deliberate bugs. Only `US` is small.

use super::{Play::Regions, Script, script};
use crate::regions::{
    Call, Look, Plan, Region, SETTLED_MS,
    Step::{self, *},
};

const EU: usize = 0;
const US: usize = 1;
const GET: Step = Step::Call(Call::Get, 0);
const SET: Step = Step::Call(Call::Set, 0);
const DELETE: Step = Step::Call(Call::Delete, 0);
const APPEND: Step = Step::Call(Call::Append, 0);
const LOOK: Step = Step::Call(Call::Look(Look::Transaction), 0);
const COPIED: (usize, Step) = (EU, Wait(100));
/// Long enough for a link to be given up, and for settled tombstones to be dropped.
const SETTLED: (usize, Step) = (EU, Wait(SETTLED_MS + 2_000));
const CUT: (usize, Step) = (US, Cut);

pub(super) const SCRIPTS: &[Script] = &[
    // Every change reaches every region, once and unchanged.
    script("region-copies", &["forward_copies", "copy_with_new_tag"])
        .playing(Regions(|| vec![(EU, SET), COPIED, (US, GET), (US, SET), COPIED])),
    script("region-misses-a-deletion", &["release_tombstones_early", "receive_without_fetching"])
        .playing(Regions(|| vec![(EU, SET), COPIED, CUT, (EU, DELETE), SETTLED])),
    script("region-misses-an-evicted-write", &["release_eviction_records_early"])
        .playing(Regions(|| vec![(US, SET), COPIED, CUT, (US, SET), (US, Flood), SETTLED])),
    script("region-misses-a-flush", &["flush_one_region", "each_quorum_at_home"]).playing(Regions(|| {
        vec![
            (EU, SET),
            COPIED,
            CUT,
            (EU, Step::Call(Call::SetEverywhere, 0)),
            (US, GET),
            (EU, Flush),
            SETTLED,
        ]
    })),
    // No region goes back behind what it has shown.
    script("region-edits-a-deleted-value", &["edit_above_unreceived"])
        .playing(Regions(|| vec![(EU, SET), COPIED, CUT, (EU, DELETE), SETTLED, (US, APPEND)])),
    // A read makes no version. One of the three nodes leads the key, and two calls in a row have two coordinators.
    script("region-repeats-a-read", &["repeated_read_edits"]).playing(Regions(|| {
        let looks = (0..3).flat_map(|node| [Stall(node), LOOK, LOOK, Start]).map(|step| (US, step));
        [(EU, APPEND), COPIED, CUT, (EU, APPEND)].into_iter().chain(looks).collect()
    })),
    script("region-reads-an-expired-value", &["expiry_makes_an_edit"]).playing(Regions(|| {
        let expire = |millis| (EU, Step::Call(Call::Expire(millis), 0));
        vec![(EU, SET), expire(1_000), COPIED, CUT, expire(60_000), (EU, Wait(1_000)), (US, LOOK)]
    })),
    script("region-gets-a-late-copy", &["late_copy_revives"]).playing(Regions(|| {
        vec![
            (US, DelayCopies(11_000)),
            (EU, SET),
            COPIED,
            (US, Mend),
            (US, DELETE),
            SETTLED,
            SETTLED,
            (US, GET),
        ]
    })),
    // The slow answers let `US` fetch the deleted value before `EU` has learned of the gap.
    script("region-leaves-a-gap", &["unguarded_comparison", "ignore_gap", "keep_tombstones_for_ever"])
        .playing(Regions(|| {
            vec![
                CUT,
                (EU, SET),
                COPIED,
                (US, DELETE),
                SETTLED,
                (US, Purge),
                (US, Mend),
                (US, DelayAnswers(3_000)),
                SETTLED,
                (US, GET),
            ]
        })),
    // Each region keeps to its own memory.
    script("region-evicts", &["export_evictions"])
        .playing(Regions(|| vec![(EU, SET), COPIED, CUT, (US, Flood), SETTLED])),
];

/// The run of `script`, if it is one of these.
#[must_use]
pub fn plan(script: &Script) -> Option<Plan> {
    let Regions(steps) = script.play else { return None };
    let regions = vec![Region::default(), Region { is_small: true, ahead_ms: 0 }];
    Some(Plan { regions, nodes: 3, steps: steps() })
}
