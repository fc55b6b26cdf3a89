//! Chooses the owner that a read asks, and asks another if that one is late.
//!
//! A read asks this node first, unless it is behind. Then come the living owners that are ready and not slow: first the prompt ones,
//! then those in its own zone, and among equals one to which a message is about to leave. In a full cache the home comes first among
//! equals, and a quorum begins with the home and its partner.
//!
//! It hedges as soon as an owner is late and another is prompt. If all are late, the cause is this node or the load, and a hedge would
//! only add to it. After `read_patience` it asks another owner in any case. All hedges spend from the node's budget.
//!
//! An owner whose large value is still arriving is not late: a second copy would only share the wire with the first.

use super::{Driver, Job, Stage};
use crate::{
    late_owners::LateOwners,
    order_timeout,
    quorum::{Places, each_place, places_of},
};
use shoal_membership::hooks::sometimes;
use shoal_node_base::mutant;
use shoal_node_replica::{
    full_cache::homes::home,
    read_order::{Prospect, rank},
};
use shoal_peer::Link;
use std::time::Duration;

/// A timer that fires later than this shows that this core is overloaded, and that the answer may well lie unread in a socket.
const TIMER_SLACK: Duration = Duration::from_millis(5);
/// A large value counts as arriving until its stream is silent for so long. TCP may take 200 ms to repeat a lost packet.
const LULL: Duration = Duration::from_millis(250);

/// In a full cluster, a read waits so long for the home of its key before it hedges. The other owners lack most keys.
const HOME_HEDGE: Duration = Duration::from_millis(20);

/// The owner that a read asks next.
pub(super) struct Choice {
    /// Its place among the owners of the key.
    pub(super) place: usize,
    pub(super) owner: u16,
    pub(super) is_own: bool,
    /// How long its answer may take before it is late; `None` if it never is.
    pub(super) timeout: Option<Duration>,
}

/// The last choice of a batch among other nodes. Until the batch waits, the same candidates give the same choice.
#[derive(Clone, Copy)]
pub(super) struct LastChoice {
    /// A bit for each candidate, by its number among the members.
    candidates: u64,
    owner: u16,
    timeout: Option<Duration>,
}

impl Driver<'_, '_> {
    /// Chooses the best owner `among` these.
    #[inline]
    pub(super) fn choose(&mut self, among: Places) -> Option<Choice> {
        let (links, vnode) = (self.links(), self.request.vnode);
        let (view, owners) = (links.view(), links.view().owners(vnode));
        let is_own = |place: usize| Some(owners[place]) == view.my_index();
        if let Some(place) =
            each_place(among & self.needed_leader()).find(|place| view.is_ready(owners[*place]))
        {
            return Some(Choice { place, owner: owners[place], is_own: is_own(place), timeout: None });
        }
        let own = each_place(among).find(|place| is_own(*place));
        let local = &self.batch.coordinator.replicas.local;
        let (is_behind, unlikely) = (local.vnodes.is_behind(), self.unlikely_holders());
        if let Some(place) = own.filter(|place| !is_behind && unlikely & 1 << place == 0) {
            return Some(Choice { place, owner: owners[place], is_own: true, timeout: None });
        }
        if let Some(home) = self.needed_home().filter(|home| among & 1 << home.place != 0) {
            return Some(home);
        }
        let follows_edit = self.follows_edit();
        let may_spread =
            !follows_edit && !local.cluster_evicts() && !matches!(self.request.job, Job::Query(_));
        let is_usual = may_spread && own.is_none() && self.request.links.is_none();
        let candidates =
            each_place(among).fold(0, |bits, place| bits | 1_u64.rotate_left(owners[place].into()));
        if let Some(LastChoice { owner, timeout, .. }) =
            self.batch.last_choice.filter(|last| is_usual && last.candidates == candidates)
            && let Some(place) = each_place(among).find(|place| owners[*place] == owner)
        {
            return Some(Choice { place, owner, is_own: false, timeout });
        }
        let (late, now) = (self.late_owners(follows_edit), self.batch.began + self.batch.elapsed);
        let place = each_place(among).min_by_key(|place| {
            let owner = owners[*place];
            let is_leaving = may_spread && links.to(owner).is_some_and(|it| it.of(vnode).is_leaving());
            let prospect = Prospect {
                lateness: late.lateness(owner, now),
                may_lack_key: unlikely & 1 << place != 0,
                is_near: links.is_near(owner, follows_edit),
            };
            (is_own(*place) && is_behind, rank(view, owner, prospect), !is_leaving)
        })?;
        let (owner, is_own, timeout) = (owners[place], is_own(place), late.timeout(owners[place]));
        if is_usual {
            self.batch.last_choice = Some(LastChoice { candidates, owner, timeout });
        }
        Some(Choice { place, owner, is_own, timeout })
    }

    /// Sets the timer after a question to an owner with this `timeout`. A read that asks more owners than it needs waits less.
    #[inline]
    pub(super) fn hedge_after(&mut self, timeout: Option<Duration>) {
        let mut patience = self.batch.coordinator.config.read_patience;
        if matches!(&self.request.stage, Stage::Reading(read) if read.terms.also != 0) {
            patience = patience.min(order_timeout(self.left()));
        }
        self.request.patient_until = self.batch.elapsed.saturating_add(patience);
        self.wake_after(timeout.map_or(patience, |timeout| timeout.min(patience)));
    }

    /// Hedges, gives up on owners that it can do without, or times out.
    pub(super) fn on_read_timer(&mut self) {
        let waited = self.batch.elapsed.max(self.stall_of_dispensable_owners());
        if self.awaits_only_arriving() && self.batch.elapsed < self.request.timeout {
            self.wake_after(self.lull() / 4);
        } else if waited < self.request.patient_until.min(self.request.timeout) {
            self.replace_late_owner();
        } else {
            self.lose_patience(waited);
        }
        self.proceed_read();
    }

    /// The bulk stream to the owner at `place`, if it stands.
    pub(super) fn bulk_link(&self, place: usize) -> Option<&Link> {
        let links = self.links().to(self.view().owners(self.request.vnode)[place])?;
        Some(&*links.bulk).filter(|bulk| bulk.is_up())
    }

    /// The owners from which a large value is arriving.
    pub(super) fn arriving(&self) -> Places {
        let Stage::Reading(read) = &self.request.stage else { return 0 };
        let moves = |bulk: &Link| {
            bulk.silence(self.batch.began + self.batch.elapsed) < self.lull()
                && !mutant::active("hedge_arriving_values")
        };
        let moving = each_place(read.sending).filter(|place| self.bulk_link(*place).is_some_and(moves));
        moving.fold(0, |places, place| places | 1 << place)
    }

    /// Whether the read lacks only a value that is arriving.
    fn awaits_only_arriving(&self) -> bool {
        matches!(&self.request.stage, Stage::Reading(read) if read.is_served_by(self.arriving()))
    }

    /// A short timeout leaves most of its time to another owner.
    fn lull(&self) -> Duration {
        LULL.min(self.request.timeout / 4)
    }

    fn stall_of_dispensable_owners(&self) -> Duration {
        let Stage::Reading(read) = &self.request.stage else { return Duration::ZERO };
        let owners = self.view().owners(self.request.vnode);
        let dispensable = each_place(read.dispensable()).map(|place| owners[place]);
        self.late_owners(self.follows_edit()).stalled_for(dispensable, self.batch.began + self.batch.elapsed)
    }

    fn replace_late_owner(&mut self) {
        let (Stage::Reading(read), elapsed) = (&self.request.stage, self.batch.elapsed) else { return };
        let (late, now) = (self.late_owners(self.follows_edit()), self.batch.began + elapsed);
        let late = places_of(self.view().owners(self.request.vnode), |owner| late.is_late(owner, now));
        // The copy of an owner that is catching up may be minutes old. It helps a quorum, but must not answer alone to save a millisecond.
        let fit = if read.terms.required > 1 { read.terms.reachable } else { self.caught_up() };
        if let among @ 1.. = read.stand_ins(late & !read.terms.leader) & fit
            && elapsed.saturating_sub(self.request.wake) <= TIMER_SLACK
            && self.batch.coordinator.may_add()
        {
            sometimes("read asked another in place of a late owner");
            self.ask(among, true);
        } else {
            // The pauses double, so that a long wait wakes the connection only a few times.
            self.wake_after(elapsed.min(self.request.patient_until - elapsed));
        }
    }

    fn lose_patience(&mut self, waited: Duration) {
        let (coordinator, elapsed, timeout) =
            (self.batch.coordinator, self.batch.elapsed, self.request.timeout);
        let Stage::Reading(read) = &mut self.request.stage else { return };
        let mut pause = coordinator.config.read_patience;
        if elapsed >= timeout {
            read.late();
        } else if read.seeks_value() && waited < order_timeout(timeout) {
            // A miss would drop the change, so it waits longer for one that may have the value.
            pause = pause.min(order_timeout(timeout) - waited);
        } else if let among @ 1.. = read.slow()
            && coordinator.may_add()
        {
            sometimes("batched read hedged");
            self.ask(among, true);
        }
        if matches!(self.request.stage, Stage::Reading(_)) {
            self.wake_after(pause);
        }
    }

    /// The key's home, if that is another node, and the read has asked an owner and found nothing yet. Only the home may hold a cold key.
    /// Where owners are known to evict, it is worth asking before the first answer, and waiting for.
    #[inline]
    fn needed_home(&self) -> Option<Choice> {
        let Stage::Reading(read) = &self.request.stage else { return None };
        let evicts = self.batch.coordinator.replicas.local.cluster_evicts();
        (read.found().is_none() && if evicts { read.asked() } else { read.answered() } > 0).then_some(())?;
        let (view, late, now) = (self.view(), self.late_owners(false), self.batch.began + self.batch.elapsed);
        let owner =
            home(view, self.request.vnode).filter(|it| Some(*it) != view.my_index() && !view.is_slow(*it))?;
        let place = view.owners(self.request.vnode).iter().position(|it| *it == owner)?;
        let (is_prompt, timeout) = match evicts {
            true => (late.stalled_for([owner].into_iter(), now) < HOME_HEDGE, Some(HOME_HEDGE)),
            false => (!late.is_late(owner, now), late.timeout(owner)),
        };
        is_prompt.then_some(Choice { place, owner, is_own: false, timeout })
    }

    /// The owners that a read of several copies asks last. If one of them lacked the key, it would take a repair or a round.
    #[inline]
    fn unlikely_holders(&self) -> Places {
        if !matches!(&self.request.stage, Stage::Reading(read) if read.terms.required > 1) {
            return 0;
        }
        let (view, vnode) = (self.view(), self.request.vnode);
        let unlikely = self.batch.coordinator.replicas.local.unlikely_holders(view, vnode);
        places_of(view.owners(vnode), |owner| unlikely.contains(&owner))
    }

    /// See [`Terms::leader`](crate::quorum::read::Terms::leader).
    #[inline]
    fn needed_leader(&self) -> Places {
        if let Stage::Reading(read) = &self.request.stage { read.terms.leader } else { 0 }
    }

    /// Whether this node has lately coordinated an edit of the key. Its rounds have waited only for the first owner.
    #[inline]
    fn follows_edit(&self) -> bool {
        self.batch.coordinator.edited.has(self.view(), self.key(), self.batch.now.millis())
            && !mutant::active("read_any_owner_after_edit")
    }

    /// A read of one owner that `follows_edit` finds that edit only at the first owner. A quorum always has it.
    #[inline]
    fn late_owners(&self, follows_edit: bool) -> LateOwners<'_> {
        let is_quorum = || matches!(&self.request.stage, Stage::Reading(read) if read.terms.is_binding);
        self.batch
            .coordinator
            .late_owners(self.links(), self.request.vnode)
            .unless(follows_edit && !is_quorum())
    }
}
