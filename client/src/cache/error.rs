//! Pure: why a call of a cache has failed.

use crate::{ClientError, Key};
use std::{error::Error as StdError, fmt, sync::Arc};

/// Why a call of a [`Cache`](crate::Cache) has failed. `E` is the error of its loader, if it has one.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error<E = NoLoader> {
    /// The cluster has refused the call, or has not answered it.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The URL is wrong, or a file that it names cannot be read.
    #[error("invalid URL: {0}")]
    Url(String),
    /// A value does not fit the handle's format, or is longer than 8 MiB.
    #[error("the value for {key:?} cannot be encoded: {cause}")]
    #[non_exhaustive]
    Encode {
        /// The key, with its prefix.
        key: Key,
        /// What the codec has said.
        cause: Arc<dyn StdError + Send + Sync>,
    },
    /// The stored value is not in the handle's format.
    #[error("the value of {key:?} cannot be decoded: {cause}")]
    #[non_exhaustive]
    Decode {
        /// The key, with its prefix.
        key: Key,
        /// What the codec has said.
        cause: Arc<dyn StdError + Send + Sync>,
    },
    /// A command has answered with this error, which begins with a code such as `WRONGTYPE`. A script may have written before.
    #[error("{0}")]
    Command(String),
    /// A command has run, but its reply does not convert to this type.
    #[error("the command has run, but its reply does not convert to {0}")]
    ReplyType(&'static str),
    /// Somebody else has held this lock until the timeout.
    #[error("the lock {0:?} is held by another caller")]
    Locked(Key),
    /// The loader has failed. All calls that waited for it share its error.
    #[error("the value could not be loaded: {0}")]
    Loader(Arc<E>),
}

/// The loader's error of a call without a loader. It has no values.
#[derive(Debug)]
#[non_exhaustive]
pub enum NoLoader {}

impl<E> Error<E> {
    /// Whether making the same call again is safe, and may succeed. A loader's error is for the caller to judge.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Client(error) => error.is_retryable(),
            Self::Locked(_) => true,
            Self::Url(_)
            | Self::Encode { .. }
            | Self::Decode { .. }
            | Self::Command(_)
            | Self::ReplyType(_)
            | Self::Loader(_) => false,
        }
    }

    /// Whether the failed write may have taken effect, or may still do so.
    #[must_use]
    pub fn may_have_applied(&self) -> bool {
        matches!(self, Self::Client(error) if error.maybe()) || matches!(self, Self::ReplyType(_))
    }

    /// The loader's own error, if that is why the call has failed.
    #[must_use]
    pub fn loader(&self) -> Option<&E> {
        if let Self::Loader(error) = self { Some(error) } else { None }
    }

    fn map_loader<F>(&self, map: fn(&Arc<E>) -> Arc<F>) -> Error<F> {
        match self {
            Self::Client(error) => Error::Client(error.clone()),
            Self::Url(why) => Error::Url(why.clone()),
            Self::Encode { key, cause } => Error::Encode { key: key.clone(), cause: cause.clone() },
            Self::Decode { key, cause } => Error::Decode { key: key.clone(), cause: cause.clone() },
            Self::Command(text) => Error::Command(text.clone()),
            Self::ReplyType(name) => Error::ReplyType(name),
            Self::Locked(key) => Error::Locked(key.clone()),
            Self::Loader(error) => Error::Loader(map(error)),
        }
    }
}

impl<E> Clone for Error<E> {
    fn clone(&self) -> Self {
        self.map_loader(Arc::clone)
    }
}

/// Lets one function use `?` on calls with and without a loader.
impl<E: StdError> From<Error> for Error<E> {
    fn from(error: Error) -> Self {
        error.map_loader(|never| match **never {})
    }
}

impl fmt::Display for NoLoader {
    fn fmt(&self, _: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {}
    }
}
