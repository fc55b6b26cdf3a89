//! `shoal export` and `shoal backup`.

use super::{
    Name, PIPE,
    cluster::{Cluster, ClusterOptions, Request, Scan},
    connection::Reply,
    instant::UndoLog,
    load::{LIBRARY, SINGLE_SLOT},
    namespace, partial,
    report::Progress,
    schedule::Schedule,
    shelf::Shelf,
};
use crate::{key_commands::positive_time, level, output, run::Signals};
use anyhow::{Context as _, Result, bail, ensure};
use bytes::Bytes;
use clap::{Args, ValueEnum};
use serde_json::json;
use shoal_commands::rdb::{self, Format, Writer};
use shoal_membership::ring;
use shoal_proto::types::LevelsOf;
use shoal_proto::types::{Collection, Consistency, DATABASES, Splice, UnixMillis, Value, Vnode};
use std::{
    collections::BTreeSet,
    fs::File,
    io::{self, BufWriter, Write},
    num::NonZeroUsize,
    path::{Path, PathBuf},
    process::ExitCode,
    time::Duration,
};

/// How many values wait in memory until the undo log has been read.
const HELD_KEYS: usize = 256;

/// `shoal backup`.
#[derive(Debug, Args)]
pub(crate) struct Backup {
    /// Go on taking backups this often, such as 1h; FILE is their directory then
    #[arg(long, value_name = "TIME", value_parser = positive_time)]
    every: Option<Duration>,
    /// How many of them to keep
    #[arg(long, value_name = "N", default_value = "24", requires = "every")]
    keep: NonZeroUsize,
    /// Take no backup, but list those of a schedule; FILE is their directory
    #[arg(long, conflicts_with = "every")]
    list: bool,
    #[command(flatten)]
    dump: Dump,
}

/// Where all keys come from and go to.
#[derive(Debug, Args)]
pub(super) struct Dump {
    /// The file to write, or - for standard output; a file appears, or replaces an older one, only when it is complete
    pub(super) file: PathBuf,
    /// The level of the reads; ONE needs no quorum, and may miss the last writes
    #[arg(long, value_name = "LEVEL", default_value = "QUORUM")]
    consistency: Consistency,
    #[command(flatten)]
    pub(super) cluster: ClusterOptions,
}

/// `shoal export`.
#[derive(Debug, Args)]
pub(crate) struct Export {
    /// Who is to read the file
    #[arg(long, value_enum, default_value = "portable")]
    format: Audience,
    #[command(flatten)]
    dump: Dump,
}

#[derive(Debug, Clone, Copy, PartialEq, ValueEnum)]
pub(super) enum Audience {
    /// Redis from 5 on, and Valkey; without functions, and fields of hashes lose their expiry
    Portable,
    /// Redis from 7.4 on
    Redis,
    /// Valkey from 9 on
    Valkey,
    /// A backup
    #[value(skip)]
    Shoal,
}

impl Audience {
    fn format(self) -> Format {
        match self {
            Self::Portable => Format::Portable,
            Self::Redis => Format::Redis74,
            Self::Valkey | Self::Shoal => Format::Valkey9,
        }
    }

    /// The warning for a stream whose encoding only some of these servers read.
    fn disputed_length(self) -> Option<&'static str> {
        match self {
            Self::Portable => Some("Redis 8.8 and Valkey 9.1 crash on it, and need --format redis or valkey"),
            Self::Redis | Self::Valkey => {
                Some("servers before Redis 8.8 and Valkey 9.1 crash on it, and need --format portable")
            }
            Self::Shoal => None,
        }
    }
}

impl Export {
    pub(crate) async fn run(self) -> Result<ExitCode> {
        self.dump.run_as(self.format).await
    }
}

impl Backup {
    pub(crate) async fn run(self) -> Result<ExitCode> {
        match self.every {
            Some(every) => Schedule { dump: &self.dump, every, keep: self.keep }.run().await,
            None if self.list => self.print_list().map(|()| ExitCode::SUCCESS),
            None => self.dump.run_as(Audience::Shoal).await,
        }
    }

    fn print_list(&self) -> Result<()> {
        let shelf = Shelf(&self.dump.file);
        let taken = shelf.list(u64::MAX)?.into_iter();
        let files = taken.map(|it| (shelf.path(it.at, it.precedes_loss).display().to_string(), it.bytes));
        if self.dump.cluster.target.json {
            output::json(&Vec::from_iter(files.map(|(file, bytes)| json!({ "file": file, "bytes": bytes }))))
        } else {
            output::table(
                &["file", "bytes"],
                &Vec::from_iter(files.map(|(file, bytes)| vec![file, bytes.to_string()])),
            )
        }
    }
}

impl Dump {
    async fn run_as(&self, audience: Audience) -> Result<ExitCode> {
        if self.file == Path::new(PIPE) {
            return self.pipe(audience).await;
        }
        let (progress, mut signals) = (Progress::new(), Signals::install()?);
        tokio::select! {
            biased;
            () = signals.received() => bail!("interrupted: {} is not written", self.file.display()),
            never = progress.show() => match never {},
            saved = Box::pin(self.save(&self.file, audience, &progress, async |_: &Path| Ok(()))) => saved?,
        }
        progress.finish("wrote", self.cluster.target.json)
    }

    /// It catches no signal: there is nothing to remove, and a full pipe blocks the thread.
    async fn pipe(&self, audience: Audience) -> Result<ExitCode> {
        ensure!(!output::is_terminal(), "standard output is a terminal: redirect it, or name a file");
        let (progress, mut sink) = (Progress::new(), BufWriter::new(io::stdout()));
        tokio::select! {
            biased;
            never = progress.show() => match never {},
            written = Box::pin(self.write(&mut sink, audience, &progress)) => written.context("the output is incomplete")?,
        }
        progress
            .finish_with("wrote", self.cluster.target.json, |report| Ok(writeln!(io::stderr(), "{report}")?))
    }

    /// The file appears only if `check` passes, which may read it under a temporary name.
    pub(super) async fn save(
        &self,
        file: &Path,
        audience: Audience,
        progress: &Progress,
        check: impl AsyncFnOnce(&Path) -> Result<()>,
    ) -> Result<()> {
        let saved = async {
            // The rename must replace neither a link nor a device.
            let path = if file.exists() { file.canonicalize()? } else { std::path::absolute(file)? };
            ensure!(path.is_file() || !path.exists(), "it is no regular file; - writes to standard output");
            let folder = path.parent().unwrap_or(Path::new("/"));
            let mut partial = BufWriter::new(partial::create(folder)?);
            self.write(&mut partial, audience, progress).await?;
            let complete = partial.into_inner()?;
            check(complete.path()).await?;
            complete.as_file().sync_all()?;
            complete.persist(&path)?;
            Ok(File::open(folder)?.sync_all()?)
        };
        saved.await.with_context(|| format!("{} is not written", file.display()))
    }

    async fn write(&self, sink: &mut dyn Write, audience: Audience, progress: &Progress) -> Result<()> {
        let (remote, status, mut cluster) = self.cluster.connect_at(self.consistency).await?;
        let mut writer = Writer::new(sink, audience.format());
        status
            .namespaces
            .iter()
            .filter_map(namespace::encode)
            .for_each(|it| writer.auxiliary(namespace::FIELD, &it));
        for (holder, levels) in level::list(remote.client()).await? {
            if let LevelsOf::Database(database) = holder {
                writer.auxiliary(
                    namespace::DATABASE_FIELD,
                    &namespace::field(levels, database.to_string().as_bytes()),
                );
            }
        }
        for field in
            level::edit_levels(remote.client()).await?.into_iter().filter_map(namespace::encode_edit_levels)
        {
            writer.auxiliary(namespace::EDIT_FIELD, field.as_bytes());
        }
        let single =
            Vec::from_iter(remote.single_slot_databases().await?.iter().map(|it| it.database.into()));
        single
            .iter()
            .for_each(|database: &u64| writer.auxiliary(SINGLE_SLOT, database.to_string().as_bytes()));
        for library in cluster.ask(0, &[b"FUNCTION", b"LIST", b"WITHCODE"]).await?.items()? {
            let source = library.items()?.last().context("a library has no code")?.text()?;
            match audience {
                Audience::Redis | Audience::Valkey => writer.library(&source),
                Audience::Portable | Audience::Shoal => writer.auxiliary(LIBRARY, &source),
            }
            if audience == Audience::Portable {
                progress.report().skip("libraries of functions (see --format)", None);
            }
        }
        let mut exporter =
            Exporter { writer, audience, progress, may_lack_keys: false, has_met_old_node: false };
        for database in 0..DATABASES as u64 {
            let is_single = single.contains(&database);
            let vnodes = if is_single { 1 } else { status.vnodes.try_into()? };
            let mut undo = None;
            if is_single && self.consistency != Consistency::One {
                undo = UndoLog::open(remote.client(), &mut cluster, database).await?;
                if undo.is_none() {
                    progress.say(&format!(
                        "warning: database {database} is not one instant while a node runs an older release"
                    ));
                }
            }
            exporter.database(&mut cluster, database, vnodes, undo).await?;
        }
        if exporter.may_lack_keys {
            progress.report().skip(
                "any keys whose only copy is on an owner that did not answer (the file may lack keys)",
                None,
            );
        }
        if exporter.has_met_old_node {
            progress.say("warning: the node runs an older release, so the file may lack keys if the cluster has ever evicted");
        }
        Ok(exporter.writer.finish()?)
    }
}

struct Exporter<'a> {
    writer: Writer<'a>,
    audience: Audience,
    progress: &'a Progress,
    /// An owner that was not heard may hold further keys.
    may_lack_keys: bool,
    /// A node has listed keys without telling that.
    has_met_old_node: bool,
}

impl Exporter<'_> {
    async fn database(
        &mut self,
        cluster: &mut Cluster,
        database: u64,
        vnodes: u16,
        mut undo: Option<UndoLog<'_>>,
    ) -> Result<()> {
        let (mut scan, mut seen) = (Scan::with_gaps(database), BTreeSet::new());
        while let Some(mut keys) = scan.page(cluster).await? {
            let now = cluster.now().await?;
            if let Some(undo) = &mut undo {
                for keys in keys.chunks(HELD_KEYS) {
                    let mut values = Vec::new();
                    let mut hold = |key: &Bytes, value| {
                        values.push((key.clone(), value));
                        Ok(())
                    };
                    read(cluster, database, keys, &mut hold).await?;
                    // The log has every key whose new value these reads may have seen.
                    self.add_new(database, undo.read().await?.into_iter().chain(values), &mut seen, now)?;
                }
                continue;
            }
            // A scan takes vnodes in order, and begins one again if its owner fails.
            keys.retain(|key| seen.insert((ring::vnode_of(key, vnodes), key.clone())));
            if let Some(&(vnode, _)) = seen.last() {
                seen = seen.split_off(&(vnode, Bytes::new()));
            }
            read(cluster, database, &keys, &mut |key, value| self.add(database, key, value, now)).await?;
        }
        self.may_lack_keys |= scan.may_lack_keys == Some(true);
        self.has_met_old_node |= scan.may_lack_keys.is_none();
        let Some(mut undo) = undo else { return Ok(()) };
        // Those that were deleted before the scan came to them.
        self.add_new(database, undo.read().await?, &mut seen, cluster.now().await?)?;
        if !undo.close().await {
            self.progress.report().skip(&format!("one instant of database {database} (its leader or the ring changed, or too many keys did)"), None);
        }
        Ok(())
    }

    /// Adds the first value of each key of a single-slot database.
    fn add_new(
        &mut self,
        database: u64,
        values: impl IntoIterator<Item = (Bytes, Dumped)>,
        seen: &mut BTreeSet<(Vnode, Bytes)>,
        now: UnixMillis,
    ) -> Result<()> {
        let mut new =
            values.into_iter().filter(|(key, _)| seen.insert((Vnode(0), Bytes::copy_from_slice(key))));
        new.try_for_each(|(key, value)| self.add(database, &key, value, now))
    }

    fn add(&mut self, database: u64, key: &Bytes, value: Dumped, now: UnixMillis) -> Result<()> {
        let Some((value, expiry)) = value else { return Ok(()) };
        self.writer.key(database, key, &value, expiry, now)?;
        if let Some(warning) = self.audience.disputed_length().filter(|_| rdb::has_disputed_length(&value)) {
            let key = output::printable(key);
            self.progress.say(&format!(
                "warning: the stream {key} has a value of 16,378 or 2,097,146 bytes: {warning}"
            ));
        }
        let mut report = self.progress.report();
        report.keys += 1;
        if self.audience == Audience::Portable && rdb::has_expiring_fields(&value, now) {
            report.skip("expiries of fields (see --format)", Some(&Name { database, key: key.clone() }));
        }
        Ok(())
    }
}

/// Gives `take` each of the `keys` with its value, in any order.
async fn read(
    cluster: &mut Cluster,
    database: u64,
    keys: &[Bytes],
    take: &mut dyn FnMut(&Bytes, Dumped) -> Result<()>,
) -> Result<()> {
    let reads: Vec<_> = keys.iter().map(|key| Request::idempotent(&[b"SHOAL.DUMP", key])).collect();
    let (mut alone, confirms) = (Vec::new(), cluster.confirms_misses());
    let mut add = |place: usize, reply: Reply| match dumped(&reply)? {
        value if value.as_ref().map_or(confirms, |(value, _)| value.is_reference()) => {
            alone.push(keys[place].clone());
            Ok(())
        }
        value => take(&keys[place], value),
    };
    cluster.run(database, &reads.iter().collect::<Vec<_>>(), &mut add).await?;
    for key in alone {
        take(&key, read_alone(cluster, &Name { database, key: key.clone() }).await?)?;
    }
    Ok(())
}

/// A value with its expiry.
pub(super) type Dumped = Option<(Value, Option<UnixMillis>)>;

/// What an answer to `SHOAL.DUMP key` holds.
fn dumped(reply: &Reply) -> Result<Dumped> {
    if *reply == Reply::Nil {
        return Ok(None);
    }
    let (value_type, bytes, expiry) = (reply.at(0)?.text()?, reply.at(1)?.text()?, reply.at(2)?.number()?);
    let value = match &value_type[..] {
        b"string" => Value::new(bytes)?,
        _ => {
            Collection::decode_sent(&bytes).context("the node sends an unknown type of value")?.try_into()?
        }
    };
    Ok(Some((value, (expiry > 0).then(|| rdb::instant(expiry)))))
}

/// Reads one key, and a long collection in chunks of one version. It begins again with a newer one if the owners have lost that.
async fn read_alone(cluster: &mut Cluster, Name { database, key }: &Name) -> Result<Dumped> {
    const ATTEMPTS: usize = 5;
    'attempts: for _ in 0..ATTEMPTS {
        let reply = cluster.read(*database, &[b"SHOAL.DUMP", key]).await?;
        let (reference, expiry) = match dumped(&reply)? {
            Some((value, expiry)) if value.is_reference() => (value, expiry),
            whole => return Ok(whole),
        };
        let (reference, revision) =
            (reference.collection().context("a reference is a collection")?, reply.at(3)?.number()?);
        let mut filled = Collection::new(reference.value_type());
        for by_score in [false, true] {
            loop {
                let place = if by_score { filled.by_score() } else { filled.elements() }.len() as u32;
                let [revision, row, from] =
                    [revision, by_score.into(), place.into()].map(|it| it.to_string());
                let words = [b"SHOAL.DUMP", &key[..], revision.as_bytes(), row.as_bytes(), from.as_bytes()];
                let inserted = match cluster.ask(*database, &words).await? {
                    Reply::Nil => continue 'attempts,
                    chunk => chunk.text()?,
                };
                if inserted.is_empty() {
                    break;
                }
                filled = filled
                    .patched(&[Splice { by_score, place, removed: 0, inserted }])
                    .context("a chunk is damaged")?;
            }
        }
        let filled = reference.with_elements_of(filled).context("a collection has arrived incomplete")?;
        return Ok(Some((filled.try_into()?, expiry)));
    }
    bail!("the owners of a long collection keep failing")
}
