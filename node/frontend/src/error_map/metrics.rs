//! What metrics say for what the coordinator could not do.

use shoal_node_base::metrics::Failure;
use shoal_node_coordinator::CoordinatorError;

/// The label under which an error is counted.
pub(crate) fn failure_label(error: &CoordinatorError) -> Failure {
    match error {
        CoordinatorError::NotReady | CoordinatorError::NoTime => Failure::NotReady,
        CoordinatorError::Unavailable { .. }
        | CoordinatorError::SessionUnmet { .. }
        | CoordinatorError::Flushed { .. }
        | CoordinatorError::TooLate { .. }
        | CoordinatorError::Unfinished { .. } => Failure::Unavailable,
        CoordinatorError::Timeout { .. } => Failure::Timeout,
        CoordinatorError::Overloaded(_) => Failure::Overloaded,
        CoordinatorError::TagAhead { .. } => Failure::TagAhead,
        CoordinatorError::Full { .. } => Failure::OutOfMemory,
        CoordinatorError::TooLarge(_)
        | CoordinatorError::TagUnusable { .. }
        | CoordinatorError::Invalid(_) => Failure::Invalid,
    }
}
