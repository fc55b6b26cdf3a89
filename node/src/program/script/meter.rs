//! Counts what a script costs, and stops it at its limits.
//!
//! A step is about one instruction of Lua. Functions of the library charge steps for their work. The collector rests while a
//! script runs, so the memory in use tells what the script has allocated.

use super::{ProgramError, refusal};
use crate::{limits, program::TimeLimit};
use mlua::{HookTriggers, Lua, VmState};
use std::sync::Arc;

/// Lua's error when an allocation fails.
pub(super) const NO_MEMORY: &str = "not enough memory";
/// Copying so many bytes takes a step.
pub(super) const BYTES_PER_STEP: usize = 32;
/// Steps for passing one value between Lua and Rust.
pub(super) const VALUE_STEPS: usize = 16;
/// Instructions between two calls of the hook.
const STRIDE: u32 = 100;
/// One instruction can compare or join whole strings. So it costs a further step for so many bytes of the largest allocation.
const WEIGHT_BYTES: usize = 16 * 1024;

#[derive(Debug, Default)]
pub(super) struct Meter {
    pub(super) steps: usize,
    /// Why the script must end and change nothing. Every further charge fails, so `pcall` cannot go on.
    pub(super) stopped: Option<ProgramError>,
    memory_at_start: usize,
    memory_at_last_charge: usize,
    /// The most that memory grew between two charges.
    largest: usize,
}

/// Begins to count for a new script, from `steps` on.
pub(super) fn start(lua: &Lua, steps: usize, time_limit: Option<Arc<dyn TimeLimit>>) -> mlua::Result<()> {
    let memory = lua.used_memory();
    lua.set_app_data(Meter {
        steps,
        memory_at_start: memory,
        memory_at_last_charge: memory,
        ..Meter::default()
    });
    // The allocator refuses later than `charge`, so that Rust code does not run with the last free bytes.
    lua.set_memory_limit(memory + limits::SCRIPT_MEMORY_BYTES + limits::ATOMIC_BYTES)?;
    lua.set_global_hook(HookTriggers::new().every_nth_instruction(STRIDE), move |lua, _| {
        let (steps, largest) =
            lua.app_data_ref::<Meter>().map_or((0, 0), |meter| (meter.steps, meter.largest));
        // A short script is late only because its thread had to wait.
        if steps > limits::SCRIPT_SHARED_STEPS && time_limit.as_ref().is_some_and(|limit| limit.is_over()) {
            return Err(stop(lua, refusal("Script exceeded the limit of its time and changed nothing")));
        }
        charge(lua, STRIDE as usize * (1 + largest / WEIGHT_BYTES)).map(|()| VmState::Continue)
    })
}

/// What the script has cost. Its allocations count as steps for the scripts after it.
pub(super) fn finish(lua: &Lua) -> Meter {
    let meter: Meter = lua.remove_app_data().unwrap_or_default();
    let allocated = lua.used_memory().saturating_sub(meter.memory_at_start);
    Meter { steps: meter.steps.saturating_add(allocated / BYTES_PER_STEP), ..meter }
}

pub(super) fn check_steps(steps: usize) -> Result<(), ProgramError> {
    if steps > limits::SCRIPT_STEPS { Err(exceeded(limits::SCRIPT_STEPS, "steps")) } else { Ok(()) }
}

/// Counts `steps`; fails when the script must end.
pub(super) fn charge(lua: &Lua, steps: usize) -> mlua::Result<()> {
    let memory = lua.used_memory();
    let Some(mut meter) = lua.app_data_mut::<Meter>() else { return Ok(()) };
    meter.steps = meter.steps.saturating_add(steps);
    meter.largest = meter.largest.max(memory.saturating_sub(meter.memory_at_last_charge));
    meter.memory_at_last_charge = memory;
    if memory > meter.memory_at_start + limits::SCRIPT_MEMORY_BYTES {
        meter.stopped.get_or_insert_with(out_of_memory);
    } else if let Err(why) = check_steps(meter.steps) {
        meter.stopped.get_or_insert(why);
    }
    meter.stopped.as_ref().map_or(Ok(()), |why| Err(mlua::Error::runtime(why)))
}

/// Fails unless Rust code may hold so many bytes for a script.
pub(super) fn check_size(lua: &Lua, bytes: usize) -> mlua::Result<()> {
    if bytes <= limits::ATOMIC_BYTES {
        return Ok(());
    }
    Err(stop(lua, exceeded(limits::ATOMIC_BYTES >> 20, "MiB for a string, a command or a reply")))
}

/// Ends the script, whatever it catches. Returns the error to raise.
pub(super) fn stop(lua: &Lua, why: ProgramError) -> mlua::Error {
    let error = mlua::Error::runtime(&why);
    if let Some(mut meter) = lua.app_data_mut::<Meter>() {
        meter.stopped.get_or_insert(why);
    }
    error
}

pub(super) fn out_of_memory() -> ProgramError {
    exceeded(limits::SCRIPT_MEMORY_BYTES >> 20, "MiB of allocations")
}

fn exceeded(limit: usize, unit: &str) -> ProgramError {
    refusal(format!("Script exceeded the limit of {limit} {unit} and changed nothing"))
}

/// Keeps what the compiler has just allocated from making instructions dearer.
pub(super) fn overlook_growth(lua: &Lua) {
    if let Some(mut meter) = lua.app_data_mut::<Meter>() {
        meter.memory_at_last_charge = lua.used_memory();
    }
}
