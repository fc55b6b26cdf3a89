//! Pure: bounds one step of a walk, however few of the entries that it examines are wanted.

use crate::arena::Loc;

/// To enter a shard costs about as much as to examine so many entries.
const SHARD_ENTRIES: usize = 4;

pub(crate) struct Effort {
    /// In entries examined.
    pub(crate) spent: usize,
    most: usize,
    /// The index's mark of the first entry that was left for the next step.
    pub(crate) stopped_at: Option<u16>,
}

impl Effort {
    /// The next step may examine the entries of one mark again, so `most` must be far more than these.
    pub(crate) fn new(most: usize) -> Self {
        Self { spent: 0, most, stopped_at: None }
    }

    pub(crate) fn unbounded() -> Self {
        Self::new(usize::MAX)
    }

    /// Returns whether the step may go on in another shard.
    pub(crate) fn enter_shard(&mut self) -> bool {
        self.spent += SHARD_ENTRIES;
        self.spent < self.most
    }

    /// Ends `walk` once the effort is spent, between two marks.
    pub(crate) fn bound(
        &mut self,
        walk: impl Iterator<Item = (u16, Loc)>,
    ) -> impl Iterator<Item = (u16, Loc)> {
        let mut last = None;
        walk.take_while(move |(mark, _)| {
            let goes_on = last.replace(*mark) == Some(*mark) || self.spent < self.most;
            self.spent += 1;
            self.stopped_at = (!goes_on).then_some(*mark);
            goes_on
        })
    }
}
