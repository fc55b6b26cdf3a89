//! Counts what a script costs, and stops it at its limits.
//!
//! A step is one instruction of Lua. Commands and functions of the library charge steps for their work. What an instruction does
//! with long strings is out of sight, so the time limit ends such scripts.
//!
//! Most scripts are short. They share a round, the collector rests for them, and they have no time limit: they are late only if
//! their thread had to wait.

use super::{ProgramError, refusal};
use crate::{TimeLimit, Workspace, limits};
use mlua::{HookTriggers, Lua, VmState};
use std::{sync::Arc, time::Duration};

/// Lua's error when an allocation fails.
pub(super) const NO_MEMORY: &str = "not enough memory";
/// Copying or scanning so many bytes takes a step.
pub(super) const BYTES_PER_STEP: usize = 64;
/// Steps for passing one value between Lua and Rust.
pub(super) const VALUE_STEPS: usize = 16;
/// Instructions between two calls of the hook, and steps between two looks at the time.
const STRIDE: usize = 100;
/// One instruction can compare or join whole strings. So in a short script it costs a further step for so many allocated bytes.
const WEIGHT_BYTES: usize = 4 * 1024;
/// Steps that a [`Tab`] collects before it charges the meter.
const CREDIT: usize = 256;
/// Memory that is enough to raise an error.
const ERROR_BYTES: usize = 64 * 1024;

#[derive(Debug, Default)]
pub(super) struct Meter {
    pub(super) steps: usize,
    /// Why the script must end and change nothing. Every further charge fails, so `pcall` cannot go on.
    pub(super) stopped: Option<ProgramError>,
    pub(super) is_long: bool,
    /// Steps that count toward the limit, but have taken no time.
    pub(super) spared: usize,
    memory_at_start: usize,
    time_limit: Option<Arc<dyn TimeLimit>>,
    must_be_brief: bool,
    steps_at_last_look: usize,
}

impl Meter {
    /// Counts `steps` while the script holds `bytes`.
    fn count(&mut self, steps: usize, bytes: usize) -> Result<(), ProgramError> {
        self.steps = self.steps.saturating_add(steps);
        self.is_long |=
            (self.steps - self.spared).saturating_add(bytes / BYTES_PER_STEP) > limits::SCRIPT_SHARED_STEPS;
        if bytes > limits::SCRIPT_MEMORY_BYTES {
            return Err(out_of_memory());
        }
        check_steps(self.steps)?;
        if self.is_long && self.steps - self.steps_at_last_look >= STRIDE {
            self.steps_at_last_look = self.steps;
            if self.must_be_brief || self.time_limit.as_ref().is_some_and(|limit| limit.is_over()) {
                return Err(ProgramError::Script(crate::OUT_OF_TIME.into()));
            }
        }
        Ok(())
    }

    fn held_bytes(&self, lua: &Lua) -> usize {
        lua.used_memory().saturating_sub(self.memory_at_start)
    }

    /// The steps of the instructions since the hook's last call.
    fn stride(&self, lua: &Lua) -> usize {
        let weight = if self.is_long { 1 } else { 1 + self.held_bytes(lua) / WEIGHT_BYTES };
        STRIDE * weight
    }
}

/// Begins to count for a new script, from the steps of those before it.
pub(super) fn start(lua: &Lua, workspace: &Workspace<'_>) -> mlua::Result<()> {
    let Workspace { script_steps: steps, spared_steps, must_be_brief, .. } = *workspace;
    let spared = spared_steps.min(steps);
    let (memory_at_start, time_limit) = (lua.used_memory(), workspace.time_limit.clone());
    lua.set_app_data(Meter { steps, spared, memory_at_start, time_limit, must_be_brief, ..Meter::default() });
    // The allocator refuses later than `charge`, which collects the garbage first.
    lua.set_memory_limit(memory_at_start + limits::SCRIPT_MEMORY_BYTES + limits::ATOMIC_BYTES)?;
    lua.set_global_hook(HookTriggers::new().every_nth_instruction(STRIDE as u32), |lua, _| {
        let steps = lua.app_data_ref::<Meter>().map_or(0, |meter| meter.stride(lua));
        charge(lua, steps).map(|()| VmState::Continue)
    })
}

/// The steps that the script has taken. The memory that it holds counts as steps for the scripts after it.
pub(super) fn finish(lua: &Lua) -> Meter {
    lua.gc_stop();
    let meter: Meter = lua.remove_app_data().unwrap_or_default();
    let steps = meter.steps.saturating_add(meter.held_bytes(lua) / BYTES_PER_STEP);
    Meter { steps, is_long: meter.is_long || steps - meter.spared > limits::SCRIPT_SHARED_STEPS, ..meter }
}

/// How long the scripts of this round have run.
pub(super) fn elapsed(lua: &Lua) -> Duration {
    lua.app_data_ref::<Meter>()
        .and_then(|meter| Some(meter.time_limit.as_ref()?.elapsed()))
        .unwrap_or_default()
}

pub(super) fn check_steps(steps: usize) -> Result<(), ProgramError> {
    if steps > limits::SCRIPT_STEPS { Err(exceeded(limits::SCRIPT_STEPS, "steps")) } else { Ok(()) }
}

/// Counts `steps`; fails when the script must end.
pub(super) fn charge(lua: &Lua, mut steps: usize) -> mlua::Result<()> {
    let Some(mut meter) = lua.app_data_mut::<Meter>() else { return Ok(()) };
    if meter.stopped.is_none() {
        let (mut bytes, was_long) = (meter.held_bytes(lua), meter.is_long);
        if bytes > limits::SCRIPT_MEMORY_BYTES {
            steps = steps.saturating_add(bytes / BYTES_PER_STEP);
            // A collection that lacks memory leaves the script past the limit.
            let _ = lua.gc_collect();
            bytes = meter.held_bytes(lua);
        }
        meter.stopped = meter.count(steps, bytes).err();
        if meter.is_long && !was_long {
            lua.gc_restart();
        }
    }
    meter.stopped.as_ref().map_or(Ok(()), |why| Err(mlua::Error::runtime(why)))
}

/// Counts the steps of work that an earlier script has done.
pub(super) fn spare(lua: &Lua, steps: usize) {
    if let Some(mut meter) = lua.app_data_mut::<Meter>() {
        meter.steps += steps;
        meter.spared += steps;
    }
}

/// Runs Rust code that charges for what it allocates, without the allocator's limit. Under a limit mlua guards each allocation
/// with a protected call, which takes longer than the allocation.
pub(super) fn self_limited<T>(lua: &Lua, work: impl FnOnce() -> mlua::Result<T>) -> mlua::Result<T> {
    let limit = lua.set_memory_limit(0)?;
    let result = charge(lua, VALUE_STEPS).and_then(|()| work());
    lua.set_memory_limit(if result.is_ok() { limit } else { limit.max(lua.used_memory() + ERROR_BYTES) })?;
    result
}

/// Collects small charges, since each visit to the meter takes as long as several steps.
pub(super) struct Tab<'a> {
    pub(super) lua: &'a Lua,
    unpaid: usize,
}

impl<'a> Tab<'a> {
    pub(super) fn new(lua: &'a Lua) -> Self {
        Self { lua, unpaid: 0 }
    }

    pub(super) fn spend(&mut self, steps: usize) -> mlua::Result<()> {
        self.unpaid += steps;
        if self.unpaid < CREDIT { Ok(()) } else { charge(self.lua, std::mem::take(&mut self.unpaid)) }
    }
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

/// Keeps what the compiler has allocated since `before` from counting as the script's: only some nodes have to compile.
pub(super) fn overlook_growth(lua: &Lua, before: usize) {
    if let Some(mut meter) = lua.app_data_mut::<Meter>() {
        meter.memory_at_start += lua.used_memory().saturating_sub(before);
    }
}
