//! `math.random`: POSIX's `lrand48`, which Redis uses too.

use super::{Natives, fail};
use mlua::{Lua, Result};
use xxhash_rust::xxh3::xxh3_64;

const LARGEST: u64 = (1 << 31) - 1;
const STATES: u64 = 1 << 48;

struct State(u64);

/// Begins the sequence of a new script.
pub(in crate::script) fn seed(lua: &Lua, seed: usize) {
    lua.set_app_data(State(xxh3_64(&seed.to_le_bytes()) % STATES));
}

pub(super) fn add(natives: &Natives<'_>) -> Result<()> {
    natives.add_quick("randomseed", |lua, seed: f64| {
        lua.set_app_data(State(u64::from(seed as i64 as u32) << 16 | 0x330E));
        Ok(())
    })?;
    natives.add_quick("random", |lua, bounds: (Option<f64>, Option<f64>)| {
        let Some(mut state) = lua.app_data_mut::<State>() else { return fail("no script runs") };
        state.0 = state.0.wrapping_mul(0x5_DEEC_E66D).wrapping_add(0xB) % STATES;
        let fraction = ((state.0 >> 17) % LARGEST) as f64 / LARGEST as f64;
        let (low, high) = match bounds {
            (None, _) => return Ok(fraction),
            (Some(high), None) => (1.0, high.trunc()),
            (Some(low), Some(high)) => (low.trunc(), high.trunc()),
        };
        if low > high {
            return fail("bad argument to 'random' (interval is empty)");
        }
        Ok((fraction * (high - low + 1.0)).floor() + low)
    })
}
