//! Scripts that provoke the deliberate bugs and the rare situations of flash. A node's memory holds about a dozen large values.

use super::{
    REBUILD, Script, answered, begin, calm, large, meanwhile, ms, read, restart_empty, script, unheard_by,
    write,
};
use crate::{
    content::KeyId,
    fault::{Quirk, Step},
    flash::Disk,
    options::{FLASH_MEMORY, Options},
};
use std::time::Duration;

const KEY: KeyId = KeyId(0);
/// So many large values push all older ones to flash.
const FLOOD: u16 = 18;

pub(super) const SCRIPTS: &[Script] = &[
    // Flash supplies only the bytes of the version that memory holds, and what it loses is an eviction.
    // The disk of node 0 loses the newer value, and keeps the record of another key there. Node 2 has missed the write.
    script("write-lost-on-flash", &["flash_trusts_any_record", "flash_drops_without_record"])
        .on(|options| with(Disk::Forgetful, options))
        .steps(|| {
            let newer = [large(KEY, write(0)), flood(0, 3)].concat();
            let lap = (0..3).flat_map(|number| flood(0, number)).collect();
            vec![lap, large(KEY, write(0)), unheard_by(&[2], newer), unheard_by(&[1], read(0))]
        }),
    // A newer value reaches flash while the older one is being read from there, for a coordinator that has neither.
    script("overwritten-during-a-load", &["load_by_key"])
        .on(|options| Options { read_patience: Duration::from_secs(1), ..with(Disk::Slow, options) })
        .timeout(3_000)
        .steps(|| {
            let newer = [large(KEY, write(1)), flood(1, 1)].concat();
            vec![
                unheard_by(&[0], large(KEY, write(1))),
                flood(1, 0),
                ms(20),
                [begin(read(0)), ms(50)].concat(),
                unheard_by(&[0], newer),
                answered(0),
            ]
        }),
    // A value on flash counts as held: by reads, rounds, rebuilds and snapshots.
    script("flash-across-restarts", &["answer_without_flash", "snapshot_without_stubs"])
        .on(with_sound_disks)
        .steps(|| {
            let restart = [Step::Stop, Step::Start].map(|step| (0..3).map(step).collect::<Vec<_>>()).concat();
            vec![
                large(KEY, write(0)),
                flood(0, 0),
                ms(20),
                restart,
                vec![Step::AwaitReady(REBUILD)],
                (0..3).flat_map(restart_empty).collect(),
                read(1),
            ]
        }),
    // The disk of node 0 takes no writes, so that node evicts what it has sent there.
    script("flash-without-space", &[]).on(with_sound_disks).steps(|| {
        let refused = meanwhile(&[0], Quirk::SlowDisk, [flood(0, 0), flood(0, 1), ms(200)].concat());
        vec![large(KEY, write(0)), refused, read(0)]
    }),
    script("reads-from-flash", &[])
        .on(with_sound_disks)
        .steps(|| vec![large(KEY, write(0)), flood(0, 0), flood(0, 1), ms(200), read(0), read(0), read(0)]),
];

/// With one vnode, an owner has the same role for all keys, so a flood displaces each of them.
fn with(disk: Disk, options: Options) -> Options {
    Options { seed: disk.seed(options.seed), memory: FLASH_MEMORY, vnodes: 1, ..calm(options) }
}

/// Writes the `number`th set of other keys through a node.
fn flood(via: usize, number: u16) -> Vec<Step> {
    (1..=FLOOD).flat_map(|key| large(KeyId(number * FLOOD + key), write(via))).collect()
}

fn with_sound_disks(options: Options) -> Options {
    with(Disk::Sound, options)
}
