//! Owners restart empty in turn, and each copies one co-owner in full and the other in part. The key gets a value at time 1 and
//! another at 2. That expires after all rounds, so its tombstone has the change tag 2.

use crate::{
    model::Model,
    testing::{Without, assert_kept, assert_needed, hash},
};

const EXPIRED: u8 = 3;
const RESTARTS: u8 = 2;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Sentence {
    /// The further source sends what lies above the first one's watermark,
    NewerVersions,
    /// which is `confirmed`, and not `sealed`.
    AboveConfirmed,
    /// It also sends the tombstones of values that have expired since,
    ExpiredValues,
    /// and everything if the first source has gaps.
    AllAfterGaps,
}

#[derive(Clone, Copy, Default, Hash)]
struct Owner {
    /// 0 for nothing.
    held: u8,
    /// The version that it has no room for, until that is settled.
    evicted: u8,
    has_gaps: bool,
    sealed: u8,
    confirmed: u8,
}

#[derive(Clone, Copy, Hash)]
struct Refill {
    owner: usize,
    first: usize,
    /// What the first source said before it was copied.
    above: u8,
    /// Set once it is copied.
    has_gaps: Option<bool>,
}

#[derive(Clone, Copy, Default, Hash)]
struct State {
    owners: [Owner; 3],
    acknowledged: u8,
    /// The bound of the last round that has mended its owners under the present generations.
    mended: u8,
    refill: Option<Refill>,
    restarts: u8,
}

#[derive(Debug, Clone, Copy)]
enum Step {
    /// A quorum takes the next version. For the tombstone, that is a read.
    WriteWithout(usize),
    /// An owner has no room for a value that the others hold.
    Evict(usize),
    Seal(usize, u8),
    Mend(u8),
    Confirm(usize),
    DropRecord(usize),
    Restart {
        owner: usize,
        first: usize,
    },
    CopyFirst,
    CopyFurther,
}

type Rule = Without<Sentence>;

fn change_tag(version: u8) -> u8 {
    version.min(EXPIRED - 1)
}

impl Owner {
    fn take(&mut self, version: u8) {
        if version > self.held && version >= self.evicted {
            (self.held, self.evicted) = (version, 0);
        }
    }

    fn take_from(&mut self, source: Self) {
        if source.evicted > self.held.max(self.evicted) {
            (self.held, self.evicted, self.has_gaps) = (0, source.evicted, true);
        }
        self.take(source.held);
    }
}

impl Rule {
    fn is_listed(&self, version: u8, above: u8, has_gaps: bool) -> bool {
        (change_tag(version) > above && self.has(Sentence::NewerVersions))
            || (version == EXPIRED && self.has(Sentence::ExpiredValues))
            || (has_gaps && self.has(Sentence::AllAfterGaps))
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
        let each = (0..3).flat_map(|i| {
            let restarts = [1, 2].map(|by| Restart { owner: i, first: (i + by) % 3 });
            [WriteWithout(i), Evict(i), Seal(i, 1), Seal(i, 2), Confirm(i), DropRecord(i)]
                .into_iter()
                .chain(restarts)
        });
        each.chain([Mend(1), Mend(2), CopyFirst, CopyFurther]).collect()
    }

    fn after(&self, state: &State, step: Step) -> Option<State> {
        let (mut next, only_if) = (*state, |holds: bool| holds.then_some(()));
        let owners = &mut next.owners;
        match step {
            Step::WriteWithout(i) => {
                next.acknowledged += 1;
                only_if(next.acknowledged <= EXPIRED)?;
                for i in [(i + 1) % 3, (i + 2) % 3] {
                    only_if(owners[i].sealed < next.acknowledged)?;
                    owners[i].take(next.acknowledged);
                }
            }
            Step::Evict(i) => {
                let held = owners[i].held;
                only_if(state.refill.is_none() && (1..EXPIRED).contains(&held))?;
                only_if(owners.iter().all(|it| it.held == held))?;
                owners[i] = Owner { held: 0, evicted: held, has_gaps: true, ..owners[i] };
            }
            Step::Seal(i, bound) => {
                only_if(state.refill.is_none())?;
                owners[i].sealed = owners[i].sealed.max(bound);
            }
            Step::Mend(bound) => {
                only_if(state.refill.is_none() && owners.iter().all(|it| it.sealed >= bound))?;
                // Owners compare an expired value as its tombstone, so a round spreads the value at most.
                let newest = owners.iter().map(|it| change_tag(it.held)).filter(|it| *it <= bound).max()?;
                let lacking = owners.iter_mut().filter(|it| it.confirmed < newest && it.evicted < newest);
                lacking.for_each(|it| it.take(newest));
                next.mended = bound;
            }
            Step::Confirm(i) => owners[i].confirmed = owners[i].confirmed.max(state.mended),
            Step::DropRecord(i) => {
                only_if(owners.iter().all(|it| it.confirmed >= owners[i].evicted))?;
                owners[i].evicted = 0;
            }
            Step::Restart { owner, first } => {
                only_if(state.refill.is_none() && state.restarts < RESTARTS)?;
                let sealed = owners[first].sealed.max(owners[3 - owner - first].sealed);
                owners[owner] = Owner { sealed, ..Owner::default() };
                let source = owners[first];
                let above = if self.has(Sentence::AboveConfirmed) { source.confirmed } else { source.sealed };
                next.refill = Some(Refill { owner, first, above, has_gaps: None });
                (next.mended, next.restarts) = (0, state.restarts + 1);
            }
            Step::CopyFirst => {
                let refill = next.refill.as_mut().filter(|it| it.has_gaps.is_none())?;
                let source = owners[refill.first];
                owners[refill.owner].take_from(source);
                refill.has_gaps = Some(source.has_gaps);
            }
            Step::CopyFurther => {
                let Refill { owner, first, above, has_gaps } = next.refill.take()?;
                let source = owners[3 - owner - first];
                if self.is_listed(source.held.max(source.evicted), above, has_gaps?) {
                    owners[owner].take_from(source);
                }
                owners[owner].confirmed = owners[first].confirmed.max(source.confirmed);
            }
        }
        Some(next)
    }

    fn fingerprint(&self, state: &State) -> u64 {
        hash(state)
    }

    fn judge(&self, state: &State) -> Option<&'static str> {
        let holders = state.owners.iter().filter(|it| it.held == state.acknowledged).count();
        (state.refill.is_none() && holders < 2).then_some("no quorum holds the acknowledged version")
    }
}

#[test]
fn a_quorum_holds_every_acknowledged_version_after_each_refill() {
    assert_kept("refill", &Without::<Sentence>(None));
}

#[test]
fn no_sentence_of_the_rule_can_be_left_out() {
    use Sentence::*;
    for sentence in [NewerVersions, AboveConfirmed, ExpiredValues, AllAfterGaps] {
        assert_needed(sentence, "refill", &Without(Some(sentence)), &Without::<Sentence>(None));
    }
}
