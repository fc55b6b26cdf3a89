//! Pure: how far this node has come in handing its values to their [heirs](crate::full_cache::homes::heir).

/// The state of the latest attempt.
#[derive(Debug, Default)]
pub(crate) struct Bequest {
    /// The epoch in which the change of members began.
    change: u64,
    /// The vnodes that heirs had taken before the attempt, and its pages since.
    progress: (u64, u64),
    is_done: bool,
    /// A new partner still lacks the values of quorums.
    pub(crate) owes_partner: bool,
}

impl Bequest {
    pub(crate) fn begin(&mut self, change: u64, vnodes: usize, is_done: bool, owes_partner: bool) {
        *self = Self { change, progress: (vnodes as u64, 0), is_done, owes_partner };
    }

    pub(crate) fn count_page(&mut self) {
        self.progress.1 += 1;
    }

    /// `None` if nothing is left to do in this `change`. Attempts that fail at the same page never exceed each other.
    pub(crate) fn progress(&self, change: u64) -> Option<(u64, u64)> {
        match self.change == change {
            true => (!self.is_done).then_some(self.progress),
            false => Some((0, 0)),
        }
    }
}
