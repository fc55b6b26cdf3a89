//! A pipeline's share of the work that its core may have under way.
//!
//! The first command after a rest chooses the window. Those behind it stay within the allowance there, and so fill no window.

use super::{Done, Pipeline};
use crate::{Command, Dispatcher, resp::plan::Plan};
use futures::FutureExt as _;
use shoal_node_base::limits;
use shoal_node_coordinator::{Need, Permit, weight};
use std::cell::OnceCell;

#[derive(Default)]
pub(super) struct Admission {
    /// A foreign backend has no window.
    permit: Option<Permit>,
    /// The room for which the next command has queued.
    pub(super) reserved: Option<Permit>,
    /// It is looked up once in a turn, and only if commands overlap.
    allowance: OnceCell<usize>,
    /// The commands under way that are atomic operations of their own.
    pub(super) atomic: usize,
    /// Those that may be slow. Each counts as [`limits::RESP_SLOW_WEIGHT`] among the commands that are admitted.
    pub(super) slow: usize,
    /// Their weight in the window. It is looked up as the allowance is.
    slow_weight: OnceCell<usize>,
    /// One of the commands may wait for another client or another region.
    pub(super) is_exempt: bool,
}

impl Admission {
    pub(super) fn new(dispatcher: Option<&Dispatcher>) -> Self {
        Self { permit: dispatcher.map(|it| it.coordinator.admission.permit()), ..Self::default() }
    }

    /// Chooses the window by the first command.
    #[inline]
    pub(super) fn choose(&mut self, need: impl FnOnce() -> Need) {
        if let Some(permit) = &mut self.permit {
            permit.choose(need);
            self.allowance = OnceCell::new();
        }
    }

    /// All `commands` that were under way have ended.
    #[inline]
    pub(super) fn finish(&mut self, commands: usize) {
        if let Some(permit) = &mut self.permit {
            if self.atomic > 1 {
                permit.spread();
            }
            if self.slow > 0 {
                permit.finish_slow(self.slow);
            }
            permit.finish(commands - self.slow * (limits::RESP_SLOW_WEIGHT - 1));
        }
        (self.atomic, self.slow, self.is_exempt) = (0, 0, false);
    }
}

impl Pipeline<'_> {
    /// Counts a command that has begun as one that may be slow, if it `is_slow`.
    #[inline]
    pub(super) fn weigh(&mut self, is_slow: bool) {
        if is_slow {
            self.admitted += limits::RESP_SLOW_WEIGHT - 1;
            self.admission.slow += 1;
        }
    }

    /// Whether the window has room for so many more commands.
    #[inline]
    pub(super) fn is_allowed(&self, commands: usize) -> bool {
        let Admission { permit, allowance, .. } = &self.admission;
        let look_up = || permit.as_ref().map_or(usize::MAX, Permit::allowance);
        self.admitted == 0 || self.weight() + commands <= *allowance.get_or_init(look_up)
    }

    /// Queues for room if the window is full, and says whether it does. Reads pass, because this node's copy may answer them.
    #[inline]
    pub(in crate::resp) fn queues_for(&mut self, plan: &Plan) -> bool {
        let Some(dispatcher) =
            self.frontend.dispatcher.as_ref().filter(|_| self.is_empty() && !self.has_reserved())
        else {
            return false;
        };
        let needs = plan.commands().iter().map(|command| dispatcher.need(command, &plan.terms.options));
        self.admission.choose(|| needs.max().unwrap_or_default());
        let Some(permit) = &self.admission.permit else { return false };
        if plan.commands().iter().all(Command::is_read) || !permit.is_window_full() {
            return false;
        }
        let weight: usize = plan.commands().iter().map(Command::weight).sum();
        if weight > 0 {
            self.about_all = true;
            self.running.push_back(permit.queue(weight.min(limits::RESP_BATCH)).map(Done::Admitted).boxed());
        }
        weight > 0
    }

    /// Whether the window keeps room for its next command.
    pub(in crate::resp) fn has_reserved(&self) -> bool {
        self.admission.reserved.is_some()
    }

    /// Tells the window what a turn has left under way. Nothing counts that waits for a client, such as one that `must_read` first.
    #[inline]
    pub(in crate::resp) fn report(&mut self, must_read: bool) {
        let is_idle = must_read || self.about_all || self.admission.is_exempt || self.is_empty();
        let weight = if is_idle { 0 } else { self.weight() };
        self.admission.permit.iter_mut().for_each(|permit| permit.hold(weight));
        (self.admission.reserved, self.admission.allowance) = (None, OnceCell::new());
        self.admission.slow_weight = OnceCell::new();
    }

    #[inline]
    fn weight(&self) -> usize {
        let Admission { permit, atomic, slow, slow_weight, .. } = &self.admission;
        let look_up = || permit.as_ref().map_or(limits::RESP_SLOW_WEIGHT, Permit::slow_weight);
        let relief =
            if *slow == 0 { 0 } else { slow * (limits::RESP_SLOW_WEIGHT - slow_weight.get_or_init(look_up)) };
        // A command of more keys runs them one batch after the other.
        weight((self.admitted - relief).min(limits::RESP_BATCH), self.bytes)
            + atomic * (limits::ATOMIC_WEIGHT - 1)
    }
}
