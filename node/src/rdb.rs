//! The released names of RDB, the format of Redis's snapshots. The crate `shoal-commands` has the code.

pub use shoal_commands::rdb::{
    Decoded, Format, RdbError, Reader, Record, Unsupported, Writer, check, from_payload, has_expiring_fields,
    instant, to_payload, verify,
};
