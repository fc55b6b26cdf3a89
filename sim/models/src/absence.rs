//! An owner is left behind and returns, while another crashes. The key has a value at time 0, a new one at 1, and is deleted at 2.

use crate::{
    model::Model,
    testing::{Without, assert_kept, assert_needed, hash},
};

const CRASHING: usize = 0;
const ABSENT: usize = 2;
const DELETION: u8 = 2;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Sentence {
    /// A round without the absent owner covers all that was written before it was left behind.
    CoverItsWrites,
    /// It keeps its memory if no such round has ended,
    KeepUntilCovered,
    /// and else takes that of one co-owner.
    DropOnceCovered,
}

/// What an owner knows of the absent one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
enum Fence {
    #[default]
    Member,
    LeftBehind,
    Returned,
}

#[derive(Clone, Copy, Default, Hash)]
struct Owner {
    held: Option<u8>,
    sealed: u8,
    confirmed: u8,
    settled: u8,
    fence: Fence,
    /// What it held when it learnt that the absent owner is left behind.
    to_cover: Option<u8>,
    is_empty: bool,
}

#[derive(Clone, Copy, Default, Hash)]
struct State {
    owners: [Owner; 3],
    acknowledged: u8,
    /// The fence and the bound of the last round that has mended its owners.
    round: Option<(Fence, u8)>,
    has_crashed: bool,
}

#[derive(Debug, Clone, Copy)]
enum Step {
    WriteWithout(usize),
    LearnAbsence(usize),
    Seal(usize, u8),
    Mend(u8),
    Confirm(usize),
    Settle(usize),
    Crash,
    Rebuild,
    /// The absent owner hears from both others, or only from the one that does not crash.
    Return {
        hears_all: bool,
    },
}

type Rule = Without<Sentence>;

fn counted(fence: Fence) -> usize {
    if fence == Fence::LeftBehind { ABSENT } else { ABSENT + 1 }
}

impl Rule {
    fn come_back(&self, state: &mut State, hears_all: bool) -> Option<()> {
        let (others, [own]) = state.owners.split_at_mut(ABSENT) else { return None };
        let heard = &mut others[usize::from(!hears_all)..];
        heard.iter().all(|it| it.fence == Fence::LeftBehind).then_some(())?;
        heard.iter_mut().for_each(|it| it.fence = Fence::Returned);
        let is_ahead = |it: &Owner| it.confirmed > own.sealed || it.settled > own.confirmed;
        let is_covered = heard.iter().any(is_ahead) && self.has(Sentence::DropOnceCovered);
        if is_covered || !self.has(Sentence::KeepUntilCovered) {
            *own = *heard.last()?;
            return Some(());
        }
        own.fence = Fence::Returned;
        (hears_all || heard.iter().all(|it| it.confirmed <= own.confirmed)).then_some(())
    }
}

impl Model for Rule {
    type State = State;
    type Step = Step;
    type Broken = &'static str;

    fn founding(&self) -> State {
        State { owners: [Owner { held: Some(0), ..Owner::default() }; 3], ..State::default() }
    }

    fn steps(&self) -> Vec<Step> {
        use Step::*;
        let each = (0..3).flat_map(|i| [WriteWithout(i), Seal(i, 1), Seal(i, 2), Confirm(i), Settle(i)]);
        let others = [LearnAbsence(0), LearnAbsence(1), Mend(1), Mend(2), Crash, Rebuild];
        each.chain(others).chain([false, true].map(|hears_all| Return { hears_all })).collect()
    }

    fn after(&self, state: &State, step: Step) -> Option<State> {
        let (mut next, only_if) = (*state, |holds: bool| holds.then_some(()));
        let owners = &mut next.owners;
        match step {
            Step::WriteWithout(i) => {
                next.acknowledged += 1;
                let quorum = [(i + 1) % 3, (i + 2) % 3];
                only_if(next.acknowledged <= DELETION && owners[quorum[0]].fence == owners[quorum[1]].fence)?;
                for i in quorum {
                    only_if(!owners[i].is_empty && owners[i].sealed < next.acknowledged)?;
                    owners[i].held = Some(next.acknowledged);
                }
            }
            Step::LearnAbsence(i) => {
                only_if(owners[i].fence == Fence::Member)?;
                (owners[i].fence, owners[i].to_cover) = (Fence::LeftBehind, owners[i].held);
            }
            Step::Seal(i, bound) => owners[i].sealed = owners[i].sealed.max(bound),
            Step::Mend(bound) => {
                let fence = owners[0].fence;
                let owners = &mut owners[..counted(fence)];
                let must_cover = fence == Fence::LeftBehind && self.has(Sentence::CoverItsWrites);
                only_if(owners.iter().all(|it| it.fence == fence && !it.is_empty && it.sealed >= bound))?;
                only_if(!must_cover || owners.iter().all(|it| it.to_cover <= Some(bound)))?;
                let newest = owners
                    .iter()
                    .filter_map(|it| it.held.filter(|held| it.settled < *held && *held <= bound))
                    .max();
                owners
                    .iter_mut()
                    .filter(|it| Some(it.confirmed) < newest)
                    .for_each(|it| it.held = it.held.max(newest));
                next.round = Some((fence, bound));
            }
            Step::Confirm(i) => {
                let (_, bound) = state.round.filter(|(fence, _)| *fence == owners[i].fence)?;
                owners[i].confirmed = owners[i].confirmed.max(bound);
            }
            Step::Settle(i) => {
                let (fence, bound) = state.round.filter(|(fence, _)| *fence == owners[i].fence)?;
                only_if(owners[..counted(fence)].iter().all(|it| it.confirmed >= bound))?;
                owners[i].settled = owners[i].settled.max(bound);
                owners[i].held.take_if(|held| *held == DELETION && bound == DELETION);
            }
            Step::Crash => {
                only_if(!state.has_crashed)?;
                owners[CRASHING] =
                    Owner { is_empty: true, fence: owners[CRASHING].fence, ..Owner::default() };
                (next.has_crashed, next.round) = (true, None);
            }
            Step::Rebuild => {
                let [own, one, other] = *owners;
                only_if(own.is_empty && one.fence == other.fence)?;
                owners[CRASHING] = Owner { held: one.held.max(other.held), ..one };
            }
            Step::Return { hears_all } => self.come_back(&mut next, hears_all)?,
        }
        Some(next)
    }

    fn fingerprint(&self, state: &State) -> u64 {
        hash(state)
    }

    fn judge(&self, state: &State) -> Option<&'static str> {
        let quorums = (0..3).map(|i| [state.owners[i], state.owners[(i + 1) % 3]]);
        let mut reads = quorums.filter(|[a, b]| a.fence == b.fence && !a.is_empty && !b.is_empty);
        reads
            .any(|[a, b]| a.held.max(b.held).unwrap_or(DELETION) != state.acknowledged)
            .then_some("a quorum misses an acknowledged write")
    }
}

#[test]
fn no_write_is_lost_and_no_deleted_value_returns() {
    assert_kept("absence", &Without::<Sentence>(None));
}

#[test]
fn no_sentence_of_the_rule_can_be_left_out() {
    for sentence in [Sentence::CoverItsWrites, Sentence::KeepUntilCovered, Sentence::DropOnceCovered] {
        assert_needed(sentence, "absence", &Without(Some(sentence)), &Without::<Sentence>(None));
    }
}
