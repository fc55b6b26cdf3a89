//! The commands of atomic operations. Each is a function from arguments and a [`Workspace`] to an output.
//!
//! The crate `shoal-commands` has their code. These are its released names.

pub use shoal_commands::{
    Cell, Item, ProgramError, TimeLimit, Typed, Workspace, digest,
    dump::is_replayable,
    program::{call, is_slow},
};

/// Compare-and-set and compare-and-delete.
pub mod compare {
    pub use shoal_commands::compare::{Expected, Swapped, delete, set};
}

/// An increment that gives a new counter its TTL in the same step.
pub mod increment {
    pub use shoal_commands::increment::by;
}

/// Locks with fencing tokens.
pub mod lock {
    pub use shoal_commands::lock::{acquire, release, renew};
}

/// The commands of memcached that read and write in one step.
pub mod memcached {
    pub use shoal_commands::memcached::{After, Change, Edit, Edited, Mode};
}

/// Rate limits.
pub mod rate_limit {
    pub use shoal_commands::rate_limit::{Admission, Demand, take};
}

/// A change of expiry as an atomic operation.
pub mod touch {
    pub use shoal_commands::touch::{Touched, program, rank};
}
