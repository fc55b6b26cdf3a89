//! Read-through with loaders that borrow, and that return the caller's own types.

use super::call::Options;
use super::codec::{Codec, Encode};
use super::{Cache, Call, Error, ToKey};
use crate::client::ttl_ms;
use crate::config::LOADED_TOGETHER;
use crate::load::{Loader, Loading, Miss};
use crate::{Found, Key, Value, batch};
use std::{collections::BTreeMap, marker::PhantomData, sync::Arc};

impl<C: Codec> Cache<C> {
    /// Reads a value. On a miss, one caller in the whole cluster runs its `loader` and stores the result, while the others wait.
    ///
    /// - A value that does not decode counts as a miss, and is replaced.
    /// - If the cluster cannot be asked, the value is loaded all the same, within [a limit](crate::Client::limit_loads).
    /// - If the key is written or deleted during the load, that change stays.
    /// - Shortly before a value expires, one caller loads it again while the others get the present value. That caller waits for its
    ///   loader, and gets the present value if the loader fails.
    /// - A call waits for other loads until its [timeout](Call::timeout). Without one, it waits up to 70 s for other processes.
    pub fn get_or_load<'a, F, L, V, E>(&'a self, key: impl ToKey, loader: F) -> Call<'a, C::Value, E>
    where
        F: FnOnce() -> L + Send + 'a,
        L: Future<Output = Result<V, E>> + Send + 'a,
        C: Encode<V>,
        E: Send + Sync + 'static,
    {
        let key = self.key(key);
        Call::new(self.defaults, async |options| {
            let key = key?;
            let loader = Single { codec: PhantomData::<fn() -> C>, key: key.clone(), loader: Some(loader) };
            let mut values = self.read_through(vec![key], options, loader).await?;
            Ok(values.pop().flatten().expect("this loader accepts no absent value"))
        })
    }

    /// Does [`Cache::get_or_load`] for many keys, and returns the values in their order.
    ///
    /// The loader gets the missing keys that nobody else is loading, and returns pairs of key and value in any order, such as a map.
    /// A key that it leaves out is `None`, and is not cached. It must not load keys of its own batch through the cache, or it
    /// would wait for itself.
    ///
    /// Usually the loader is called once. It is called again for the rest if more than 1,000 keys are missing, if the cluster's
    /// `source_loads` grants only some of the leases, or if another caller gives up a load.
    pub fn get_or_load_many<'a, K, F, L, I, V, E>(
        &'a self,
        keys: &'a [K],
        loader: F,
    ) -> Call<'a, Vec<Option<C::Value>>, E>
    where
        K: ToKey + Clone + Send + Sync,
        F: FnOnce(Vec<K>) -> L + Clone + Send + 'a,
        L: Future<Output = Result<I, E>> + Send + 'a,
        I: IntoIterator<Item = (K, V)>,
        C: Encode<V>,
        E: Send + Sync + 'static,
    {
        let prefixed: Result<Vec<Key>, _> = keys.iter().map(|key| self.key(key)).collect();
        let loader = Batch { cache: self, keys, loader };
        Call::new(self.defaults, async |options| self.read_through(prefixed?, options, loader).await)
    }

    async fn read_through<E>(
        &self,
        keys: Vec<Key>,
        options: Options,
        loader: impl Loader<Error = Error<E>>,
    ) -> Result<Vec<Option<C::Value>>, Error<E>> {
        // A fill reports no error, so with a bad TTL every call would load unnoticed.
        options.ttl.map(ttl_ms).transpose()?;
        let mut loading = Loading::begin(&self.client, options.ttl, options.call);
        let reads =
            batch::all(keys.clone().into_iter().map(|key| self.client.get_unless_frozen(key, &options.call)))
                .await;
        let (mut values, mut misses, mut due) = (Vec::new(), Vec::new(), Vec::new());
        for (index, read) in reads.into_iter().enumerate() {
            if let Ok(Found { value: Some(value), outcome }) = &read
                && let Ok(value) = C::decode(value.to_bytes())
            {
                values.push(Some(value));
                if due.len() < LOADED_TOGETHER {
                    due.extend(loading.claim_if_due(index, &keys[index], outcome));
                }
            } else {
                values.push(None);
                misses.push(Miss::new(index, keys[index].clone(), read)?);
            }
        }
        let answers = if !misses.is_empty() {
            // A refresh beside the misses would be a second query to wait for.
            drop(due);
            Box::pin(loading.resolve(misses, loader)).await?
        } else if !due.is_empty() {
            Box::pin(loading.refresh(due, loader)).await
        } else {
            return Ok(values);
        };
        for (index, loaded) in answers {
            values[index] = Some(Self::decode(&keys[index], loaded.value)?);
        }
        Ok(values)
    }
}

struct Single<C, F> {
    codec: PhantomData<fn() -> C>,
    key: Key,
    loader: Option<F>,
}

impl<C, F, L, V, E> Loader for Single<C, F>
where
    F: FnOnce() -> L + Send,
    L: Future<Output = Result<V, E>> + Send,
    C: Encode<V>,
    E: Send + Sync + 'static,
{
    type Error = Error<E>;

    fn accepts(value: Option<&Value>) -> bool {
        value.is_some_and(|value| C::decode(value.to_bytes()).is_ok())
    }

    async fn load(&mut self, _: Vec<usize>) -> Result<Vec<Option<Value>>, Error<E>> {
        let loader = self.loader.take().expect("no key is asked for twice");
        let value = loader().await.map_err(|error| Error::Loader(Arc::new(error)))?;
        Ok(vec![Some(Cache::<C>::encode(&self.key, value)?)])
    }
}

struct Batch<'a, C, K, F> {
    cache: &'a Cache<C>,
    keys: &'a [K],
    loader: F,
}

impl<C, K, F, L, I, V, E> Loader for Batch<'_, C, K, F>
where
    K: ToKey + Clone + Send + Sync,
    F: FnOnce(Vec<K>) -> L + Clone + Send,
    L: Future<Output = Result<I, E>> + Send,
    I: IntoIterator<Item = (K, V)>,
    C: Encode<V>,
    E: Send + Sync + 'static,
{
    type Error = Error<E>;

    fn accepts(value: Option<&Value>) -> bool {
        value.is_none_or(|value| C::decode(value.to_bytes()).is_ok())
    }

    async fn load(&mut self, indexes: Vec<usize>) -> Result<Vec<Option<Value>>, Error<E>> {
        let missing = indexes.iter().map(|index| self.keys[*index].clone()).collect();
        let rows = self.loader.clone()(missing).await.map_err(|error| Error::Loader(Arc::new(error)))?;
        let mut loaded = BTreeMap::new();
        for (key, value) in rows {
            let key = self.cache.key(key)?;
            loaded.insert(key.clone(), Cache::<C>::encode(&key, value)?);
        }
        indexes.iter().map(|index| Ok(loaded.get(&self.cache.key(&self.keys[*index])?).cloned())).collect()
    }
}
