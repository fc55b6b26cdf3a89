//! What the answers on one key promise. Its calls follow each other, all at a quorum.
//!
//! Every value, member and job is a number that is written once, an *element*.
//!
//! - **Nothing returns:** an element that was deleted, replaced, popped or refused is never seen, whatever was evicted. It does
//!   not matter whether the removal has found it.
//! - **Spared keys stay:** an element that was acknowledged or seen stays until it is removed. A cache that evicts may miss it only
//!   where the rule of [losses](super::losses) does not promise the key, and that judge asks for the cause.
//!
//! A counter returns no number twice. A call in doubt may take effect once, at any later time, unless its client has sent it into a
//! blackout and given it up there.

use super::{
    Event, Run,
    losses::{Faults, Miss, Search},
};
use crate::{
    history::{Operation, SimTime},
    invariants::Violation,
    ledger::Whereabouts,
    options::Options,
    timeline::Entry,
};
use std::collections::{BTreeMap, BTreeSet};

/// A call over RESP, with what the simulation knows of its circumstances.
#[derive(Debug, Clone)]
pub(crate) struct Command {
    pub(crate) call: Call,
    pub(crate) answer: Answer,
    pub(crate) via: usize,
    /// Its key is written at ONE.
    pub(crate) is_weak: bool,
    pub(crate) is_single_slot: bool,
    /// The policy does not spare its key, and some node has evicted a value by now.
    pub(crate) may_be_evicted: bool,
    /// Where the value of its key was as it began, unless a copy was dropped before it ended.
    pub(crate) held: Whereabouts,
    /// What the checks of its node said before it and after it.
    pub(crate) had_quorum: [bool; 2],
    /// No fault went on, and all nodes knew that.
    pub(crate) is_calm: bool,
    /// An owner had a value of its key as it began, and no node evicted anything until it ended.
    pub(crate) was_held: bool,
    /// Its node has not yet heard that it is no member any more.
    pub(crate) asks_former_owners: bool,
    /// All owners had the same value just after it.
    pub(crate) is_everywhere: bool,
}

impl Run<'_> {
    /// The calls on each key, each with whether the key may have lost writes since the one before it began.
    pub(super) fn commands(&self) -> impl Iterator<Item = Vec<(&Entry, &Command, bool)>> {
        let mut keys = BTreeMap::<_, Vec<(&Entry, _, _)>>::new();
        for (entry, command) in events!(self, Event::Session(command) => command) {
            let calls = keys.entry(&entry.key).or_default();
            let key = entry.key.as_deref().filter(|_| !command.is_single_slot);
            calls.push((
                entry,
                command,
                self.is_forfeited(key, calls.last().map_or(entry, |it| it.0).from, entry.to),
            ));
        }
        keys.into_values()
    }

    /// Tells whether a flush may have taken effect between two times.
    pub(super) fn flushes(&self) -> impl Fn(SimTime, SimTime) -> bool {
        let flushes = Vec::from_iter(self.history.iter().filter_map(|(_, event)| event.flush()));
        let is_over = |it: &Operation, by| it.reached().is_some() && it.end.plus(Options::CLOCK_BOUND) < by;
        move |from, to| flushes.iter().any(|it| it.start <= to && !is_over(it, from))
    }
}

pub(super) fn check(run: &Run) -> Vec<Violation> {
    let (is_flushed, faults) = (run.flushes(), Faults::of(run));
    let check_key = |calls: Vec<(&Entry, &Command, bool)>| {
        let (mut expected, mut last) = (Expected::default(), SimTime(0));
        // An edit in doubt may run between two calls, where nobody looks at the copies.
        let mut may_run_unseen = false;
        calls.into_iter().filter(|(_, it, _)| !it.is_weak).find_map(|(entry, command, is_lost)| {
            if is_lost {
                expected.lose(if run.plan.shape.regions.is_empty() { State::Leaving } else { State::Abroad });
            }
            let mut blackouts = events!(run, Event::Blackout(node) => *node == command.via);
            if command.answer == Answer::InDoubt
                && blackouts.any(|(it, is_here)| is_here && it.from < entry.from && entry.to < it.to)
            {
                return None;
            }
            let is_flushed = is_flushed(std::mem::replace(&mut last, entry.from), entry.to);
            if is_flushed {
                expected.doubt_all();
            }
            let miss = Miss { via: Some(command.via), search: Search::Quorum, held: command.held.clone() };
            let may_miss = command.may_be_evicted && (may_run_unseen || !faults.had_to_find(entry, &miss));
            may_run_unseen |= command.answer == Answer::InDoubt
                && matches!(command.call, Call::Add(_) | Call::Remove(_) | Call::Pop | Call::Increment);
            if may_miss {
                expected.may_be_missed();
            }
            expected.is_spared = !may_miss && !is_flushed;
            if may_miss && leaves_evicted_key(run, entry, command) {
                return None;
            }
            let (promise, element) = expected.judge(command.call, &command.answer).err()?;
            let what = format!("element {element}, while machines {:?} hold the key", command.held.holders);
            Some(run.blame(promise, &what, entry, Some(element)))
        })
    };
    run.commands().filter_map(check_key).collect()
}

/// With regions, only `DEL` removes a key that it finds evicted.
pub(super) fn leaves_evicted_key(run: &Run, entry: &Entry, command: &Command) -> bool {
    command.answer == Answer::Missing && !entry.text.contains(" DEL ") && !run.plan.shape.regions.is_empty()
}

/// A call on a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Call {
    Read,
    Set(u64),
    /// Sets it if it exists.
    Replace(u64),
    Add(u64),
    Remove(u64),
    Pop,
    Delete,
    Increment,
    /// Puts off its expiry, at ONE.
    Touch,
    /// Looks for it in a listing.
    List,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Answer {
    /// The call has succeeded, and shows these elements.
    Done(Vec<u64>),
    /// It has succeeded, and found nothing.
    Missing,
    Refused,
    InDoubt,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    /// Its write is in doubt.
    Pending,
    Stored,
    /// Its removal is in doubt.
    Leaving,
    /// It may be missed, and another owner or region may restore it at any time.
    Abroad,
}

/// The promise that was broken, and the element.
pub(crate) type Broken = (&'static str, u64);

/// What a key may hold.
#[derive(Debug, Default)]
pub(crate) struct Expected {
    is_spared: bool,
    /// Any other may not be seen.
    elements: BTreeMap<u64, State>,
    /// All that were ever stored.
    past: BTreeSet<u64>,
    /// Those that take the place of all others.
    values: BTreeSet<u64>,
    pops_in_doubt: u32,
    deletions_in_doubt: u32,
    /// The last number of a counter.
    count: u64,
}

impl Expected {
    /// The elements that were acknowledged or seen, and not removed.
    pub(crate) fn stored(&self) -> Vec<u64> {
        self.elements.iter().filter(|(_, state)| **state != State::Pending).map(|(it, _)| *it).collect()
    }

    /// The elements that a call writes, removes or shows. Ask before the call is judged.
    pub(crate) fn touched(&self, call: Call, answer: &Answer) -> Vec<u64> {
        match (call, answer) {
            (Call::Set(new) | Call::Replace(new), _) => [self.stored(), vec![new]].concat(),
            (Call::Delete, _) => self.stored(),
            (Call::Add(element) | Call::Remove(element), _) => vec![element],
            (_, Answer::Done(elements)) => elements.clone(),
            _ => Vec::new(),
        }
    }

    pub(crate) fn judge(&mut self, call: Call, answer: &Answer) -> Result<(), Broken> {
        if let Call::Set(value) | Call::Replace(value) = call {
            self.values.insert(value);
        }
        match (call, answer) {
            (_, Answer::Refused) | (Call::Touch | Call::List, _) => {}
            (_, Answer::InDoubt) => self.doubt(call),
            (Call::Read | Call::Pop, Answer::Missing) => self.shows(&[])?,
            (Call::Read, Answer::Done(elements)) => self.shows(elements)?,
            (Call::Pop, Answer::Done(jobs)) => {
                for job in jobs {
                    self.sees(*job)?;
                    self.elements.remove(job);
                }
            }
            (Call::Replace(_), Answer::Missing) => {
                self.shows(&[])?;
                self.clear();
            }
            (Call::Set(new) | Call::Replace(new) | Call::Add(new), _) => self.store(new),
            (Call::Remove(member), _) => {
                if *answer == Answer::Missing {
                    self.misses(member)?;
                }
                self.elements.remove(&member);
            }
            (Call::Delete, _) => self.clear(),
            (Call::Increment, _) => {
                let count = if let Answer::Done(count) = answer { count[0] } else { 0 };
                if count <= std::mem::replace(&mut self.count, count) && self.is_spared {
                    return Err(("counters", count));
                }
            }
        }
        Ok(())
    }

    fn doubt(&mut self, call: Call) {
        match call {
            Call::Read | Call::Increment | Call::Touch | Call::List => {}
            Call::Set(new) | Call::Replace(new) | Call::Add(new) => {
                _ = self.elements.insert(new, State::Pending)
            }
            Call::Remove(member) => {
                _ = self.elements.entry(member).and_modify(|state| *state = State::Leaving)
            }
            Call::Pop => self.pops_in_doubt += 1,
            Call::Delete => self.deletions_in_doubt += 1,
        }
    }

    fn shows(&mut self, elements: &[u64]) -> Result<(), Broken> {
        elements.iter().try_for_each(|element| self.sees(*element))?;
        self.stored().into_iter().filter(|it| !elements.contains(it)).try_for_each(|it| self.misses(it))
    }

    fn sees(&mut self, element: u64) -> Result<(), Broken> {
        if *self.elements.get(&element).ok_or(("nothing returns", element))? == State::Pending {
            self.store(element);
        }
        Ok(())
    }

    /// A key that some owners have evicted may be missed now, and found later.
    fn misses(&mut self, element: u64) -> Result<(), Broken> {
        let may_return = !self.is_spared || self.elements.get(&element) == Some(&State::Abroad);
        if may_return || self.elements.remove(&element) != Some(State::Stored) {
            return Ok(());
        }
        if self.pops_in_doubt > 0 {
            self.pops_in_doubt -= 1;
            return Ok(());
        }
        self.deletions_in_doubt =
            self.deletions_in_doubt.checked_sub(1).ok_or(("spared keys stay", element))?;
        self.doubt_all();
        Ok(())
    }

    /// Any write so far may be lost, and so may any removal.
    fn lose(&mut self, state: State) {
        self.count = 0;
        self.elements.extend(self.past.iter().map(|element| (*element, state)));
    }

    /// An edit that misses the key begins it anew, without the elements so far.
    fn may_be_missed(&mut self) {
        self.elements.extend(self.stored().into_iter().map(|element| (element, State::Abroad)));
    }

    fn doubt_all(&mut self) {
        self.count = 0;
        self.elements.extend(self.stored().into_iter().map(|other| (other, State::Leaving)));
    }

    fn store(&mut self, element: u64) {
        if self.values.contains(&element) {
            self.clear();
        }
        self.elements.insert(element, State::Stored);
        self.past.insert(element);
    }

    fn clear(&mut self) {
        self.elements.retain(|_, state| *state == State::Pending);
    }
}

#[cfg(test)]
mod tests {
    use super::{Answer::*, Call::*, *};

    const OK: Answer = Done(Vec::new());
    const RETURNS: Result<(), Broken> = Err(("nothing returns", 1));

    fn judge(is_spared: bool, calls: &[(Call, Answer)]) -> Result<(), Broken> {
        let mut expected = Expected { is_spared, ..Expected::default() };
        calls.iter().try_for_each(|(call, answer)| expected.judge(*call, answer))
    }

    #[test]
    fn what_was_removed_stays_away_even_if_the_removal_found_nothing() {
        let after = |first, second| judge(false, &[(first, OK), second, (Read, Done(vec![1]))]);
        assert_eq!(after(Add(1), (Remove(1), Missing)), RETURNS);
        assert_eq!(after(Add(1), (Pop, Done(vec![1]))), RETURNS);
        assert_eq!(after(Set(1), (Replace(2), Missing)), RETURNS);
        assert_eq!(after(Set(1), (Delete, Missing)), RETURNS);
        assert_eq!(after(Set(1), (Set(2), OK)), RETURNS);
        assert_eq!(after(Set(1), (Delete, InDoubt)), Ok(()));
        assert_eq!(after(Set(1), (Read, Missing)), Ok(()));
    }

    #[test]
    fn only_a_key_that_may_be_evicted_may_vanish() {
        let calls = [(Set(1), OK), (Set(2), InDoubt), (Delete, Refused), (Read, Missing)];
        assert_eq!([judge(false, &calls), judge(true, &calls)], [Ok(()), Err(("spared keys stay", 1))]);
    }

    #[test]
    fn a_call_in_doubt_takes_effect_once_and_a_refused_one_never() {
        let late = |answer| judge(true, &[(Set(1), answer), (Set(2), OK), (Read, Done(vec![1]))]);
        assert_eq!([late(InDoubt), late(Refused)], [Ok(()), RETURNS]);
        for call in [Pop, Delete] {
            let calls = [(call, InDoubt), (Add(1), OK), (Read, Missing), (Add(2), OK), (Read, Missing)];
            assert_eq!(judge(true, &calls), Err(("spared keys stay", 2)));
        }
    }
}
