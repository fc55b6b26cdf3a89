//! What clients call for where that is drawn: mostly the same few keys, at mixed levels.

use crate::{content::KeyId, history::Action, options::Options, scenario::Call};
use rand::{RngExt, rngs::StdRng};
use shoal_proto::types::Consistency;
use std::time::Duration;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Sizes of most values stay below.
pub const SMALL_BYTES: usize = 400;
/// Beyond what travels with other operations.
pub(crate) const LARGE_BYTES: std::ops::Range<usize> = 60_000..150_000;
/// For how long most calls go to one key before they turn to another.
const FOCUS: Duration = Duration::from_millis(1_500);
const FOCUSED_PERCENT: u32 = 60;

/// The next call of a client whose randomness is `rng`, when the run has lasted for `elapsed`.
#[must_use]
pub fn draw(options: &Options, elapsed: Duration, rng: &mut StdRng) -> Call {
    let mix = &options.mix;
    if mix.flushes > 0 && rng.random_ratio(mix.flushes, 1_000) {
        return Call { key: KeyId(0), action: Action::Flush, level: Consistency::All, bytes: 0 };
    }
    let key = if rng.random_ratio(FOCUSED_PERCENT, 100) {
        let slice = elapsed.as_millis() / FOCUS.as_millis();
        (xxh3_64_with_seed(&slice.to_le_bytes(), options.seed) % u64::from(options.keys)) as u16
    } else {
        rng.random_range(0..options.keys)
    };
    let draw_ttl = |rng: &mut StdRng, percent| {
        let (min, max) = (options.ttl_min.as_millis() as u64, options.ttl_max.as_millis() as u64);
        let is_drawn = rng.random_ratio(percent, 100);
        is_drawn.then(|| Duration::from_millis(rng.random_range(min..=max)))
    };
    let action = match rng.random_range(0..100) {
        percent if percent < mix.deletes => Action::Delete,
        percent if percent < mix.deletes + mix.writes => Action::Write { ttl: draw_ttl(rng, mix.with_ttl) },
        percent if percent < mix.deletes + mix.writes + mix.touches => {
            Action::Touch { ttl: draw_ttl(rng, 50) }
        }
        _ => Action::Read,
    };
    let is_large = rng.random_ratio(mix.large, 100);
    let bytes = rng.random_range(if is_large { LARGE_BYTES } else { 0..SMALL_BYTES });
    Call { key: KeyId(key), action, level: options.draw_level(rng), bytes }
}
