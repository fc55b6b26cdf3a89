//! Two of seven voters renew their lease while the other five may cut them off. Messages come late or never, and a voter's verdict
//! changes at will, which covers every failure detector and every grace.
//!
//! Not modelled: a later election that completes a record which too few voters had accepted in time.

use crate::{
    model::Model,
    testing::{Without, assert_kept, assert_needed, hash},
};

const OTHERS: usize = 5;
/// With the pair itself, half of the voters.
const HALF: usize = 2;
const MAJORITY: usize = 4;
/// In ticks, of a lease and of an election.
const LENGTH: u8 = 1;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Sentence {
    /// A lease counts from when it was asked for.
    CountFromAsking,
    /// A voter agrees to a cut-off only when the lease that it has renewed is over,
    AwaitLease,
    /// renews none during the election,
    WithholdInElection,
    /// and none once it has accepted the record.
    WithholdOnceAccepted,
}

/// Times are the ticks that are left.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Voter {
    renewed: u8,
    revoked: u8,
    has_accepted: bool,
    /// Its answers to the pair's last request, and to the proposer's.
    has_renewed: bool,
    has_revoked: bool,
}

#[derive(Clone, Copy, Default, Hash)]
struct State {
    voters: [Voter; OTHERS],
    /// What the pair's last request is still worth.
    asked: u8,
    lease: u8,
    /// `None` before it begins.
    election: Option<u8>,
}

#[derive(Debug, Clone, Copy)]
enum Step {
    Tick,
    Ask,
    Renew(usize),
    TakeLease,
    Propose,
    Revoke(usize),
    Accept(usize),
}

type Rule = Without<Sentence>;

impl State {
    fn count(&self, holds: fn(&Voter) -> bool) -> usize {
        self.voters.iter().filter(|voter| holds(voter)).count()
    }
}

impl Model for Rule {
    type State = State;
    type Step = Step;
    type Broken = &'static str;

    fn founding(&self) -> State {
        State::default()
    }

    fn steps(&self) -> Vec<Step> {
        use Step::*;
        let each = (0..OTHERS).flat_map(|i| [Renew(i), Revoke(i), Accept(i)]);
        each.chain([Tick, Ask, TakeLease, Propose]).collect()
    }

    fn after(&self, state: &State, step: Step) -> Option<State> {
        let (mut next, only_if) = (*state, |holds: bool| holds.then_some(()));
        match step {
            Step::Tick => {
                let of_voters = next.voters.iter_mut().flat_map(|it| [&mut it.renewed, &mut it.revoked]);
                for left in of_voters.chain([&mut next.asked, &mut next.lease]).chain(&mut next.election) {
                    *left = left.saturating_sub(1);
                }
            }
            Step::Ask => {
                next.asked = LENGTH;
                next.voters.iter_mut().for_each(|voter| voter.has_renewed = false);
            }
            Step::Renew(i) => {
                let voter = &mut next.voters[i];
                only_if(voter.revoked == 0 || !self.has(Sentence::WithholdInElection))?;
                only_if(!voter.has_accepted || !self.has(Sentence::WithholdOnceAccepted))?;
                (voter.renewed, voter.has_renewed) = (LENGTH, true);
            }
            Step::TakeLease => {
                only_if(state.count(|it| it.has_renewed) >= HALF)?;
                next.lease = if self.has(Sentence::CountFromAsking) { state.asked } else { LENGTH };
            }
            Step::Propose => {
                next.election = Some(LENGTH);
                next.voters.iter_mut().for_each(|voter| voter.has_revoked = false);
            }
            Step::Revoke(i) => {
                let voter = &mut next.voters[i];
                only_if(state.election.is_some() && (voter.renewed == 0 || !self.has(Sentence::AwaitLease)))?;
                (voter.revoked, voter.has_revoked) = (LENGTH, true);
            }
            Step::Accept(i) => {
                only_if(state.election > Some(0) && state.count(|it| it.has_revoked) >= MAJORITY)?;
                next.voters[i].has_accepted = true;
            }
        }
        Some(next)
    }

    fn fingerprint(&self, state: &State) -> u64 {
        let mut state = *state;
        state.voters.sort();
        hash(state)
    }

    fn judge(&self, state: &State) -> Option<&'static str> {
        let is_cut_off = state.count(|it| it.has_accepted) >= MAJORITY;
        (is_cut_off && state.lease > 0).then_some("members that are cut off serve quorums")
    }
}

#[test]
fn no_lease_outlasts_a_cut_off() {
    assert_kept("cut-off", &Without::<Sentence>(None));
}

#[test]
fn no_sentence_of_the_rule_can_be_left_out() {
    use Sentence::*;
    for sentence in [CountFromAsking, AwaitLease, WithholdInElection, WithholdOnceAccepted] {
        assert_needed(sentence, "cut-off", &Without(Some(sentence)), &Without::<Sentence>(None));
    }
}
