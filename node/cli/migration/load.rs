//! Loads an RDB file into the cluster. One thread decodes while the last keys are being written.

use super::{
    Name,
    cluster::Cluster,
    functions::LibraryChange,
    namespace, parse,
    report::Progress,
    write::{Write, Writes},
};
use crate::remote::Remote;
use anyhow::{Context as _, Result};
use shoal_node::{
    limits,
    program::Item,
    rdb::{self, Reader, Record},
};
use shoal_proto::types::{DATABASES, Database, MAX_NAMESPACES, UnixMillis};
use std::{
    collections::BTreeSet,
    fs::File,
    io::{BufReader, Seek as _},
    mem,
    sync::Arc,
};
use tokio::sync::mpsc;

pub(super) const FAR_DATABASE: &str = "databases beyond 15";
/// The auxiliary field that names a single-slot database. It precedes all keys.
pub(super) const SINGLE_SLOT: &[u8] = b"shoal-single-slot";
/// The one that holds the source of a library of functions, in backups and where Redis 5 is to read the file.
pub(super) const LIBRARY: &[u8] = b"shoal-library";

/// What the decoder hands over.
enum Step {
    SingleSlot(Database),
    Library(Vec<u8>),
    Write(Writes),
}

/// What a file has beside the keys that were written.
#[derive(Default)]
pub(super) struct Loaded {
    /// Keys that Shoal cannot hold.
    pub(super) unsupported: BTreeSet<Name>,
    /// Why the cluster has refused a library of functions.
    pub(super) library_refusal: Option<String>,
    pub(super) namespaces: Vec<Vec<u8>>,
    pub(super) database_levels: Vec<Vec<u8>>,
    pub(super) edit_levels: Vec<Vec<u8>>,
    /// The database in which a replication stream goes on.
    pub(super) selected: u64,
    /// It is the beginning of an append-only log, whose other files have the later writes.
    pub(super) is_log_base: bool,
}

/// Writes nothing unless the whole file can be read. `only` names the one database to take. With `settings`, databases become
/// single-slot ones as the file says.
pub(super) async fn load(
    file: File,
    title: &str,
    only: Option<u64>,
    settings: Option<&Remote>,
    cluster: &mut Cluster,
    progress: &Arc<Progress>,
) -> Result<Loaded> {
    let (sender, mut batches) = mpsc::channel(1);
    let decoder =
        Decoder { only, now: cluster.now().await?, progress: progress.clone(), loaded: Loaded::default() };
    let decoding = tokio::task::spawn_blocking(move || decoder.run(file, &sender));
    let mut library_refusal = None;
    while let Some(step) = batches.recv().await {
        let writes = match (step, settings) {
            (Step::Write(writes), _) => writes,
            (Step::SingleSlot(database), Some(remote)) => {
                remote
                    .set_single_slot(database, true)
                    .await
                    .context("cannot restore a single-slot database")?;
                continue;
            }
            (Step::SingleSlot(_), None) => continue,
            (Step::Library(source), _) => {
                let refusal = LibraryChange::Load(source.into()).apply(cluster, progress).await?;
                library_refusal = library_refusal.or(refusal);
                continue;
            }
        };
        let (count, failures) = (writes.len(), writes.send(cluster).await?);
        let mut report = progress.report();
        report.keys += count - failures.refused.len();
        failures.refused.iter().for_each(|(name, why)| report.skip(why, Some(name)));
    }
    let loaded = decoding.await?.with_context(|| format!("cannot read {title}"))?;
    Ok(Loaded { library_refusal, ..loaded })
}

struct Decoder {
    only: Option<u64>,
    now: UnixMillis,
    progress: Arc<Progress>,
    loaded: Loaded,
}

impl Decoder {
    fn run(mut self, file: File, batches: &mpsc::Sender<Step>) -> Result<Loaded> {
        let mut file = BufReader::new(file);
        rdb::check(&mut file)?;
        file.rewind()?;
        let (mut reader, mut writes) = (Reader::new(&mut file)?, Writes::default());
        while let Some(record) = reader.record()? {
            match record {
                Record::Auxiliary(name, value) if name == SINGLE_SLOT => {
                    let database = parse::<u8>(&value).and_then(Database::new);
                    batches
                        .blocking_send(Step::SingleSlot(database.context("it names an unknown database")?))?;
                }
                Record::Auxiliary(name, source) if name == LIBRARY => {
                    batches.blocking_send(Step::Library(source))?
                }
                Record::Library if let Some(source) = reader.take_library() => {
                    batches.blocking_send(Step::Library(source))?;
                }
                record => self.take(record, &mut writes),
            }
            if writes.is_full() {
                batches.blocking_send(Step::Write(mem::take(&mut writes)))?;
            }
        }
        batches.blocking_send(Step::Write(writes))?;
        Ok(self.loaded)
    }

    fn take(&mut self, record: Record, writes: &mut Writes) {
        match record {
            Record::Library => self.progress.report().skip("libraries of functions", None),
            Record::Auxiliary(name, value) => match &name[..] {
                b"repl-stream-db" => self.loaded.selected = parse(&value).unwrap_or(0),
                b"aof-base" | b"aof-preamble" => self.loaded.is_log_base |= value == b"1",
                namespace::FIELD if self.loaded.namespaces.len() < MAX_NAMESPACES => {
                    self.loaded.namespaces.push(value)
                }
                namespace::EDIT_FIELD if self.loaded.edit_levels.len() < namespace::EDIT_FIELDS => {
                    self.loaded.edit_levels.push(value)
                }
                namespace::DATABASE_FIELD if self.loaded.database_levels.len() < DATABASES => {
                    self.loaded.database_levels.push(value)
                }
                _ => {}
            },
            Record::Key { database, .. } if self.only.is_some_and(|only| only != database) => {}
            Record::Key { expires_at: Some(at), .. } if at <= self.now => self.progress.report().expired += 1,
            Record::Key { database, key, value, expires_at } => {
                match (Name { database, key: key.into() }, value) {
                    (name, _) if Database::new(database).is_none() => self.skip(FAR_DATABASE, name),
                    (name, Err(what)) => self.skip(&what.to_string(), name),
                    (name, Ok(value)) => writes.push(Write::put(name, Some(&Item { value, expires_at }))),
                }
            }
        }
    }

    fn skip(&mut self, what: &str, name: Name) {
        self.progress.report().skip(what, Some(&name));
        if self.loaded.unsupported.len() < limits::IMPORT_TRACKED_KEYS {
            self.loaded.unsupported.insert(name);
        }
    }
}
