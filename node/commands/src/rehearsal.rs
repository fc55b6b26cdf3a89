//! What a program has made of the leader's own copies while it looked for its keys. A round that finds the same values takes this
//! result, so that the scripts of job queues run once.

use crate::{
    Item, Workspace,
    demand::Demand,
    effect::{Effect, Effects},
};
use shoal_proto::types::{Databases, NamedKey, Output};

/// A whole run that has depended on nothing but the values of its keys, its seed and its time.
#[derive(Debug)]
pub(crate) struct Rehearsal {
    uses: Vec<Use>,
    databases: Databases,
    has_script: bool,
    effects: Effects,
    output: Output,
}

/// One key of that run.
#[derive(Debug)]
struct Use {
    named: NamedKey,
    before: Option<Item>,
    /// `None` if it is unchanged.
    after: Option<Option<Item>>,
    needs_room: bool,
}

impl Rehearsal {
    /// The run that has left `workspace`. `before` has the values of its declared keys, in their order.
    pub(crate) fn new(workspace: &mut Workspace<'_>, mut before: Vec<Option<Item>>, output: Output) -> Self {
        before.extend(workspace.found().iter().map(|(_, cell)| cell.item.clone()));
        let uses = workspace.all_cells().map(|(place, named, cell)| Use {
            named: named.clone(),
            before: before[place].take(),
            after: cell.is_changed.then(|| cell.item.clone()),
            needs_room: workspace.demand.needs_room(place),
        });
        Self {
            uses: uses.collect(),
            databases: workspace.databases,
            has_script: workspace.demand.has_script,
            effects: std::mem::take(&mut workspace.effects),
            output,
        }
    }

    /// Changes `workspace` as a run at the time of the rehearsal would. `None` if such a run could differ.
    pub(crate) fn replay(&self, workspace: &mut Workspace<'_>) -> Option<Output> {
        // A rehearsal counts no subscribers.
        let is_heard =
            |it: &Effect| matches!(it, Effect::Message(message) if workspace.receivers(message) > 0);
        let is_alike = workspace.databases == self.databases
            && !workspace.raises_events
            && !self.effects.list.iter().any(is_heard);
        let place_of = |it: &Use| {
            let (place, cell) = workspace.declared(&it.named)?;
            is_same(it.before.as_ref(), cell.item.as_ref()).then_some(place)
        };
        let places: Vec<usize> =
            is_alike.then(|| self.uses.iter().map(place_of).collect::<Option<_>>())??;
        let uses = || places.iter().copied().zip(&self.uses);
        for (place, it) in uses() {
            it.after.iter().for_each(|after| drop(workspace.replace_at(place, after.clone())));
        }
        workspace.demand = Demand::of(self.has_script, uses().filter(|it| it.1.needs_room).map(|it| it.0));
        workspace.effects = self.effects.clone();
        Some(self.output.clone())
    }
}

/// Long collections that do not share their elements count as different: comparing them could take seconds.
fn is_same(before: Option<&Item>, now: Option<&Item>) -> bool {
    let is_cheap = match (before.and_then(|it| it.value.long()), now.and_then(|it| it.value.long())) {
        (Some(before), Some(now)) => before.is_clone_of(now),
        (before, now) => before.is_none() && now.is_none(),
    };
    is_cheap && before == now
}

#[cfg(test)]
mod tests {
    use crate::{
        Cell, Item, ProgramError, Workspace,
        program::Call,
        transaction,
        undeclared::{Page, Slot},
    };
    use bytes::Bytes;
    use proptest::prelude::*;
    use shoal_proto::types::{Databases, Key, NamedKey, Output, Program, Tag, UnixMillis, Value};
    use std::{collections::BTreeMap, sync::Arc};

    const NOW: UnixMillis = UnixMillis(1_800_000_000_000);
    const SCRIPT: &str = "local id = redis.call('INCR', KEYS[1])
        if redis.call('GET', 'b') == '0' then redis.call('DEL', 'c') end
        redis.call('PUBLISH', 'jobs', id)
        redis.call('PEXPIRE', 'b', math.random(1000))
        return {redis.call('APPEND', 'job', id), redis.call('PTTL', 'c')}";

    /// The number and the TTL of `a`, `b` and `c`.
    #[derive(Debug, Clone, PartialEq)]
    struct Values([Option<(u8, Option<u8>)>; 3]);

    impl Slot for Values {
        fn contains(&self, _: &Key) -> bool {
            true
        }

        fn read(&self, key: &Key, _: UnixMillis) -> Cell {
            let held =
                [b"a", b"b", b"c"].iter().position(|it| key.as_bytes() == *it).and_then(|at| self.0[at]);
            let item = held.map(|(number, ttl)| Item {
                value: Value::new(number.to_string()).unwrap(),
                expires_at: ttl.map(|ttl| UnixMillis(NOW.0 + u64::from(ttl))),
            });
            Cell { item, revision: Some(Tag::FIRST), ..Cell::default() }
        }

        fn size(&self) -> Option<u64> {
            None
        }

        fn list(&self, _: u64, _: usize, _: UnixMillis) -> Result<Page, ProgramError> {
            Ok((Vec::new(), 0))
        }
    }

    fn named(name: &str) -> NamedKey {
        Key::new(name.to_owned()).unwrap().into()
    }

    fn script(source: &str) -> Program {
        let arguments = ["EVAL", source, "1", "a"].map(|word| Bytes::copy_from_slice(word.as_bytes())).into();
        Program { keys: vec![named("a")], arguments }
    }

    fn searching(program: Program, values: &Values) -> Call {
        let mut call = Call::new(Arc::new(program));
        call.search_in(Arc::new(values.clone()), 7, true);
        call
    }

    fn rehearsed(program: Program, values: &Values) -> Call {
        let mut call = searching(program, values);
        assert!(call.rehearse(values, &mut BTreeMap::new(), NOW, Databases::default()));
        call
    }

    /// All that a round takes from a run, and whether Lua has run.
    fn run(call: &Call, values: &Values, raises_events: bool) -> (String, bool) {
        let mut workspace = Workspace::new(&call.keys, NOW, Tag::FIRST, |it| values.read(&it.key, NOW));
        workspace.raises_events = raises_events;
        let output = call.run(&mut workspace);
        assert!(!matches!(output, Output::Error(_)), "{output:?}");
        let cells = Vec::from_iter(workspace.cells().map(|(named, cell)| {
            (named, cell, cell.item.as_ref().map(|it| it.value.to_bytes()), workspace.needs_room(named))
        }));
        let result = (output, cells, &workspace.effects, workspace.demand.has_script, workspace.is_void());
        (format!("{result:?}"), workspace.script_steps > 0)
    }

    fn values() -> impl Strategy<Value = Values> {
        proptest::array::uniform3(proptest::option::of((0..2u8, proptest::option::of(1..3u8))))
            .prop_map(Values)
    }

    proptest! {
        #[test]
        fn a_round_runs_a_script_again_only_if_it_finds_other_values(
            own in values(),
            other in values(),
            differs in 0..6usize,
            raises_events: bool,
        ) {
            let mut found = own.clone();
            found.0.iter_mut().zip(other.0).skip(differs).take(1).for_each(|(it, other)| *it = other);
            let call = rehearsed(script(SCRIPT), &own);
            let (result, has_run) = run(&call, &found, raises_events);
            prop_assert_eq!(result, run(&searching(Program::clone(&call), &own), &found, raises_events).0);
            prop_assert_eq!(has_run, raises_events || found != own);
        }
    }

    #[test]
    fn a_script_that_lists_keys_or_follows_a_watch_runs_again() {
        let values = Values([Some((1, None)); 3]);
        let listing = rehearsed(script("return redis.call('KEYS', '*')"), &values);
        assert!(run(&listing, &values, false).1);

        let watch = Call::new(Arc::new(transaction::watch(vec![named("a")])));
        let mut workspace = Workspace::new(&watch.keys, NOW, Tag::FIRST, |it| values.read(&it.key, NOW));
        let Output::Array(state) = watch.run(&mut workspace) else { panic!("a watch answers an array") };
        let watched = transaction::watched(vec![named("a")], &state).unwrap();
        for (watched, runs_again) in [(&watched[..], true), (&[], false)] {
            let mut bundle = transaction::Bundle::default();
            bundle.push(&script(SCRIPT)).unwrap();
            let call = rehearsed(bundle.finish(watched).unwrap(), &values);
            assert_eq!(run(&call, &values, false).1, runs_again);
        }
    }
}
