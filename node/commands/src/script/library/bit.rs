//! `bit`: operations on signed numbers of 32 bits.

use super::Natives;
use mlua::Result;

pub(super) fn add(natives: &Natives<'_>) -> Result<()> {
    let shift = |name, shift: fn(i32, u32) -> i32| {
        natives.add_quick(name, move |_, (number, by)| Ok(shift(bits(number), bits(by).cast_unsigned() % 32)))
    };
    let join = |name, join: fn(i32, i32) -> i32| {
        natives.add_quick(name, move |_, (a, b)| Ok(join(bits(a), bits(b))))
    };
    shift("lshift", |number, by| number << by)?;
    shift("rshift", |number, by| (number.cast_unsigned() >> by).cast_signed())?;
    shift("arshift", |number, by| number >> by)?;
    shift("rol", i32::rotate_left)?;
    shift("ror", i32::rotate_right)?;
    join("band", |a, b| a & b)?;
    join("bor", |a, b| a | b)?;
    join("bxor", |a, b| a ^ b)?;
    natives.add_quick("tobit", |_, number| Ok(bits(number)))?;
    natives.add_quick("bnot", |_, number| Ok(!bits(number)))?;
    natives.add_quick("bswap", |_, number| Ok(bits(number).swap_bytes()))?;
    natives.add("tohex", |_, (number, digits): (f64, Option<f64>)| {
        let (number, digits) = (bits(number), digits.map_or(8, bits));
        let mut all = if digits < 0 { format!("{number:08X}") } else { format!("{number:08x}") };
        Ok(all.split_off(8 - digits.unsigned_abs().min(8) as usize))
    })
}

fn bits(number: f64) -> i32 {
    number.round_ties_even() as i64 as i32
}
