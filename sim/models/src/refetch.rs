//! An owner, the target, refetches a settled value that it has evicted. Meanwhile the key is replaced or deleted, anti-entropy raises
//! the watermarks, both owners evict and forget what they may, and a round asks them whether the key is missing.
//!
//! A change of members may begin and end meanwhile. Its fence ends the pass and the refetch that are under way, and no pass runs under it.
//!
//! The third owner is left out: it holds nothing, or else it is the source.

use crate::{
    model::Model,
    testing::{Without, assert_kept, assert_needed, hash},
};

const SOURCE: usize = 0;
const TARGET: usize = 1;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Sentence {
    /// The target stops awaiting a key whose version it gets or drops,
    CancelOnChange,
    /// or of which it tells a round that it is missing.
    CancelOnMiss,
    /// The source must have confirmed what the target has sealed and dropped, except in a change of members.
    SourceConfirmed,
    /// It guards a write that the target had seen,
    GuardLateWrite,
    /// and does not tell a round that the target had seen that the key is missing.
    RefuseLateRound,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
enum Held {
    #[default]
    Nothing,
    Old,
    /// The later version: a value, a tombstone or an eviction record.
    New {
        is_guarded: bool,
    },
}

/// The last watermark that has passed the later version.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Mark {
    #[default]
    Open,
    Sealed,
    Confirmed,
    Settled,
}

#[derive(Clone, Copy, Default, Hash)]
struct Owner {
    held: Held,
    mark: Mark,
    has_had_new: bool,
    has_dropped_new: bool,
    /// Whether it has listed the later version for anti-entropy, once it has been asked.
    listed: Option<bool>,
    is_mended: bool,
    /// Whether it has told the round that the key is missing, once it has been asked.
    told_missing: Option<bool>,
}

/// What lies under a reading of the target's clock.
#[derive(Clone, Copy, Default, Hash)]
struct Clock {
    write: bool,
    round: bool,
}

#[derive(Clone, Copy, Hash)]
struct Refetch {
    is_awaited: bool,
    needs_confirmed: bool,
    clock: Clock,
    /// Whether the source had confirmed the later version, once the old value is on its way.
    answer: Option<bool>,
}

#[derive(Clone, Copy, Default, Hash)]
struct State {
    owners: [Owner; 2],
    refetch: Option<Refetch>,
    served: Clock,
    is_changing: bool,
}

#[derive(Debug, Clone, Copy)]
enum Step {
    /// The later version arrives. Only a plain write at ONE is not guarded.
    Write {
        owner: usize,
        is_guarded: bool,
    },
    /// An owner evicts the old value, or drops the last trace of the later version.
    Forget(usize),
    Seal(usize),
    List(usize),
    Mend(usize),
    Confirm(usize),
    Settle(usize),
    Prepare(usize),
    Ask,
    Serve,
    Store,
    /// A change of members begins or ends.
    Change,
}

impl Without<Sentence> {
    fn take_new(&self, state: &mut State, owner: usize, is_guarded: bool) {
        let is_late = owner == SOURCE && state.served.write && self.has(Sentence::GuardLateWrite);
        let own = &mut state.owners[owner];
        let is_guarded = is_guarded || is_late || own.held == Held::New { is_guarded: true };
        (own.held, own.has_had_new) = (Held::New { is_guarded }, true);
        self.cancel(state, owner, Sentence::CancelOnChange);
    }

    fn cancel(&self, state: &mut State, owner: usize, by: Sentence) {
        if let Some(refetch) = state.refetch.as_mut().filter(|_| owner == TARGET && self.has(by)) {
            refetch.is_awaited = false;
        }
    }
}

impl Model for Without<Sentence> {
    type State = State;
    type Step = Step;
    type Broken = &'static str;

    fn founding(&self) -> State {
        State {
            owners: [Owner { held: Held::Old, ..Owner::default() }, Owner::default()],
            ..State::default()
        }
    }

    fn steps(&self) -> Vec<Step> {
        let of_one =
            [Step::Forget, Step::Seal, Step::List, Step::Mend, Step::Confirm, Step::Settle, Step::Prepare];
        let each = [SOURCE, TARGET].into_iter().flat_map(|owner| {
            let writes = [false, true].map(|is_guarded| Step::Write { owner, is_guarded });
            writes.into_iter().chain(of_one.map(|step| step(owner)))
        });
        each.chain([Step::Ask, Step::Serve, Step::Store, Step::Change]).collect()
    }

    fn after(&self, state: &State, step: Step) -> Option<State> {
        let (mut next, owners, only_if) = (*state, state.owners, |holds: bool| holds.then_some(()));
        let all_past = |mark| owners.iter().all(|it| it.mark >= mark);
        match step {
            Step::Seal(_) | Step::List(_) if state.is_changing => return None,
            Step::Change => {
                (next.is_changing, next.refetch) = (!state.is_changing, None);
                next.owners.iter_mut().for_each(|owner| (owner.listed, owner.is_mended) = (None, false));
            }
            Step::Write { owner, is_guarded } => {
                only_if(owners[owner].mark == Mark::Open)?;
                self.take_new(&mut next, owner, is_guarded);
            }
            Step::Forget(i) => {
                only_if(owners[i].held != Held::Nothing)?;
                only_if(owners[i].held != Held::New { is_guarded: true } || owners[i].mark == Mark::Settled)?;
                next.owners[i].held = Held::Nothing;
                next.owners[i].has_dropped_new |= owners[i].held != Held::Old;
                self.cancel(&mut next, i, Sentence::CancelOnChange);
            }
            Step::Seal(i) => next.owners[i].mark = owners[i].mark.max(Mark::Sealed),
            Step::List(i) => {
                only_if(owners[i].mark >= Mark::Sealed && owners[i].listed.is_none())?;
                next.owners[i].listed = Some(matches!(owners[i].held, Held::New { .. }));
            }
            Step::Mend(i) => {
                only_if(!owners[i].is_mended)?;
                next.owners[i].is_mended = true;
                if (owners[i].listed?, owners[1 - i].listed?) == (false, true)
                    && owners[i].mark < Mark::Confirmed
                {
                    self.take_new(&mut next, i, false);
                }
            }
            Step::Confirm(i) => {
                only_if(owners.iter().all(|it| it.is_mended))?;
                next.owners[i].mark = owners[i].mark.max(Mark::Confirmed);
            }
            Step::Settle(i) => next.owners[i].mark = all_past(Mark::Confirmed).then_some(Mark::Settled)?,
            Step::Prepare(i) => {
                only_if(owners[i].told_missing.is_none())?;
                let refuses = i == SOURCE && state.served.round && self.has(Sentence::RefuseLateRound);
                next.owners[i].told_missing = Some(owners[i].held == Held::Nothing && !refuses);
                self.cancel(&mut next, i, Sentence::CancelOnMiss);
            }
            Step::Ask => {
                let own = owners[TARGET];
                only_if(state.refetch.is_none() && own.held != Held::Old)?;
                let needs_confirmed = own.has_dropped_new
                    && own.mark >= Mark::Sealed
                    && !state.is_changing
                    && self.has(Sentence::SourceConfirmed);
                let clock = Clock { write: own.has_had_new, round: own.told_missing.is_some() };
                next.refetch = Some(Refetch { is_awaited: true, needs_confirmed, clock, answer: None });
            }
            Step::Serve => {
                let refetch = next
                    .refetch
                    .as_mut()
                    .filter(|it| it.answer.is_none() && owners[SOURCE].held == Held::Old)?;
                (refetch.answer, next.served) = (Some(owners[SOURCE].mark >= Mark::Confirmed), refetch.clock);
            }
            Step::Store => {
                let Refetch { is_awaited, needs_confirmed, answer, .. } = next.refetch.take()?;
                if (answer? || !needs_confirmed) && is_awaited && owners[TARGET].held == Held::Nothing {
                    next.owners[TARGET].held = Held::Old;
                }
            }
        }
        Some(next)
    }

    fn fingerprint(&self, state: &State) -> u64 {
        hash(state)
    }

    /// An owner that misses a write at ONE for good may keep the old value, with or without refetches.
    fn judge(&self, State { owners, .. }: &State) -> Option<&'static str> {
        if owners[TARGET].held != Held::Old {
            None
        } else if owners.iter().all(|it| it.told_missing == Some(true)) {
            Some("the value is back after a round has found the key missing")
        } else {
            (owners.iter().all(|it| it.has_had_new) && owners[TARGET].mark >= Mark::Confirmed)
                .then_some("the value is back for good after both owners have replaced it")
        }
    }
}

#[test]
fn a_refetch_brings_no_old_value_back() {
    assert_kept("refetch", &Without::<Sentence>(None));
}

#[test]
fn no_sentence_of_the_rule_can_be_left_out() {
    use Sentence::*;
    for sentence in [CancelOnChange, CancelOnMiss, SourceConfirmed, GuardLateWrite, RefuseLateRound] {
        assert_needed(sentence, "refetch", &Without(Some(sentence)), &Without::<Sentence>(None));
    }
}
