//! Cells: independent clusters, each for a part of the users.

mod change;
mod collection;
mod copy;
mod directory;
mod layout;
mod map;

pub use change::{DeadCells, Moved};
pub use layout::{Cell, Layout};
pub use map::CellMap;

use crate::site::Deadline;
use crate::{
    CallOptions, Client, ClientConfig, ClientError, Consistency, Deleted, Found, Key, Routing, Stored,
    Touched, Value, retry,
};
use directory::{Directory, MAP_KEY, View};
use futures::future::join_all;
use std::{fmt, sync::Arc, time::Duration};
use tokio::sync::oneshot;

const QUORUM: CallOptions = CallOptions { consistency: Some(Consistency::Quorum), timeout: None, tag: None };

/// A client of several cells. A key's user is its `{tag}`, or else the whole key. Clones share everything.
///
/// Every cell stores the [`CellMap`] under `shoal:cells`, and clients restore it where it is lost. Whoever may write that
/// key decides where clients connect and send their token.
///
/// While a user moves, its calls take at least QUORUM, and its writes need both cells.
///
/// ```no_run
/// # use shoal_client::{CallOptions, Cells, ClientConfig, Key, Value};
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let cells = Cells::connect(&["cell-a:7381".into(), "cell-b:7381".into()], ClientConfig::default()).await?;
/// cells.set(Key::new("cart:{ann}")?, Value::new("3 apples")?, None, &CallOptions::default()).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Cells {
    directory: Arc<Directory>,
    /// The task that follows the map ends when this is dropped.
    _following: Arc<oneshot::Sender<()>>,
}

impl Cells {
    /// Reads the map through `addresses`: gRPC addresses of nodes, best of several cells.
    ///
    /// # Errors
    /// If none of them returns a map.
    pub async fn connect(addresses: &[String], config: ClientConfig) -> Result<Self, ClientError> {
        let contact = &ClientConfig { routing: Routing::Contact, ..config.clone() };
        let reads = addresses.chunks(1).map(|address| async move {
            let (map, _) = directory::load(&Client::connect(address, contact.clone()).await?).await?;
            map.ok_or_else(|| {
                ClientError::NotReady(format!("{MAP_KEY} holds no map: `shoal cells init` stores one"))
            })
        });
        let newest =
            join_all(reads).await.into_iter().max_by_key(|read| read.as_ref().ok().map(|map| map.version));
        let map = newest.unwrap_or(Err(ClientError::Connect { attempts: Vec::new() }))?;
        Ok(Self::start(View::new(map, None, &config), config).await)
    }

    async fn start(view: View, config: ClientConfig) -> Self {
        let directory = Arc::new(Directory::new(view, config));
        directory.refresh().await;
        let (following, gone) = oneshot::channel();
        tokio::spawn(directory.clone().follow(gone));
        Self { directory, _following: Arc::new(following) }
    }

    /// The newest map that this client knows.
    #[must_use]
    pub fn map(&self) -> CellMap {
        self.directory.last().map.clone()
    }

    /// The client of a key's cell, for one atomic operation or one call on a collection.
    ///
    /// # Errors
    /// [`ClientError::Unavailable`] while the user moves, because no operation is atomic in two cells.
    pub async fn client(&self, key: &Key) -> Result<Client, ClientError> {
        let deadline = self.deadline(&CallOptions::default());
        let view = self.directory.current(deadline).await?;
        match view.map.place(key) {
            (from, to) if from == to => view.client(from, deadline).await,
            (from, to) => Err(ClientError::Unavailable {
                message: format!("the user is moving from cell {from} to {to}"),
                maybe: false,
            }),
        }
    }

    /// The client of the cell that serves reads of a key: for one read, or one [`Client::get_or_load`].
    ///
    /// # Errors
    /// If the cell was never reached, or no cell has answered for a whole lease.
    pub async fn reader(&self, key: &Key) -> Result<Client, ClientError> {
        Ok(self.route_read(key, &CallOptions::default()).await?.0)
    }

    /// [`Client::get`].
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn get(&self, key: Key, options: &CallOptions) -> Result<Found, ClientError> {
        let (client, options) = self.route_read(&key, options).await?;
        client.get(key, &options).await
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
        let key = &key;
        self.write(key, options, |client, options| async move {
            client.set(key.clone(), value, ttl, &options).await
        })
        .await
    }

    /// [`Client::delete`].
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn delete(&self, key: Key, options: &CallOptions) -> Result<Deleted, ClientError> {
        let key = &key;
        self.write(key, options, |client, options| async move { client.delete(key.clone(), &options).await })
            .await
    }

    /// [`Client::expire`].
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn expire(
        &self,
        key: Key,
        ttl: Option<Duration>,
        options: &CallOptions,
    ) -> Result<Touched, ClientError> {
        let deadline = self.deadline(options);
        let view = self.directory.current(deadline).await?;
        let (from, to) = view.map.place(&key);
        let options = raised(options, from != to);
        let old =
            view.client(from, deadline).await?.expire(key.clone(), ttl, &deadline.limit(&options)).await?;
        if from == to {
            return Ok(old);
        }
        // A copy could undo the write of a client that already uses only the new cell.
        let new =
            async { view.client(to, deadline).await?.expire(key, ttl, &deadline.limit(&options)).await };
        let new = new.await.map_err(|error| retry::last(error, true))?;
        Ok(if view.map.reads_next { new } else { old })
    }

    async fn route_read(
        &self,
        key: &Key,
        options: &CallOptions,
    ) -> Result<(Client, CallOptions), ClientError> {
        let deadline = self.deadline(options);
        let view = self.directory.current(deadline).await?;
        let (from, to) = view.map.place(key);
        let client = view.client(if view.map.reads_next { to } else { from }, deadline).await?;
        Ok((client, deadline.limit(&raised(options, from != to))))
    }

    /// Writes to the user's cell, and copies the key if the user moves.
    async fn write<T, F>(
        &self,
        key: &Key,
        options: &CallOptions,
        write: impl FnOnce(Client, CallOptions) -> F,
    ) -> Result<T, ClientError>
    where
        F: Future<Output = Result<T, ClientError>>,
    {
        let deadline = self.deadline(options);
        let view = self.directory.current(deadline).await?;
        let (from, to) = view.map.place(key);
        let source = view.client(from, deadline).await?;
        let answer = write(source.clone(), deadline.limit(&raised(options, from != to))).await?;
        let mirrored = async {
            // A slow write may have outlasted the lease.
            let view = self.directory.current(deadline).await?;
            let (_, to) = view.map.place(key);
            if to != from {
                Box::pin(copy::copy(&source, &view.client(to, deadline).await?, key, deadline)).await?;
            }
            Ok(())
        };
        mirrored.await.map(|()| answer).map_err(|error| retry::last(error, true))
    }

    fn deadline(&self, options: &CallOptions) -> Deadline {
        Deadline::after(options.timeout.unwrap_or(self.directory.config.timeout))
    }
}

impl fmt::Debug for Cells {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cells").field("map", &self.map()).finish_non_exhaustive()
    }
}

/// Copies are read and written at QUORUM, so calls on a moving key need at least that.
fn raised(options: &CallOptions, is_moving: bool) -> CallOptions {
    CallOptions { consistency: options.consistency.max(is_moving.then_some(Consistency::Quorum)), ..*options }
}
