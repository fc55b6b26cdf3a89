//! Pure: which window a request counts in, by what it may wait for.
//!
//! A window takes late work for a sign of load, and shrinks. But work is also late if it waits for one slow owner, or in the queue of
//! one vnode. So once work has been late, these two kinds get windows of their own, and take no room from requests that need neither.
//!
//! Each window admits as much as finishes in it within the target time. So under a flood, all together admit about as much as one would.

use super::window::Window;
use shoal_membership::ClusterView;
use shoal_proto::types::{Consistency, Vnode};
use std::{collections::BTreeSet, time::Duration};

const USUAL: usize = 0;
const OF_OWNERS: usize = 1;
/// Slow vnodes are spread over so many windows, which together are as large as one. A window for each would let a flood in.
const OF_VNODES: usize = 8;
pub(super) const WINDOWS: usize = OF_OWNERS + 1 + OF_VNODES;

/// Requests are told apart for so many target times after the last late one.
const WARY_FOR: u32 = 200;
/// Work that takes one part in so many of the target time has waited for nothing.
const QUICK_PART: u32 = 8;

/// What a request may wait for. One with several keys has the greatest need of them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Need {
    /// The quickest owners will do.
    #[default]
    Nothing,
    /// Its turn among the atomic operations of this vnode.
    Vnode(Vnode),
    /// An owner that is slow, or may be.
    SlowOwner,
}

/// What one core has learnt from late work.
#[derive(Debug, Default)]
pub(super) struct Suspects {
    /// When work was last late, unless that is long ago.
    late_at: Option<Duration>,
    vnodes: BTreeSet<Vnode>,
}

impl Need {
    /// That of a request for `key` at `level`.
    pub(crate) fn of(view: &ClusterView, key: &[u8], level: Consistency, is_atomic: bool) -> Self {
        let Some(vnode) = view.vnode_of(key) else { return Self::Nothing };
        let owners = view.owners(vnode);
        let (required, slow) =
            (level.required(owners.len()), owners.iter().filter(|it| view.is_slow(**it)).count());
        // The cluster takes seconds to agree that a member is slow, and never does if only one link is.
        let is_any_known = || (0..view.members().len()).any(|member| view.is_slow(member as u16));
        match () {
            () if slow > 0 && required + slow > owners.len() => Self::SlowOwner,
            () if required > Consistency::Quorum.required(owners.len()) && !is_any_known() => Self::SlowOwner,
            () if is_atomic => Self::Vnode(vnode),
            () => Self::Nothing,
        }
    }
}

/// The window with this number, on one of so many `cores`.
pub(super) fn new_window(number: usize, cores: usize) -> Window {
    Window::new(cores, if number > OF_OWNERS { OF_VNODES } else { 1 })
}

impl Suspects {
    /// Whether work has lately been late. Otherwise all requests count in the usual window, and their needs do not matter.
    pub(super) fn is_wary(&self) -> bool {
        self.late_at.is_some()
    }

    /// The number of the window for a request with this need.
    pub(super) fn window_of(&self, need: Need) -> usize {
        match need {
            Need::SlowOwner => OF_OWNERS,
            Need::Vnode(vnode) if self.vnodes.contains(&vnode) => {
                OF_OWNERS + 1 + usize::from(vnode.0) % OF_VNODES
            }
            Need::Nothing | Need::Vnode(_) => USUAL,
        }
    }

    /// Learns from work that `took` so long. If others `queue` for its window, it may have been prompt only because they did.
    #[inline]
    pub(super) fn finish(
        &mut self,
        need: Need,
        (now, took): (Duration, Duration),
        target: Duration,
        queue: bool,
    ) {
        if took > target {
            self.late_at = Some(now);
        } else if self.late_at.is_some_and(|at| now.saturating_sub(at) > WARY_FOR * target) {
            *self = Self::default();
        }
        match need {
            Need::Vnode(vnode) if took > target => _ = self.vnodes.insert(vnode),
            Need::Vnode(vnode) if !queue || took < target / QUICK_PART => _ = self.vnodes.remove(&vnode),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TARGET: Duration = Duration::from_millis(48);

    #[test]
    fn a_vnode_has_its_own_window_from_late_work_until_it_is_prompt_by_itself() {
        let (mut suspects, [slow, other]) = (Suspects::default(), [3, 4].map(|it| Need::Vnode(Vnode(it))));
        let mut finish = |need, now, took, queue| {
            suspects.finish(need, (now, took), TARGET, queue);
            ([slow, other].map(|it| suspects.window_of(it) != USUAL), suspects.is_wary())
        };
        assert_eq!(finish(slow, TARGET, TARGET, false), ([false, false], false));
        for (took, queue) in [(TARGET / 2, false), (TARGET / 16, true)] {
            assert_eq!(finish(slow, TARGET, 2 * TARGET, false), ([true, false], true));
            assert_eq!(finish(slow, TARGET, TARGET / 2, true), ([true, false], true));
            assert_eq!(finish(slow, TARGET, took, queue), ([false, false], true));
        }
        assert_eq!(finish(other, TARGET, 2 * TARGET, false), ([false, true], true));
        assert_eq!(finish(Need::Nothing, (WARY_FOR + 2) * TARGET, TARGET, false), ([false, false], false));
    }

    #[test]
    fn the_windows_of_all_vnodes_let_in_a_burst_of_the_size_of_one_window() {
        let allowances = Vec::from_iter((0..WINDOWS).map(|number| new_window(number, 1).allowance(0)));
        assert_eq!(allowances[OF_OWNERS + 1..].iter().sum::<usize>(), allowances[USUAL]);
    }
}
