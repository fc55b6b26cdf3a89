//! Scripts that bring about a situation that few drawn runs meet.
//!
//! `sim/tests/simulation.rs` says which situation each is to meet.

use super::{Play, Script, at, calm, delete, leap, ms, read, script, unheard_by, with_a_gateway, write};
use crate::{fault::Step, options::Options, plan::Episode};
use shoal_proto::types::Consistency;
use std::time::Duration;

pub(super) const SCRIPTS: &[Script] = &[
    script("down-to-one-copy", &[]).playing(Play::Episode(Episode::DownToOneCopy)),
    script("restart-with-too-little-memory", &[]).playing(Play::Episode(Episode::TooLittleMemory)),
    script("two-of-five-split-off", &[]).playing(Play::Episode(Episode::SplitPair)),
    script("death-of-the-only-reader", &["keep_hits_to_itself"])
        .playing(Play::Episode(Episode::DeathOfTheReader)),
    script("refetch-across-a-deletion", &["refetch_any_value"]).playing(Play::Episode(Episode::LateRefetch)),
    script("refetch-across-a-listing", &["refetch_without_doubt"])
        .playing(Play::Episode(Episode::ListingDuringRefetch)),
    script("room-after-a-pass", &["forget_declined_keys"]).playing(Play::Episode(Episode::RoomAgain)),
    script("death-after-a-pop", &[]).playing(Play::Episode(Episode::DeathAfterPop)),
    script("edits-beside-a-slow-owner", &["search_holds_up_vnode", "search_finds_nothing"])
        .playing(Play::Episode(Episode::Laggard)),
    script(
        "cache-aside-on-a-home",
        &[
            "any_owner_believes_miss",
            "overlook_other_writers",
            "refuse_key_that_home_lacks",
            "delay_any_write",
            "delay_spared_fill",
            "leave_writes_unasked",
            "store_late_fill",
            "hint_fill_in_doubt",
            "drop_failed_fill",
        ],
    )
    .playing(Play::Episode(Episode::CacheAside)),
    // Node 3 answers nobody while it joins, for longer than the others wait for it.
    script("newcomer-that-is-silent", &[])
        .on(|options| Options { rebuild_patience: Duration::from_secs(1), ..with_a_gateway(options) })
        .timeout(3_000)
        .steps(|| {
            let silent = unheard_by(&[3], [vec![Step::BeginJoin(3)], ms(6_000)].concat());
            vec![write(0), silent, read(1)]
        }),
    // The write is older than a timeout, and too young for anti-entropy.
    script("sampled-read-of-a-missed-write", &[])
        .on(|options| Options { sampled_reads: 1, ..calm(options) })
        .steps(|| {
            let reads = [ms(200), at(Consistency::One, read(0))].concat().repeat(6);
            vec![write(0), unheard_by(&[2], write(0)), reads]
        }),
    // Node 1 has not seen the tag of the write, which is ahead of its clock.
    script("deletion-by-a-slow-clock", &[])
        .steps(|| vec![leap(0), unheard_by(&[1], write(0)), delete(1), read(2)]),
];
