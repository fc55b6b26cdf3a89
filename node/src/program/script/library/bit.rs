//! `bit`: operations on signed numbers of 32 bits.

use super::{Natives, VALUE_STEPS, meter};
use mlua::{Result, Table};

pub(super) fn add(natives: &Natives<'_>) -> Result<()> {
    let shift = |name, shift: fn(i32, u32) -> i32| {
        natives.add(name, move |_, (number, by)| Ok(shift(bits(number), bits(by).cast_unsigned() % 32)))
    };
    let fold = |name, join: fn(i32, i32) -> i32| {
        natives.add(name, move |lua, (list, count): (Table, usize)| {
            meter::charge(lua, count * VALUE_STEPS)?;
            (2..=count).try_fold(bits(list.raw_get(1)?), |all, at| Ok(join(all, bits(list.raw_get(at)?))))
        })
    };
    shift("lshift", |number, by| number << by)?;
    shift("rshift", |number, by| (number.cast_unsigned() >> by).cast_signed())?;
    shift("arshift", |number, by| number >> by)?;
    shift("rol", i32::rotate_left)?;
    shift("ror", i32::rotate_right)?;
    fold("band", |a, b| a & b)?;
    fold("bor", |a, b| a | b)?;
    fold("bxor", |a, b| a ^ b)?;
    natives.add("tobit", |_, number| Ok(bits(number)))?;
    natives.add("bnot", |_, number| Ok(!bits(number)))?;
    natives.add("bswap", |_, number| Ok(bits(number).swap_bytes()))?;
    natives.add("tohex", |_, (number, digits): (f64, Option<f64>)| {
        let (number, digits) = (bits(number), digits.map_or(8, bits));
        let mut all = if digits < 0 { format!("{number:08X}") } else { format!("{number:08x}") };
        Ok(all.split_off(8 - digits.unsigned_abs().min(8) as usize))
    })
}

fn bits(number: f64) -> i32 {
    number.round_ties_even() as i64 as i32
}
