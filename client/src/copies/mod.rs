//! Reads at ONE that the client answers itself: those of hot keys, and with a near cache any. `docs/use/HOT-KEYS.md` has the promises.
//!
//! A read that finds no copy in the `table` leads a [`Fetch`]. The driver of its stream keeps the result, so that results and
//! invalidations take effect in the order in which the node sent them.

mod stream;
mod table;
#[cfg(test)]
mod tests;

pub(crate) use stream::{Pending, StreamCopies};
pub(crate) use table::Fetch;

use crate::config::SEND_PATIENCE;
use crate::{CallOptions, Client, ClientError, Found};
use parking_lot::{Mutex, MutexGuard};
use shoal_proto::copies;
use shoal_proto::types::{Key, Session};
use shoal_proto::wire::kv::v1::{self as kv, operation::Op};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;
use table::Table;
use tokio::time::{Instant, timeout};

const HITS_PER_TURN: u64 = 64;

/// The copies of a client and its clones.
#[derive(Debug, Default)]
pub(crate) struct Copies {
    /// Spares calls the lock while there is no hot key and no near cache.
    in_use: AtomicBool,
    // Never held across an await.
    table: Mutex<Table>,
}

/// Ends a fetch when it is dropped, however its read ends.
pub(crate) struct Fetching<'a> {
    copies: &'a Copies,
    pub(crate) fetch: Arc<Fetch>,
}

/// Drops the copy of a key, or all copies, when it is dropped, however the write ends.
pub(crate) struct Writing<'a> {
    copies: &'a Copies,
    key: Option<&'a [u8]>,
    /// The tag of an acknowledged write, if that tells the new version from older ones.
    pub(crate) tag: Option<crate::Tag>,
}

impl Copies {
    /// Guards a write of `key`, or of any key.
    pub(crate) fn writing<'a>(&'a self, key: Option<&'a [u8]>) -> Writing<'a> {
        Writing { copies: self, key, tag: None }
    }

    /// Whether any node may answer `op`, because it reads a hot key.
    pub(crate) fn spreads(&self, op: &Op) -> bool {
        let Op::Get(get) = op else { return false };
        let floor = || Session::decode(get.session.as_ref()?).ok()?.of(&get.key).at_least;
        self.table()
            .is_some_and(|(table, now)| may_be_one(get.consistency) && table.spreads(&get.key, floor, now))
    }

    /// The table and the time, unless the table is idle.
    fn table(&self) -> Option<(MutexGuard<'_, Table>, Instant)> {
        let mut table = self.in_use.load(SeqCst).then(|| self.table.lock())?;
        let now = Instant::now();
        if table.clear_if_idle(now) {
            self.in_use.store(false, SeqCst);
            return None;
        }
        Some((table, now))
    }

    fn activate(&self) -> MutexGuard<'_, Table> {
        let table = self.table.lock();
        self.in_use.store(true, SeqCst);
        table
    }
}

impl Drop for Fetching<'_> {
    fn drop(&mut self) {
        self.copies.table.lock().abandon(&self.fetch);
    }
}

impl Drop for Writing<'_> {
    fn drop(&mut self) {
        match (self.copies.table(), self.key) {
            (Some((mut table, now)), Some(key)) => table.written(key, self.tag, now),
            (Some((mut table, _)), None) => table.clear(),
            (None, _) => {}
        }
    }
}

impl Client {
    /// Has this client and its clones keep up to `bytes` of what they read at ONE, each value for at most `max_age`. An owner
    /// reports when a key changes. Copies end with their connection, or once that has been silent for two seconds.
    ///
    /// # Errors
    /// [`ClientError::Invalid`] if either limit is zero.
    pub fn enable_near_cache(&self, bytes: usize, max_age: Duration) -> Result<(), ClientError> {
        if bytes == 0 {
            return Err(ClientError::Invalid("a near cache of zero bytes keeps nothing".into()));
        }
        if max_age.is_zero() {
            return Err(ClientError::Invalid("a near cache with a max_age of zero keeps nothing".into()));
        }
        self.shared.heard.copies.activate().track(bytes, max_age);
        Ok(())
    }

    /// A handle that sends every read to a node.
    #[must_use]
    pub fn without_copies(&self) -> Self {
        let mut handle = self.clone();
        handle.keeps_copies = false;
        handle
    }

    /// Yields now and then: a loop of hits would otherwise starve the driver that receives invalidations.
    pub(crate) async fn count_hit(&self) {
        let counters = &self.shared.counters;
        counters.calls.count();
        counters.copy_hits.count();
        if counters.copy_hits.read().is_multiple_of(HITS_PER_TURN) {
            tokio::task::yield_now().await;
        }
    }

    /// Answers a read from a copy. It first waits for a fetch in flight, and takes that time off `options`. Otherwise the caller
    /// reads, and perhaps leads the next fetch.
    pub(crate) async fn read_copy(
        &self,
        key: &Key,
        options: &mut CallOptions,
    ) -> Result<Found, Option<Fetching<'_>>> {
        let (copies, key, level) = (&self.shared.heard.copies, key.as_bytes(), self.level(options));
        for may_wait in [true, false] {
            let (mut fetching, began) = {
                let (mut table, now) =
                    copies.table().filter(|_| self.keeps_copies && may_be_one(level)).ok_or(None)?;
                if let Some(found) = table.hit(key, level, now).and_then(|found| self.admit_copy(key, found))
                {
                    return Ok(found);
                }
                match table.fetching(key).filter(|_| may_wait) {
                    Some(fetching) => (fetching, now),
                    None => return Err(table.fetch(key, level, now).map(|fetch| Fetching { copies, fetch })),
                }
            };
            let patience = self.patience(options);
            _ = timeout(SEND_PATIENCE.min(patience / 4), fetching.changed()).await;
            options.timeout = Some(patience.saturating_sub(began.elapsed()));
        }
        Err(None)
    }
}

/// Only a node knows the level of a read that names none.
fn may_be_one(level: i32) -> bool {
    kv::Consistency::level(level).is_ok_and(|level| level.is_none_or(copies::serve))
}
