//! Brings a shard back under its limit, in steps of bounded length.

use crate::shard::*;

/// A shard that evicts has less than this part of its capacity free.
const FREE_PART: u64 = 16;

impl Shard {
    /// See [`Store::has_room_at`](crate::Store::has_room_at).
    pub(crate) fn has_room(&self) -> bool {
        let capacity = self.capacity();
        self.values().bytes < capacity - capacity / FREE_PART
    }

    /// Whether what is held beyond the ceiling may stay until later steps.
    pub(in crate::shard) fn may_wait(&mut self) -> bool {
        let beyond = self.used().saturating_sub(self.ceiling);
        let may_wait = self.slack.change(self.beyond, beyond);
        if may_wait {
            self.beyond = beyond;
        }
        may_wait
    }

    /// Moves values to flash, evicts them and drops tombstones until the limits hold: at most `budget` values, unless there is no slack for
    /// the rest.
    pub(in crate::shard) fn shed(&mut self, budget: usize, need: Need) {
        self.shed_tombstones();
        self.note_locks();
        let mut capacity = self.capacity();
        let for_policy = self.capacity_of_policy(capacity);
        self.policy.settle(&mut self.entries, for_policy);
        let mut done = 0;
        loop {
            let excess = self.values().bytes.saturating_sub(capacity);
            if excess == 0 || (done >= budget && self.may_wait()) {
                break;
            }
            done += 1;
            if let Some(at) = self.surplus_stub() {
                self.note_flash_full();
                self.evict_stub(at);
            } else {
                let Some((at, hash)) = self.victim(capacity, excess, done == 1) else {
                    break;
                };
                // After one lap, the policy has no other victim to offer.
                let may_stay = done as u64 <= self.entries.in_memory().count;
                let is_kept = !self.is_needless_on_flash(at, hash)
                    && (self.spill(at, hash)
                        || (may_stay && (self.keep_popular(at, hash) || self.reprieve(at))));
                if !is_kept {
                    self.evict_for(need, at, hash);
                }
            }
            capacity = self.capacity();
        }
        self.ceiling = self.ceiling.min(self.used()).max(self.limits.bytes);
        if self.beyond > 0 {
            self.may_wait();
        }
    }

    /// Makes room for a table that has grown. A large one counts like a lowered limit, so that this step stays short.
    pub(crate) fn shed_for_table(&mut self) {
        self.set_limits(self.limits);
        self.shed(EVICTIONS, Need::Limit);
    }

    /// Takes a step towards the limit, if it is exceeded. Returns whether it has evicted values, or got past some that stay.
    pub(in crate::shard) fn catch_up(&mut self) -> bool {
        if self.values().bytes <= self.capacity() {
            return false;
        }
        let victims = |it: &Self| it.counters.evictions() + it.counters.spills;
        let (earlier_victims, popular, reprieve) = (victims(self), self.popular_count(), self.reprieve);
        self.shed(16, Need::Limit);
        victims(self) > earlier_victims || self.popular_count() > popular || self.reprieve < reprieve
    }
}
