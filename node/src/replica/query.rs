//! Runs a command that reads a value where the value lies, so that only the output travels.

use super::{LocalReplica, Wanted};
use crate::limits;
use bytes::Bytes;
use shoal_commands::{
    Item, program,
    table::{self, Route, flags::FIELD},
};
use shoal_membership::ClusterView;
use shoal_peer::batch::Answer;
use shoal_proto::types::{Decision, Entry, Fence, Key, Output, Program, Refusal, Setback, UnixMillis, Vnode};

impl LocalReplica {
    /// This node's answer to a read of a key that it owns, and the output of `program` if the key has a value.
    pub(crate) fn query_in_place(
        &self,
        view: &ClusterView,
        place: (Vnode, &[u8]),
        (program, seed): (&Program, u64),
        now: UnixMillis,
        with_hash: bool,
    ) -> (Answer<'static>, Option<Output>) {
        let row =
            table::find(&program.arguments).filter(|row| matches!(row.route, Route::Query | Route::Read));
        let Some(row) = row.filter(|row| row.takes(program.arguments.len())) else {
            return (Answer::Apart, None);
        };
        let (mut answer, mut field, mut entry) = (Answer::Apart, None, None);
        self.read_in_place(view, place, now, (Wanted::Value, with_hash), |found, seen| {
            answer = found;
            let Some(seen) = seen else { return };
            if row.has(FIELD) {
                field = seen.with_field(&program.arguments[2], now, Bytes::copy_from_slice);
            }
            entry = field.is_none().then(|| seen.to_entry());
        });
        // The command runs once the shard's lock is free.
        (answer, field.map(Output::Bulk).or_else(|| Some(inspect(program, Some(entry?), now, seed))))
    }

    /// The size of this node's value of a key.
    pub(crate) fn size(&self, vnode: Vnode, key: &Key) -> usize {
        self.store.peek(vnode, key, self.now()).map_or(0, |entry| entry.value_size())
    }

    /// Runs `program` on this node's copy of its key, if that has a value, for a request of its own.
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

/// The output of `program`, which reads one key that holds `entry`.
pub(crate) fn inspect(program: &Program, entry: Option<Entry>, now: UnixMillis, seed: u64) -> Output {
    let expires_at = entry.as_ref().and_then(Entry::key_expiry);
    let item = entry.and_then(Entry::into_value).map(|value| Item { value, expires_at });
    program::inspect_items(program, [item], now, seed)
}
