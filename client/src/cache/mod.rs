//! What applications call: plain keys and values, on top of a [`Client`].

mod call;
pub mod codec;
mod command;
mod error;
mod key;
mod load;
mod lock;
mod url;

pub use call::Call;
pub use error::{Error, NoLoader};
pub use key::ToKey;
pub use lock::LockGuard;

use crate::{Client, ClientError, Consistency, Key, Session, Stats, Value};
use bytes::Bytes;
use call::Options;
use codec::{Codec, Encode, Raw};
use std::{fmt, marker::PhantomData, time::Duration};
use url::Url;

/// A handle on a cluster, with a prefix for its keys, a [`Codec`] for its values, and defaults for its calls.
///
/// Handles are cheap, and those that are made from one another share connections, statistics and loads. Each method returns a
/// [`Call`], on which a level, a timeout or a TTL may be chosen before it is awaited.
#[must_use]
#[non_exhaustive]
pub struct Cache<C = Raw> {
    client: Client,
    prefix: Bytes,
    defaults: Options,
    codec: PhantomData<fn() -> C>,
}

/// A handle on values of one type: see [`Cache::typed`].
#[cfg(feature = "serde")]
pub type Typed<T> = Cache<codec::Json<T>>;

impl Cache {
    /// Connects to `shoal://[[USER:]PASSWORD@]HOST[:PORT][,HOST...][/DATABASE][?NAME=VALUE&...]`, or to `shoals://...` with TLS.
    /// The port is that of gRPC, 7381 by default. One host is enough, because the client learns of the others.
    ///
    /// | Parameter | Meaning |
    /// |---|---|
    /// | `level`, `ttl`, `prefix` | the defaults of the handle, such as `quorum`, `5m` and `shop:` |
    /// | `timeout`, `connect_timeout`, `zone`, `routing` | as in [`ClientConfig`](crate::ClientConfig), such as `250ms` and `contact` |
    /// | `max_loads` | see [`Client::limit_loads`] |
    /// | `ca`, `cert`, `key`, `server_name` | three PEM files and a name, as in [`TlsConfig`](crate::TlsConfig); TLS needs `ca` |
    ///
    /// For other settings, convert a [`Client`] with [`Cache::from`].
    ///
    /// # Errors
    /// [`Error::Url`], and those of [`Client::connect`].
    pub async fn open(url: &str) -> Result<Self, Error> {
        Self::begin(url, false).await
    }

    /// Opens a cache without waiting for any node, so that a program starts while its cluster is down. Calls fail until a node answers,
    /// and [`Cache::get_or_load`] runs its loader.
    ///
    /// # Errors
    /// [`Error::Url`].
    pub async fn open_lazy(url: &str) -> Result<Self, Error> {
        Self::begin(url, true).await
    }

    async fn begin(url: &str, is_lazy: bool) -> Result<Self, Error> {
        let url = Url::read(url).map_err(Error::Url)?;
        let client = Box::pin(Client::begin(&url.addresses, url.config, is_lazy)).await?;
        if let Some(loads) = url.max_loads {
            client.limit_loads(loads.get())?;
        }
        let client = url.level.map(|level| client.with_consistency(level)).unwrap_or(client);
        let defaults = Options { ttl: url.ttl, ..Options::default() };
        let prefix = [url.keyspace.prefix(), url.prefix.as_bytes()].concat().into();
        Ok(Self { prefix, defaults, ..client.into() })
    }
}

impl From<Client> for Cache {
    fn from(client: Client) -> Self {
        Self { client, prefix: Bytes::new(), defaults: Options::default(), codec: PhantomData }
    }
}

impl<C> Cache<C> {
    /// A handle that stores values of type `T` as JSON, under keys that begin with `prefix`. It needs the feature `serde`.
    #[cfg(feature = "serde")]
    pub fn typed<T>(&self, prefix: impl ToKey) -> Typed<T> {
        self.with_prefix(prefix).with_codec()
    }

    /// A handle that stores its values in another format.
    pub fn with_codec<D>(&self) -> Cache<D> {
        let (client, prefix) = (self.client.clone(), self.prefix.clone());
        Cache { client, prefix, defaults: self.defaults, codec: PhantomData }
    }

    /// A handle that appends `prefix` to the prefix of this one.
    pub fn with_prefix(&self, prefix: impl ToKey) -> Self {
        Self { prefix: self.prefixed(prefix), ..self.clone() }
    }

    /// A handle with a default for [`Call::level`].
    pub fn with_level(&self, level: Consistency) -> Self {
        Self { client: self.client.with_consistency(level), ..self.clone() }
    }

    /// A handle with a default for [`Call::timeout`].
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        let mut handle = self.clone();
        handle.defaults.call.timeout = Some(timeout);
        handle
    }

    /// A handle with a default for [`Call::ttl`].
    pub fn with_ttl(&self, ttl: impl Into<Option<Duration>>) -> Self {
        Self { defaults: Options { ttl: ttl.into(), ..self.defaults }, ..self.clone() }
    }

    /// A handle whose reads see at least what `session` has read and written.
    pub fn with_session(&self, session: Session) -> Self {
        Self { client: self.client.with_session(session), ..self.clone() }
    }

    /// The client below this handle, for collections, compare-and-set, rate limits and administration. It has the handle's level and
    /// session, and [`Cache::key`] gives it the database and the prefix.
    #[must_use]
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// What all handles of this client have done so far.
    #[must_use]
    pub fn stats(&self) -> Stats {
        self.client.stats()
    }

    /// The key as the cluster has it, with the database and the prefix.
    ///
    /// # Errors
    /// [`ClientError::Invalid`] if it is longer than 64 KiB.
    pub fn key(&self, key: impl ToKey) -> Result<Key, ClientError> {
        Ok(Key::new(self.prefixed(key))?)
    }

    /// Deletes a key, and returns whether it had a value. After a retry, it may be the first attempt that deleted it.
    pub fn delete(&self, key: impl ToKey) -> Call<'_, bool> {
        let key = self.key(key);
        Call::new(self.defaults, async |options| Ok(self.client.delete(key?, &options.call).await?.existed))
    }

    /// Lets a key expire `ttl` from now, or never with `None`. Returns whether it has a value.
    pub fn expire(&self, key: impl ToKey, ttl: impl Into<Option<Duration>>) -> Call<'_, bool> {
        let key = self.key(key);
        Call::new(Options { ttl: ttl.into(), ..self.defaults }, async |options| {
            Ok(self.client.expire(key?, options.ttl, &options.call).await?.existed)
        })
    }

    /// Adds `amount` to a counter atomically, and returns the sum. Only a new counter gets the TTL.
    pub fn increment(&self, key: impl ToKey, amount: i64) -> Call<'_, i64> {
        let key = self.key(key);
        Call::new(self.defaults, async move |options| {
            Ok(self.client.increment(key?, amount, options.ttl, &options.call).await?)
        })
    }

    fn prefixed(&self, key: impl ToKey) -> Bytes {
        [&self.prefix[..], &key.to_key()].concat().into()
    }
}

impl<C: Codec> Cache<C> {
    /// Reads a value. `None` is a miss.
    pub fn get(&self, key: impl ToKey) -> Call<'_, Option<C::Value>> {
        let key = self.key(key);
        Call::new(self.defaults, async |options| {
            let key = key?;
            let found = self.client.get(key.clone(), &options.call).await?;
            found.value.map(|value| Self::decode(&key, value)).transpose()
        })
    }

    /// Reads many values, in the order of their keys. It fails if one of the reads does.
    pub fn get_many(&self, keys: impl IntoIterator<Item: ToKey>) -> Call<'_, Vec<Option<C::Value>>> {
        let keys: Result<Vec<Key>, _> = keys.into_iter().map(|key| self.key(key)).collect();
        Call::new(self.defaults, async |options| {
            let keys = keys?;
            let reads = self.client.get_many(keys.clone(), &options.call).await.into_iter().zip(keys);
            reads.map(|(read, key)| read?.value.map(|value| Self::decode(&key, value)).transpose()).collect()
        })
    }

    /// Stores a value. Without a TTL it stays until it is evicted.
    pub fn set<V>(&self, key: impl ToKey, value: V) -> Call<'_, ()>
    where
        C: Encode<V>,
    {
        let entry = self.key(key).map_err(Error::from).and_then(|key| Ok((Self::encode(&key, value)?, key)));
        Call::new(self.defaults, async |options| {
            let (value, key) = entry?;
            self.client.set(key, value, options.ttl, &options.call).await?;
            Ok(())
        })
    }

    fn decode<E>(key: &Key, value: Value) -> Result<C::Value, Error<E>> {
        C::decode(value.into_bytes()).map_err(|cause| Error::Decode { key: key.clone(), cause: cause.into() })
    }

    fn encode<V, E>(key: &Key, value: V) -> Result<Value, Error<E>>
    where
        C: Encode<V>,
    {
        let encoded = C::encode(value).and_then(|bytes| Ok(Value::new(bytes)?));
        encoded.map_err(|cause| Error::Encode { key: key.clone(), cause: cause.into() })
    }
}

impl<C> Clone for Cache<C> {
    fn clone(&self) -> Self {
        self.with_codec()
    }
}

impl<C> fmt::Debug for Cache<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { client, prefix, defaults, .. } = self;
        f.debug_struct("Cache")
            .field("client", client)
            .field("prefix", prefix)
            .field("defaults", defaults)
            .finish()
    }
}
