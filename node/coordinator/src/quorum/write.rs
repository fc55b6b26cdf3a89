//! Pure: one attempt at a write. It goes to all its targets at once, and counts their answers until W of them have it, or cannot.

use super::{Goal, Places, first_places, places_of};
use shoal_membership::hooks::always;
use shoal_node_base::mutant;
use shoal_node_replica::{ReplicaError, ReplicaResult};
use shoal_proto::types::{Refusal, ReplicaAnswer, Tag, Version, WriteAnswer};

/// What became of a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct WriteOutcome {
    pub asked: u8,
    pub answered: u8,
    /// A live value stood there before, on an owner that was counted.
    pub was_live: bool,
    /// The largest version that stood in the way.
    pub superseded_by: Option<Version>,
    /// An owner could not be reached before the verdict.
    pub hinted: bool,
}

/// So many of these owners must take a write, in each set. There are two while a vnode moves, and an owner may be in both.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Quorums([(Places, u8); 2]);

/// The writes that a write must replace, if they were acknowledged before it began.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Order {
    /// Those that a quorum has stored.
    AfterQuorums,
    /// Those at ONE, too.
    AfterAny,
}

/// A write with a larger tag that a repeat may pass, because it may be an earlier one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Winner {
    pub(super) tag: Tag,
    pub(super) order: Order,
    /// By the clocks it began later, so its client may have read this value.
    pub(super) has_overtaken: bool,
}

/// What the driver has to do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Step {
    Wait,
    /// The verdict stands, but owners that have not answered may add to it. The driver waits a little for the living ones, and then
    /// [concludes](Write::conclude) it.
    Linger(Places),
    Stored,
    Failed(Failure),
}

/// Why too few owners have a write. `maybe` says that it may still take effect.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Failure {
    /// Only so many have answered, or still could.
    Unavailable(u8),
    /// Owners have agreed on everything up to its tag.
    TooLate {
        maybe: bool,
    },
    Full {
        maybe: bool,
    },
    Invalid(String),
    /// It changes the expiry of a value that no owner has any more.
    ValueGone,
}

/// One attempt.
#[derive(Debug, Clone)]
pub(super) struct Write {
    quorums: Quorums,
    pub(super) outcome: WriteOutcome,
    unheard: Places,
    stored: Places,
    /// They meet its quorums.
    is_stored: bool,
    failed: Places,
    /// The failed ones by their reasons.
    full: Places,
    sealed: Places,
    lacking: Places,
    invalid: Option<String>,
    /// New owners that take no writes yet. That is a matter of moments, so they are asked again.
    pub(super) starting: Places,
    /// Owners may have met it before.
    is_repeat: bool,
    /// It is a deletion, and an owner that its level does not need may have acknowledged a value alone.
    pub(super) seeks_value: bool,
    /// The leader, if it edits the key alone. Its next edit has to build on this write, and only it knows what the write replaces.
    pub(super) leader: Places,
    is_concluded: bool,
    /// The owners that hold a write with a larger tag instead.
    outranked: Places,
    /// The largest of those writes that may be an earlier one.
    winner: Option<Winner>,
}

impl WriteOutcome {
    #[inline]
    pub(super) fn count(&mut self, answer: WriteAnswer) {
        self.answered += 1;
        self.was_live |= answer.was_live;
        self.superseded_by = self.superseded_by.max(answer.superseded_by);
    }
}

impl Quorums {
    /// W of N.
    #[inline]
    pub(super) fn new(required: usize, owners: usize) -> Self {
        Self([(first_places(owners), required as u8), (0, 0)])
    }

    /// Those of `goal`, whose owners are among these `holders`.
    pub(crate) fn of(goal: &Goal, holders: &[u16]) -> Self {
        Self(std::array::from_fn(|set| {
            let Some((owners, required)) = goal.quorums.get(set) else { return (0, 0) };
            (places_of(holders, |holder| owners.contains(&holder)), *required as u8)
        }))
    }

    /// The same with one owner of each set, which is the deliberate bug of a quorum.
    #[inline]
    pub(super) fn for_user(self) -> Self {
        if mutant::active("write_to_one") { Self(self.0.map(|(set, w)| (set, w.min(1)))) } else { self }
    }

    #[inline]
    pub(super) fn targets(self) -> Places {
        self.0[0].0 | self.0[1].0
    }

    /// How many are needed at least.
    pub(super) fn required(self) -> u8 {
        self.0[0].1.max(self.0[1].1)
    }

    #[inline]
    fn are_met(self, by: Places) -> bool {
        self.0.iter().all(|(set, required)| (set & by).count_ones() >= u32::from(*required))
    }

    /// Whether every majority of each set has one of `places`.
    fn meet_every_majority(self, places: Places) -> bool {
        self.0.iter().all(|(set, _)| 2 * (set & places).count_ones() >= set.count_ones())
    }

    /// How many of `places` there are in the set that has the fewest.
    fn fewest(self, places: Places) -> u8 {
        let sets = self.0.iter().filter(|(set, _)| *set != 0);
        sets.map(|(set, _)| (set & places).count_ones() as u8).min().unwrap_or(0)
    }
}

impl Write {
    /// A write that is about to go to all targets.
    #[inline]
    pub(super) fn new(quorums: Quorums, is_repeat: bool) -> Self {
        let outcome = WriteOutcome { asked: quorums.targets().count_ones() as u8, ..WriteOutcome::default() };
        Self {
            quorums,
            outcome,
            unheard: quorums.targets(),
            stored: 0,
            is_stored: quorums.required() == 0,
            failed: 0,
            full: 0,
            sealed: 0,
            lacking: 0,
            invalid: None,
            starting: 0,
            is_repeat,
            seeks_value: false,
            leader: 0,
            is_concluded: false,
            outranked: 0,
            winner: None,
        }
    }

    #[inline]
    pub(super) fn next(&self) -> Step {
        always("a write is stored exactly if its quorums have it", || {
            self.is_stored == self.quorums.are_met(self.stored)
        });
        let lingers = |is_open: bool| is_open && !self.is_concluded && self.unheard != 0;
        if self.is_stored() {
            if lingers(self.unheard & self.leader != 0) {
                return Step::Linger(self.leader);
            }
            let is_open = (self.seeks_value && !self.outcome.was_live) || self.is_repeat_open();
            return if lingers(is_open) { Step::Linger(self.unheard) } else { Step::Stored };
        }
        if self.quorums.are_met(!self.failed) {
            return Step::Wait;
        }
        let is_taken = self.stored != 0 || self.outcome.hinted;
        always("no owner has stored a write that it has refused for good", || {
            self.stored & (self.full | self.sealed) == 0
        });
        // Only what every owner has refused, and none has met before, can never take effect.
        let maybe = |refusing: Places| self.is_repeat || refusing != self.quorums.targets();
        Step::Failed(match &self.invalid {
            _ if self.sealed != 0 => Failure::TooLate { maybe: maybe(self.sealed) },
            Some(why) if !is_taken => Failure::Invalid(why.clone()),
            // An owner that has room takes it, and passes it on later.
            _ if self.full != 0 && lingers(!is_taken && !self.is_repeat && self.failed == self.full) => {
                return Step::Linger(self.unheard);
            }
            _ if self.full != 0 => Failure::Full { maybe: maybe(self.full) },
            _ if self.lacking != 0 && !is_taken => Failure::ValueGone,
            _ => Failure::Unavailable(self.quorums.fewest(!self.failed)),
        })
    }

    /// Counts an owner that has taken it, or holds something newer.
    #[inline]
    pub(super) fn count(&mut self, place: usize, answer: WriteAnswer) {
        let (is_leader, was_live) = (self.leader == 1 << place, self.outcome.was_live);
        if !self.is_stored() || answer.was_live || is_leader {
            self.outcome.count(answer);
        }
        if is_leader || self.stored & self.leader != 0 {
            self.outcome.was_live = if is_leader { answer.was_live } else { was_live };
        }
        self.unheard &= !(1 << place);
        self.note_stored(1 << place);
    }

    #[inline]
    fn note_stored(&mut self, owner: Places) {
        always("a write counts only its targets", || owner & self.quorums.targets() != 0);
        self.stored |= owner;
        self.is_stored = self.is_stored || self.quorums.are_met(self.stored);
    }

    /// Notes that the owner at `place` holds a write with a larger tag. That may be an `earlier` one.
    pub(super) fn meet(&mut self, place: usize, earlier: Option<Winner>) {
        self.outranked |= 1 << place;
        self.winner = self.winner.into_iter().chain(earlier).max_by_key(|winner| winner.tag);
    }

    /// The tag that a repeat has to pass, if it needs one.
    #[inline]
    pub(super) fn earlier_winner(&self) -> Option<Tag> {
        let winner = self.winner?;
        (!self.is_race(winner, self.stored) && !self.is_overtaken()).then_some(winner.tag)
    }

    /// Whether no quorum had the `winner` before this write began, if it is stored on these owners.
    fn is_race(&self, winner: Winner, stored: Places) -> bool {
        winner.order == Order::AfterQuorums && self.quorums.meet_every_majority(stored & !self.outranked)
    }

    /// Whether a client may have read this value before it wrote the winner. A repeat would bring the value back.
    pub(super) fn is_overtaken(&self) -> bool {
        self.winner.is_some_and(|it| it.has_overtaken) && (self.was_readable() || self.unheard != 0)
    }

    fn was_readable(&self) -> bool {
        self.stored & !self.outranked != 0 || self.is_repeat
    }

    /// Whether it depends on the owners that have not answered if it is repeated.
    #[inline]
    fn is_repeat_open(&self) -> bool {
        self.winner.is_some_and(|winner| match winner.has_overtaken {
            true => !self.was_readable(),
            false => !self.is_race(winner, self.stored) && self.is_race(winner, self.stored | self.unheard),
        })
    }

    /// What became of it. It is not superseded if it has won a race on as many owners as its level needs.
    #[inline]
    pub(super) fn verdict(&self) -> WriteOutcome {
        let has_won = self.winner.is_some_and(|winner| self.is_race(winner, self.stored))
            && self.quorums.are_met(self.stored & !self.outranked);
        WriteOutcome { superseded_by: self.outcome.superseded_by.filter(|_| !has_won), ..self.outcome }
    }

    /// Counts any outcome. `may_start` says that there is time to ask a new owner again.
    pub(super) fn hear(&mut self, place: usize, outcome: ReplicaResult, may_start: bool) {
        let (owner, was_stored) = (1 << place, self.is_stored());
        self.unheard &= !owner;
        let refusal = match outcome {
            Ok(ReplicaAnswer::Write(answer)) => return self.count(place, answer),
            Ok(ReplicaAnswer::Refused(refusal)) => refusal,
            Err(ReplicaError::Timeout) => Refusal::Late,
            Ok(_) | Err(_) => Refusal::Overloaded,
        };
        match refusal {
            Refusal::Full => self.full |= owner,
            Refusal::Sealed { .. } => self.sealed |= owner,
            Refusal::LacksBase => self.lacking |= owner,
            Refusal::Invalid(why) => self.invalid = Some(why),
            refusal => {
                self.outcome.hinted |= !was_stored;
                match refusal {
                    Refusal::Starting if may_start => return self.starting |= owner,
                    // The request's own timer ends it, and says that it waited.
                    Refusal::Late => return,
                    _ if mutant::active("count_hints") => return self.note_stored(owner),
                    _ => {}
                }
            }
        }
        self.failed |= owner;
    }

    /// Leaves out all targets but `kept`.
    pub(super) fn keep(&mut self, kept: Places) {
        self.failed |= self.unheard & !kept;
        self.unheard &= kept;
    }

    /// It lingers no longer.
    pub(super) fn conclude(&mut self) {
        self.is_concluded = true;
    }

    /// Whether its leader has told what the first attempt has replaced.
    pub(super) fn is_exact(&self) -> bool {
        self.stored & self.leader != 0 && !self.is_repeat
    }

    /// The targets that have neither taken nor refused it.
    pub(super) fn unheard(&self) -> Places {
        self.quorums.targets() & !(self.stored | self.failed)
    }

    pub(super) fn quorums(&self) -> Quorums {
        self.quorums
    }

    /// How many have it, in the set where the fewest do.
    pub(super) fn answered(&self) -> u8 {
        self.quorums.fewest(self.stored)
    }

    #[inline]
    pub(super) fn is_stored(&self) -> bool {
        self.is_stored
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STORED: ReplicaResult =
        Ok(ReplicaAnswer::Write(WriteAnswer { superseded_by: None, was_live: false }));
    const DOWN: ReplicaResult = Err(ReplicaError::Unreachable);
    const FULL: ReplicaResult = Ok(ReplicaAnswer::Refused(Refusal::Full));

    /// The step after each outcome, by the places of their owners.
    fn steps<const N: usize>(mut write: Write, outcomes: [ReplicaResult; N]) -> [Step; N] {
        let mut place = 0;
        outcomes.map(|outcome| {
            write.hear(place, outcome, true);
            place += 1;
            write.next()
        })
    }

    fn quorum() -> Write {
        Write::new(Quorums::new(2, 3), false)
    }

    #[test]
    fn a_hint_never_counts() {
        assert_eq!(steps(quorum(), [STORED, DOWN, STORED]), [Step::Wait, Step::Wait, Step::Stored]);
        assert_eq!(steps(quorum(), [STORED, DOWN, DOWN])[2], Step::Failed(Failure::Unavailable(1)));
    }

    #[test]
    fn a_moving_vnode_needs_a_quorum_of_the_old_owners_and_of_the_new() {
        let moving = || Write::new(Quorums([(0b0111, 2), (0b1110, 2)]), false);
        assert_eq!(
            steps(moving(), [STORED, STORED, DOWN, STORED])[1..],
            [Step::Wait, Step::Wait, Step::Stored]
        );
        assert_eq!(steps(moving(), [STORED, STORED, DOWN, DOWN])[3], Step::Failed(Failure::Unavailable(1)));
        let starting = Ok(ReplicaAnswer::Refused(Refusal::Starting));
        assert_eq!(steps(moving(), [STORED, STORED, DOWN, starting])[3], Step::Wait);
    }

    #[test]
    fn a_refusal_is_certain_only_if_every_owner_refuses_a_first_attempt() {
        let full = |maybe| Step::Failed(Failure::Full { maybe });
        assert_eq!(steps(quorum(), [FULL; 3]), [Step::Wait, Step::Linger(0b100), full(false)]);
        assert_eq!(steps(quorum(), [FULL, FULL, STORED])[2], full(true));
        assert_eq!(steps(Write::new(Quorums::new(2, 3), true), [FULL; 2])[1], full(true));
        let sealed = || Ok(ReplicaAnswer::Refused(Refusal::Sealed { through: Tag::FIRST }));
        assert_eq!(steps(quorum(), [sealed(), sealed()])[1], Step::Failed(Failure::TooLate { maybe: true }));
    }

    #[test]
    fn a_write_is_repeated_unless_its_owners_prove_a_race() {
        // The first owner holds the winner. So does the last one, if it `is_on_quorum`.
        let end = |order, is_on_quorum| {
            let mut write = quorum();
            let steps = [true, false, is_on_quorum].into_iter().enumerate().map(|(place, has_winner)| {
                if has_winner {
                    write.meet(place, Some(Winner { tag: Tag::FIRST, order, has_overtaken: false }));
                }
                write.hear(place, STORED, true);
                write.next()
            });
            (Vec::from_iter(steps).swap_remove(1), write.earlier_winner().is_some())
        };
        assert_eq!(end(Order::AfterQuorums, false), (Step::Linger(0b100), false));
        assert_eq!(end(Order::AfterQuorums, true), (Step::Linger(0b100), true));
        assert_eq!(end(Order::AfterAny, false), (Step::Stored, true));
    }

    #[test]
    fn an_overtaken_value_is_repeated_only_if_no_owner_has_stored_it() {
        let winner = Winner { tag: Tag::FIRST, order: Order::AfterQuorums, has_overtaken: true };
        let end = |has_winner: &[bool]| {
            let mut write = quorum();
            for (place, has_winner) in has_winner.iter().enumerate() {
                has_winner.then(|| write.meet(place, Some(winner)));
                write.hear(place, STORED, true);
            }
            (write.next(), write.earlier_winner().is_some())
        };
        assert_eq!(end(&[false, true]), (Step::Stored, false));
        assert_eq!(end(&[true, true]), (Step::Linger(0b100), false));
        assert_eq!(end(&[true, true, false]), (Step::Stored, false));
        assert_eq!(end(&[true, true, true]), (Step::Stored, true));
    }

    #[test]
    fn a_write_that_loses_to_a_later_one_neither_waits_nor_is_repeated() {
        let mut write = quorum();
        write.meet(0, None);
        assert_eq!(
            (steps(write.clone(), [STORED; 2])[1].clone(), write.earlier_winner()),
            (Step::Stored, None)
        );
    }

    #[test]
    fn a_deletion_that_finds_no_value_hears_the_other_owners() {
        let deletion = || Write { seeks_value: true, ..quorum() };
        assert_eq!(steps(deletion(), [STORED; 3])[1..], [Step::Linger(0b100), Step::Stored]);
        let found = Ok(ReplicaAnswer::Write(WriteAnswer { superseded_by: None, was_live: true }));
        assert_eq!(steps(deletion(), [STORED, found])[1], Step::Stored);
    }
}
