//! The memory of one node: keys and their newest known versions, bounded by bytes.
//!
//! The crate [`shoal_store`] implements it and describes its design. This module names its public API.

pub use shoal_store::{
    Digest, EvictedFor, EvictionPolicy, Found, Listener, MemoryPolicy, PutOutcome, Refused, Seen, Store,
    StoreConfig, StoreStats, Watermarks, weight,
};
pub(crate) use shoal_store::{Holders, List, Sight, Wanted};
