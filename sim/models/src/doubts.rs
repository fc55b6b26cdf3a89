//! Two or three owners of one value, which some have evicted. They are absent in turn, and clients remove all that listings show.
//! With two owners an absence is a split, and clients list on both sides.

use crate::{
    model::Model,
    testing::{Without, assert_kept, assert_needed, hash},
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Sentence {
    /// A coordinator that cannot reach an owner asks through another, unless the others see it absent.
    OwnersAreWitnesses,
    /// The others keep a doubt for an absent owner,
    Doubt,
    /// and take no value in doubt from it,
    TakeNoValue,
    /// also after they have delivered the doubt, until what it had sent before has arrived.
    Linger,
    /// An owner that doubts the other half does not hide its own values in doubt.
    HalvesShow,
    /// An owner is not safe to stop until the others have resolved the doubts that it has raised.
    SafeToStop,
    /// That includes the same doubt from another owner, which may deliver it later.
    AllHaveDelivered,
}

#[derive(Clone, Copy, Default, Hash, PartialEq, Eq)]
enum Kept {
    #[default]
    Nothing,
    Pending,
    Delivered,
}

#[derive(Clone, Copy, Default, Hash)]
struct Owner {
    holds: bool,
    is_in_doubt: bool,
    shows_in_doubt: bool,
    /// For each other owner.
    kept: [Kept; 3],
}

#[derive(Clone, Copy, Default, Hash)]
struct State {
    owners: [Owner; 3],
    /// Evictions are over.
    has_room: bool,
    absent: Option<usize>,
    /// A repair, a refetch or a round takes the value from one owner to another.
    travelling: Option<(usize, usize)>,
    /// A listing has gone on without the only holder, which was absent.
    is_removed: bool,
    /// The value had two holders when the evictions ended.
    had_two_copies: bool,
}

#[derive(Debug, Clone, Copy)]
enum Step {
    Evict(usize),
    EndEvictions,
    Leave(usize),
    Return,
    ListWithout(usize),
    Send(usize, usize),
    Arrive,
    Deliver { keeper: usize, owner: usize },
    Resolve(usize),
    Forget { keeper: usize, owner: usize },
}

struct Rule {
    owners: usize,
    rule: Without<Sentence>,
}

impl Owner {
    fn shows(&self) -> bool {
        self.holds && (!self.is_in_doubt || self.shows_in_doubt)
    }

    fn doubts_others(&self) -> bool {
        self.kept != [Kept::Nothing; 3]
    }
}

impl State {
    fn are_linked(&self, one: usize, other: usize) -> bool {
        self.absent.is_none_or(|absent| absent != one && absent != other)
    }
}

impl Rule {
    fn new(owners: usize, without: Option<Sentence>) -> Self {
        Self { owners, rule: Without(without) }
    }

    fn others(&self, owner: usize) -> impl Iterator<Item = usize> + Clone {
        (0..self.owners).filter(move |other| *other != owner)
    }
}

impl Model for Rule {
    type State = State;
    type Step = Step;
    type Broken = &'static str;

    fn founding(&self) -> State {
        let owners = std::array::from_fn(|i| Owner { holds: i < self.owners, ..Owner::default() });
        State { owners, ..State::default() }
    }

    fn steps(&self) -> Vec<Step> {
        use Step::*;
        let each = (0..self.owners).flat_map(|owner| {
            let pairs = self.others(owner).flat_map(move |keeper| {
                [Send(owner, keeper), Deliver { keeper, owner }, Forget { keeper, owner }]
            });
            [Evict(owner), Leave(owner), ListWithout(owner), Resolve(owner)].into_iter().chain(pairs)
        });
        each.chain([EndEvictions, Return, Arrive]).collect()
    }

    fn after(&self, state: &State, step: Step) -> Option<State> {
        let (mut next, only_if, has) = (*state, |holds: bool| holds.then_some(()), |it| self.rule.has(it));
        let (owners, holders) = (&mut next.owners, state.owners.iter().filter(|it| it.holds).count());
        only_if(state.has_room != matches!(step, Step::Evict(_) | Step::EndEvictions))?;
        match step {
            Step::Evict(i) => owners[i].holds &= holders == 1,
            Step::EndEvictions => (next.has_room, next.had_two_copies) = (true, holders > 1),
            Step::Leave(i) => {
                let is_safe = |i: usize| !owners[i].doubts_others() || !has(Sentence::SafeToStop);
                only_if(state.absent.is_none() && is_safe(i) && (self.owners > 2 || is_safe(1 - i)))?;
                next.absent = Some(i);
            }
            Step::Return => next.absent = None,
            Step::ListWithout(unheard) => {
                let is_absent = self.others(unheard).all(|other| !state.are_linked(other, unheard));
                only_if(is_absent || (state.absent.is_none() && !has(Sentence::OwnersAreWitnesses)))?;
                next.is_removed |= is_absent && self.others(unheard).all(|other| !state.owners[other].holds);
                for keeper in self.others(unheard).filter(|_| has(Sentence::Doubt)) {
                    owners[keeper].kept[unheard] = Kept::Pending;
                }
            }
            Step::Send(from, to) => {
                only_if(state.travelling.is_none() && state.are_linked(from, to) && owners[from].shows())?;
                next.travelling = Some((from, to));
            }
            Step::Arrive => {
                let (from, to) = next.travelling.take()?;
                owners[to].holds |= owners[to].kept[from] == Kept::Nothing || !has(Sentence::TakeNoValue);
            }
            Step::Deliver { keeper, owner } => {
                only_if(state.are_linked(keeper, owner) && owners[keeper].kept[owner] == Kept::Pending)?;
                owners[keeper].kept[owner] = Kept::Delivered;
                owners[owner].is_in_doubt = true;
                owners[owner].shows_in_doubt |=
                    self.owners == 2 && owners[owner].doubts_others() && has(Sentence::HalvesShow);
            }
            Step::Resolve(i) => {
                let mut asked = self.others(i).filter(|other| state.are_linked(i, *other)).peekable();
                only_if(owners[i].is_in_doubt && asked.peek().is_some())?;
                let holds = owners[i].holds && asked.any(|other| state.owners[other].holds);
                owners[i] = Owner { holds, is_in_doubt: false, shows_in_doubt: false, ..owners[i] };
            }
            Step::Forget { keeper, owner } => {
                let has_arrived =
                    state.travelling.is_none_or(|(from, _)| from != owner) || !has(Sentence::Linger);
                only_if(
                    owners[keeper].kept[owner] == Kept::Delivered
                        && !owners[owner].is_in_doubt
                        && has_arrived,
                )?;
                only_if(
                    owners.iter().all(|it| it.kept[owner] != Kept::Pending)
                        || !has(Sentence::AllHaveDelivered),
                )?;
                owners[keeper].kept[owner] = Kept::Nothing;
            }
        }
        Some(next)
    }

    fn fingerprint(&self, state: &State) -> u64 {
        hash(state)
    }

    fn judge(&self, state: &State) -> Option<&'static str> {
        let is_calm = state.owners.iter().all(|it| !it.is_in_doubt && !it.doubts_others());
        let is_shown = state.owners.iter().any(Owner::shows);
        match state.is_removed {
            true if state.had_two_copies => Some("an absence has cost a key that two owners held"),
            true if is_calm && is_shown => Some("a removed key is back"),
            false if !is_shown && state.absent.is_none() => Some("a key is missing without a cause"),
            _ => None,
        }
    }
}

#[test]
fn removed_keys_stay_gone_and_all_others_stay() {
    for owners in [2, 3] {
        assert_kept("doubts", &Rule::new(owners, None));
    }
}

#[test]
fn no_sentence_of_the_rule_can_be_left_out() {
    use Sentence::*;
    let needed = [
        (OwnersAreWitnesses, 3),
        (Doubt, 3),
        (TakeNoValue, 3),
        (Linger, 3),
        (HalvesShow, 2),
        (SafeToStop, 3),
        (AllHaveDelivered, 3),
    ];
    for (sentence, owners) in needed {
        assert_needed(sentence, "doubts", &Rule::new(owners, Some(sentence)), &Rule::new(owners, None));
    }
}
