//! Fetches the elements of a long collection for the requests that need them. A read finds only its reference.

use crate::{
    Coordinator, CoordinatorError, GetReply, Job, QueryReply, RequestOptions, full_cache::finality::is_final,
    quorum::Found,
};
use shoal_commands::{Cell, Item, dump};
use shoal_node_base::limits;
use shoal_node_replica::{Nearby, Need, Source as _};
use shoal_peer::transfer::Wanted;
use shoal_proto::types::{Entry, Key, Output, Program, Value};
use tokio::time::{Instant, timeout};

const NOT_FETCHED: &str = "the elements of a long collection have not reached this node in time; try again";
const OWNER_SILENT: &str = "an owner that may hold the only copy has not answered in time; try again";

/// Which collections a read returns with their elements. Of the others it may return a reference.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Elements {
    All,
    /// Those that fit one message.
    UnlessOversized,
    None,
}

impl Elements {
    /// Whether `value` is the reference to a collection whose elements are wanted.
    #[inline]
    pub(crate) fn lacks(self, value: &Value) -> bool {
        value.is_reference()
            && (self == Self::All || (self == Self::UnlessOversized && !value.is_oversized()))
    }
}

impl Coordinator {
    /// Gives `found` the elements of its reference. A transfer outlives the `deadline`, so that another attempt finds them.
    pub(crate) async fn fetch_elements(
        &self,
        key: &Key,
        found: &mut Found,
        deadline: Instant,
    ) -> Result<(), CoordinatorError> {
        let Some((reference, version)) = found.value.clone().zip(found.version) else { return Ok(()) };
        let (replicas, key) = (self.replicas.clone(), key.clone());
        let mut entry = Entry::live(version.revision(), 0, None, reference);
        let transfer = tokio::spawn(async move {
            replicas.fill(&key, &mut entry, Need::Read, &Nearby::new(&replicas, None)).await.map(|()| entry)
        });
        match timeout(deadline.saturating_duration_since(Instant::now()), transfer).await {
            Ok(Ok(Ok(entry))) => found.value = entry.into_value(),
            _ => return Err(CoordinatorError::Overloaded(NOT_FETCHED)),
        }
        Ok(())
    }

    /// Serves `SHOAL.DUMP`. A collection beyond one message passes this node chunk by chunk.
    pub(crate) async fn dump(
        &self,
        key: &Key,
        program: &Program,
        options: &RequestOptions,
    ) -> Result<QueryReply, CoordinatorError> {
        if let Some((ballot, gap)) = dump::wanted_chunk(&program.arguments) {
            let (key, max_bytes) = (key.clone(), limits::CHUNK_BYTES);
            let wanted = Wanted { key, ballot, bases: Vec::new(), gaps: vec![gap], max_bytes };
            let splice =
                Nearby::new(&self.replicas, None).ask(&wanted).await.and_then(|mut it| it.splices.pop());
            return Ok(splice.map_or(Output::Nil, |splice| Output::Bulk(splice.inserted)).into());
        }
        let mut search = self.run(key.clone(), Job::Dump, options).await;
        let found = search.found(0)?;
        if self.has_passed_over_owner(key, &found) {
            return Err(CoordinatorError::Overloaded(OWNER_SILENT));
        }
        let read = self.get_reply(found, search.level(0), options);
        Ok(self.dump_reply(key, program, read))
    }

    /// Reads a value that must not be missed if a `GET` through any node would find it.
    pub(crate) async fn search(
        &self,
        key: &Key,
        options: &RequestOptions,
    ) -> Result<GetReply, CoordinatorError> {
        self.run(key.clone(), Job::Search, options).await.got(0)
    }

    /// Whether a search has found no version without hearing an owner that serves listings. A backup would silently lack the key.
    fn has_passed_over_owner(&self, key: &Key, found: &Found) -> bool {
        let view = self.cluster.view();
        let owners = view.vnode_of(key.as_bytes()).into_iter().flat_map(|vnode| view.owners(vnode));
        let serves =
            |it: &&u16| view.member(**it).live && view.is_ready(**it) && self.replicas.can_ask(&view, **it);
        found.version.is_none()
            && !is_final(!found.has_gap, || usize::from(found.answered) >= owners.filter(serves).count())
    }

    /// The answer to `SHOAL.DUMP key`.
    pub(crate) fn dump_reply(&self, key: &Key, program: &Program, read: GetReply) -> QueryReply {
        let GetReply { value, outcome } = read;
        let is_miss = value.is_none();
        let item = value.zip(outcome.revision).and_then(|(value, revision)| {
            // That pins the version until its chunks are asked for.
            let mut entry = Entry::live(revision, 0, None, value);
            if entry.value().is_some_and(Value::is_oversized) {
                self.replicas.local.shorten_entry(key, &mut entry);
            }
            Some(Item { value: entry.into_value()?, expires_at: outcome.expires_at })
        });
        let cell = Cell { item, revision: outcome.revision, ..Cell::default() };
        QueryReply { output: dump::of_cell(program, &cell, self.now()), is_miss, outcome: Some(outcome) }
    }
}

/// Whether `Coordinator::dump` serves `program`.
#[inline]
pub fn is_dump(program: &Program) -> bool {
    program.arguments.first().is_some_and(|name| name.eq_ignore_ascii_case(dump::WITH_EXPIRY.as_bytes()))
}
