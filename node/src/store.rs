//! The memory of one node: keys and their newest known versions, bounded by bytes.
//!
//! The crate [`shoal_store`] implements it and describes its design. This module names its public API.

#[doc(hidden)]
pub use shoal_store::{Codec, FlashConfig, FlashDevice, FlashFile};
pub(crate) use shoal_store::{
    Compressed, Compression, FlashState, Footprint, Heir, Held, Hits, Holders, InDoubt, List, Loads, Purpose,
    Recency, Refetch, Restore, Role, RoomSince, SavedPage, Scanned, Sight, Stub, Wanted,
};
pub use shoal_store::{
    Digest, EvictedFor, EvictionPolicy, Found, Listener, MemoryPolicy, PutOutcome, Refused, Seen, Store,
    StoreConfig, StoreStats, Watermarks, weight,
};
