//! Pure: a check tells what a request would meet.
//!
//! While the checks of a node say that all keys have a quorum, a request at QUORUM through it succeeds. Only the failure detector
//! gets time, after a fault has begun. The stop of a node that has called itself safe to stop is no fault.

use crate::{history::SimTime, invariants::Violation};
use std::time::Duration;

/// Within so long gossip notices that a node is silent.
pub(super) const DETECTION: Duration = Duration::from_secs(6);
/// For so long after a fault the checks may be wrong. It is shorter, because a change of members that has lost its quorum is given up
/// after about [`DETECTION`], and the checks have to be judged before that.
const EXEMPT: Duration = Duration::from_millis(5_500);

/// A request at QUORUM that has failed.
pub(super) struct Failed<'a> {
    pub(super) began: SimTime,
    /// What the checks of its node said before it and after it.
    pub(super) had_quorum: [bool; 2],
    pub(super) what: &'a str,
}

#[derive(Debug, Default)]
pub(super) struct Honesty {
    last_fault: Option<SimTime>,
}

impl Honesty {
    pub(super) fn fault_begins(&mut self, now: SimTime) {
        self.last_fault = Some(now);
    }

    /// Judges a request as soon as it has failed.
    pub(super) fn judge(&self, failed: &Failed) -> Result<(), Violation> {
        let is_unnoticed = self.last_fault.is_some_and(|fault| failed.began < fault.plus(EXEMPT));
        if is_unnoticed || failed.had_quorum.contains(&false) {
            return Ok(());
        }
        Err(Violation::new(
            "honesty",
            format!("the checks promise a quorum for all keys, but {}", failed.what),
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_may_fail_only_if_a_check_says_so_or_cannot_know_yet() {
        let (fault, mut honesty) = (SimTime(1_000), Honesty::default());
        let may_fail = |honesty: &Honesty, began, had_quorum| {
            honesty.judge(&Failed { began, had_quorum, what: "" }).is_ok()
        };
        assert!(!may_fail(&honesty, SimTime(0), [true, true]));
        assert!(
            may_fail(&honesty, SimTime(0), [true, false]) && may_fail(&honesty, SimTime(0), [false, true])
        );
        honesty.fault_begins(fault);
        assert!(may_fail(&honesty, SimTime(0), [true, true]), "the fault began during the request");
        assert!(may_fail(&honesty, fault.plus(DETECTION / 2), [true, true]));
        assert!(!may_fail(&honesty, fault.plus(DETECTION), [true, true]));
    }
}
