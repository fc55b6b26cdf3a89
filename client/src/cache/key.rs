//! Pure: what may name a key.

use crate::Key;
use bytes::Bytes;
use std::borrow::Cow;

/// What may name a key: strings, bytes, and integers, which are written in decimal. Implement it for ids of your own.
pub trait ToKey {
    /// The bytes that follow the handle's prefix.
    fn to_key(&self) -> Cow<'_, [u8]>;
}

impl<K: ToKey + ?Sized> ToKey for &K {
    fn to_key(&self) -> Cow<'_, [u8]> {
        K::to_key(self)
    }
}

impl<const N: usize> ToKey for [u8; N] {
    fn to_key(&self) -> Cow<'_, [u8]> {
        self.into()
    }
}

macro_rules! to_key {
    ($($type:ty),+ => |$key:ident| $bytes:expr) => {$(
        impl ToKey for $type {
            fn to_key(&self) -> Cow<'_, [u8]> {
                let $key = self;
                $bytes.into()
            }
        }
    )+};
}

to_key!(str, String, Key => |key| key.as_bytes());
to_key!([u8], Vec<u8>, Bytes => |key| AsRef::<[u8]>::as_ref(key));
// Without `u8`, or the bytes of one key would pass for a batch of keys.
to_key!(u16, u32, u64, u128, usize, i16, i32, i64, i128, isize => |key| key.to_string().into_bytes());
