//! Pure: Shoal's commands. This crate has their table, their code, and the ACL rules about them.
//!
//! It is a part of `shoal-node`. Only the items that `shoal-node` re-exports are a stable API.
//!
//! One [row](table::Command) holds a command's arity, keys, categories, flags, event, help and code. RESP, scripts, ACL rules,
//! quotas, imports and `COMMAND` read it. The code is a function from arguments and a [`Workspace`] to an output. Only the leader
//! of a round runs it, and owners store the result, so a command knows nothing of replication.

pub mod acl;
mod bitfield;
mod bitmap;
pub mod blocking;
mod collection;
pub mod compare;
pub mod condition;
mod counter;
#[cfg_attr(madsim, expect(dead_code, reason = "the simulation runs no scripts"))]
pub mod demand;
mod digest;
pub mod dump;
pub mod effect;
mod error;
mod event;
pub mod expiry;
mod float;
pub mod glob;
mod hyperloglog;
pub mod increment;
mod key;
mod lease;
pub mod limits;
mod listing;
pub mod lock;
pub mod memcached;
pub mod number;
pub mod object;
pub mod options;
pub mod parts;
mod places;
pub mod program;
pub mod pubsub;
pub mod rate_limit;
pub mod rdb;
mod rehearsal;
pub mod replace;
#[cfg(not(madsim))]
mod script;
mod server;
pub mod stream;
mod string;
pub mod table;
pub mod testing;
#[cfg(test)]
mod tests;
pub mod touch;
pub mod transaction;
mod typed;
pub mod undeclared;
mod word;
mod workspace;

pub use collection::typed as collections;
pub use digest::digest;
pub use error::{CROSS_SLOT, NOT_ONE_SLOT, OUT_OF_TIME, ProgramError, REBUILDING, TOO_MUCH, WRONG_TYPE};
pub use typed::{Typed, is_out_of_memory};
pub use word::is;
pub use workspace::{Cell, Item, TimeLimit, Workspace};

use word::{flag, keyword, words};

/// The version of Redis that Shoal reports. Some clients cache nothing with an older one.
pub const REDIS_VERSION: &str = "7.4.0";
