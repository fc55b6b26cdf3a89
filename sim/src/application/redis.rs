//! A Redis client for Shoal's own tests of applications.

use super::SimCluster;
use crate::workload::resp::{Connections, Endpoint, Timeout, entry};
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
        let world = &self.cluster.0.world;
        let (endpoint, began) = (Endpoint::new(world.cluster.resp_address(node)), world.journal.now());
        let replies = self.connections.pipeline(endpoint, lines, Timeout::Each(timeout)).await;
        for (line, reply) in lines.iter().zip(&replies) {
            world.journal.record(entry(node, line, began..world.journal.now(), reply));
        }
        replies.into_iter().map(|reply| reply.map_err(|failure| failure.error)).collect()
    }
}
