//! Reads a part of a value for a coordinator that does not own it, so that the rest need not travel.

use super::LocalReplica;
use crate::limits;
use shoal_commands::program;
use shoal_proto::types::{Decision, Fence, Key, Program, Refusal, Setback, Vnode};

impl LocalReplica {
    /// The size of this node's value of a key.
    pub(crate) fn size(&self, vnode: Vnode, key: &Key) -> usize {
        self.store.peek(vnode, key, self.now()).map_or(0, |entry| entry.value_size())
    }

    /// Runs `program` on this node's copy of its key, if that has a value.
    pub(super) fn query(
        &self,
        stamp: Option<&Fence>,
        program: &Program,
        seed: u64,
    ) -> Result<Decision, Refusal> {
        let ([named], true) = (&program.keys[..], program::is_query(program)) else {
            return Err(Refusal::Invalid("a query reads one key".into()));
        };
        let ((view, vnode), now) = (self.admit(&named.key, stamp)?, self.now());
        let held = self.read_alone(&view, vnode, &named.key, now).flatten();
        let value = held.and_then(|entry| entry.into_value()).ok_or(Refusal::LacksBase)?;
        Ok(match program::inspect(program, [Some(value)], now, seed) {
            output if output.bytes() <= limits::ATOMIC_BYTES => Decision::Done(output),
            _ => Decision::Failed { why: Setback::TooLarge, maybe: false },
        })
    }
}
