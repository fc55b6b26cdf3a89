//! Keeps the map: in every cell, and under a lease in this client.

use super::{CellMap, QUORUM};
use crate::config::CELL_READS_PER_LEASE;
use crate::site::{Deadline, Site};
use crate::{Client, ClientConfig, ClientError, Key, Revision, Value};
use futures::future::join_all;
use std::{collections::BTreeMap, sync::Arc};
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, sleep};

/// The key of the map.
pub(super) const MAP_KEY: &str = "shoal:cells";

/// The newest known map.
pub(super) struct Directory {
    pub(super) config: ClientConfig,
    /// With the end of its lease.
    leased: watch::Sender<(Arc<View>, Instant)>,
}

/// A map with the clients of its cells.
pub(super) struct View {
    pub(super) map: CellMap,
    pub(super) sites: BTreeMap<String, Arc<Site>>,
}

impl View {
    /// Keeps the connections of the view `before`.
    pub(super) fn new(map: CellMap, before: Option<&Self>, config: &ClientConfig) -> Self {
        let sites = map.cells().into_iter().map(|(name, cell)| {
            let known =
                before.and_then(|view| view.sites.get(name)).filter(|site| site.addresses == cell.addresses);
            let new = || Arc::new(Site::new(cell.addresses.clone(), config.clone()));
            (name.clone(), known.cloned().unwrap_or_else(new))
        });
        Self { sites: sites.collect(), map }
    }

    /// The client of a cell of this map.
    pub(super) async fn client(&self, cell: &str, deadline: Deadline) -> Result<Client, ClientError> {
        deadline.wait("a connection to the cell", self.sites[cell].client()).await?
    }
}

impl Directory {
    /// Has no lease yet.
    pub(super) fn new(view: View, config: ClientConfig) -> Self {
        Self { config, leased: watch::Sender::new((Arc::new(view), Instant::now())) }
    }

    /// The view, even if its lease is over.
    pub(super) fn last(&self) -> Arc<View> {
        self.leased.borrow().0.clone()
    }

    /// A view that is at most one phase behind. A client that was paused or cut off waits for it.
    pub(super) async fn current(&self, deadline: Deadline) -> Result<Arc<View>, ClientError> {
        let mut leased = self.leased.subscribe();
        let renewed = async { leased.wait_for(|(_, until)| Instant::now() < *until).await.is_ok() };
        deadline.wait("the map of cells", renewed).await.map(|_| self.last())
    }

    /// Routes by `map` if it is newer.
    pub(super) fn adopt(&self, map: CellMap) {
        self.leased.send_modify(|(view, _)| {
            if map > view.map {
                *view = Arc::new(View::new(map, Some(view), &self.config));
            }
        });
    }

    /// Refreshes until the last handle is `gone`.
    pub(super) async fn follow(self: Arc<Self>, gone: oneshot::Receiver<()>) {
        let forever = async {
            loop {
                sleep(self.last().map.lease / CELL_READS_PER_LEASE).await;
                self.refresh().await;
            }
        };
        tokio::select! {
            biased;
            _ = gone => {}
            () = forever => {}
        }
    }

    /// Reads the map from all cells, and renews the lease if any answers.
    pub(super) async fn refresh(&self) {
        let (view, began) = (self.last(), Instant::now());
        let deadline = Deadline::after(view.map.lease / CELL_READS_PER_LEASE);
        let reads = view.sites.values().map(|site| deadline.wait("a cell", self.compare(site)));
        if join_all(reads).await.contains(&Ok(true)) {
            self.leased.send_modify(|(view, until)| *until = began + view.map.lease);
        }
    }

    /// Takes a cell's map, or restores it after a restart, flush or eviction. Says whether the cell answers.
    async fn compare(&self, site: &Site) -> bool {
        let Ok(client) = site.client().await else { return false };
        let view = self.last();
        match load(&client).await {
            Ok((Some(map), _)) if map >= view.map => self.adopt(map),
            // A client that may only read leaves this to others.
            Ok((_, revision)) => drop(store(&client, revision, &view.map).await),
            Err(_) => {
                site.recover().await;
                return false;
            }
        }
        true
    }
}

/// The map that a cell holds, and the revision of its key. A damaged map counts as none.
pub(super) async fn load(client: &Client) -> Result<(Option<CellMap>, Option<Revision>), ClientError> {
    let found = client.get_with_revision(key(), &QUORUM).await?;
    let map = found.value.and_then(|value| {
        let parsed = String::from_utf8_lossy(value.as_bytes()).parse::<CellMap>();
        parsed.inspect_err(|why| tracing::warn!(why, "{MAP_KEY} holds no map")).ok()
    });
    Ok((map, found.revision))
}

/// Replaces that revision, and says whether it was still there.
pub(super) async fn store(
    client: &Client,
    revision: Option<Revision>,
    map: &CellMap,
) -> Result<bool, ClientError> {
    let value = Value::new(map.to_string()).map_err(|error| ClientError::Invalid(error.to_string()))?;
    Ok(client.compare_and_set(key(), revision, value, None, &QUORUM).await?.is_some())
}

fn key() -> Key {
    Key::new(MAP_KEY).expect("it is short")
}
