//! Bounds the handshakes that a node has under way. If all nodes of a large cluster began all of theirs at once, each would wait behind
//! the others, time out, and begin again.

use crate::limits;
use std::{pin::pin, sync::Arc, time::Duration};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::{Instant, sleep_until},
};

/// A handshake that takes longer goes on without its place. Its peer may be frozen or cut off, and must not keep out the others.
const HELD: Duration = Duration::from_secs(1);

/// The places for the handshakes of all links of a node. Links get them in the order in which they ask.
#[derive(Clone)]
pub struct Handshakes(Arc<Semaphore>);

impl Default for Handshakes {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(limits::PEER_HANDSHAKES)))
    }
}

/// The place of one link, if it has one, and until when.
#[derive(Default)]
pub(super) struct Place(Option<(OwnedSemaphorePermit, Instant)>);

impl Place {
    /// Waits for a place, unless it still has one.
    pub(super) async fn take(&mut self, handshakes: &Handshakes) {
        self.0.take_if(|(_, until)| *until <= Instant::now());
        if self.0.is_none() {
            let permit = handshakes.0.clone().acquire_owned().await;
            self.0 = permit.ok().map(|permit| (permit, Instant::now() + HELD));
        }
    }

    pub(super) fn leave(&mut self) {
        self.0 = None;
    }

    /// Waits for a `step` of the handshake, and leaves the place meanwhile if its time is up.
    pub(super) async fn during<T>(&mut self, step: impl Future<Output = T>) -> T {
        let mut step = pin!(step);
        if let Some((_, until)) = self.0 {
            tokio::select! {
                biased;
                outcome = &mut step => return outcome,
                () = sleep_until(until) => self.leave(),
            }
        }
        step.await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Connect, ConnectError, Link, LinkParts, Socket, handshake::Identity};
    use futures::future::{BoxFuture, join_all, pending};
    use shoal_membership::{Addresses, Cluster, NodeInfo, Secrets, Seed};
    use shoal_proto::types::NodeId;
    use std::collections::BTreeSet;
    use tokio::{io::DuplexStream, sync::watch, time::timeout};
    use tonic::transport::Channel;

    /// Peers that take connections, and never answer.
    #[derive(Default)]
    struct Frozen(watch::Sender<Vec<(String, Instant, DuplexStream)>>);

    impl Connect for Frozen {
        fn socket<'a>(&'a self, address: &'a str) -> BoxFuture<'a, Result<Box<dyn Socket>, ConnectError>> {
            let (ours, theirs) = tokio::io::duplex(1_024);
            self.0.send_modify(|calls| calls.push((address.to_owned(), Instant::now(), theirs)));
            Box::pin(async { Ok(Box::new(ours) as _) })
        }

        fn channel<'a>(&'a self, _: &'a str) -> BoxFuture<'a, Result<Channel, ConnectError>> {
            Box::pin(pending())
        }
    }

    fn node(number: usize) -> NodeInfo {
        NodeInfo {
            node_id: NodeId::new(&format!("n{number}")).unwrap(),
            generation: 1,
            addresses: Addresses { grpc: format!("n{number}:7381"), ..Addresses::default() },
            zone: "z".into(),
            capacity: 100,
            ring: None,
            ready: true,
            live: true,
        }
    }

    #[tokio::test]
    async fn a_node_calls_so_many_peers_at_once_and_frozen_ones_keep_out_no_other() {
        const PEERS: usize = limits::PEER_HANDSHAKES + 8;
        let (cluster, frozen) = (Arc::new(Cluster::new(node(0))), Arc::<Frozen>::default());
        cluster.observe_nodes((1..=PEERS).map(node));
        let (node_id, secrets) = (node(0).node_id, Secrets::new(["secret"]));
        let identity = Identity { cluster: "c".into(), secrets, node_id, generation: 1 };
        let (counters, gathered, handshakes) = Default::default();
        let parts = LinkParts { identity, connect: frozen.clone(), cluster, counters, gathered, handshakes };
        let driver = |peer| Link::new(node(peer).node_id, false, parts.clone(), Seed(1).stream("link")).1;
        let (began, mut calls) = (Instant::now(), frozen.0.subscribe());
        let all_called =
            calls.wait_for(|calls| BTreeSet::from_iter(calls.iter().map(|it| &it.0)).len() == PEERS);
        let calls = tokio::select! {
            biased;
            calls = timeout(Duration::from_secs(60), all_called) => calls.unwrap().unwrap(),
            _ = join_all((1..=PEERS).map(driver)) => unreachable!("links run for ever"),
        };
        assert!(calls[limits::PEER_HANDSHAKES].1 >= began + HELD);
    }
}
