//! The byte that begins a record: the encoding of a value, or an opcode.
//!
//! Only release candidates of Redis wrote the `CANDIDATE` ones, and only Redis Enterprise writes the `ENTERPRISE` ones.

pub(super) const STRING: u8 = 0;
pub(super) const LIST: u8 = 1;
pub(super) const SET: u8 = 2;
pub(super) const SORTED_SET_DECIMAL: u8 = 3;
pub(super) const HASH: u8 = 4;
pub(super) const SORTED_SET: u8 = 5;
pub(super) const CANDIDATE_MODULE: u8 = 6;
pub(super) const MODULE: u8 = 7;
pub(super) const HASH_ZIPMAP: u8 = 9;
pub(super) const LIST_ZIPLIST: u8 = 10;
pub(super) const SET_INTSET: u8 = 11;
pub(super) const SORTED_SET_ZIPLIST: u8 = 12;
pub(super) const HASH_ZIPLIST: u8 = 13;
pub(super) const LIST_ZIPLISTS: u8 = 14;
pub(super) const HASH_LISTPACK: u8 = 16;
pub(super) const SORTED_SET_LISTPACK: u8 = 17;
pub(super) const LIST_LISTPACKS: u8 = 18;
pub(super) const SET_LISTPACK: u8 = 20;
/// From this number on, Valkey's encodings differ from Redis's.
pub(super) const VALKEY_EXPIRING_HASH: u8 = 22;
pub(super) const CANDIDATE_EXPIRING_HASH: u8 = 22;
pub(super) const CANDIDATE_EXPIRING_HASH_LISTPACK: u8 = 23;
pub(super) const EXPIRING_HASH: u8 = 24;
pub(super) const EXPIRING_HASH_LISTPACK: u8 = 25;
pub(super) const ARRAY: u8 = 28;
/// Each revision adds to the one before.
pub(super) const STREAMS: [u8; 5] = [15, 19, 21, 26, 27];
/// The last revision that Redis and Valkey share.
pub(super) const WRITTEN_STREAM: u8 = STREAMS[2];

pub(super) const ENTERPRISE_IDLE_TIME: u8 = 107;
pub(super) const ENTERPRISE_SLOT: u8 = 121;
pub(super) const VALKEY_SLOT_IMPORT: u8 = 243;
pub(super) const KEY_METADATA: u8 = 243;
pub(super) const SLOT_SIZES: u8 = 244;
pub(super) const LIBRARY: u8 = 245;
pub(super) const CANDIDATE_LIBRARY: u8 = 246;
pub(super) const MODULE_STATE: u8 = 247;
pub(super) const IDLE_TIME: u8 = 248;
pub(super) const FREQUENCY: u8 = 249;
pub(super) const AUXILIARY: u8 = 250;
pub(super) const DATABASE_SIZES: u8 = 251;
pub(super) const EXPIRY: u8 = 252;
pub(super) const EXPIRY_SECONDS: u8 = 253;
pub(super) const DATABASE: u8 = 254;
pub(super) const END: u8 = 255;
