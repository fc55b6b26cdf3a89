//! Three owners of a list. Owner 0 edits it in place, and owner 1 takes over, by a round or by a claim of its own. Messages come late or
//! never, and owner 0 may freeze at any time and wake later.
//!
//! A value is the set of the edits that it has. `leader_tail` adds a second key and floors. Not modelled: receipts, and changes of members.

use crate::{
    model::Model,
    testing::{Without, assert_kept, assert_needed, hash},
};

const EDITS: u8 = 4;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Sentence {
    /// A leader edits in place only while its lease lasts,
    KeepToLease,
    /// and not after it has promised a rival's ballot.
    StopForRival,
    /// An owner serves no other leader until the lease that it has granted ends.
    AwaitLease,
    /// It renews no lease after a rival's ballot.
    RefuseRenewal,
    /// A new leader hears all living owners,
    HearAllLiving,
    /// and builds on the newest of their copies.
    Compare,
    /// A patch applies only to the version that it names.
    CheckBase,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Version {
    /// The number of its edit, which is also its ballot.
    ballot: u8,
    edits: u8,
}

#[derive(Clone, Copy, Default, Hash)]
struct State {
    held: [Version; 3],
    /// By ballot: each edit that was acknowledged, and the ballot of its base.
    made: [(Version, u8); EDITS as usize + 1],
    last: u8,
    /// The owners whose lease owner 0 holds. One makes a quorum with it.
    leased: [bool; 3],
    /// The copy that each owner has told owner 1 of.
    promised: [Option<Version>; 3],
    is_frozen: bool,
    /// Owner 1 has taken over.
    has_successor: bool,
    /// The edits that must not be lost any more.
    safe: u8,
}

#[derive(Debug, Clone, Copy)]
enum Step {
    Renew(usize),
    Expire(usize),
    Edit(usize),
    Patch(u8, usize),
    Resend(usize, usize),
    Promise(usize),
    TakeOver,
    FreezeOrWake,
}

impl Model for Without<Sentence> {
    type State = State;
    type Step = Step;
    type Broken = &'static str;

    fn founding(&self) -> State {
        State::default()
    }

    fn steps(&self) -> Vec<Step> {
        use Step::*;
        let to = |i| {
            (1..=EDITS).map(move |ballot| Patch(ballot, i)).chain([Resend(0, i), Resend(1, i), Promise(i)])
        };
        (0..3)
            .flat_map(to)
            .chain([Renew(1), Renew(2), Expire(1), Expire(2), Edit(0), Edit(1), TakeOver, FreezeOrWake])
            .collect()
    }

    fn after(&self, state: &State, step: Step) -> Option<State> {
        use Sentence::*;
        let (mut next, only_if) = (*state, |holds: bool| holds.then_some(()));
        let heeds = |sentence, holds: bool| only_if(holds || !self.has(sentence));
        let runs = |owner: usize| only_if(owner != 0 || !state.is_frozen);
        match step {
            Step::Renew(i) => {
                runs(0).and(heeds(RefuseRenewal, state.promised[i].is_none()))?;
                next.leased[i] = true;
            }
            Step::Expire(i) => next.leased[i] = false,
            Step::Edit(leader) => {
                runs(leader).and(only_if(state.last < EDITS))?;
                match leader {
                    0 => heeds(KeepToLease, state.leased.contains(&true))
                        .and(heeds(StopForRival, state.promised[0].is_none()))?,
                    _ => only_if(state.has_successor)?,
                }
                let (base, ballot) = (state.held[leader], state.last + 1);
                let edit = Version { ballot, edits: base.edits | 1 << ballot };
                (next.held[leader], next.made[usize::from(ballot)], next.last) =
                    (edit, (edit, base.ballot), ballot);
                next.safe |= u8::from(state.has_successor) << ballot;
            }
            Step::Patch(ballot, i) => {
                runs(i).and(only_if(state.held[i].ballot < ballot && ballot <= state.last))?;
                heeds(CheckBase, state.held[i].ballot == state.made[usize::from(ballot)].1)?;
                next.held[i] = Version { ballot, edits: state.held[i].edits | 1 << ballot };
            }
            Step::Resend(from, to) => {
                runs(from).and(runs(to))?;
                next.held[to] = state.held[to].max(state.held[from]);
            }
            Step::Promise(i) => {
                runs(i).and(heeds(AwaitLease, !state.leased[i])).and(only_if(state.promised[i].is_none()))?;
                next.promised[i] = Some(state.held[i]);
            }
            Step::TakeOver => {
                let told = state.promised.iter().flatten();
                only_if(!state.has_successor && state.promised[1].is_some() && told.clone().count() >= 2)?;
                heeds(HearAllLiving, state.promised[0].is_some() || state.is_frozen)?;
                let newest = *told.max()?;
                if self.has(Compare) {
                    next.held[1] = state.held[1].max(newest);
                }
                // What had not left a frozen leader may be lost, and nothing of one that runs.
                next.safe = if state.is_frozen { newest.edits } else { state.held[0].edits };
                next.has_successor = true;
            }
            Step::FreezeOrWake => next.is_frozen = !state.is_frozen,
        }
        Some(next)
    }

    fn fingerprint(&self, state: &State) -> u64 {
        hash(state)
    }

    fn judge(&self, state: &State) -> Option<&'static str> {
        if state.held.iter().any(|held| *held != state.made[usize::from(held.ballot)].0) {
            return Some("owners hold different values under one version");
        }
        let winner = state.held.iter().max()?;
        (state.safe & !winner.edits != 0).then_some("an edit is lost")
    }
}

#[test]
fn a_change_of_leader_loses_only_what_has_not_left_a_frozen_one() {
    assert_kept("leader lease", &Without::<Sentence>(None));
}

#[test]
fn no_sentence_of_the_rule_can_be_left_out() {
    use Sentence::*;
    for sentence in [KeepToLease, StopForRival, AwaitLease, RefuseRenewal, HearAllLiving, Compare, CheckBase]
    {
        assert_needed(sentence, "leader lease", &Without(Some(sentence)), &Without::<Sentence>(None));
    }
}
