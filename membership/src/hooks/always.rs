//! Invariants, which tests and the simulation check and an optimized node does not.

use super::mutant;

/// The simulation's profile has no debug assertions.
const IS_CHECKED: bool = cfg!(any(debug_assertions, madsim));

/// States an invariant. `holds` must change nothing, since an optimized build does not call it.
///
/// An invariant follows from this node's own code. What a peer, a client or a file could make false is an error to handle.
/// Beside a deliberate bug nothing is checked: that bug is there to prove a judge, and the run must get as far.
///
/// # Panics
/// When it is checked and does not hold.
#[doc(hidden)]
#[inline]
#[track_caller]
pub fn always(invariant: &'static str, holds: impl FnOnce() -> bool) {
    if IS_CHECKED && !mutant::is_any_active() {
        assert!(holds(), "broken invariant: {invariant}");
    }
}
