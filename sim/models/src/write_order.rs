//! Two writes of one key run through coordinators whose clocks disagree. An old write has a quorum before either begins.
//!
//! Messages take any time. A tag is a pair: the coordinator's time, and a rank that lets a repeat stand just above its winner.

use crate::{
    model::Model,
    testing::{Without, assert_kept, assert_needed, hash},
};

const OWNERS: usize = 3;
/// The skew that coordinators always expect, and the last moment.
const ORDINARY: u8 = 1;
const END: u8 = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Sentence {
    /// A write that meets a larger tag is repeated,
    Repeat,
    /// but only just above that tag,
    JustAbove,
    /// not if it is slow and that tag is from its own time,
    UnlessOvertaken,
    /// nor if that tag is from its own time and an owner may have stored it,
    UnlessReadable,
    /// and not if most owners have stored it first.
    UnlessRace,
}

type Tag = (u8, u8);

#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
enum Message {
    #[default]
    Sent,
    /// The owner has stored the write, or holds this winner.
    Answered(Option<Tag>),
    Stored,
    Lost,
}

#[derive(Clone, Copy, Hash)]
struct Write {
    began: u8,
    tag: Tag,
    messages: [Message; OWNERS],
    /// The largest winner that may be earlier.
    winner: Option<Tag>,
    /// The winner's tag was from the time in which it was under way.
    is_overtaken: bool,
    /// It began later than the other write, which an owner had stored by then. So its client may have read that.
    follows_read: bool,
    /// The largest tag that was acknowledged before it began.
    earlier: Tag,
    /// It has its second tag, and whether most owners had stored the first.
    repeat: Option<bool>,
    is_over: bool,
}

impl Write {
    /// Whether an owner has stored its first attempt.
    fn is_readable(&self) -> bool {
        self.repeat.is_none()
            && self.messages.iter().any(|it| matches!(it, Message::Answered(None) | Message::Stored))
    }
}

#[derive(Clone, Copy, Default, Hash)]
struct State {
    now: u8,
    held: [Tag; OWNERS],
    acknowledged: Tag,
    writes: [Option<Write>; 2],
}

#[derive(Debug, Clone, Copy)]
enum Step {
    Tick,
    Begin(usize),
    Deliver(usize, usize),
    Hear(usize, usize),
    /// The coordinator has a quorum of answers, and waits for no more.
    Conclude(usize),
}

struct World {
    rule: Without<Sentence>,
    /// How far the clock of each write is ahead, and the time in the tag of the old write.
    ahead: [u8; 2],
    old: u8,
}

impl World {
    fn skew(&self) -> u8 {
        self.old.max(self.ahead[0]).max(self.ahead[1])
    }

    fn conclude(&self, state: &mut State, number: usize) -> Option<()> {
        let write = state.writes[number].as_mut()?;
        let count = |message| write.messages.iter().filter(|it| **it == message).count();
        let is_race = count(Message::Stored) >= 2;
        (count(Message::Stored) + count(Message::Lost) >= 2).then_some(())?;
        let may_be_read = write.is_overtaken && count(Message::Lost) < OWNERS;
        let repeats = self.rule.has(Sentence::Repeat)
            && !(is_race && self.rule.has(Sentence::UnlessRace))
            && !(may_be_read && self.rule.has(Sentence::UnlessReadable));
        match write.winner.filter(|_| repeats && write.repeat.is_none()) {
            Some((time, rank)) => {
                let present = (state.now + self.ahead[number], 30);
                write.tag = if self.rule.has(Sentence::JustAbove) {
                    (time, rank + 1)
                } else {
                    present.max((time, rank + 1))
                };
                (write.messages, write.repeat) = (Default::default(), Some(is_race));
            }
            None => (write.is_over, state.acknowledged) = (true, state.acknowledged.max(write.tag)),
        }
        Some(())
    }
}

impl Model for World {
    type State = State;
    type Step = Step;
    type Broken = &'static str;

    fn founding(&self) -> State {
        let old = (self.old, 1);
        State { held: [old, old, (0, 0)], acknowledged: old, ..State::default() }
    }

    fn steps(&self) -> Vec<Step> {
        let of_owners = |write| {
            (0..OWNERS).flat_map(move |owner| [Step::Deliver(write, owner), Step::Hear(write, owner)])
        };
        let of_write = |write| of_owners(write).chain([Step::Begin(write), Step::Conclude(write)]);
        (0..2).flat_map(of_write).chain([Step::Tick]).collect()
    }

    fn after(&self, state: &State, step: Step) -> Option<State> {
        let mut next = *state;
        let running = |write: usize| state.writes[write].filter(|it| !it.is_over);
        match step {
            Step::Tick => next.now = Some(state.now + 1).filter(|now| *now <= END)?,
            Step::Begin(number) => {
                state.writes[number].is_none().then_some(())?;
                next.writes[number] = Some(Write {
                    began: state.now,
                    // Ranks of writers leave room for those of repeats.
                    tag: (state.now + self.ahead[number], 10 * (2 - number as u8)),
                    messages: Default::default(),
                    winner: None,
                    is_overtaken: false,
                    follows_read: state.writes[1 - number]
                        .is_some_and(|it| it.began < state.now && it.is_readable()),
                    earlier: state.acknowledged,
                    repeat: None,
                    is_over: false,
                });
            }
            Step::Deliver(number, owner) => {
                let mut write = running(number).filter(|it| it.messages[owner] == Message::Sent)?;
                write.messages[owner] =
                    Message::Answered(Some(state.held[owner]).filter(|it| *it > write.tag));
                (next.held[owner], next.writes[number]) = (state.held[owner].max(write.tag), Some(write));
            }
            Step::Hear(number, owner) => {
                let mut write = running(number)?;
                let Message::Answered(winner) = write.messages[owner] else { return None };
                write.messages[owner] = if winner.is_some() { Message::Lost } else { Message::Stored };
                let took = state.now - write.began;
                let looks_later = |(time, _): &Tag| {
                    took > ORDINARY && (ORDINARY + 1..=took + ORDINARY).contains(&(time - write.tag.0))
                };
                let winner =
                    winner.filter(|it| !(looks_later(it) && self.rule.has(Sentence::UnlessOvertaken)));
                if let Some((time, _)) = winner.filter(|_| winner > write.winner) {
                    write.is_overtaken = (1..=took).contains(&(time - write.tag.0));
                }
                write.winner = write.winner.max(winner).filter(|_| write.repeat.is_none());
                next.writes[number] = Some(write);
            }
            Step::Conclude(number) => {
                running(number)?;
                self.conclude(&mut next, number)?;
            }
        }
        Some(next)
    }

    fn fingerprint(&self, state: &State) -> u64 {
        // Owners differ only in what they hold and hear.
        let mut owners: [_; OWNERS] = std::array::from_fn(|owner| {
            hash((state.held[owner], state.writes.map(|write| write.map(|it| it.messages[owner]))))
        });
        owners.sort_unstable();
        let writes = state.writes.map(|write| write.map(|it| Write { messages: Default::default(), ..it }));
        hash((owners, state.now, state.acknowledged, writes))
    }

    fn judge(&self, state: &State) -> Option<&'static str> {
        let newest = state.held.into_iter().max()?;
        (0..2).find_map(|number| {
            let write = state.writes[number]?;
            // No rule can tell a clock that is far ahead from a later write, if the write takes longer than that.
            let took = state.now - write.began;
            let is_clear = match write.is_overtaken {
                // A small lead is told from a later write only by the answers of all owners.
                true if write.messages != [Message::Lost; OWNERS] => self.skew() == 0,
                _ => self.skew() <= ORDINARY || took <= ORDINARY,
            };
            let may_have_read = |other: Write| other.follows_read && other.tag < write.tag;
            let passes =
                |other: Write| other.began > write.began + ORDINARY + self.skew() && other.tag < write.tag;
            match write.repeat {
                _ if write.is_over && is_clear && newest == write.earlier && write.tag < newest => {
                    Some("a write has lost to an earlier one")
                }
                Some(true) => Some("a write is repeated after a proven race"),
                Some(false) if self.skew() <= ORDINARY && state.writes[1 - number].is_some_and(passes) => {
                    Some("a repeat has passed a later write")
                }
                Some(false) if self.skew() == 0 && state.writes[1 - number].is_some_and(may_have_read) => {
                    Some("a value has returned after a client could read and replace it")
                }
                _ => None,
            }
        })
    }
}

/// Clocks that agree, that are a little off, and that are far off.
const CLOCKS: [([u8; 2], u8); 5] = [([0, 0], 0), ([1, 0], 0), ([0, 0], 1), ([3, 0], 0), ([0, 0], 3)];

#[test]
fn a_later_write_wins_and_a_slow_one_passes_no_later_one() {
    for (ahead, old) in CLOCKS {
        assert_kept("write order", &World { rule: Without(None), ahead, old });
    }
}

#[test]
fn no_sentence_of_the_rule_can_be_left_out() {
    use Sentence::*;
    for (sentence, ahead) in [
        (Repeat, [1, 0]),
        (JustAbove, [0, 0]),
        (UnlessOvertaken, [0, 0]),
        (UnlessReadable, [0, 0]),
        (UnlessRace, [0, 0]),
    ] {
        let world = |left_out| World { rule: Without(left_out), ahead, old: u8::from(sentence == JustAbove) };
        assert_needed(sentence, "write order", &world(Some(sentence)), &world(None));
    }
}
