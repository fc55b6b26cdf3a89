//! Pure: one attempt at a read. It counts the answers of a key's owners, and says what to do next.
//!
//! All answers come under one fence. At first one owner sends the value, and the others their versions. Where these agree, how far
//! the owners have come in anti-entropy does not matter: who still holds a version has not forgotten that it was deleted. Where they
//! differ, the next attempt asks for [more](Mode).
//!
//! - **With a session**, it asks further owners while the answer is older than what the session has seen and was not flushed. If
//!   nothing is held, and that is settled or all owners have answered, the result is a miss flagged `unknown`; otherwise
//!   `SESSION_UNMET`.
//! - **Evicted values.** An owner that does not hold the key reports its eviction record. If that is newer than every value
//!   found, the read is a miss. An owner that evicted the winner counts as holding it, and is not refilled. An evicted change of
//!   expiry counts as a tombstone once its time has passed.
//! - **A miss** of an owner that is not complete is not [final](is_final) until the home has answered.
//! - **A hidden value** is not evicted yet. While a quorum may hold it, a read at QUORUM reports no miss.
//!
//! If a repair fails, the remaining owners are asked. If too few of all take the winner, the answer comes from those that lack
//! it, provided they meet every quorum. An owner that may have evicted the winner is not among those, unless the repair lacked room.

use super::{Places, first_places, mutants};
use crate::full_cache::finality::is_final;
use shoal_membership::hooks::{always, sometimes};
use shoal_node_base::mutant;
use shoal_peer::{
    Completeness,
    batch::{Answer, Held},
};
use shoal_proto::types::{Consistency, ReadAnswer, Tag, UnixMillis, Version};

/// The least tag that a read may return, if there is one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Floor(pub Option<Tag>);

impl Floor {
    pub(crate) fn is_met_by(self, held: Option<Version>) -> bool {
        held.map(|version| version.tag) >= self.0
    }
}

/// How thorough an attempt is.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Mode {
    /// Owners answer in a batch.
    #[default]
    Brief,
    /// Each answers a request of its own, with its watermarks and any newer value.
    Detailed,
    /// Each answers a request of its own, but only one is asked for the value.
    OneValue,
    /// All owners answer in detail, because a lagging one could not be repaired. The others may complete the quorum.
    All,
    /// Only the owners that lack the newest version, which too few take. If they meet every quorum, none has acknowledged or
    /// read that version.
    Without(Places),
}

impl Mode {
    /// Whether each owner that is asked sends the payload. Otherwise one does, and it may turn out to lack the newest version.
    #[inline]
    fn takes_all_payloads(self) -> bool {
        !matches!(self, Self::Brief | Self::OneValue)
    }
}

/// What a read needs.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Terms {
    /// N
    pub(super) owners: u8,
    /// R
    pub(crate) required: u8,
    /// The level is a majority, whatever N is.
    pub(crate) is_majority: bool,
    /// What it returns must stand on a quorum.
    pub(super) is_binding: bool,
    /// The vnode is on its way to other owners, who need a quorum too.
    pub(super) is_moving: bool,
    /// It needs a live value, or the output of a query on it.
    pub(super) needs_payload: bool,
    /// The owners that can be asked.
    pub(crate) reachable: Places,
    /// Those that it hears beyond R, unless they are slow.
    pub(super) also: Places,
    /// Those of them that the cluster has found slow. It hears them only if no other has a value.
    pub(super) slow: Places,
    /// It begins again with all owners, if one has a [gap](Vote::has_gap).
    pub(super) widens: bool,
    /// Those that may be alone with the key. They matter only once an owner has a gap.
    pub(crate) sought: Places,
    /// Those whose miss at ONE needs no second owner.
    pub(super) believed: Places,
    /// The leader, if it may be alone with an edit that the read has to see. It is asked first.
    pub(super) leader: Places,
    pub(super) floor: Floor,
}

/// The answer of one owner, without its payload.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Vote {
    /// The owner is rebuilt.
    pub(super) is_trusted: bool,
    pub(super) version: Option<Version>,
    pub(super) is_collection: bool,
    /// The version is no edit, or the owner has accepted it in a round.
    pub(super) is_accepted: bool,
    pub(super) evicted: Option<Tag>,
    /// What an owner that holds nothing says of its vnode, if it does.
    pub(super) completeness: Option<Completeness>,
    pub(super) confirmed: Option<Tag>,
    pub(super) settled: Option<Tag>,
}

/// What the driver has to do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    /// It asks one of these owners.
    Ask(Places),
    Wait,
    /// The miss is not final without these owners. It asks them, waits for them, or [passes them over](Read::pass_over).
    Seek(Places),
    /// It begins another attempt.
    Again(Mode),
    /// [`Read::found`] is the result.
    Done,
    /// The same once these `holders` are a quorum in every set of owners, or else after read repair.
    Repair {
        holders: Places,
        lagging: Places,
    },
    /// The same if those that have `accepted` the edit are such quorums. Otherwise its leader has to decide it.
    Decide {
        accepted: Places,
    },
    /// These owners have `answered`, and hold nothing. That is the result once a quorum of the vnode's other set accepts the fence.
    ConfirmMiss {
        answered: Places,
    },
    /// Only so many owners have answered, or still could.
    Unavailable(u8),
    TimedOut,
    /// No owner that answered holds what the session has seen.
    SessionUnmet,
    /// An owner has broken the protocol.
    ValueMissing,
}

/// One attempt.
#[derive(Debug, Clone, Default)]
pub(crate) struct Read {
    pub(crate) terms: Terms,
    pub(crate) mode: Mode,
    asked: Places,
    unheard: Places,
    /// Those of them that were asked for the payload.
    owing: Places,
    /// Those of these that send it on their bulk stream.
    pub(super) sending: Places,
    /// Those whose answers count.
    answered: Places,
    trusted: Places,
    newest: Option<Version>,
    /// Those that hold it, and those that have accepted it.
    holders: Places,
    accepted: Places,
    pub(super) is_collection: bool,
    has_payload: bool,
    /// The largest tag that an owner has evicted, and who has.
    evicted: u64,
    evicting: Places,
    /// The largest tag up to which an owner knows that all agree. Like the two beside it, it is 0 if there is none.
    settled: u64,
    /// The least such tag that shows an answer to be from before the owners agreed.
    outdated_by: u64,
    differs: bool,
    /// Those that have a [gap](Vote::has_gap).
    gaps: Places,
    /// Those of them that hide a value in doubt.
    hiding: Places,
    /// The sought owners that it does without.
    passed_over: Places,
    /// An owner holds a value that a later write has replaced.
    has_replaced: bool,
    /// The owners that it could do without have had their time.
    is_slow: bool,
    is_late: bool,
}

impl Vote {
    /// `None` unless the owner has answered the read.
    #[inline]
    pub(super) fn brief(answer: &Answer<'_>) -> Option<Self> {
        Some(match *answer {
            Answer::Abstains => Self::default(),
            Answer::Nothing { evicted, completeness } => {
                Self { is_trusted: true, evicted, completeness, ..Self::default() }
            }
            Answer::Held(Held { version, votes, vouches, is_collection }, _) => Self {
                is_trusted: votes,
                version: Some(version),
                is_collection,
                is_accepted: vouches,
                ..Self::default()
            },
            _ => return None,
        })
    }

    pub(crate) fn detailed(answer: &ReadAnswer) -> Self {
        Self {
            is_trusted: answer.votes,
            version: answer.version,
            is_collection: answer.value.as_ref().is_some_and(|value| value.collection().is_some()),
            is_accepted: answer.accepted,
            evicted: answer.ghost,
            completeness: (answer.accepted && answer.version.is_none()).then_some(Completeness::Complete),
            confirmed: answer.confirmed,
            settled: answer.settled,
        }
    }

    /// Whether the owner lacks the key, and may have lost it.
    #[inline]
    pub(super) fn has_gap(&self) -> bool {
        self.is_trusted
            && (self.evicted.is_some()
                || (self.version.is_none() && self.completeness != Some(Completeness::Complete)))
    }

    /// An owner shows an evicted edit as a tombstone, so that a quorum has its leader decide. A read of one owner looks further instead.
    #[inline]
    fn without_evicted_edit(&self) -> Self {
        match self.evicted.and(self.version).and_then(|version| version.local_ballot()) {
            Some(ballot) => Self { version: None, evicted: Some(ballot), ..*self },
            None => *self,
        }
    }

    /// The largest tag that it tells of. What was settled may have been forgotten since.
    #[inline]
    pub(super) fn latest(&self) -> Option<Tag> {
        self.version.map(|version| version.stamp()).max(self.evicted).max(self.settled)
    }

    /// Once another owner has settled this tag, the answer cannot be counted with that owner's: this one holds something that it
    /// had not confirmed. It may have been told since that it is deleted, and the other have forgotten that it was.
    #[inline]
    pub(crate) fn outdated_by(&self) -> Option<u64> {
        Some(self.version?.stamp().to_bits().max(bits(self.confirmed).saturating_add(1)))
    }
}

impl Read {
    #[inline]
    pub(super) fn new(terms: Terms, mode: Mode) -> Self {
        Self { terms, mode, outdated_by: u64::MAX, ..Self::default() }
    }

    /// What to do at `now`.
    #[inline]
    pub(super) fn next(&self, now: UnixMillis) -> Step {
        if self.is_contradicted() || (self.mode == Mode::Brief && self.differs) {
            return Step::Again(if self.mode == Mode::Brief { Mode::Detailed } else { self.mode });
        }
        if self.has_gap() && self.terms.widens && !self.is_late {
            return Step::Again(self.mode);
        }
        let (candidates, unheard) = (self.candidates(), self.unheard.count_ones() as u8);
        let lacking = self.needed().saturating_sub(self.answered());
        if lacking > unheard + candidates.count_ones() as u8 {
            return Step::Unavailable(self.answered() + unheard + candidates.count_ones() as u8);
        }
        let lacking = lacking.max(self.wants_another().into());
        let welcome = self.welcome();
        match () {
            () if self.is_late => self.conclude(now),
            () if unheard < lacking && candidates != 0 => Step::Ask(candidates),
            () if welcome & candidates != 0 => Step::Ask(welcome & candidates),
            () if (lacking > 0 && unheard > 0) || welcome & self.unheard != 0 => Step::Wait,
            () => self.conclude(now),
        }
    }

    /// Notes that the owner at `place` is being asked. Returns whether for the payload, too.
    #[inline]
    pub(super) fn ask(&mut self, place: usize, is_hedge: bool) -> bool {
        always("a read asks each owner that it can reach once", || self.candidates() & 1 << place != 0);
        let may_do_without = self.compares() && self.answered != 0 && !self.lacks_payload();
        let is_owed = self.compares() && self.owing != 0 && !is_hedge;
        let with_payload =
            self.terms.needs_payload && (self.mode.takes_all_payloads() || !(may_do_without || is_owed));
        self.asked |= 1 << place;
        self.unheard |= 1 << place;
        self.owing |= Places::from(with_payload) << place;
        with_payload
    }

    /// The owners that were asked, and have not answered.
    pub(crate) fn unheard(&self) -> Places {
        self.unheard
    }

    /// Whether there are such `owners`, and their answers would give it all that its level needs.
    pub(super) fn is_served_by(&self, owners: Places) -> bool {
        owners != 0 && (self.answered | owners).count_ones() >= self.needed().into()
    }

    /// Counts an owner whose answer will not come.
    #[inline]
    pub(super) fn fail(&mut self, place: usize) {
        self.unheard &= !(1 << place);
        self.owing &= !(1 << place);
        self.sending &= !(1 << place);
    }

    /// Lets it end without these sought `owners`.
    pub(crate) fn pass_over(&mut self, owners: Places) {
        self.passed_over |= owners;
    }

    /// Takes back the question to an owner, which may be asked again.
    pub(super) fn withdraw(&mut self, place: usize) {
        self.fail(place);
        self.asked &= !(1 << place);
    }

    /// Counts an answer. Returns whether the payload that came with it is the one to keep.
    #[inline]
    pub(super) fn count(&mut self, place: usize, vote: &Vote, has_payload: bool) -> bool {
        always("a read counts one answer of each owner that it has asked", || {
            self.asked & !self.answered & 1 << place != 0
        });
        self.fail(place);
        let vote = &if self.compares() { *vote } else { vote.without_evicted_edit() };
        // A rebuilding owner's silence proves nothing, but at ONE a value that it has is a value.
        if !vote.is_trusted && (self.terms.required > 1 || vote.version.is_none()) {
            sometimes("vote of an empty owner not counted");
            return false;
        }
        let (owner, version) = (1 << place, vote.version.map(comparable));
        let version = mutants::unseen(version, (self.answered != 0).then_some(self.newest));
        // In a full cache most owners lack a cold key, and a read at ONE repairs none of them.
        let is_gap = self.terms.required == 1 && !self.terms.is_binding && version.and(self.newest).is_none();
        self.differs |= self.answered != 0 && version != self.newest && self.compares() && !is_gap;
        self.answered |= owner;
        self.gaps |= Places::from(vote.has_gap()) << place;
        match vote.completeness {
            Some(Completeness::Declined) => self.terms.believed &= !owner,
            Some(Completeness::InDoubt) => self.hiding |= owner,
            _ => {}
        }
        self.trusted |= Places::from(vote.is_trusted) << place;
        if let Some((one, other)) = version.zip(self.newest) {
            self.has_replaced |= one.tag != other.tag && !one.min(other).dead;
        }
        if version > self.newest {
            (self.newest, self.holders, self.accepted) = (version, 0, 0);
            (self.has_payload, self.is_collection) = (false, false);
        }
        if bits(vote.evicted) > self.evicted {
            (self.evicted, self.evicting) = (bits(vote.evicted), 0);
        }
        self.evicting |= Places::from(bits(vote.evicted) == self.evicted) << place;
        self.settled = self.settled.max(bits(vote.settled));
        self.outdated_by = self.outdated_by.min(vote.outdated_by().unwrap_or(u64::MAX));
        if version != self.newest {
            return false;
        }
        self.holders |= owner;
        self.accepted |= Places::from(vote.is_accepted) << place;
        self.is_collection |= vote.is_collection;
        let is_kept = has_payload && !self.has_payload;
        self.has_payload |= is_kept;
        is_kept
    }

    /// Returns the prompt owners of which one is worth asking, if it cannot end without one of the `late` ones.
    pub(super) fn stand_ins(&self, late: Places) -> Places {
        let lacking = self.needed().saturating_sub(self.answered()).max(self.wants_another().into());
        if (self.unheard & !late).count_ones() < lacking.into() { self.candidates() & !late } else { 0 }
    }

    /// The owners that it has asked are slow. Returns those of which one more is worth asking.
    pub(super) fn slow(&mut self) -> Places {
        self.is_slow |= self.has_enough();
        if self.answered() < self.needed() || self.wants_another() { self.candidates() } else { 0 }
    }

    /// The request's time is over.
    pub(super) fn late(&mut self) {
        self.is_late = true;
    }

    /// The next attempt after a read repair has failed, if there is one. It `lacked_room`, or else owners within reach.
    pub(crate) fn without_repair(&self, lacked_room: bool) -> Option<Mode> {
        // An owner with a gap may have acknowledged the winner, and evicted it since.
        let older = self.answered & !self.holders & if lacked_room { Places::MAX } else { !self.gaps };
        let without = Mode::Without(self.holders);
        match self.mode {
            Mode::Brief | Mode::Detailed | Mode::OneValue if self.candidates() | self.unheard != 0 => {
                Some(Mode::All)
            }
            Mode::Without(_) => None,
            _ => (older.count_ones() >= self.needed_in(without).into()).then_some(without),
        }
    }

    /// The newest version, as owners hold it. Evicted, a newer one must not let an older one reappear.
    #[inline]
    pub(super) fn found(&self) -> Option<Version> {
        // Only a read that compares nothing hears of an evicted edit by its ballot.
        let age = |version: &Version| {
            if self.compares() { version.tag } else { version.revision().max(version.tag) }
        };
        self.newest.filter(|version| self.evicted <= age(version).to_bits())
    }

    /// Whether an owner that has answered has a [gap](Vote::has_gap).
    #[inline]
    pub(super) fn has_gap(&self) -> bool {
        self.gaps != 0
    }

    /// Whether the miss of the owner at `place` needs no second owner.
    #[inline]
    pub(super) fn believes(&self, place: usize) -> bool {
        self.terms.believed & 1 << place != 0 && !self.compares()
    }

    /// The version whose payload it has.
    pub(super) fn known(&self) -> Option<Version> {
        self.newest.filter(|version| self.has_payload || version.dead)
    }

    /// Whether versions are compared, and so need the hashes of their values.
    #[inline]
    pub(crate) fn compares(&self) -> bool {
        self.terms.required > 1 || self.terms.also != 0
    }

    /// The owners that it still waits for, if it could do without them all.
    pub(super) fn dispensable(&self) -> Places {
        let only_checks_miss = || self.candidates() == 0 && self.newest.is_none() && !self.is_unmet();
        if self.has_enough() && (self.terms.also != 0 || only_checks_miss()) { self.unheard } else { 0 }
    }

    /// Whether it waits only for owners that it could do without, and has found no value.
    pub(super) fn seeks_value(&self) -> bool {
        self.terms.also != 0 && self.answered() >= self.needed() && self.found().is_none_or(|it| it.dead)
    }

    /// Whether two answers do not go together. One is from before the owners agreed.
    #[inline]
    pub(super) fn is_contradicted(&self) -> bool {
        self.settled >= self.outdated_by && self.mode != Mode::Brief && self.answered() > 1
    }

    pub(super) fn asked(&self) -> u8 {
        self.asked.count_ones() as u8
    }

    #[inline]
    pub(crate) fn answered(&self) -> u8 {
        self.answered.count_ones() as u8
    }

    /// How many hold the newest version.
    pub(crate) fn holders(&self) -> u8 {
        self.holders.count_ones() as u8
    }

    /// How many rebuilt owners have answered.
    pub(super) fn voters(&self) -> u8 {
        self.trusted.count_ones() as u8
    }

    /// Whether it has the answers that its level needs, and the payload.
    fn has_enough(&self) -> bool {
        self.answered() >= self.needed() && !self.lacks_payload()
    }

    #[inline]
    fn needed(&self) -> u8 {
        self.needed_in(self.mode)
    }

    #[inline]
    fn needed_in(&self, mode: Mode) -> u8 {
        match mode {
            Mode::Without(_) if self.terms.is_majority => self.terms.owners.div_ceil(2),
            _ => self.terms.required,
        }
    }

    /// The owners that it may still ask.
    #[inline]
    pub(crate) fn candidates(&self) -> Places {
        self.terms.reachable & !self.asked & !self.ahead()
    }

    /// The owners with a newer version that too few others take. They need no repair.
    #[inline]
    fn ahead(&self) -> Places {
        if let Mode::Without(ahead) = self.mode { ahead } else { 0 }
    }

    /// Whether enough answers are not enough. A miss at ONE is checked at one more owner. A session asks a second owner, since
    /// mostly its own write is on its way to the first; beyond that, watermarks have to tell.
    #[inline]
    fn wants_another(&self) -> bool {
        let is_first = self.answered() == 1 && !self.is_slow;
        self.lacks_payload()
            || (is_first
                && self.terms.required == 1
                && self.found().is_none()
                && self.answered & self.terms.believed == 0)
            || (self.is_unmet() && (is_first || self.mode != Mode::Brief))
    }

    /// The owners that it hears beyond its level. An atomic operation changes an edit, and asks a quorum itself.
    #[inline]
    fn welcome(&self) -> Places {
        match self.mode {
            Mode::All => first_places(self.terms.owners.into()),
            _ if self.terms.also == 0 || self.is_slow => 0,
            _ if self.terms.leader != 0 || self.newest.is_none_or(|it| it.dead) => self.terms.also,
            _ if self.newest.is_some_and(|it| it.ballot().is_some()) => 0,
            _ => self.terms.also & !self.terms.slow,
        }
    }

    #[inline]
    fn lacks_payload(&self) -> bool {
        self.terms.needs_payload && !self.has_payload && self.found().is_some_and(|version| !version.dead)
    }

    /// Whether the answers are less than the caller's session has seen. Nothing at all is enough where owners have agreed on all
    /// that there was by then, and so is what was evicted.
    #[inline]
    fn is_unmet(&self) -> bool {
        let known = self.newest.map_or(self.settled, |version| version.tag.to_bits());
        self.answered != 0 && known.max(self.evicted) < bits(self.terms.floor.0)
    }

    #[inline]
    fn conclude(&self, now: UnixMillis) -> Step {
        let Terms { owners, required, is_binding, is_moving, .. } = self.terms;
        always("only owners that have answered count as holders, and only holders vouch for an edit", || {
            (self.holders | self.evicting) & !self.answered == 0 && self.accepted & !self.holders == 0
        });
        always("no rebuilding owner is part of a read quorum", || {
            required <= 1 || self.answered == self.trusted
        });
        if self.answered() < self.needed() || (self.is_late && self.lacks_payload()) {
            return Step::TimedOut;
        }
        let sought = || self.terms.sought & !(self.answered | self.passed_over | self.ahead());
        if !is_final(!self.has_gap(), || sought() == 0)
            && self.found().is_none()
            && !mutant::active("miss_without_home")
        {
            return Step::Seek(sought());
        }
        match () {
            () if !self.lacks_payload() && !self.is_unmet() => {}
            () if !self.mode.takes_all_payloads() && !self.is_late => return Step::Again(Mode::Detailed),
            () if self.lacks_payload() => return Step::ValueMissing,
            // An older version is not shown to the session, nor called gone: the newer one may yet come, with a hint.
            () if self.voters() < owners || self.newest.is_some() => return Step::SessionUnmet,
            () => {}
        }
        let Some(found) = self.found() else {
            let lacking = || (self.answered & !self.hiding).count_ones() as u8;
            if self.hiding != 0 && required > 1 && lacking() + required <= owners {
                return Step::Unavailable(lacking().min(required - 1));
            }
            return if is_moving && is_binding {
                Step::ConfirmMiss { answered: self.answered }
            } else {
                Step::Done
            };
        };
        let winner = found.as_of(now);
        // An owner whose slower clock still shows the value does not hold its tombstone: it might show the value to others.
        let holders = if winner == found { self.holders } else { 0 };
        let holders = holders | if self.evicted == found.tag.to_bits() { self.evicting } else { 0 };
        let lagging = self.answered & !holders;
        if lagging != 0 {
            sometimes("digest mismatch");
        }
        if self.has_replaced && winner.dead && winner.expires_at.is_some() {
            sometimes("expiry hid older data");
        }
        let is_quorum = |places: Places| !is_moving && places.count_ones() >= required.into();
        let (holders, accepted) = (holders | self.ahead(), if winner == found { self.accepted } else { 0 });
        match winner.local_ballot() {
            _ if !is_binding => Step::Done,
            Some(_) if is_quorum(accepted) => Step::Done,
            Some(_) => Step::Decide { accepted },
            None if is_quorum(holders) || mutants::skip_repair(winner) => Step::Done,
            None => Step::Repair { holders, lagging },
        }
    }
}

impl Terms {
    /// The terms of a read at `level` of a key with so many `owners`, all of whom can be asked.
    #[inline]
    pub(super) fn new(level: Consistency, owners: usize) -> Self {
        let level = if mutant::active("read_from_one") { Consistency::One } else { level };
        Self {
            owners: owners as u8,
            required: level.required(owners) as u8,
            is_majority: matches!(level, Consistency::Quorum | Consistency::Linearizable),
            is_binding: level.is_quorum(owners),
            needs_payload: true,
            reachable: first_places(owners),
            ..Self::default()
        }
    }
}

/// `version` as reads compare it. The ballot of an edit names its value, so owners need not tell its hash.
#[inline]
pub(crate) fn comparable(version: Version) -> Version {
    Version { value_hash: if version.ballot().is_some() { 0 } else { version.value_hash }, ..version }
}

#[inline]
fn bits(tag: Option<Tag>) -> u64 {
    tag.map_or(0, Tag::to_bits)
}

#[cfg(test)]
mod tests;
