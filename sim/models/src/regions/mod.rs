//! The rule by which regions replicate, as a small model: one key, and copies that come late, twice or never.
//!
//! A region is one register here; [`watermark`](crate::watermark) shows that its owners act as one. Expiry, flushes, atomic
//! operations, lost memory and tombstones dropped for lack of room are left out.
//!
//! It knows nothing of the product, which has the rule in `node/replica/src/region/` and `node/store/src/regions.rs`.

pub mod rule;
pub mod scenario;
pub mod state;
pub mod step;

#[cfg(test)]
mod tests;
