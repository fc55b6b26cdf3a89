//! Brings a batch of changes to the cluster.

use super::{
    RESHARDED, Replica,
    backlog::Pending,
    change::{Change, Effect},
    lookup::{KeyCopy, Lookup},
    replay::Replay,
};
use crate::{
    migration::{
        Name,
        cluster::{Request, Scan},
        connection::{Reply, command, interrupted},
        functions::LibraryChange,
        load::FAR_DATABASE,
        write::{Results, Write, Writes},
    },
    output::printable,
};
use anyhow::{Result, bail, ensure};
use bytes::Bytes;
use shoal_membership::ring;
use shoal_node::limits;
use shoal_proto::types::{DATABASES, Database};
use std::mem;

impl Replica<'_> {
    /// Writes what the stream alone tells. Other keys become stale.
    pub(super) async fn apply(&mut self, effects: Vec<(u64, Effect)>) -> Result<()> {
        let mut renames = 0..limits::IMPORT_RENAMES;
        for (offset, effect) in effects {
            match effect {
                Effect::Move(moved) => {
                    if self.admits(&moved.from) {
                        self.backlog.add_move(offset, moved);
                    }
                }
                Effect::Rename(names, words) => {
                    if !(renames.next().is_some() && self.rename(offset, &names, &words).await?) {
                        names.into_iter().for_each(|name| self.note(offset, name, Change::Replaced));
                    }
                }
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
                Effect::Libraries(changes) => {
                    for change in changes {
                        if change == LibraryChange::Flush && self.job.merge {
                            self.job.progress.report().skip("FUNCTION FLUSH, because of --merge", None);
                        } else {
                            change.apply(&mut self.cluster, &self.job.progress).await?;
                        }
                    }
                }
                Effect::Flush(database) => self.flush(database, None).await?,
                Effect::FlushSlot(slot) => self.flush(None, Some(slot)).await?,
                Effect::SwapDatabases => {
                    // Copies that are ahead may come from the wrong database.
                    self.position = None;
                    return Err(interrupted("SWAPDB needs a new snapshot"));
                }
            }
        }
        self.write_pending().await
    }

    async fn write_pending(&mut self) -> Result<()> {
        let (mut writes, mut replay) = (Writes::default(), Replay::default());
        for (name, pending) in mem::take(&mut self.backlog.pending) {
            match pending {
                Pending::Put(item) => writes.push(Write::put(name, item.as_ref())),
                Pending::Edits(edits) => replay.add(name, edits),
            }
        }
        loop {
            for (name, edits) in replay.next_wave() {
                let mut edits = &edits[..];
                while !edits.is_empty() {
                    writes.push(Write::replay(name.clone(), &mut edits));
                }
            }
            if writes.len() == 0 {
                self.backlog.stale.extend(replay.into_unfinished());
                return Ok(());
            }
            let Results { doubtful, outputs, .. } = self.write(mem::take(&mut writes)).await?;
            doubtful.iter().for_each(|name| replay.give_up(name));
            outputs.into_iter().for_each(|(name, element)| replay.popped(&name, element));
        }
    }

    /// Has the cluster run a command that renames a key, if it holds both keys as the source did. Returns whether it has.
    async fn rename(&mut self, offset: u64, names: &[Name; 2], words: &[Bytes]) -> Result<bool> {
        let may_replay = |replica: &Self| {
            names.iter().all(|name| {
                replica.job.source.takes(name.database)
                    && Database::new(name.database).is_some()
                    && replica.backlog.is_in_step(offset, name)
            })
        };
        if may_replay(self) {
            self.write_pending().await?;
        }
        let mut is_done = false;
        if may_replay(self) {
            let bytes = command(&Vec::from_iter(words.iter().map(|word| &word[..])));
            let mut note = |_, reply: Reply| {
                is_done = reply.number().is_ok_and(|it| it == 1) || reply.text().is_ok_and(|it| it == "OK");
                Ok(())
            };
            self.cluster.run(names[0].database, &[&Request::once(bytes)], &mut note).await?;
            self.backlog.renamed_to(&names[1]);
        }
        self.job.progress.report().changes += 2 * usize::from(is_done);
        Ok(is_done)
    }

    fn note(&mut self, offset: u64, name: Name, change: Change) {
        if self.admits(&name) {
            self.backlog.add(offset, name, change);
        }
    }

    /// Whether the cluster is to get a change of this key. It counts or reports the change.
    fn admits(&mut self, name: &Name) -> bool {
        if !self.job.source.takes(name.database) {
            return false;
        }
        let exists = Database::new(name.database).is_some();
        if exists {
            self.job.progress.report().changes += 1;
        } else {
            self.skip(FAR_DATABASE, name.clone());
        }
        exists
    }

    /// Keys stay stale until their copies are written, so it may fail anywhere.
    pub(super) async fn copy_stale(&mut self, lookup: &mut Lookup) -> Result<()> {
        let stale = self.backlog.to_copy();
        self.backlog.stale.extend(stale.iter().cloned());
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
                copied.push((name.clone(), offset, item.is_none_or(|it| it.expires_at.is_none())));
                if writes.is_full() {
                    self.write(mem::take(&mut writes)).await?;
                }
            }
        }
        self.write(writes).await?;
        self.job.progress.report().copies += copied.len();
        copied
            .into_iter()
            .for_each(|(name, offset, is_lasting)| self.backlog.copied(name, offset, is_lasting));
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

    async fn write(&mut self, writes: Writes) -> Result<Results> {
        let results = writes.send(&mut self.cluster).await?;
        self.backlog.stale.extend(results.doubtful.iter().cloned());
        results.refused.iter().for_each(|(name, why)| self.skip(why, name.clone()));
        Ok(results)
    }

    fn skip(&mut self, what: &str, name: Name) {
        if !self.backlog.unsupported.contains(&name) {
            self.job.progress.report().skip(what, Some(&name));
            self.backlog.give_up(name);
        }
    }
}
