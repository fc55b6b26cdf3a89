//! The reads of a batch whose own copy lies on flash. This node answers them late, as another owner would.

use super::{Asked, Batch};
use crate::{
    coordinator::Coordinator,
    replica::{Loads, OnFlash},
};
use futures::FutureExt as _;
use shoal_peer::batch::Answer;
use std::task::{Context, Poll, ready};
use tokio::task::JoinHandle;

/// One load at a time.
#[derive(Default)]
pub(super) struct Loading {
    /// With the numbers of their requests.
    reads: Vec<(u16, OnFlash)>,
    /// The load, and how many of the first reads it is for. It outlives a batch that another owner answers, so that a slow device
    /// is noticed.
    load: Option<(JoinHandle<Loads>, usize)>,
}

impl Loading {
    pub(super) fn add(&mut self, number: usize, read: OnFlash) {
        self.reads.push((number as u16, read));
    }
}

impl Coordinator {
    /// Begins the load of the reads that wait for one, and counts their answers when it ends.
    pub(super) fn poll_flash(&self, batch: &mut Batch, context: &mut Context<'_>) -> Poll<()> {
        let Some(loading) = batch.loading.as_mut().filter(|it| !it.reads.is_empty()) else {
            return Poll::Pending;
        };
        let store = &self.replicas.local.store;
        let (load, count) = loading.load.get_or_insert_with(|| {
            let (store, mut loads) =
                (store.clone(), Loads::of(loading.reads.iter().map(|(_, read)| read.stub)));
            let load = tokio::spawn(async move {
                store.load(&mut loads).await;
                loads
            });
            (load, loading.reads.len())
        });
        let (mut loads, count) = (ready!(load.poll_unpin(context)).unwrap_or_default(), *count);
        loading.load = None;
        let later = loading.reads.split_off(count);
        batch.now = self.now();
        batch.bytes.reserve(loading.reads.iter().map(|(_, read)| read.stub.value_len()).sum());
        for (request, OnFlash { held, stub }) in std::mem::replace(&mut loading.reads, later) {
            if batch.waits_for(request.into()) {
                // A value that could not be read is evicted, which the read learns apart.
                let value = store.read_loaded(&stub, &mut loads, batch.now);
                let answer =
                    value.as_ref().map_or(Answer::Apart, |value| Answer::Held(held, value.as_bytes()));
                self.count_read(batch, Asked { request, with_value: true }, Ok(answer));
            }
        }
        Poll::Ready(())
    }
}
