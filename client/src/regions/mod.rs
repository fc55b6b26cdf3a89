//! Failover between regions: `probe` asks, `choice` decides.

mod choice;
mod probe;

use crate::config::FAILOVER_RANGE;
use crate::site::{Deadline, Site};
use crate::{CallOptions, Client, ClientConfig, ClientError, Deleted, Found, Key, Stored, Value};
use choice::Choice;
use futures::future::join_all;
use std::{fmt, sync::Arc, time::Duration};
use tokio::sync::{oneshot, watch};

/// When calls change regions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Failover {
    /// Calls leave a region that has answered no probe for so long: 100 ms to an hour, by default 1.5 s.
    pub after: Duration,
    /// They return to a preferred region that has answered for so long: by default 30 s.
    pub back_after: Duration,
}

impl Default for Failover {
    fn default() -> Self {
        Self { after: Duration::from_millis(1_500), back_after: Duration::from_secs(30) }
    }
}

/// A client of several regions. Calls go to the first that answers reads at QUORUM. Clones share everything.
///
/// A call that meets an outage waits for the failover, as far as its timeout allows. A write that may have taken effect
/// is never sent to another region. Each region decides atomic operations alone, so a lock does not survive a failover.
///
/// By default each region gets four probes a second: reads of keys that begin with `shoal:probe:`. They count as misses.
///
/// ```no_run
/// # use shoal_client::{CallOptions, ClientConfig, ClientError, Failover, Key, Regions};
/// # async fn example(key: &Key) -> Result<(), ClientError> {
/// let list = [("eu", vec!["cache.eu:7381".into()]), ("us", vec!["cache.us:7381".into()])];
/// let regions = Regions::connect(&list, ClientConfig::default(), Failover::default()).await?;
/// let options = CallOptions::default();
/// let found = regions.get(key.clone(), &options).await?;
/// let sum = regions
///     .call(&options, |client, options| async move { client.increment(key.clone(), 1, None, &options).await })
///     .await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Regions {
    shared: Arc<Shared>,
    /// The probes end when this is dropped.
    _probing: Arc<oneshot::Sender<()>>,
}

struct Shared {
    sites: Vec<(String, Site)>,
    choice: watch::Sender<Choice>,
    timeout: Duration,
}

impl Regions {
    /// Connects to `regions`, home first: each a name and gRPC addresses of some nodes. One region must answer.
    ///
    /// # Errors
    /// The error of the first region if none answers; [`ClientError::Unauthenticated`] if any refuses the token.
    pub async fn connect(
        regions: &[(&str, Vec<String>)],
        config: ClientConfig,
        failover: Failover,
    ) -> Result<Self, ClientError> {
        check(regions, failover).map_err(ClientError::Invalid)?;
        let site = |(name, addresses): &(&str, Vec<String>)| {
            ((*name).to_owned(), Site::new(addresses.clone(), config.clone()))
        };
        let (sites, timeout): (Vec<_>, _) = (regions.iter().map(site).collect(), config.timeout);
        let probed = join_all(sites.iter().map(|(_, site)| probe::probe(site, 0, timeout))).await;
        let up: Vec<bool> = probed.iter().map(Result::is_ok).collect();
        let errors: Vec<ClientError> = probed.into_iter().filter_map(Result::err).collect();
        if let Some(refusal) = errors.iter().find(|error| matches!(error, ClientError::Unauthenticated(_))) {
            return Err(refusal.clone());
        }
        let Some(choice) = Choice::new(&up, failover.back_after) else {
            return Err(errors
                .into_iter()
                .next()
                .unwrap_or(ClientError::Invalid("no region was given".into())));
        };
        let shared = Arc::new(Shared { sites, choice: watch::Sender::new(choice), timeout });
        let (probing, gone) = oneshot::channel();
        tokio::spawn(probe::run(shared.clone(), failover.after, gone));
        Ok(Self { shared, _probing: Arc::new(probing) })
    }

    /// The name of the region that gets the calls.
    #[must_use]
    pub fn active(&self) -> &str {
        &self.shared.sites[self.shared.choice.borrow().active].0
    }

    /// Its client. That stays with its region, so ask again for each call.
    #[must_use]
    pub fn client(&self) -> Client {
        self.shared.client(self.shared.choice.borrow().active)
    }

    /// [`Client::get`]. An answer is [`stale`](crate::Outcome::stale) if this client saw a newer version in another region.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn get(&self, key: Key, options: &CallOptions) -> Result<Found, ClientError> {
        let key = &key;
        self.run(true, options, |client, options| async move { client.get(key.clone(), &options).await })
            .await
    }

    /// [`Client::set`].
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn set(
        &self,
        key: Key,
        value: Value,
        ttl: Option<Duration>,
        options: &CallOptions,
    ) -> Result<Stored, ClientError> {
        let (key, value) = (&key, &value);
        self.call(options, |client, options| async move {
            client.set(key.clone(), value.clone(), ttl, &options).await
        })
        .await
    }

    /// [`Client::delete`].
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn delete(&self, key: Key, options: &CallOptions) -> Result<Deleted, ClientError> {
        let key = &key;
        self.call(options, |client, options| async move { client.delete(key.clone(), &options).await }).await
    }

    /// Runs any single operation of [`Client`], with the options that it is given. It runs again in the next region only
    /// after an error that is not [`maybe`](ClientError::maybe).
    ///
    /// # Errors
    /// The last error of `operation`.
    pub async fn call<T, F>(
        &self,
        options: &CallOptions,
        operation: impl Fn(Client, CallOptions) -> F,
    ) -> Result<T, ClientError>
    where
        F: Future<Output = Result<T, ClientError>>,
    {
        self.run(false, options, operation).await
    }

    async fn run<T, F>(
        &self,
        is_read: bool,
        options: &CallOptions,
        operation: impl Fn(Client, CallOptions) -> F,
    ) -> Result<T, ClientError>
    where
        F: Future<Output = Result<T, ClientError>>,
    {
        let deadline = Deadline::after(options.timeout.unwrap_or(self.shared.timeout));
        loop {
            let region = self.shared.choice.borrow().active;
            let result = tokio::select! {
                biased;
                result = operation(self.shared.client(region), deadline.limit(options)) => result,
                () = self.shared.until(|choice| choice.active != region), if is_read => continue,
            };
            if !result.as_ref().is_err_and(|error| is_outage(error) && !error.maybe()) {
                return result;
            }
            // The next verdict may be that of a probe from before the outage.
            let sure = self.shared.choice.borrow().verdicts + 2;
            let verdict = self.shared.until(|choice| choice.active != region || choice.verdicts >= sure);
            let is_late = deadline.wait("a failover", verdict).await.is_err();
            if is_late || self.shared.choice.borrow().active == region {
                return result;
            }
        }
    }
}

impl fmt::Debug for Regions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Regions").field("active", &self.active()).finish_non_exhaustive()
    }
}

impl Shared {
    fn client(&self, region: usize) -> Client {
        self.sites[region].1.connected().expect("only a region that has answered becomes active")
    }

    async fn until(&self, holds: impl FnMut(&Choice) -> bool) {
        // It fails only without a sender.
        let _ = self.choice.subscribe().wait_for(holds).await;
    }

    fn note(&self, region: usize, is_up: bool, now: Duration) {
        self.choice.send_modify(|choice| {
            let from = choice.active;
            choice.note(region, is_up, now);
            if choice.active != from {
                self.client(choice.active).take_over(&self.client(from));
                tracing::warn!(
                    from = self.sites[from].0,
                    to = self.sites[choice.active].0,
                    "calls change regions"
                );
            }
        });
    }
}

/// Whether another region might do better.
fn is_outage(error: &ClientError) -> bool {
    use ClientError::{Connect, Disconnected, NotReady, Timeout, Unavailable};
    matches!(error, Connect { .. } | Disconnected { .. } | NotReady(_) | Timeout { .. } | Unavailable { .. })
}

fn check(regions: &[(&str, Vec<String>)], failover: Failover) -> Result<(), String> {
    if !FAILOVER_RANGE.contains(&failover.after) {
        return Err(format!("a failover after {:?} is outside {FAILOVER_RANGE:?}", failover.after));
    }
    for (place, (name, addresses)) in regions.iter().enumerate() {
        if addresses.is_empty() {
            return Err(format!("region {name:?} has no address"));
        }
        if regions[..place].iter().any(|(other, _)| other == name) {
            return Err(format!("region {name:?} is named twice"));
        }
    }
    Ok(())
}
