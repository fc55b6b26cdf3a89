//! The wire format and the vocabulary shared by all Shoal crates. No I/O, no policy.
//!
//! ```text
//! bytes <-> wire (generated) <-> convert <-> types
//! ```
//!
//! - [`types`] holds the domain types; each keeps its invariants in its constructors.
//! - [`wire`] holds the code generated from the `.proto` files.
//! - [`results`] stands for the one message that is encoded by hand.
//! - [`convert`] is the only mapping between the two.
//!
//! What everything else rests on is the order of versions: replicas keep the larger of two states of a key, so that it
//! does not matter in which order they hear of them.
//!
//! ```
//! use shoal_proto::types::{Entry, Tag, UnixMillis, Value, WriterId};
//!
//! let writer = WriterId::member(1).unwrap();
//! let tag = |millis| Tag::from_ticks(Tag::first_tick(UnixMillis(millis)), writer).unwrap();
//!
//! let old = Entry::live(tag(1_000), 0, None, Value::new("old")?);
//! let new = Entry::live(tag(2_000), 0, Some(UnixMillis(9_000)), Value::new("new")?);
//! let deleted = Entry::tombstone(tag(3_000));
//! assert!(old < new && new < deleted);
//!
//! // An expiry is part of the version. Past it, the value is its tombstone: larger than the value, with the same tag.
//! let expired = new.clone().as_of(UnixMillis(9_000));
//! assert!(expired > new && expired < deleted);
//! assert_eq!((expired.version().tag, expired.value()), (tag(2_000), None));
//! # Ok::<(), shoal_proto::types::ValueTooLong>(())
//! ```

// The simulator encodes nothing.
#[cfg(not(madsim))]
pub mod codec;
pub mod convert;
pub mod copies;
#[doc(hidden)]
pub mod frames;
mod parts;
pub mod results;
pub mod types;

/// Who the reasons in the details of gRPC errors belong to. They are the names of
/// [`failure::Kind`](wire::kv::v1::failure::Kind); the detail `maybe` is `true` when a write may still take effect.
pub const ERROR_DOMAIN: &str = "shoal";

/// One more such reason: owners no longer remember atomic operations as old as the request's number.
pub const NUMBER_TOO_OLD: &str = "NUMBER_TOO_OLD";

#[cfg(not(madsim))]
macro_rules! generated {
    ($package:literal) => {
        include!(concat!("../wire/", $package, ".rs"));
    };
}
#[cfg(madsim)]
macro_rules! generated {
    ($package:literal) => {
        include!(concat!("../wire/sim/", $package, ".rs"));
    };
}

/// Generated messages, clients and servers, one module per `.proto` package.
#[allow(missing_docs, clippy::all, clippy::allow_attributes, unreachable_pub)]
pub mod wire {
    /// The descriptors of all `.proto` files, as a serialized `FileDescriptorSet`. The files have bare names, such as `kv.proto`.
    pub const DESCRIPTORS: &[u8] = include_bytes!("../wire/bare_descriptors.bin");
    /// Those descriptors with paths that cannot collide, such as `shoal/kv/v1/kv.proto`.
    pub const DESCRIPTORS_WITH_PATHS: &[u8] = include_bytes!("../wire/descriptors.bin");

    pub mod ring {
        pub mod v1 {
            generated!("shoal.ring.v1");
        }
    }
    pub mod replica {
        pub mod v1 {
            generated!("shoal.replica.v1");
        }
    }
    pub mod region {
        pub mod v1 {
            generated!("shoal.region.v1");
        }
    }
    pub mod snapshot {
        pub mod v1 {
            generated!("shoal.snapshot.v1");
        }
    }
    pub mod kv {
        pub mod v1 {
            generated!("shoal.kv.v1");
            pub use crate::results::PipelineResponse;
        }
    }
    pub mod atomic {
        pub mod v1 {
            generated!("shoal.atomic.v1");
        }
    }
    pub mod leases {
        pub mod v1 {
            generated!("shoal.leases.v1");
        }
    }
    pub mod collections {
        pub mod v1 {
            generated!("shoal.collections.v1");
        }
    }
    pub mod diagnostics {
        pub mod v1 {
            generated!("shoal.diagnostics.v1");
        }
    }
    pub mod commands {
        pub mod v1 {
            generated!("shoal.commands.v1");
        }
    }
    pub mod admin {
        pub mod v1 {
            generated!("shoal.admin.v1");
        }
    }
}
