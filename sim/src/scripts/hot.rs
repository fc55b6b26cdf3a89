//! Scripts that provoke the deliberate bugs of copies. The key is hot, and node 3 does not own it once it has left.

use super::{REBUILD, Script, at, begin, by, calm, ms, prompt, read, script, slow, with_a_gateway, write};
use crate::{fault::Step, features::Workload, options::Options};
use shoal_proto::types::Consistency;
use std::time::Duration;

const A: u16 = 11;
const B: u16 = 13;
/// It has a near cache.
const NEAR: u16 = 9;

pub(super) const SCRIPTS: &[Script] = &[
    // Copies answer only at ONE, and end in time.
    script(
        "hot-copy",
        &[
            "copy_at_quorum",
            "copy_renews_itself",
            "copy_outlives_all",
            "ages_add_up",
            "keep_overtaken_result",
        ],
    )
    .on(|options| hot(with_a_gateway(options)))
    .steps(|| {
        let scenes = [
            vec![ms(1_000), write(0), read(3)],
            vec![glance(A, 3), write(0), read(3)],
            vec![glance(A, 3), glance(B, 3)],
            vec![glance(A, 3), at(Consistency::All, write(0)), glance(A, 3)],
            // B takes over a copy near the end of its life.
            vec![glance(A, 3), write(0), ms(50), glance(B, 3), ms(70), glance(B, 3)],
            (0..3).flat_map(overtaken_fetch).collect(),
        ];
        scenes.join(&ms(150))
    }),
    script("near-cache", &["keep_in_silence", "keep_after_break"]).on(|options| hot(calm(options))).steps(
        || {
            let change = |fault: &[Step], wait| {
                [glance(NEAR, 1), fault.to_vec(), write(0), ms(wait), glance(NEAR, 1)].concat()
            };
            vec![
                at(Consistency::All, write(0)),
                change(&[], 150),
                change(&[Step::Pause(1)], 2_100),
                vec![Step::Resume(1)],
                ms(5_000),
                change(&[Step::Kill(1)], 150),
                vec![Step::Start(1), Step::AwaitReady(REBUILD)],
            ]
        },
    ),
    // An owner's memory is a copy too, once it has been away. Its co-owners are slow, so that it takes a while to catch up.
    script("return-from-a-snapshot", &["serve_while_behind", "ready_before_caught_up"])
        .on(|options| hot(calm(options)))
        .timeout(3_000)
        .steps(|| {
            vec![
                at(Consistency::All, write(0)),
                vec![Step::Stop(2)],
                write(0),
                [slow(0, 80), slow(1, 80), vec![Step::Start(2)], ms(300)].concat(),
                (0..10).flat_map(|_| [glance(A, 2), ms(50)].concat()).collect(),
                [prompt(0), prompt(1), vec![Step::AwaitReady(REBUILD)]].concat(),
            ]
        }),
];

fn hot(options: Options) -> Options {
    let seed = Workload::Hot.run(options.seed % 1_000_000);
    Options { seed, read_patience: Duration::from_millis(200), ..options }
}

/// A read at ONE.
fn glance(client: u16, via: usize) -> Vec<Step> {
    by(client, at(Consistency::One, read(via)))
}

/// If node 3 fetches from this owner, the answer arrives after a later write through node 3.
fn overtaken_fetch(from: usize) -> [Vec<Step>; 5] {
    [
        [vec![Step::Cut { from, to: 3 }], begin(glance(A, 3)), ms(5)].concat(),
        write(3),
        vec![Step::Mend { from, to: 3 }, Step::AwaitAnswer(A)],
        glance(B, 3),
        ms(150),
    ]
}
