//! Where the 32 bits are kept that a memcached client stores with a value: in front of it, unless they are all zero, so that
//! plain values are the same at every frontend.

use bytes::{BufMut as _, Bytes, BytesMut};
use shoal_proto::types::{Value, ValueTooLong};

/// The prefix of a value with flags.
const MARK: &[u8] = b"\0mcf";
const BYTES: usize = MARK.len() + 4;

/// A value that carries `flags`.
pub fn attach(flags: u32, data: Bytes) -> Result<Value, ValueTooLong> {
    if flags == 0 && !data.starts_with(MARK) {
        return Value::new(data);
    }
    let mut bytes = BytesMut::with_capacity(BYTES + data.len());
    bytes.put_slice(MARK);
    bytes.put_u32(flags);
    bytes.put_slice(&data);
    Value::new(bytes.freeze())
}

/// The flags of a value, and the rest of it.
pub fn detach(bytes: &[u8]) -> (u32, &[u8]) {
    let carried = bytes.strip_prefix(MARK).and_then(<[u8]>::split_first_chunk);
    carried.map_or((0, bytes), |(flags, data)| (u32::from_be_bytes(*flags), data))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn flags_and_data_come_back(flags: u32, marked: bool, data: Vec<u8>) {
            let data = if marked { [MARK, &data].concat() } else { data };
            let value = attach(flags, data.clone().into()).unwrap();
            prop_assert_eq!(detach(value.as_bytes()), (flags, &data[..]));
        }
    }

    #[test]
    fn a_value_without_flags_is_what_other_frontends_store() {
        assert_eq!(attach(0, "v".into()).unwrap().as_bytes(), b"v");
        assert_eq!(detach(b"v"), (0, b"v".as_slice()));
    }
}
