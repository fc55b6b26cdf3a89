//! The rule of atomic operations as a small model: one key, three owners, every message late, lost or repeated.
//!
//! ```text
//! scenario + rule -> steps -> states -> model::exhaustive: is there a history that no order of the operations explains?
//! ```
//!
//! The result of an atomic operation is an *edit*: a version that keeps the tag of the write it builds on, and adds the *ballot*
//! of its round. Any owner may lead a round, as in Paxos. Plain writes know nothing of ballots, and a later one always wins.
//! An *epoch* stands for the product's stamps: the generations of the owners, and the record that names them.
//!
//! The model leaves out eviction, flushes, changes of expiry and operations on several keys. It takes for granted that owners
//! agree on what they drop, and on who they are: see [`watermark`](crate::watermark) and [`handover`](crate::handover).

mod guess;
pub mod history;
pub mod operation;
mod owner;
pub mod quorum;
mod round;
pub mod rule;
pub mod scenario;
pub mod state;
pub mod step;

#[cfg(test)]
mod tests;
