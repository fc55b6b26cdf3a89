//! Brings a batch of changes to the cluster.

use super::{
    RESHARDED, Replica,
    backlog::Pending,
    change::{Change, Effect},
    lookup::{KeyCopy, Lookup},
};
use crate::cli::{
    migration::{
        Name,
        cluster::Scan,
        connection::interrupted,
        functions::LibraryChange,
        load::FAR_DATABASE,
        write::{Write, Writes},
    },
    output::printable,
};
use anyhow::{Result, bail, ensure};
use shoal_membership::ring;
use shoal_node::limits;
use shoal_proto::types::{DATABASES, Database};
use std::mem;

impl Replica<'_> {
    /// Writes what the stream alone tells. Other keys become stale.
    pub(super) async fn apply(&mut self, effects: Vec<(u64, Effect)>) -> Result<()> {
        for (offset, effect) in effects {
            match effect {
                Effect::Keys(changes) => {
                    changes.into_iter().for_each(|(name, it)| self.note(offset, name, it))
                }
                Effect::Migrated(name) if self.shard.slots.is_empty() => {
                    self.note(offset, name, Change::Replaced)
                }
                Effect::Migrated(_) | Effect::Resharded => bail!(RESHARDED),
                Effect::Unknown(_, command) => {
                    let what = format!("{} commands", printable(&command[0]).to_uppercase());
                    self.job.progress.report().skip(&what, None);
                }
                Effect::Library(LibraryChange::Flush) if self.job.merge => {
                    self.job.progress.report().skip("FUNCTION FLUSH, because of --merge", None);
                }
                Effect::Library(change) => drop(change.apply(&mut self.cluster, &self.job.progress).await?),
                Effect::Flush(database) => self.flush(database, None).await?,
                Effect::FlushSlot(slot) => self.flush(None, Some(slot)).await?,
                Effect::SwapDatabases => {
                    // Copies that are ahead may come from the wrong database.
                    self.position = None;
                    return Err(interrupted("SWAPDB needs a new snapshot"));
                }
            }
        }
        let mut writes = Writes::default();
        for (name, pending) in mem::take(&mut self.backlog.pending) {
            match pending {
                Pending::Put(item) => writes.push(Write::put(name, item.as_ref())),
                Pending::Edits(edits) => {
                    let mut edits = &edits[..];
                    while !edits.is_empty() {
                        writes.push(Write::replay(name.clone(), &mut edits));
                    }
                }
            }
        }
        self.write(writes).await
    }

    fn note(&mut self, offset: u64, name: Name, change: Change) {
        if !self.job.source.takes(name.database) {
            return;
        }
        if Database::new(name.database).is_some() {
            self.job.progress.report().changes += 1;
            self.backlog.add(offset, name, change);
        } else {
            self.skip(FAR_DATABASE, name);
        }
    }

    /// Keys stay stale until their copies are written, so it may fail anywhere.
    pub(super) async fn copy_stale(&mut self, lookup: &mut Lookup) -> Result<()> {
        let stale: Vec<_> = self.backlog.stale.iter().cloned().collect();
        let (mut writes, mut copied) = (Writes::default(), Vec::new());
        for names in
            stale.chunk_by(|a, b| a.database == b.database).flat_map(|it| it.chunks(limits::IMPORT_COPIES))
        {
            lookup.request(names).await?;
            for name in names {
                let Some(KeyCopy { offset, item }) = lookup.receive().await? else { continue };
                // An older value of a key that has outgrown Shoal must not stay.
                let item = item.inspect_err(|what| self.skip(what, name.clone())).unwrap_or(None);
                writes.push(Write::put(name.clone(), item.as_ref()));
                copied.push((name.clone(), offset));
                if writes.is_full() {
                    self.write(mem::take(&mut writes)).await?;
                }
            }
        }
        self.write(writes).await?;
        self.job.progress.report().copies += copied.len();
        copied.into_iter().for_each(|(name, offset)| self.backlog.copied(name, offset));
        Ok(())
    }

    /// Drops this shard's keys of one database or of all, and of one slot or of all.
    pub(super) async fn flush(&mut self, flushed: Option<u64>, slot: Option<u16>) -> Result<()> {
        let job = self.job;
        let is_meant =
            |database: &u64| job.source.takes(*database) && flushed.is_none_or(|it| it == *database);
        let databases: Vec<_> = (0..DATABASES as u64).filter(is_meant).collect();
        ensure!(
            databases.is_empty() || !job.merge,
            "it was flushed or sends a new snapshot, and --merge forbids emptying the cluster"
        );
        let is_in_slot = |key: &[u8]| slot.is_none_or(|slot| ring::slot(key) == slot);
        self.backlog.flushed(|name| flushed.is_none_or(|it| it == name.database) && is_in_slot(&name.key));
        match databases[..] {
            [] => {}
            _ if job.shards.len() > 1 || slot.is_some() => {
                self.delete_own_keys(&databases, is_in_slot).await?
            }
            [database] => drop(self.cluster.ask(database, &[b"FLUSHDB"]).await?),
            _ => drop(self.cluster.ask(0, &[b"FLUSHALL"]).await?),
        }
        Ok(())
    }

    async fn delete_own_keys(&mut self, databases: &[u64], is_meant: impl Fn(&[u8]) -> bool) -> Result<()> {
        for &database in databases {
            let mut scan = Scan::new(database);
            while let Some(keys) = scan.page(&mut self.cluster).await? {
                let mut writes = Writes::default();
                for key in keys {
                    if self.shard.holds(&key) && is_meant(&key) {
                        writes.push(Write::put(Name { database, key }, None));
                    }
                }
                self.write(writes).await?;
            }
        }
        Ok(())
    }

    async fn write(&mut self, writes: Writes) -> Result<()> {
        let failures = writes.send(&mut self.cluster).await?;
        self.backlog.stale.extend(failures.doubtful);
        failures.refused.into_iter().for_each(|(name, why)| self.skip(&why, name));
        Ok(())
    }

    fn skip(&mut self, what: &str, name: Name) {
        if !self.backlog.unsupported.contains(&name) {
            self.job.progress.report().skip(what, Some(&name));
            self.backlog.give_up(name);
        }
    }
}
