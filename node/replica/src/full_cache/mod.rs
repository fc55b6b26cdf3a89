//! What a replica needs only once memory is full. Owners then evict by themselves, so a key may have fewer copies than owners.
//!
//! - `homes` says which owners keep a key.
//! - `misses` tells whether another owner could have a key that this node lacks.
//! - `fills` lets the write that follows a miss wait for a later message.
//! - `second_copies` keeps popular keys on two owners.
//! - `doubts` keeps a removed value from coming back with the only owner that held it.
//! - `spared` finds room for the keys that may not be evicted.

pub mod doubts;
mod fills;
pub mod homes;
pub(crate) mod misses;
pub mod second_copies;
pub(crate) mod spared;
