//! Order among the commands of each hash slot only, as `pipeline_order = "slot"` asks for.
//!
//! Each slot has an [`Overlap`] of its own, so a command starts beside whatever is under way on other slots. One that has to wait for
//! its slot is *deferred*: it takes its place among the answers, and starts once the earlier commands of that slot have ended.
//!
//! The commands that start between two deferrals in one turn form a *stretch*. They share batches, so they count as ending together.

use super::{Done, Pipeline, budget::Share, overlap::Overlap};
use crate::{
    Command, Dispatcher,
    resp::plan::{Commands, Plan},
};
use futures::{FutureExt as _, future::BoxFuture};
use hashbrown::HashTable;
use shoal_node_base::{cores::permits::Permit, limits};
use shoal_node_coordinator::CoordinatorError;
use smallvec::SmallVec;
use std::{mem, sync::Arc};
use tokio_util::sync::{CancellationToken, DropGuard};

/// The slots of the commands that have started since the pipeline was last empty.
#[derive(Default)]
pub(super) struct OpenSlots {
    slots: HashTable<OpenSlot>,
    /// The stretch that further commands join.
    stretch: Option<Stretch>,
    /// Cancelled once deferred commands must not start any more.
    abandoned: CancellationToken,
    /// A command waits for another client's load.
    waits_for_load: bool,
}

#[derive(Default)]
struct OpenSlot {
    slot: u16,
    overlap: Overlap,
    /// Since it was last idle.
    commands: usize,
    has_deferred: bool,
    /// The ends of the stretches that have these commands.
    ends: SmallVec<[CancellationToken; 1]>,
}

/// A stretch ends when the last clone of this is dropped.
#[derive(Clone)]
pub(in crate::resp) struct Stretch {
    end: CancellationToken,
    _guard: Arc<DropGuard>,
}

/// What a deferred command needs besides its slot.
pub(in crate::resp) struct Deferral {
    /// All owners must have the earlier plain writes.
    pub(in crate::resp) follows_writes: bool,
    /// That of its connection; `None` within a transaction, which runs to its end.
    pub(in crate::resp) permit: Option<Permit>,
}

impl<'a> Pipeline<'a> {
    #[inline]
    pub(in crate::resp) fn orders_by_slot(&self) -> bool {
        self.slots.is_some()
    }

    /// Only while nothing is under way.
    pub(in crate::resp) fn order_by_slot(&mut self, is_on: bool) {
        self.slots = is_on.then(Box::default);
    }

    /// Whether the slots of `plan` let it start now. `may_overlap` is asked about those that are busy.
    #[inline]
    pub(super) fn slots_admit(&self, plan: &Plan, may_overlap: fn(Overlap, &Plan) -> bool) -> bool {
        let Some(slots) = &self.slots else { return false };
        let admits = |command: &Command, key| {
            slots.busy(self.frontend.slot_of(key)).is_none_or(|open| {
                (!open.has_deferred && may_overlap(open.overlap, plan) && self.is_free(plan, command))
                    || (self.has_gathered_all(open) && self.joins_same_slot(plan))
            })
        };
        plan.commands().iter().all(|it| it.key().is_some() && it.keys().all(|key| admits(it, key)))
    }

    /// Whether the slot of `key` lets a read start now.
    #[inline]
    pub(super) fn slot_admits_read(&self, key: &[u8]) -> bool {
        self.slots.as_ref().is_some_and(|slots| {
            slots.busy(self.frontend.slot_of(key)).is_none_or(|open| {
                !open.has_deferred
                    && open.overlap.admits_reads()
                    && self.keys.admits_read(key, self.has_open_batch())
            })
        })
    }

    /// Whether `plan` would wait for the edits that have gathered, and for nothing else of its slot.
    pub(super) fn waits_for_gathered_edits(&self, plan: &Plan) -> bool {
        let open =
            || self.slots.as_ref()?.busy(self.frontend.slot_of(plan.commands().first()?.key()?.as_bytes()));
        open().is_some_and(|open| self.has_gathered_all(open) && !open.overlap.is_continued_by(plan))
    }

    /// Whether all commands of a slot are in the batch of edits, given that this is about that slot.
    fn has_gathered_all(&self, open: &OpenSlot) -> bool {
        open.commands == self.same_slot.len()
    }

    /// Notes the slots of a plan that starts. One that `is_part` of the command before it leaves their overlap as it is.
    #[inline]
    pub(super) fn note_slots(&mut self, plan: &Plan, is_part: bool) {
        if self.orders_by_slot() {
            // Once a command has passed others, the commands under way are no run that a further one could join.
            if !is_part && !self.is_empty() && !self.overlap.admits(plan) {
                self.overlap = Overlap::Mixed;
            }
            let mut slots: SmallVec<[u16; 1]> = plan
                .commands()
                .iter()
                .flat_map(Command::keys)
                .map(|key| self.frontend.slot_of(key))
                .collect();
            slots.dedup();
            if let Some(open) = &mut self.slots {
                open.waits_for_load |= plan.commands().iter().any(Command::waits_for_load);
            }
            for slot in slots {
                self.note_slot(slot, |overlap| if is_part { overlap } else { overlap.with(plan) });
            }
        }
    }

    /// Notes the slot of a read that has no plan.
    #[inline]
    pub(super) fn note_slot_of_read(&mut self, key: &[u8]) {
        if self.orders_by_slot() {
            if !self.overlap.admits_reads() {
                self.overlap = Overlap::Mixed;
            }
            self.note_slot(self.frontend.slot_of(key), |overlap| overlap);
        }
    }

    /// Notes the slot of a write that needs only its leader.
    #[inline]
    pub(super) fn note_slot_at_one(&mut self, key: &[u8]) {
        if self.orders_by_slot() {
            self.note_slot(self.frontend.slot_of(key), |_| Overlap::AtOne);
        }
    }

    fn note_slot(&mut self, slot: u16, overlap: impl FnOnce(Overlap) -> Overlap) {
        let Some(slots) = &mut self.slots else { return };
        let end = slots.stretch.get_or_insert_with(Stretch::new).end.clone();
        let open = slots.enter(slot);
        open.overlap = overlap(open.overlap);
        if open.ends.last() != Some(&end) {
            open.ends.push(end);
        }
    }

    /// Adds what commands of the present stretch wait for to those under way.
    #[inline]
    pub(super) fn push(&mut self, done: BoxFuture<'a, Done>) {
        self.running.push_back(match self.slots.as_ref().and_then(|slots| slots.stretch.clone()) {
            Some(stretch) => stretch.until(done).boxed(),
            None => done,
        });
    }

    /// Whether `plan` may be deferred. Many commands on one slot are quicker if they wait unstarted, and then share batches.
    ///
    /// A deferred command has passed the checks of users, pauses and databases, so it must start soon. A wait for a load may be long.
    #[inline]
    pub(in crate::resp) fn may_defer(&self, plan: &Plan) -> bool {
        let (Some(slots), Commands::One(command)) = (&self.slots, &plan.commands) else { return false };
        let mut each = command.keys().map(|key| self.frontend.slot_of(key));
        let slot = each.next().filter(|first| each.all(|slot| slot == *first));
        let may_wait_long = slots.waits_for_load || command.waits_for_load();
        !(self.is_empty() || plan.terms.is_ordered || plan.terms.with_outcome || may_wait_long)
            && self.has_room(1)
            && slot.is_some_and(|slot| {
                slots.busy(slot).is_none_or(|open| open.commands < limits::RESP_SLOT_DEPTH)
            })
    }

    /// Has `plan` start once the commands under way on its slot have ended. It [may be deferred](Self::may_defer).
    pub(in crate::resp) fn defer(&mut self, dispatcher: &'a Dispatcher, plan: Plan, deferral: Deferral) {
        let Plan { commands: Commands::One(command), terms, .. } = plan else {
            unreachable!("only a single command is deferred")
        };
        self.end_batches(dispatcher);
        dispatcher.begin(&command, &terms.options, &mut self.tally);
        self.note(&command, &terms);
        self.overlap = Overlap::Mixed;
        self.admitted += 1;
        self.weigh(terms.is_slow);
        self.admission.atomic += usize::from(matches!(command, Command::Perform(..)));

        let (Some(slots), Some(key)) = (&mut self.slots, command.key()) else {
            unreachable!("a deferred command has a slot")
        };
        let (stretch, abandoned) = (Stretch::new(), slots.abandoned.clone());
        let open = slots.enter(self.frontend.slot_of(key.as_bytes()));
        open.has_deferred = true;
        let earlier = mem::replace(&mut open.ends, SmallVec::from_buf([stretch.end.clone()]));

        let refusal = Err(CoordinatorError::Overloaded("the connection ends"));
        let refused = Share::of(&self.budget).charge(terms.answer(refusal, self.backend.now()));
        let (backend, run) = (self.backend, self.run_one(command, terms, false));
        let done = async move {
            for end in earlier {
                end.cancelled().await;
            }
            if let Some(answered) = deferral.follows_writes.then(|| backend.await_writes()).flatten() {
                answered.await;
            }
            // It gets its tag only now, and must not undo what its client has since written elsewhere.
            match deferral.permit {
                Some(permit) if !permit.admits().await || abandoned.is_cancelled() => refused,
                _ => run.await,
            }
        };
        self.running.push_back(stretch.until(done).boxed());
    }

    /// Lets no deferred command start, except those of a transaction.
    pub(in crate::resp) fn drop_deferred(&self) {
        self.slots.iter().for_each(|slots| slots.abandoned.cancel());
    }
}

impl OpenSlots {
    /// The slot, unless all its commands have ended.
    fn busy(&self, slot: u16) -> Option<&OpenSlot> {
        let open = self.slots.find(hash(slot), |open| open.slot == slot)?;
        open.ends.iter().any(|end| !end.is_cancelled()).then_some(open)
    }

    /// Counts one more command of the slot.
    fn enter(&mut self, slot: u16) -> &mut OpenSlot {
        let entry = self.slots.entry(hash(slot), |open| open.slot == slot, |open| hash(open.slot));
        let open = entry.or_insert_with(OpenSlot::default).into_mut();
        open.ends.retain(|end| !end.is_cancelled());
        if open.ends.is_empty() {
            *open = OpenSlot { slot, ..OpenSlot::default() };
        }
        open.commands += 1;
        open
    }

    /// Call it once no batch is open. A command that joined the stretch later could wait for one that waits for the stretch.
    pub(super) fn end_stretch(&mut self) {
        self.stretch = None;
    }

    pub(super) fn clear(&mut self) {
        self.slots.clear();
        self.slots.shrink_to(limits::USUAL_RUN, |open| hash(open.slot));
        (self.stretch, self.waits_for_load) = (None, false);
    }
}

/// Spreads a slot over all bits, because the table also compares the highest.
fn hash(slot: u16) -> u64 {
    u64::from(slot).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

impl Stretch {
    fn new() -> Self {
        let end = CancellationToken::new();
        Self { _guard: Arc::new(end.clone().drop_guard()), end }
    }

    /// Lets the stretch last until `done` has ended. If that postpones a read, it lasts until the read has been repeated.
    async fn until(self, done: impl Future<Output = Done>) -> Done {
        match done.await {
            done if done.has_postponed() => Done::Parts(vec![done, Done::Passed(self)]),
            done => done,
        }
    }
}

impl Done {
    fn has_postponed(&self) -> bool {
        match self {
            Self::Postponed(_) | Self::Unread(_) => true,
            Self::Parts(parts) => parts.iter().any(Self::has_postponed),
            Self::Answer(..) | Self::Admitted(_) | Self::Passed(_) => false,
        }
    }
}
