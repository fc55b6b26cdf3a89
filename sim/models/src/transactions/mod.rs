//! The rule that keeps operations on several keys whole, as a small model: two keys, and messages that come late, twice or never.
//!
//! An operation on one key is a round that owners store at once, as in [`atomic`](crate::atomic). That model has plain writes,
//! receipts and guesses, and this one leaves them out. A rebuild and a round of anti-entropy are one step each.
//!
//! It knows nothing of the product, which has the rule in `node/replica/src/paxos/staging.rs` and `node/coordinator/src/atomic/`.

pub mod rule;
pub mod state;
pub mod step;

#[cfg(test)]
mod tests;
