//! `math.random`: POSIX's `lrand48`, which Redis uses too. Every script begins with the same seed.

use super::{Natives, fail};
use mlua::Result;
use std::{cell::Cell, rc::Rc};

const LARGEST: u64 = (1 << 31) - 1;

pub(super) fn add(natives: &Natives<'_>) -> Result<()> {
    let state = Rc::new(Cell::new(0_u64));
    let seeded = state.clone();
    natives.add("randomseed", move |_, seed: f64| {
        seeded.set(u64::from(seed as i64 as u32) << 16 | 0x330E);
        Ok(())
    })?;
    natives.add("random", move |_, bounds: (Option<f64>, Option<f64>)| {
        state.set(state.get().wrapping_mul(0x5_DEEC_E66D).wrapping_add(0xB) % (1 << 48));
        let fraction = ((state.get() >> 17) % LARGEST) as f64 / LARGEST as f64;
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
