//! Read-through: a value that is missing is loaded once, however many ask for it.
//!
//! A loaded value gets a timestamp from before the load, so that later changes win. Without a lease, `get_or_load` makes it, and
//! owners may refuse it after `request_timeout` plus a second. It lies half a second before the load, because clients' clocks
//! differ.

mod fill;
mod flights;
mod lease;
mod refresh;

pub(crate) use flights::Loads;

use crate::{CallOptions, Client, ClientError, Found, Outcome};
use fill::Begun;
use flights::{Boarding, Flight};
use lease::{Lease, Turn};
use shoal_proto::types::{Key, Tag, Value};
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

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
    /// The call can never succeed as it is, or too many keys are being loaded. Nothing was loaded.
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
    /// background while callers get the present one: the sooner it expires, the longer loads have taken and the more
    /// callers there are, the likelier, so that the expiry of a key that many read costs about one load.
    ///
    /// Of all processes, the one with the key's lease loads. The others wait for its value, also while the cluster's
    /// `source_loads` allows no further load, and fail with [`ClientError::Overloaded`] after 70 s. A load keeps its lease for up
    /// to a minute; if it fails, the next process loads. A lease is no lock: loading twice must be harmless.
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
        let loads = &self.shared.loads;
        let ended = loads.ended();
        let mut read = match self.get(key.clone(), options).await {
            Ok(Found { value: Some(value), outcome }) => {
                if outcome.ttl.is_some_and(|left| loads.is_due(left)) {
                    self.load_early(key, ttl, *options, &outcome, loader);
                }
                return Ok(Loaded { value, source: Source::Cache(outcome) });
            }
            Ok(Found { value: None, outcome }) => Ok(outcome.tag),
            Err(error @ ClientError::Invalid(_)) => return Err(error.into()),
            Err(error) => Err(error),
        };
        let began = Instant::now();
        let flight = loop {
            match loads.board(&key) {
                Boarding::Lead(flight) => break flight,
                Boarding::Join(passage) => {
                    if let Some(landed) = passage.landed().await {
                        self.shared.counters.shared_loads.count();
                        let value = landed.map_err(LoadError::Loader)?;
                        return Ok(Loaded { value, source: Source::Shared });
                    }
                }
                Boarding::Full => {
                    let why = "too many keys are being loaded";
                    return Err(ClientError::Overloaded(why.into()).into());
                }
            }
        };
        // A load that ended since the miss may have been of this key.
        if read.is_ok()
            && loads.ended() != ended
            && let Ok(Found { value, outcome }) = self.get(key.clone(), options).await
        {
            if let Some(value) = value {
                flight.share(value.clone());
                return Ok(Loaded { value, source: Source::Cache(outcome) });
            }
            read = Ok(outcome.tag);
        }
        let turn = if read.is_ok() { self.await_turn(&key, options, began).await } else { Turn::Load(None) };
        match turn {
            Turn::Load(lease) => self.load(flight, lease, ttl, options, read, loader).await,
            Turn::Found(value, outcome) => {
                flight.share(value.clone());
                Ok(Loaded { value, source: Source::Cache(outcome) })
            }
            Turn::Taken | Turn::Busy => {
                let why = format!("other loads have held up this one for {} s", began.elapsed().as_secs());
                Err(ClientError::Overloaded(why).into())
            }
        }
    }

    /// Loads a value anew in the background, unless somebody already does.
    fn load_early<F, L, E>(
        &self,
        key: Key,
        ttl: Option<Duration>,
        options: CallOptions,
        present: &Outcome,
        loader: F,
    ) where
        F: FnOnce() -> L + Send + 'static,
        L: Future<Output = Result<Value, E>> + Send + 'static,
        E: Into<Box<dyn Error + Send + Sync>> + 'static,
    {
        let Boarding::Lead(flight) = self.shared.loads.board(&key) else { return };
        let (client, left, present) = (self.clone(), present.ttl.unwrap_or_default(), present.tag);
        tokio::spawn(async move {
            let Ok(Turn::Load(lease)) = client.ask_turn(&key, left, &options).await else { return };
            client.shared.counters.early_loads.count();
            match client.load(flight, lease, ttl, &options, Ok(present), loader).await {
                Ok(Loaded { source: Source::Loader(Err(error)), .. }) => {
                    tracing::debug!(%error, "a value loaded early was not stored");
                }
                Ok(_) => {}
                Err(error) => tracing::debug!(%error, "early load failed"),
            }
        });
    }

    /// Loads a value, hands it to everybody who waits, and stores it in the place of the version that was `read`, unless
    /// that had failed.
    async fn load<F, L, E>(
        &self,
        flight: Flight,
        lease: Option<Lease>,
        ttl: Option<Duration>,
        options: &CallOptions,
        read: Result<Option<Tag>, ClientError>,
        loader: F,
    ) -> Result<Loaded, LoadError>
    where
        F: FnOnce() -> L,
        L: Future<Output = Result<Value, E>>,
        E: Into<Box<dyn Error + Send + Sync>>,
    {
        self.shared.counters.loads.count();
        let key = flight.key().clone();
        // Before the source is read: what changes the key from here on must be newer than what is loaded.
        let seen = read.as_ref().map_or(None, |read| *read).max(self.seen(&key));
        let (begun, clock) = (Begun::now(&self.shared.heard, seen), Instant::now());
        let landed = loader().await.map_err(|error| Arc::from(error.into()));
        flight.land(landed.clone(), clock.elapsed());
        let value = landed.map_err(LoadError::Loader)?;
        let filled = match lease {
            Some(lease) => self.fill_lease(&key, lease, value.clone(), ttl, options).await.ok(),
            None => None,
        };
        let stored = match (read, filled) {
            (Err(error), _) => Err(error),
            (Ok(_), Some(outcome)) => Ok(outcome),
            // A lease dies with the owner that granted it.
            (Ok(_), None) => self.fill(key, value.clone(), ttl, options, begun).await,
        };
        // Until here whoever misses joins this load.
        drop(flight);
        Ok(Loaded { value, source: Source::Loader(stored) })
    }
}
