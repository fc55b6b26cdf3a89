//! Lets requests outlast a hiccup: a pause of this node, or a short loss of the quorum of a single-slot database. Client libraries
//! take a late answer well, and an error that they do not know badly.
//!
//! A node's own pause does not count against its requests: they get `request_timeout` again when it resumes. A
//! request in a single-slot database tries to find a quorum until that has been lost for 3 s. Neither holds where the client has set a deadline.

use crate::Coordinator;
use shoal_node_base::limits;
use shoal_proto::types::{Consistency, Keyspace};
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// How often the node notes that it runs.
const TICK: Duration = Duration::from_millis(100);
/// For so long a request in a single-slot database tries again. Its clients take it for one server, which would answer late.
const SINGLE_SLOT_OUTAGE: Duration = Duration::from_secs(3);

impl Coordinator {
    /// Notes this node's pauses until shutdown.
    #[doc(hidden)]
    pub async fn watch_pauses(self: Arc<Self>, shutdown: CancellationToken) {
        let mut resumed = None;
        while !shutdown.is_cancelled() {
            let before = std::mem::replace(&mut resumed, self.replicas.peers.cores.pauses.resumed());
            let view = self.cluster.view();
            let is_apart = view.members().iter().any(|it| !it.live)
                || view.my_index().and_then(|me| view.undialled_by(me)).is_some();
            if is_apart || resumed != before {
                self.replicas.local.vnodes.misses.doubt();
            }
            shutdown.run_until_cancelled(self.replicas.peers.cores.ticks.next(TICK)).await;
        }
    }

    /// Whether a request on `key` that has found no quorum in time tries again. Its client has set no timeout.
    pub(crate) fn outlasts(&self, key: &[u8], began: Instant) -> bool {
        let now = Instant::now();
        let resumed = self.replicas.peers.cores.pauses.resumed();
        let until = match self.single_slot(Keyspace::of(key)) {
            Some(_) if self.lacks_quorum_for(key) >= SINGLE_SLOT_OUTAGE => None,
            Some(_) => Some(resumed.map_or(began, |it| it.max(began)) + SINGLE_SLOT_OUTAGE),
            None => resumed.map(|resumed| resumed + self.config.live.request_timeout()),
        };
        until.is_some_and(|until| now < until.min(began + limits::REQUEST_TIMEOUT))
    }

    fn lacks_quorum_for(&self, key: &[u8]) -> Duration {
        let view = self.cluster.view();
        let owners = view.vnode_of(key).map(|vnode| view.owners(vnode)).unwrap_or_default();
        self.replicas.peers.outage(&view, owners.iter().copied(), Consistency::Quorum.required(owners.len()))
    }
}
