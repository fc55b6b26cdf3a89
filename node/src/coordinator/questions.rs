//! Answers the questions that peers ask this coordinator.

use super::Coordinator;
use crate::replica::Coordinates;
use bytes::Bytes;
use futures::{FutureExt as _, future::BoxFuture};
use shoal_proto::types::{NodeId, Output, UnixMillis};
use std::sync::Arc;

impl Coordinates for Coordinator {
    fn confirm(self: Arc<Self>) -> BoxFuture<'static, Output> {
        async move { self.confirmed().await }.boxed()
    }

    fn keep_pop(self: Arc<Self>, peer: &NodeId, words: &[Bytes]) -> bool {
        self.keep_pop_of(peer, words)
    }

    fn start(&self) -> u64 {
        self.numbering(&self.cluster.view(), UnixMillis::default()).start()
    }
}
