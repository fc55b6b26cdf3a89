use shoal_node_coordinator::CoordinatorError;

/// The line that tells a memcached client what the coordinator could not do. Clients know two kinds: what they have to
/// change, and what the server may get over.
#[must_use]
pub fn memcached_error(error: &CoordinatorError) -> String {
    match error {
        // The words that clients look for.
        CoordinatorError::Full { .. } => "SERVER_ERROR out of memory storing object".into(),
        CoordinatorError::TooLarge(_)
        | CoordinatorError::TagAhead { .. }
        | CoordinatorError::TagUnusable { .. }
        | CoordinatorError::Invalid(_) => format!("CLIENT_ERROR {error}"),
        CoordinatorError::NotReady
        | CoordinatorError::NoTime
        | CoordinatorError::Unavailable { .. }
        | CoordinatorError::Timeout { .. }
        | CoordinatorError::SessionUnmet { .. }
        | CoordinatorError::Overloaded(_)
        | CoordinatorError::Flushed { .. }
        | CoordinatorError::TooLate { .. }
        | CoordinatorError::Unfinished { .. } => format!("SERVER_ERROR {error}"),
    }
}

/// The status that tells a client of memcached's binary protocol the same.
#[must_use]
pub fn memcached_status(error: &CoordinatorError) -> u16 {
    const TOO_LARGE: u16 = 0x03;
    const INVALID: u16 = 0x04;
    const OUT_OF_MEMORY: u16 = 0x82;
    const BUSY: u16 = 0x85;
    const TEMPORARY: u16 = 0x86;
    match error {
        CoordinatorError::Full { .. } => OUT_OF_MEMORY,
        CoordinatorError::TooLarge(_) => TOO_LARGE,
        CoordinatorError::TagAhead { .. }
        | CoordinatorError::TagUnusable { .. }
        | CoordinatorError::Invalid(_) => INVALID,
        CoordinatorError::Overloaded(_) => BUSY,
        CoordinatorError::NotReady
        | CoordinatorError::NoTime
        | CoordinatorError::Unavailable { .. }
        | CoordinatorError::Timeout { .. }
        | CoordinatorError::SessionUnmet { .. }
        | CoordinatorError::Flushed { .. }
        | CoordinatorError::TooLate { .. }
        | CoordinatorError::Unfinished { .. } => TEMPORARY,
    }
}
