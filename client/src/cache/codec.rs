//! How a [`Cache`](crate::Cache) turns values into bytes and back. Implement both traits for a format of your own.

use bytes::Bytes;

/// Why a value could not be encoded or decoded.
pub type CodecError = Box<dyn std::error::Error + Send + Sync>;

/// A format of values.
pub trait Codec: 'static {
    /// What a read returns.
    type Value: Send;

    /// Reads what was stored.
    ///
    /// # Errors
    /// When the bytes are not in this format.
    fn decode(bytes: Bytes) -> Result<Self::Value, CodecError>;
}

/// A format that stores values of type `V`. It must be able to decode what it encodes.
pub trait Encode<V>: Codec {
    /// Makes the bytes to store.
    ///
    /// # Errors
    /// When the format cannot hold this value.
    fn encode(value: V) -> Result<Bytes, CodecError>;
}

/// Stores strings and bytes as they are, and reads [`Bytes`].
#[derive(Debug)]
#[non_exhaustive]
pub struct Raw;

impl Codec for Raw {
    type Value = Bytes;

    fn decode(bytes: Bytes) -> Result<Bytes, CodecError> {
        Ok(bytes)
    }
}

impl<V: AsRef<[u8]>> Encode<V> for Raw {
    fn encode(value: V) -> Result<Bytes, CodecError> {
        Ok(Bytes::copy_from_slice(value.as_ref()))
    }
}

/// Stores a `T` or a `&T` as JSON. It needs the feature `serde`.
#[cfg(feature = "serde")]
#[derive(Debug)]
#[non_exhaustive]
pub struct Json<T>(std::marker::PhantomData<T>);

#[cfg(feature = "serde")]
impl<T: serde::de::DeserializeOwned + Send + 'static> Codec for Json<T> {
    type Value = T;

    fn decode(bytes: Bytes) -> Result<T, CodecError> {
        Ok(serde_json::from_slice(&bytes)?)
    }
}

#[cfg(feature = "serde")]
impl<T: serde::Serialize, V: std::borrow::Borrow<T>> Encode<V> for Json<T>
where
    Self: Codec,
{
    fn encode(value: V) -> Result<Bytes, CodecError> {
        Ok(serde_json::to_vec(value.borrow())?.into())
    }
}
