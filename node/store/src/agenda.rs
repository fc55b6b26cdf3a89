//! Pure: when each shard needs upkeep although nobody has touched it.

use shoal_proto::types::UnixMillis;
use std::ops::Range;

/// A search skips so many shards at once if none of them is due.
const GROUP: usize = 64;

/// How far time and anti-entropy have come.
#[derive(Clone, Copy)]
pub(crate) struct Moment {
    pub(crate) time: UnixMillis,
    /// How often any vnode was settled further.
    pub(crate) settlings: u64,
}

impl Moment {
    pub(crate) const NEVER: Self = Self { time: UnixMillis(u64::MAX), settlings: u64::MAX };

    /// Either part is enough.
    fn has_come(self, now: Self) -> bool {
        self.time <= now.time || self.settlings <= now.settlings
    }

    fn earlier(self, other: Self) -> Self {
        Self { time: self.time.min(other.time), settlings: self.settlings.min(other.settlings) }
    }
}

pub(crate) struct Agenda {
    by_shard: Box<[Moment]>,
    /// No shard of a group is due before this.
    by_group: Box<[Moment]>,
    /// The time of the last search.
    searched_at: UnixMillis,
}

impl Agenda {
    pub(crate) fn new(shards: usize) -> Self {
        let never = |count| vec![Moment::NEVER; count].into();
        Self { by_shard: never(shards), by_group: never(shards.div_ceil(GROUP)), searched_at: UnixMillis(0) }
    }

    pub(crate) fn set(&mut self, shard: usize, due: Moment) {
        self.by_shard[shard] = due;
        self.by_group[shard / GROUP] = self.by_group[shard / GROUP].earlier(due);
    }

    /// The first of `shards` that is due.
    pub(crate) fn first_due(&mut self, shards: Range<usize>, now: Moment) -> Option<usize> {
        if now.time < std::mem::replace(&mut self.searched_at, now.time) {
            // The clock was set back, so a pause may have become far too long.
            let waiting = self.by_shard.iter_mut().chain(&mut self.by_group);
            waiting.filter(|due| due.time < Moment::NEVER.time).for_each(|due| due.time = UnixMillis(0));
        }
        (shards.start / GROUP..shards.end.div_ceil(GROUP)).find_map(|group| {
            self.by_group[group].has_come(now).then_some(())?;
            let members = group * GROUP..self.by_shard.len().min((group + 1) * GROUP);
            self.by_group[group] =
                self.by_shard[members.clone()].iter().copied().fold(Moment::NEVER, Moment::earlier);
            (members.start.max(shards.start)..members.end.min(shards.end))
                .find(|shard| self.by_shard[*shard].has_come(now))
        })
    }
}
