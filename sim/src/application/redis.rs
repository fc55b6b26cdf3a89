//! A Redis client for Shoal's own tests of applications.

use super::SimCluster;
use crate::workload::resp::{Connections, Timeout};
use shoal_proto::types::Output;
use std::time::Duration;

/// It keeps one connection to each node, and repeats nothing. The timeline shows its commands.
pub struct SimRedis {
    cluster: SimCluster,
    connections: Connections,
}

impl SimRedis {
    /// A client that has no connection yet.
    #[must_use]
    pub fn new(cluster: SimCluster) -> Self {
        Self { cluster, connections: Connections::default() }
    }

    /// Sends commands to a node all at once, and waits up to `timeout` for each reply. Spaces separate their words.
    pub async fn pipeline(
        &self,
        node: usize,
        lines: &[String],
        timeout: Duration,
    ) -> Vec<Result<Output, String>> {
        let journal = &self.cluster.0.world.journal;
        let replies = self.connections.timed(journal, (node, ""), lines, Timeout::Each(timeout)).await;
        replies.iter().for_each(|(entry, _)| journal.record(entry.clone()));
        replies.into_iter().map(|(_, reply)| reply.map_err(|failure| failure.error)).collect()
    }
}
