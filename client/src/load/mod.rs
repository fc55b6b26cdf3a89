//! Read-through: a value that is missing is loaded once, however many ask for it.
//!
//! A loaded value gets a timestamp from before the load, so that later changes win. Without a lease, `get_or_load` makes it, and
//! owners may refuse it after `request_timeout` plus a second. It lies half a second before the load, because clients' clocks
//! differ.

mod fill;
mod flights;
mod lease;
mod limit;
mod loading;
mod outage;
mod refresh;
mod wait;

pub(crate) use flights::Loads;
pub(crate) use loading::{Loader, Loading, Miss};

use crate::{CallOptions, Client, ClientError, Found, Outcome};
use limit::Limit;
use shoal_proto::types::{Key, Value};
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

/// A value that was read or loaded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Loaded {
    /// The value.
    pub value: Value,
    /// Where it comes from.
    pub source: Source,
}

/// Where a value comes from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Source {
    /// The cluster had it.
    Cache(Outcome),
    /// This call loaded it. What became of storing it; the error of the read, if that was what failed.
    Loader(Result<Outcome, ClientError>),
    /// Another call of this client, at the same time, loaded it or waited for it.
    Shared,
}

/// Why there is no value.
#[derive(Debug, Clone, thiserror::Error)]
pub enum LoadError {
    /// The call can never succeed as it is, has waited too long, or too many keys are being loaded. Nothing was loaded.
    #[error(transparent)]
    Call(#[from] ClientError),
    /// The loader failed; everybody who waited for it is told the same.
    #[error("the value could not be loaded: {0}")]
    Loader(Arc<dyn Error + Send + Sync>),
}

impl Client {
    /// Reads a key; on a miss calls `loader`, stores what it returns for `ttl`, and returns it.
    ///
    /// Calls for one key that miss at the same time share one load. If it fails, all of them are told; if the call that
    /// does it is dropped, another one of them loads instead. A value that is about to expire is loaded anew in the
    /// background while callers get the present one: the sooner it expires, the longer its loads have taken and the more
    /// callers there are, the likelier, so that the expiry of a key that many read costs about one load.
    ///
    /// Of all processes, the one with the key's lease loads. The others wait for its value, also while the cluster's
    /// `source_loads` allows no further load, and fail with [`ClientError::Overloaded`] after 70 s. A load keeps its lease for up
    /// to a minute; if it fails, the next process loads. A lease is no lock: loading twice must be harmless.
    ///
    /// [`CallOptions::timeout`] bounds each request to the cluster, and replaces the 70 s: a call that has waited so long for other
    /// loads fails with [`ClientError::Timeout`]. It never cancels the call's own loader. See also [`Client::limit_loads`].
    ///
    /// A key that is deleted or written while it is loaded stays as it is then, whoever changed it; the caller gets the loaded
    /// value all the same.
    ///
    /// A cluster that cannot be asked or grants no leases does not prevent the load: [`Loaded::source`] says what was wrong.
    /// Without a lease, a load of more than 2 s may end as [`ClientError::TagTooOld`]: the value is returned and not stored.
    /// [`CallOptions::tag`] is ignored. At LINEARIZABLE, where writes are newer than anything before them, the value is
    /// stored at QUORUM.
    ///
    /// ```no_run
    /// # use shoal_client::{CallOptions, Client, Key, LoadError, Value};
    /// # use std::time::Duration;
    /// # async fn query() -> std::io::Result<String> { Ok(String::new()) }
    /// # async fn example(client: &Client, key: Key) -> Result<Value, LoadError> {
    /// let ttl = Some(Duration::from_secs(60));
    /// let load = || async { std::io::Result::Ok(Value::new(query().await?).map_err(std::io::Error::other)?) };
    /// Ok(client.get_or_load(key, ttl, &CallOptions::default(), load).await?.value)
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`LoadError`].
    pub async fn get_or_load<F, L, E>(
        &self,
        key: Key,
        ttl: Option<Duration>,
        options: &CallOptions,
        loader: F,
    ) -> Result<Loaded, LoadError>
    where
        F: FnOnce() -> L + Send + 'static,
        L: Future<Output = Result<Value, E>> + Send + 'static,
        E: Into<Box<dyn Error + Send + Sync>> + 'static,
    {
        let (mut loading, loader) = (Loading::begin(self, ttl, *options), Once(Some(loader)));
        let miss = match self.get_unless_frozen(key.clone(), options).await {
            Ok(Found { value: Some(value), outcome }) => {
                if let Some(claim) = loading.claim_if_due(0, &key, &outcome) {
                    tokio::spawn(loading.refresh(vec![claim], loader));
                }
                return Ok(Loaded { value, source: Source::Cache(outcome) });
            }
            read => Miss::new(0, key, read)?,
        };
        // Too large to lie in the future of every hit.
        let mut answers = Box::pin(loading.resolve(vec![miss], loader)).await?;
        Ok(answers.pop().expect("this loader accepts no absent value").1)
    }

    /// Lets this client and its clones run at most so many loaders at once, whether or not a node answers. Other calls wait.
    /// Without this, at most 10 loaders run without a lease, and only the cluster's `source_loads` limits the others.
    ///
    /// Calls that have begun keep the former limit. What a loader loads on its own task counts as part of that loader.
    ///
    /// # Errors
    /// [`ClientError::Invalid`] for a limit of zero.
    pub fn limit_loads(&self, loads: usize) -> Result<(), ClientError> {
        if loads == 0 {
            return Err(ClientError::Invalid("a limit of zero loads allows none".into()));
        }
        self.shared.loads.limit.store(Arc::new(Limit::of_all(loads)));
        Ok(())
    }
}

/// The loader of [`Client::get_or_load`].
struct Once<F>(Option<F>);

impl<F, L, E> Loader for Once<F>
where
    F: FnOnce() -> L + Send,
    L: Future<Output = Result<Value, E>> + Send,
    E: Into<Box<dyn Error + Send + Sync>>,
{
    type Error = LoadError;

    fn accepts(value: Option<&Value>) -> bool {
        value.is_some()
    }

    async fn load(&mut self, _: Vec<usize>) -> Result<Vec<Option<Value>>, LoadError> {
        let loader = self.0.take().expect("no key is asked for twice");
        Ok(vec![Some(loader().await.map_err(|error| LoadError::Loader(Arc::from(error.into())))?)])
    }
}
