//! Read repair: a read that finds owners behind sends them the newest version.
//!
//! - `blocking` does so before the answer, if too few owners hold that version. A later read could otherwise miss it.
//! - `background` does so afterwards, for a sample of the reads that asked too few owners to notice. `samples` draws them, and
//!   `compare` finds the owners that are behind.

mod background;
mod compare;
pub(crate) mod samples;

mod blocking;
