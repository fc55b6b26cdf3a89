//! Holds back the answers to guarded writes while their owners settle tombstones more slowly than they come.
//!
//! The write itself goes out at once, so its tag, its order and its timeout are as ever. A client that waits for its answers slows down by
//! itself. For any other, the late answers shrink the window of `admission`.

use crate::{Coordinator, RequestOptions};
use shoal_commands::program::is_read_only;
use shoal_proto::types::Program;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// An answer waits for at most one part in so many of its timeout. Admission takes that for late.
const LONGEST_PART: u32 = 4;
/// About what a tombstone takes beside its key.
const TOMBSTONE_BYTES: usize = 48;

impl Coordinator {
    /// Whether some owner limits guarded writes. They then leave the paths that answer at once.
    #[inline]
    pub(crate) fn has_backpressure(&self) -> bool {
        self.replicas.local.vnodes.write_limits.apply()
    }

    /// Counts a guarded write of `key`, and returns how long its answer waits.
    pub(crate) fn charge_write(&self, key: &[u8], options: &RequestOptions) -> Duration {
        let view = self.cluster.glance();
        let Some(vnode) = view.vnode_of(key) else { return Duration::ZERO };
        let owners = view.owners(vnode).iter().map(|owner| &view.member(*owner).node_id);
        let (bytes, longest) =
            (TOMBSTONE_BYTES + key.len(), self.config.live.request_timeout() / LONGEST_PART);
        let wait = self.replicas.local.vnodes.write_limits.charge(owners, bytes, longest, Instant::now());
        wait.min(self.timeout(options) / LONGEST_PART)
    }

    /// Counts the keys of atomic operations. Their answers wait for the result.
    #[cold]
    pub(crate) fn charge_edits<'a>(
        &self,
        edits: impl IntoIterator<Item = (&'a Program, &'a RequestOptions)>,
    ) -> Option<std::pin::Pin<Box<tokio::time::Sleep>>> {
        let waits =
            edits.into_iter().filter(|(program, _)| !is_read_only(program)).flat_map(|(program, options)| {
                program.keys.iter().map(move |named| self.charge_write(named.key.as_bytes(), options))
            });
        waits.max().filter(|wait| !wait.is_zero()).map(|wait| Box::pin(sleep(wait)))
    }
}
