//! Pure: the terms of a round, and where its owners stand in one phase.

use super::patience;
use crate::quorum::Goal;
use shoal_membership::hooks::always;
use shoal_proto::types::{Accept, EditBallot, Entry, Key, Owners, Setback, Vnode};
use std::time::Duration;

/// What stays the same through a round.
#[derive(Debug, Clone)]
pub(crate) struct Terms {
    pub(crate) vnode: Vnode,
    pub(crate) ballot: EditBallot,
    pub(super) goal: Goal,
    pub(super) me: u16,
    /// The owners from which the coordinators of its operations read. Every phase waits for them, so that clients read their own writes at ONE.
    /// It waits for lagging owners, too.
    pub(super) origins: Owners,
    /// An earlier leader may have left edits at ONE with any one owner. So the first phase waits for all that live.
    pub(super) asks_all: bool,
    /// The owners that count as dead.
    pub(super) dead: Owners,
    /// Those that are slow or late. They are asked last.
    pub(super) slow: Owners,
    /// The slow ones whose answers will come after any courtesy has ended.
    pub(super) tardy: Owners,
    /// It leaves no key to a [search](crate::full_cache::search), and waits for the owners itself.
    pub(super) insists: bool,
    /// Until when a search waits for owners that have stalled already. The time since then counts as waited.
    pub(super) given_up_at: Option<Duration>,
    /// Those that a full cache leaves without cold keys.
    pub(super) unlikely: Owners,
    /// None of its operations has asked for a quorum.
    pub(super) is_at_one: bool,
    /// The keys lie in a single-slot database, whose clients read through rounds.
    pub(super) is_single_slot: bool,
    /// How long a phase waits for an owner before it asks another.
    pub(super) hedge_after: Duration,
    pub(super) began: Duration,
    pub(crate) deadline: Duration,
}

/// Where the owners stand in one phase.
#[derive(Debug, Clone)]
pub(super) struct Phase {
    pub(super) unasked: Owners,
    pub(super) awaited: Owners,
    pub(super) accepted: Owners,
    /// Those that have refused an Accept, or to which it could not be sent.
    pub(super) missed: Owners,
    /// They lack the base of a patch.
    pub(super) lagging: Owners,
    /// Until when it waits for more than a quorum.
    pub(super) courtesy: Duration,
    /// It waits for no more than that.
    pub(super) is_lingering: bool,
    /// When an owner that may hold the only copy of a key is given up.
    pub(super) search: Duration,
    /// When the awaited owners count as silent.
    pub(super) wake: Duration,
    pub(super) is_silent: bool,
    /// The awaited owners are late, so it asks the others too.
    pub(super) is_hedged: bool,
    /// What it fails with if too few owners agree.
    pub(super) setback: Setback,
}

impl Terms {
    /// The living owners that make a quorum with the leader, the origins first and the slow last. The others follow the leader in the order of members,
    /// so that most guesses of a turn share a message.
    pub(super) fn witnesses(&self) -> Owners {
        let Self { goal, me, .. } = self;
        let is_witness = |owner: &u16| owner != me && !self.dead.contains(owner) && self.takes_two();
        let mut witnesses = Owners::from_slice(&goal.targets);
        witnesses.retain(|owner| is_witness(owner));
        witnesses.sort_unstable_by_key(|owner| (self.rank(*owner), owner.wrapping_sub(*me)));
        witnesses
    }

    /// The smallest is asked first.
    pub(super) fn rank(&self, owner: u16) -> impl Ord + use<> {
        (!self.origins.contains(&owner), self.slow.contains(&owner), self.unlikely.contains(&owner))
    }

    /// Whether the edits for `owner` may gather like writes at ONE: another witness completes the quorum. A queue's rounds follow
    /// each other closely, and would each wake the third owner.
    pub(super) fn is_spare(&self, owner: u16) -> bool {
        self.is_single_slot
            && !self.origins.contains(&owner)
            && self.witnesses().iter().skip(1).any(|witness| *witness == owner)
    }

    /// Whether the leader and any other owner make a quorum.
    pub(super) fn takes_two(&self) -> bool {
        matches!(self.goal.quorums[..], [(_, 2)])
    }

    pub(super) fn wake(&self, now: Duration) -> Duration {
        self.deadline.min(now + self.hedge_after)
    }

    pub(super) fn accept(&self, entries: Vec<(Key, Entry)>) -> Accept {
        let Self { vnode, ballot, .. } = *self;
        Accept { vnode, ballot, entries, patches: Vec::new(), receipts: Vec::new(), horizon: None }
    }
}

impl Phase {
    /// Nobody is asked yet.
    pub(super) fn new(terms: &Terms, now: Duration) -> Self {
        let time = terms.deadline.saturating_sub(now);
        let search = now + patience::search(time);
        Self {
            unasked: Owners::from_slice(&terms.goal.targets),
            awaited: Owners::new(),
            accepted: Owners::new(),
            missed: Owners::new(),
            lagging: Owners::new(),
            courtesy: now + patience::hold(time),
            is_lingering: false,
            search: terms.given_up_at.map_or(search, |at| at.min(search)),
            wake: terms.wake(now),
            is_silent: false,
            is_hedged: false,
            setback: Setback::Unavailable,
        }
    }

    /// The first owner that is to be asked now.
    pub(super) fn ask_if(&mut self, is_due: impl Fn(u16) -> bool) -> Option<u16> {
        let owner = self.unasked.remove(self.unasked.iter().position(|owner| is_due(*owner))?);
        always("a phase asks no owner that it awaits or has counted", || {
            !self.awaited.contains(&owner) && !self.accepted.contains(&owner)
        });
        self.awaited.push(owner);
        Some(owner)
    }

    /// Whether it waits for one of these owners although it has a quorum.
    pub(super) fn waits_for(&mut self, now: Duration, is_wanted: impl Fn(&u16) -> bool) -> bool {
        self.is_lingering = self.awaited.iter().any(is_wanted) && now < self.courtesy;
        self.is_lingering
    }

    /// Whether another round is a better bet than the owners that are still silent.
    pub(super) fn is_lost(&self) -> bool {
        self.setback == Setback::Interrupted
    }
}
