//! Pure: models of one rule each, small enough for [`model`] to search their states.
//!
//! They are a package of their own because only they need an optimized build for their tests.
//!
//! Ordinary tests meet all states of a scenario, or as many as `bounded.rs` lists for it. Others leave out each sentence of the
//! rules and demand a counterexample.
//! A new sentence is a `Sentence`, the place that heeds it, and a line of `NEEDED` in `tests.rs`. A longer
//! search:
//!
//! ```text
//! SHOAL_MODEL_STATES=8000000 SHOAL_MODEL_WALKS=1000000 cargo test --release -p shoal-models watermark -- --nocapture
//! ```
//!
//! They try states nearest first, and print the shortest way to a broken promise.

#[cfg(test)]
mod absence;
pub mod atomic;
#[cfg(test)]
mod bounded;
#[cfg(test)]
mod cut_off;
#[cfg(test)]
mod doubts;
pub mod handover;
#[cfg(test)]
mod leader_lease;
#[cfg(test)]
mod leader_tail;
pub mod model;
#[cfg(test)]
mod recovery;
#[cfg(test)]
mod refetch;
#[cfg(test)]
mod refill;
pub mod regions;
#[cfg(test)]
mod rollback;
#[cfg(test)]
mod testing;
pub mod transactions;
pub mod watermark;
#[cfg(test)]
mod write_order;
