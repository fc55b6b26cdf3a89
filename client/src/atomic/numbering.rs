//! Pure: the number that each attempt at an atomic operation carries, and what follows a failed one.

use crate::ClientError;
use shoal_membership::cluster_time::DISAGREEMENT;
use shoal_proto::types::{OperationNumber, UnixMillis};
use std::time::Duration;

/// The lead grows by at most this, because a number that is ahead takes the leader's clock along.
const LEAD_STEP: Duration = Duration::from_millis(32);

/// What follows a failed attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Next {
    /// The caller gets the error.
    Fail,
    /// The same node, with another number.
    Renumber,
    /// Another node.
    Elsewhere,
}

/// The numbers of one operation.
#[derive(Debug, Default)]
pub(super) struct Numbering {
    number: Option<OperationNumber>,
    /// How far ahead of the clock a new number is issued. After a rebuild, owners refuse times up to [`DISAGREEMENT`] ahead.
    lead: Duration,
    /// Nodes refuse this client's times, so the node numbers the operation.
    is_left_to_node: bool,
    /// An attempt may have taken effect. The number never changes afterwards.
    pub(super) maybe: bool,
}

impl Numbering {
    /// The number for the next attempt, given an unused `id` and the cluster's time.
    pub(super) fn next(&mut self, id: u128, now: Option<UnixMillis>) -> Option<OperationNumber> {
        if !self.maybe {
            let issued = now.filter(|_| !self.is_left_to_node).map(|now| now.saturating_add(self.lead));
            self.number = issued.map(|issued| OperationNumber { id, issued, is_repeat: false });
        }
        self.number.map(|number| OperationNumber { is_repeat: self.maybe, ..number })
    }

    /// Notes that the latest attempt has failed.
    pub(super) fn after(&mut self, error: &ClientError) -> Next {
        self.maybe |= error.maybe();
        match error {
            ClientError::TagTooOld(_) | ClientError::TagAhead(_) if !self.maybe && self.number.is_some() => {
                self.is_left_to_node = matches!(error, ClientError::TagAhead(_)) || self.lead > DISAGREEMENT;
                self.lead += self.lead.clamp(Duration::from_millis(1), LEAD_STEP);
                Next::Renumber
            }
            ClientError::Invalid(_) | ClientError::PermissionDenied(_) | ClientError::OutOfMemory { .. } => {
                Next::Fail
            }
            ClientError::TagTooOld(_) => Next::Fail,
            _ if self.maybe && self.number.is_none() => Next::Fail,
            _ => Next::Elsewhere,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: UnixMillis = UnixMillis(1_000);
    const LOST: ClientError = ClientError::Disconnected { maybe: true };
    const TOO_OLD: ClientError = ClientError::TagTooOld(String::new());
    const AHEAD: ClientError = ClientError::TagAhead(String::new());

    #[test]
    fn an_operation_that_may_have_happened_keeps_its_number() {
        let mut numbering = Numbering::default();
        let first = numbering.next(1, Some(NOW)).unwrap();
        assert!(!first.is_repeat);
        for error in [LOST, AHEAD, ClientError::NotReady(String::new())] {
            assert_eq!(numbering.after(&error), Next::Elsewhere);
            assert_eq!(
                numbering.next(2, Some(UnixMillis::MAX)),
                Some(OperationNumber { is_repeat: true, ..first })
            );
        }
        assert_eq!(numbering.after(&TOO_OLD), Next::Fail);
    }

    #[test]
    fn a_first_attempt_that_is_too_old_gets_later_times_and_then_none() {
        let (mut numbering, mut times) = (Numbering::default(), Vec::new());
        while let Some(number) = numbering.next(1, Some(NOW)) {
            times.push(number.issued);
            assert_eq!(numbering.after(&TOO_OLD), Next::Renumber);
        }
        assert!(times.is_sorted_by(|a, b| a < b) && times.len() < 30, "{times:?}");
        assert!(times.last() > Some(&NOW.saturating_add(DISAGREEMENT)));
    }

    #[test]
    fn an_operation_without_a_number_is_repeated_only_if_nothing_was_done() {
        let mut numbering = Numbering::default();
        numbering.next(1, Some(NOW));
        assert_eq!(numbering.after(&AHEAD), Next::Renumber);
        assert_eq!(numbering.next(2, Some(NOW)), None);
        assert_eq!(numbering.after(&ClientError::Disconnected { maybe: false }), Next::Elsewhere);
        assert_eq!(numbering.after(&LOST), Next::Fail);
    }
}
