//! What a coordinator needs only once memory is full. One owner may then be alone with a key, so the misses of the others prove nothing.
//!
//! - `finality` decides when a miss is final, and `homes` has a read wait until it is.
//! - `search` keeps the atomic operations that wait for a slow owner, and `search_driver` moves them between it and the rounds.
//! - `round_doubts` and `expiry_doubts` leave a doubt for the owners without which a key was taken for missing.

mod expiry_doubts;
pub(crate) mod finality;
mod homes;
mod round_doubts;
pub(crate) mod search;
mod search_driver;

#[cfg(test)]
mod tests;
