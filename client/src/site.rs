//! One of several clusters: a region or a cell.

use crate::{CallOptions, Client, ClientConfig, ClientError};
use arc_swap::ArcSwapOption;
use std::{sync::Arc, time::Duration};
use tokio::{sync::Mutex, time::Instant};

/// A cluster that may be down at the start, and may come back as a new cluster.
pub(crate) struct Site {
    pub(crate) addresses: Vec<String>,
    config: ClientConfig,
    client: ArcSwapOption<Client>,
    /// Held while dialling, so that callers do not dial side by side. It counts the dials.
    dials: Mutex<usize>,
}

impl Site {
    pub(crate) fn new(addresses: Vec<String>, config: ClientConfig) -> Self {
        Self { addresses, config, client: ArcSwapOption::empty(), dials: Mutex::new(0) }
    }

    /// Its client, if it was ever reached.
    pub(crate) fn connected(&self) -> Option<Client> {
        self.client.load().as_deref().cloned()
    }

    /// Its client. Connects if there is none.
    pub(crate) async fn client(&self) -> Result<Client, ClientError> {
        if let Some(client) = self.connected() {
            return Ok(client);
        }
        let mut dials = self.dials.lock().await;
        match self.connected() {
            Some(client) => Ok(client),
            None => self.dial(&mut dials).await,
        }
    }

    /// Follows a failed call. A client talks only to the cluster that it met first, so a cluster founded anew needs another.
    pub(crate) async fn recover(&self) {
        // The next call reports the error.
        let _ = self.dial(&mut *self.dials.lock().await).await;
    }

    async fn dial(&self, dials: &mut usize) -> Result<Client, ClientError> {
        // A silent address may use up the caller's time, so each dial begins with another.
        let mut addresses = self.addresses.clone();
        addresses.rotate_left(*dials % self.addresses.len().max(1));
        *dials += 1;
        let fresh = Box::pin(Client::connect(&addresses, self.config.clone())).await?;
        if self.connected().is_none_or(|old| cluster_id(&old) != cluster_id(&fresh)) {
            self.client.store(Some(Arc::new(fresh.clone())));
        }
        Ok(fresh)
    }
}

fn cluster_id(client: &Client) -> Option<u64> {
    client.topology().current.map(|topology| topology.cluster_id)
}

/// When a call ends that consists of several others.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Deadline(Instant);

impl Deadline {
    pub(crate) fn after(patience: Duration) -> Self {
        Self(Instant::now() + patience.min(crate::config::MAX_TIMEOUT))
    }

    /// `options` with the time that is left.
    pub(crate) fn limit(self, options: &CallOptions) -> CallOptions {
        CallOptions { timeout: Some(self.left()), ..*options }
    }

    pub(crate) fn left(self) -> Duration {
        self.0.saturating_duration_since(Instant::now())
    }

    /// Waits for `step`, which must not write.
    pub(crate) async fn wait<T>(self, what: &str, step: impl Future<Output = T>) -> Result<T, ClientError> {
        let late =
            |_| ClientError::Timeout { message: format!("timed out waiting for {what}"), maybe: false };
        tokio::time::timeout(self.left(), step).await.map_err(late)
    }
}
