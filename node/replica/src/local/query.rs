//! Runs a command that reads a value where the value lies, so that only the output travels.

use crate::{LocalReplica, Wanted};
use bytes::Bytes;
use shoal_commands::{
    Item, program,
    table::{self, Route, flags::FIELD},
};
use shoal_membership::ClusterView;
use shoal_node_base::limits;
use shoal_peer::batch::Answer;
use shoal_proto::types::{
    Decision, Entry, Fence, Key, Output, Program, Refusal, Setback, UnixMillis, Value, Vnode,
};

impl LocalReplica {
    /// This node's answer to a read of a key that it owns, and if the key has a value the output of `program`. The value stands in
    /// its place if that takes more than `work`.
    #[doc(hidden)]
    pub fn query_in_place(
        &self,
        view: &ClusterView,
        place: (Vnode, &[u8]),
        (program, seed, work): (&Program, u64, usize),
        now: UnixMillis,
        with_hash: bool,
    ) -> (Answer<'static>, Option<Result<Output, Value>>) {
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
        let run = |item: Item| {
            let long = item.value.long().is_some().then(|| item.value.clone());
            inspect_one(program, Some(item), now, seed, work).map(Ok).or(long.map(Err))
        };
        (answer, field.map(|field| Ok(Output::Bulk(field))).or_else(|| run(item(entry)?)))
    }

    /// The size of this node's value of a key.
    #[doc(hidden)]
    pub fn size(&self, vnode: Vnode, key: &Key) -> usize {
        self.store.peek(vnode, key, self.now()).map_or(0, |entry| entry.value_size())
    }

    /// Runs `program` on this node's copies of its keys, if all have values, for a request of its own.
    pub(super) fn query(
        &self,
        stamp: Option<&Fence>,
        program: &Program,
        seed: u64,
    ) -> Result<Decision, Refusal> {
        Ok(decision(program::inspect_items(program, self.queried(stamp, program)?, self.now(), seed)))
    }

    /// The same on a thread that others wait for. `None` if it is slow.
    pub(crate) fn query_briefly(
        &self,
        stamp: Option<&Fence>,
        program: &Program,
        seed: u64,
    ) -> Result<Option<Decision>, Refusal> {
        let (items, work) = (self.queried(stamp, program)?, limits::PEER_QUERY_WORK_BYTES);
        Ok(program::inspect_within(program, items, self.now(), seed, work).map(decision))
    }

    fn queried(&self, stamp: Option<&Fence>, program: &Program) -> Result<Vec<Option<Item>>, Refusal> {
        if !program::is_query(program) || !(1..=limits::ATOMIC_KEYS).contains(&program.keys.len()) {
            return Err(Refusal::Invalid("a query only reads, and has 1 to 256 keys".into()));
        }
        let items = program.keys.iter().map(|named| {
            let (view, vnode) = self.admit(&named.key, stamp)?;
            let held = self.read_alone(&view, vnode, &named.key, self.now()).flatten();
            let value = held.and_then(|entry| entry.into_value()).ok_or(Refusal::LacksBase)?;
            Ok(Some(Item { value, expires_at: None }))
        });
        items.collect()
    }
}

fn decision(output: Output) -> Decision {
    match output.bytes() <= limits::ATOMIC_BYTES {
        true => Decision::Done(output),
        false => Decision::Failed { why: Setback::TooLarge, maybe: false },
    }
}

/// The output of a query whose key holds `item`. `None` if that is long, and takes more than `work`. What is not long takes little
/// time, whatever a command charges for it.
#[inline]
pub fn inspect_one(
    program: &Program,
    item: Option<Item>,
    now: UnixMillis,
    seed: u64,
    work: usize,
) -> Option<Output> {
    match item.as_ref().is_some_and(|item| item.value.long().is_some()) {
        true => program::inspect_within(program, [item], now, seed, work),
        false => Some(program::inspect_items(program, [item], now, seed)),
    }
}

/// What a query sees of a key that holds `entry`.
#[inline]
pub fn item(entry: Option<Entry>) -> Option<Item> {
    let expires_at = entry.as_ref()?.key_expiry();
    Some(Item { value: entry?.into_value()?, expires_at })
}
