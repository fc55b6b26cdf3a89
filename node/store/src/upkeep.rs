//! Background work in bounded steps: expiry, eviction of excess, and the clearing of a vnode.

use crate::{Store, agenda::Moment, shard::Due, shards::Chore};
use shoal_proto::types::{UnixMillis, Vnode};
use std::sync::atomic::Ordering::Relaxed;
use tokio::task::yield_now;

/// Steps of expiry under one hold of a shard's lock. Requests wait meanwhile.
const STEPS_AT_ONCE: usize = 32;

/// After so many steps, whoever else waits for the thread has its turn.
const STEPS_IN_A_ROW: usize = 128;

/// Entries forgotten in one step.
const CLEARED_AT_ONCE: usize = 256;

impl Store {
    /// Turns expired values into tombstones, drops tombstones and eviction records that are settled or have stood for their life,
    /// gives back memory beyond the limit, and compresses cold values; at most `budget` steps of all these, a few at a time from each shard in turn.
    /// Returns how many: fewer than `budget` means that nothing is due any more.
    pub fn expire(&self, now: UnixMillis, budget: usize) -> usize {
        self.take_steps(&mut 0, now, budget, 0)
    }

    /// Does all that [`Store::expire`] finds due, and yields after every few steps.
    #[doc(hidden)]
    pub async fn keep_up(&self, now: impl Fn() -> UnixMillis) {
        let mut idle = 0;
        while self.take_steps(&mut idle, now(), STEPS_IN_A_ROW, 1) == STEPS_IN_A_ROW {
            yield_now().await;
        }
    }

    /// Waits until a write has left evictions to [`Store::keep_up`].
    #[doc(hidden)]
    pub async fn exceeds_limit(&self) {
        self.slack.used.notified().await;
    }

    /// Visits the shards that were touched or are due, until a whole lap of them is `idle`. A visit counts as `least_steps` at least.
    fn take_steps(&self, idle: &mut usize, now: UnixMillis, budget: usize, least_steps: usize) -> usize {
        self.settle_loan(now);
        self.settle_loans(now);
        self.sweep_versions(now);
        shoal_pages::release_unused();
        let (mut done, count) = (0, self.shards.len());
        while done < budget && *idle < count {
            // Goes on next time where it ended, lest a shard that is always busy keep the others from their turn.
            let first = self.next_kept_up.load(Relaxed);
            let end = count.min(first + count - *idle);
            let touched = self.shards.listed(Chore::Upkeep, first).next().filter(|number| *number < end);
            let moment = Moment { time: now, settlings: self.agreement.marks.settlings() };
            let found = self.agenda.lock().first_due(first..touched.unwrap_or(end), moment).or(touched);
            let next = found.map_or(end, |number| number + 1);
            self.next_kept_up.store(next % count, Relaxed);
            *idle += next - first;
            if let Some(number) = found {
                let steps = (budget - done).min(STEPS_AT_ONCE);
                let taken = self.visit(number, now, steps);
                done += taken.max(least_steps);
                if taken == steps {
                    *idle = 0;
                }
            }
        }
        done
    }

    /// Takes at most so many `steps` in a shard, and returns how many. A shard that has none left rests until it is touched or due.
    fn visit(&self, number: usize, now: UnixMillis, steps: usize) -> usize {
        let mut shard = self.shards.lock_for_chore(number);
        let taken = shard.expire(now, steps);
        if taken == steps || shard.cooling_due().is_some_and(|due| due <= now) {
            drop(shard);
            return taken + self.cool(number, Due::All, steps - taken, now);
        }
        self.agenda.lock().set(number, shard.next_due(now));
        self.shards.strike(Chore::Upkeep, number, &shard);
        // Done here in the background, these leave less to a seal or to a client's question.
        self.shards.strike(Chore::Await, number, &shard);
        self.count(number, &shard);
        taken
    }

    /// Forgets the entries, eviction records and watermarks of `vnode`. Nobody may use it meanwhile.
    pub fn clear_vnode(&self, vnode: Vnode) {
        while !self.clear_some(vnode) {}
    }

    /// Takes one short step of [`Store::clear_vnode`]. Returns whether it was the last.
    #[doc(hidden)]
    pub fn clear_some(&self, vnode: Vnode) -> bool {
        let mut budget = CLEARED_AT_ONCE;
        for number in self.agreement.occupancy.shards(vnode, None, 0) {
            let mut shard = self.shards.lock(number);
            budget -= shard.clear_vnode(vnode, budget);
            if budget == 0 {
                return false;
            }
            if shard.is_vacant(vnode, None) {
                self.agreement.occupancy.remove(vnode, None, number);
            }
        }
        self.agreement.marks.reset(vnode);
        self.agreement.digests.reset(vnode);
        self.agreement.reset_regions(vnode);
        true
    }
}
