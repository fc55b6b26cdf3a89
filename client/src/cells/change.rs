//! Changes the layout in phases, as a ring changes its owners.
//!
//! ```text
//! write both, read old -> (a lease passes, keys are copied) -> write both, read new -> (a lease passes) -> new only
//! ```

use super::copy::{Copied, copy};
use super::directory::{self, MAP_KEY, View};
use super::{CellMap, Cells, Layout, QUORUM, collection};
use crate::config::{CELL_COPIES, CELL_SCAN_KEYS};
use crate::{Client, ClientConfig, ClientError, Key, site::Deadline, site::Site};
use futures::{StreamExt as _, stream};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::time::sleep;

/// What a change does about a cell that does not answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeadCells {
    /// It fails.
    Fail,
    /// It goes on. Users who leave or enter that cell lose their keys.
    Skip,
}

/// What a change has done.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Moved {
    /// Keys that it copied.
    pub copied: u64,
    /// Always 0: a change moves every type, or fails.
    pub left_behind: u64,
}

/// The cells that answer, by name.
type Reached = BTreeMap<String, Client>;

impl Cells {
    /// Stores the first map in all cells. See [`CellMap::lease`]; 20 s suit most uses.
    ///
    /// # Errors
    /// If the layout is invalid, or a cell does not answer or has another map.
    pub async fn create(layout: Layout, lease: Duration, config: ClientConfig) -> Result<Self, ClientError> {
        let map = CellMap::first(layout, lease);
        map.check().map_err(ClientError::Invalid)?;
        let view = View::new(map, None, &config);
        publish(&reach(&view, DeadCells::Fail).await?, &view.map).await?;
        Ok(Self::start(view, config).await)
    }

    /// Moves users to the layout that `edit` makes. It takes two leases and two scans of every cell.
    ///
    /// # Errors
    /// If the layout is invalid, another change is under way, or a cell fails. It does not begin if a collection cannot move: one
    /// above 8 MiB, or any between nodes older than 0.1.3. Clients keep working in any phase:
    /// [`Cells::resume`] and [`Cells::abort`] end an interrupted change.
    pub async fn change(
        &self,
        edit: impl FnOnce(&mut Layout),
        dead: DeadCells,
    ) -> Result<Moved, ClientError> {
        let view = self.newest().await?;
        if view.map.next.is_some() {
            return Err(ClientError::Invalid(
                "another change is under way: wait for it, or resume or abort it".into(),
            ));
        }
        let mut next = view.map.layout.clone();
        edit(&mut next);
        if next == view.map.layout {
            return Ok(Moved::default());
        }
        self.finish(CellMap { next: Some(next), ..view.map.clone() }, dead).await
    }

    /// Finishes an interrupted change, if there is one.
    ///
    /// # Errors
    /// As [`Cells::change`].
    pub async fn resume(&self, dead: DeadCells) -> Result<Moved, ClientError> {
        self.finish(self.newest().await?.map.clone(), dead).await
    }

    /// Takes an interrupted change back, if there is one. The old cells have every write.
    ///
    /// # Errors
    /// As [`Cells::change`].
    pub async fn abort(&self, dead: DeadCells) -> Result<(), ClientError> {
        let view = self.newest().await?;
        if view.map.next.is_some() {
            let cells = reach(&view, dead).await?;
            let map = self.advance(&cells, CellMap { reads_next: false, ..view.map.clone() }).await?;
            sleep(map.lease).await;
            self.advance(&cells, CellMap { next: None, ..map }).await?;
        }
        Ok(())
    }

    async fn newest(&self) -> Result<Arc<View>, ClientError> {
        self.directory.refresh().await;
        self.directory.current(self.deadline(&QUORUM)).await
    }

    /// Publishes `map` under a new version, which stops any other driver of the change, and runs the remaining phases.
    async fn finish(&self, map: CellMap, dead: DeadCells) -> Result<Moved, ClientError> {
        let mut moved = Moved::default();
        let Some(layout) = map.next.clone() else { return Ok(moved) };
        map.check().map_err(ClientError::Invalid)?;
        let view = View::new(map, Some(&self.directory.last()), &self.directory.config);
        let cells = reach(&view, dead).await?;
        if !view.map.reads_next {
            for (cell, client) in &cells {
                each_key(client, |key| self.check(&cells, cell, &view.map, key)).await?;
            }
        }
        let mut map = self.advance(&cells, view.map).await?;
        if !map.reads_next {
            sleep(map.lease).await;
            // A target lists what is left of an earlier stay, which must not come back.
            for (cell, client) in &cells {
                moved.copied += each_key(client, |key| self.transfer(&cells, cell, &map, key)).await?;
            }
            map = self.advance(&cells, CellMap { reads_next: true, ..map }).await?;
        }
        sleep(map.lease).await;
        self.advance(&cells, CellMap { layout, next: None, reads_next: false, ..map }).await?;
        Ok(moved)
    }

    async fn advance(&self, cells: &Reached, mut map: CellMap) -> Result<CellMap, ClientError> {
        map.version = map.version.saturating_add(1);
        publish(cells, &map).await?;
        self.directory.adopt(map.clone());
        Ok(map)
    }

    /// Large collections that move side by side take longer than a call.
    fn deadline_of_key(&self, map: &CellMap) -> Deadline {
        Deadline::after(self.directory.config.timeout.max(map.lease))
    }

    /// Fails if `key` has to leave `cell`, and cannot.
    async fn check(
        &self,
        cells: &Reached,
        cell: &str,
        map: &CellMap,
        key: Key,
    ) -> Result<Copied, ClientError> {
        let (from, to) = map.place(&key);
        if let Some(target) = cells.get(to).filter(|_| from == cell && to != cell) {
            Box::pin(collection::check(&cells[cell], target, &key, self.deadline_of_key(map))).await?;
        }
        Ok(Copied::Nothing)
    }

    /// Says what has left `cell`.
    async fn transfer(
        &self,
        cells: &Reached,
        cell: &str,
        map: &CellMap,
        key: Key,
    ) -> Result<Copied, ClientError> {
        let ((from, to), deadline) = (map.place(&key), self.deadline_of_key(map));
        let is_moving = from != to && [from, to].contains(&cell) && key.as_bytes() != MAP_KEY.as_bytes();
        let Some(target) = cells.get(to).filter(|_| is_moving) else { return Ok(Copied::Nothing) };
        if self.directory.current(deadline).await?.map.version != map.version {
            return Err(ClientError::Invalid("someone else has resumed or aborted the change".into()));
        }
        let copied = match cells.get(from) {
            Some(source) => Box::pin(copy(source, target, &key, deadline)).await?,
            None => target.delete(key, &QUORUM).await.map(|_| Copied::Nothing)?,
        };
        Ok(if cell == from { copied } else { Copied::Nothing })
    }
}

/// Takes `step` for each key of a cell, and counts the values that it has copied.
async fn each_key<F>(cell: &Client, step: impl Fn(Key) -> F) -> Result<u64, ClientError>
where
    F: Future<Output = Result<Copied, ClientError>>,
{
    let (mut cursor, mut values) = (0, 0);
    loop {
        let page = cell.scan(cursor, None, CELL_SCAN_KEYS).await?;
        // All run to their end, because a copy checks itself last.
        for copied in
            stream::iter(page.keys).map(&step).buffer_unordered(CELL_COPIES).collect::<Vec<_>>().await
        {
            values += u64::from(copied? == Copied::Value);
        }
        cursor = page.cursor;
        if cursor == 0 {
            return Ok(values);
        }
    }
}

/// Finds the cells that answer. Two names for one cluster are an error.
async fn reach(view: &View, dead: DeadCells) -> Result<Reached, ClientError> {
    let (mut cells, mut names) = (Reached::new(), BTreeMap::new());
    for (name, site) in &view.sites {
        match identify(site).await {
            Ok((client, cluster_id)) => {
                if let Some(other) = names.insert(cluster_id, name) {
                    return Err(ClientError::Invalid(format!(
                        "cells {other} and {name} are the same cluster"
                    )));
                }
                cells.insert(name.clone(), client);
            }
            Err(_) if dead == DeadCells::Skip => {}
            Err(error) => {
                return Err(ClientError::Unavailable {
                    message: format!("cell {name}: {error}"),
                    maybe: false,
                });
            }
        }
    }
    Ok(cells)
}

async fn identify(site: &Site) -> Result<(Client, u64), ClientError> {
    let client = site.client().await?;
    directory::load(&client).await?;
    let cluster_id = client.fetch_topology().await?.cluster_id;
    Ok((client, cluster_id))
}

/// Checks all cells, and then writes them in the order of their names: of two operators, one fails at the first.
async fn publish(cells: &Reached, map: &CellMap) -> Result<(), ClientError> {
    for writes in [false, true] {
        for (name, client) in cells {
            loop {
                let (held, revision) = directory::load(client).await?;
                if let Some(other) = held.filter(|held| held.version >= map.version && held != map) {
                    return Err(ClientError::Invalid(format!(
                        "cell {name} already has another map, of version {}",
                        other.version
                    )));
                }
                if !writes || directory::store(client, revision, map).await? {
                    break;
                }
            }
        }
    }
    Ok(())
}
