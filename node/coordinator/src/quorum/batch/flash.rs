//! The reads of a batch whose own copy lies on flash. This node answers them late, as another owner would.

use super::{Asked, Batch, Shared};
use futures::FutureExt as _;
use shoal_node_replica::{Loads, OnFlash};
use shoal_peer::batch::Answer;
use std::task::{Context, Poll, ready};
use tokio::task::JoinHandle;

/// One load at a time.
#[derive(Default)]
pub(super) struct Loading {
    pub(super) reads: Vec<(Asked, OnFlash)>,
    /// The load, and how many of the first reads it is for. It outlives a batch that another owner answers, so that a slow device
    /// is noticed.
    load: Option<(JoinHandle<Loads>, usize)>,
    /// The same once it has ended.
    loaded: Option<(Loads, usize)>,
}

impl Shared<'_> {
    /// Begins the load of the reads that wait for one, and is ready when it has ended.
    pub(super) fn poll_flash(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let Some(loading) = self.loading.as_mut().filter(|it| !it.reads.is_empty()) else {
            return Poll::Pending;
        };
        let (load, count) = loading.load.get_or_insert_with(|| {
            let store = self.coordinator.replicas.local.store.clone();
            let mut loads = Loads::of(loading.reads.iter().map(|(_, read)| read.stub));
            let load = tokio::spawn(async move {
                store.load(&mut loads).await;
                loads
            });
            (load, loading.reads.len())
        });
        loading.loaded = Some((ready!(load.poll_unpin(context)).unwrap_or_default(), *count));
        loading.load = None;
        Poll::Ready(())
    }
}

impl Batch<'_> {
    /// Counts the answers of a load that has ended.
    #[inline]
    pub(super) fn count_loaded(&mut self) {
        let Some(loading) = self.shared.loading.as_mut() else { return };
        let Some((mut loads, count)) = loading.loaded.take() else { return };
        let reads = Vec::from_iter(loading.reads.drain(..count));
        let (store, now) = (&self.shared.coordinator.replicas.local.store, self.shared.now.millis());
        self.shared.bytes.reserve(reads.iter().map(|(_, read)| read.stub.value_len()).sum());
        for (asked, OnFlash { held, stub }) in reads {
            let Some(mut driver) = self.driver_of(asked) else { continue };
            // A value that could not be read is evicted, which the read learns by a request of its own.
            let value = store.read_loaded(&stub, &mut loads, now);
            let answer = value.as_ref().map_or(Answer::Apart, |value| Answer::Held(held, value.as_bytes()));
            driver.on_read_answer(asked, Ok(answer));
        }
    }
}
