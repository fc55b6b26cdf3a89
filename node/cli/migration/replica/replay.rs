//! Pure: puts the edits of a batch into requests. The push of a move waits for the answer to its pop, so that may take several
//! waves.

use super::backlog::{Edit, Step};
use crate::migration::Name;
use bytes::Bytes;
use shoal_commands::dump::{MAY_CREATE, WITH_OUTPUT};
use shoal_node::limits;
use std::collections::{BTreeMap, VecDeque};

/// The edits that have not been sent yet.
#[derive(Debug, Default)]
pub(super) struct Replay {
    waiting: BTreeMap<Name, VecDeque<Edit>>,
    /// The moves whose pops are in the last wave, in the order of each key.
    asked: BTreeMap<Name, VecDeque<u64>>,
    /// The elements of moves whose pushes wait.
    moved: BTreeMap<u64, Bytes>,
}

impl Replay {
    pub(super) fn add(&mut self, name: Name, edits: Vec<Edit>) {
        self.waiting.insert(name, edits.into());
    }

    /// The edits of each key, up to the first whose element is not known. Nothing if no further one can be sent.
    pub(super) fn next_wave(&mut self) -> Vec<(Name, Vec<Vec<Bytes>>)> {
        self.asked.clear();
        let mut wave = Vec::new();
        for (name, edits) in &mut self.waiting {
            let (mut commands, mut pops) = (Vec::new(), 0);
            let is_due = |edit: &Edit, moved: &BTreeMap<u64, Bytes>, pops: usize| match edit.step {
                Step::Push(number) => moved.contains_key(&number),
                Step::Pop(_) => pops < limits::IMPORT_MOVES,
                Step::Whole => true,
            };
            while let Some(edit) = edits.pop_front_if(|edit| is_due(edit, &self.moved, pops)) {
                let Edit { mut command, step, may_create } = edit;
                match step {
                    Step::Pop(number) => {
                        self.asked.entry(name.clone()).or_default().push_back(number);
                        pops += 1;
                        command.insert(0, WITH_OUTPUT.into());
                    }
                    Step::Push(number) => command.extend(self.moved.remove(&number)),
                    Step::Whole => {}
                }
                if may_create {
                    command.insert(0, MAY_CREATE.into());
                }
                commands.push(command);
            }
            wave.extend((!commands.is_empty()).then(|| (name.clone(), commands)));
        }
        self.waiting.retain(|_, edits| !edits.is_empty());
        wave
    }

    /// The next pop of the last wave has taken this element from a key.
    pub(super) fn popped(&mut self, name: &Name, element: Bytes) {
        self.moved.extend(self.asked.get_mut(name).and_then(VecDeque::pop_front).map(|it| (it, element)));
    }

    /// An edit of the key has failed, so its further edits and its pops mean nothing.
    pub(super) fn give_up(&mut self, name: &Name) {
        self.waiting.remove(name);
        self.asked.remove(name);
    }

    /// The keys that wait for an element in vain.
    pub(super) fn into_unfinished(self) -> impl Iterator<Item = Name> {
        self.waiting.into_keys()
    }
}

#[cfg(test)]
mod tests {
    use super::{
        super::{
            backlog::{Backlog, Pending},
            change::{Change, Move},
        },
        *,
    };
    use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};

    type Lists = [VecDeque<Bytes>; 3];

    fn name(list: usize) -> Name {
        Name { database: 0, key: vec![list as u8].into() }
    }

    /// Sends the pending edits to `lists`, as a cluster that fails some requests.
    fn send(backlog: &mut Backlog, lists: &mut Lists, mut fails: impl FnMut() -> bool) {
        let mut replay = Replay::default();
        for (name, pending) in std::mem::take(&mut backlog.pending) {
            let Pending::Edits(edits) = pending else { unreachable!("nothing is replaced") };
            replay.add(name, edits);
        }
        while let wave @ [_, ..] = &replay.next_wave()[..] {
            for (name, commands) in wave {
                let list = &mut lists[usize::from(name.key[0])];
                let mut popped = Vec::new();
                let mut run = |command: &Vec<Bytes>| match &command[..] {
                    [first, ..] if list.is_empty() && first != MAY_CREATE => None,
                    [_, verb, _] if verb == "RPOP" => list.pop_back().map(|it| popped.push(it)),
                    [verb, _] if verb == "RPOP" => list.pop_back().map(drop),
                    words => words.last().map(|element| list.push_front(element.clone())),
                };
                if commands.iter().all(|command| run(command).is_some()) && !fails() {
                    popped.into_iter().for_each(|element| replay.popped(name, element));
                } else {
                    replay.give_up(name);
                    backlog.stale.insert(name.clone());
                }
            }
        }
        backlog.stale.extend(replay.into_unfinished());
    }

    #[test]
    fn elements_that_circle_among_lists_arrive_once_and_copies_end() {
        const END: usize = 300;
        for seed in 0..200 {
            let mut rng = StdRng::seed_from_u64(seed);
            let (mut states, mut stream) = (vec![Lists::default()], Vec::new());
            for offset in 1..=END {
                let (mut lists, from) = (states[offset - 1].clone(), rng.random_range(0..3));
                let to = (from + rng.random_range(1..3)) % 3;
                let moved = rng.random_ratio(9, 10).then(|| lists[from].pop_back()).flatten();
                stream.push((moved.is_some().then_some(from), to, Bytes::from(offset.to_string())));
                lists[to].push_front(moved.unwrap_or_else(|| offset.to_string().into()));
                states.push(lists);
            }
            let (mut backlog, mut held, mut source) = (Backlog::default(), Lists::default(), 0);
            for (offset, (from, to, element)) in (1..).zip(stream) {
                match from {
                    Some(from) => backlog.add_move(
                        offset as u64,
                        Move { from: name(from), to: name(to), pop: "RPOP", push: "LPUSH" },
                    ),
                    None => backlog.add(
                        offset as u64,
                        name(to),
                        Change::Edit(vec!["LPUSH".into(), name(to).key, element]),
                    ),
                }
                if offset < END && rng.random_bool(0.8) {
                    continue;
                }
                send(&mut backlog, &mut held, || offset < END / 3 && rng.random_bool(0.1));
                backlog.advance(offset as u64);
                source = (offset + rng.random_range(0..6)).clamp(source, END);
                for stale in backlog.to_copy() {
                    assert!(offset < END - 20, "seed {seed} still copies");
                    let list = usize::from(stale.key[0]);
                    held[list].clone_from(&states[source][list]);
                    backlog.copied(stale, source as u64, true);
                }
            }
            assert_eq!(held, states[END], "seed {seed}");
        }
    }
}
