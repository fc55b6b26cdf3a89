//! Sends clients to other nodes: when this one is cut off, and before it stops.

use super::{
    RespFrontend,
    command::is_cluster_client,
    push::maintenance,
    session::{Mode, Session},
};
use shoal_node_coordinator::failover::{Failover, HEARTBEAT};
use std::{sync::Arc, time::Duration};
use tokio::time::{Instant, sleep};

/// How long a node that stops goes on serving the clients that it has told to leave.
const NOTICE: Duration = Duration::from_secs(1);

impl RespFrontend {
    /// The same frontend, which knows where else its clients can go.
    #[doc(hidden)]
    pub fn with_failover(self, failover: Arc<Failover>) -> Self {
        Self { failover: Some(failover), ..self }
    }

    /// Whether a connection must be closed now. No error would do: libraries pass it on instead of trying another node.
    pub(super) fn turns_away(&self, session: &Session) -> bool {
        self.failover.as_ref().is_some_and(|failover| {
            (failover.config.close_when_cut_off || came_through_sentinel(failover, session))
                && failover.is_cut_off()
        })
    }

    /// Closes connections whenever this node is cut off, until `shutdown` completes.
    #[doc(hidden)]
    pub async fn close_misplaced(self: Arc<Self>, shutdown: impl Future<Output = ()>) {
        let Some(mut rosters) = self.failover.as_deref().map(Failover::subscribe) else { return };
        let closing = async {
            while rosters.changed().await.is_ok() {
                if rosters.borrow_and_update().reach.is_cut_off() {
                    self.clients.kill_where(|session| self.turns_away(session));
                }
            }
        };
        tokio::select! {
            biased;
            () = shutdown => {}
            () = closing => {}
        }
    }

    /// Has Sentinel name other nodes, and pushes `MOVING`. Returns once those clients have left, or have had their time.
    #[doc(hidden)]
    pub async fn announce_stop(&self) {
        let Some(failover) = &self.failover else { return };
        failover.begin_stop();
        let (roster, began, now) = (failover.roster(), Instant::now(), self.backend.now());
        let port = |session: &Session| self.port(session.mode);
        // A cluster client would take the moved connection for one to this node, and its scans would miss this node's keys.
        let would_be_misled = |session: &Session| {
            is_cluster_client(self, session)
                || (maintenance::takes_push_for_reply(session) && self.redirects.has_asked(&session.peer))
        };
        let told = self.clients.notify(|session| {
            maintenance::moving(session, port(session), &roster, now).filter(|_| !would_be_misled(session))
        });
        if failover.config.sentinel.is_some() {
            // The other sentinels learn it from the reply to their next heartbeat.
            sleep(2 * HEARTBEAT).await;
        }
        // Cluster clients may know no other node than those that have left. They learn of the rest from a `MOVED`.
        let has_left = self.has_left();
        let is_leaving = |session: &Session| {
            told.contains(&session.id)
                || came_through_sentinel(failover, session)
                || (has_left && session.mode == Mode::ClusterOnly)
        };
        while !roster.targets.is_empty() && began.elapsed() < NOTICE && self.clients.any(is_leaving) {
            sleep(HEARTBEAT / 2).await;
        }
    }

    /// The port that clients in this mode are told to dial.
    pub(super) fn port(&self, mode: Mode) -> u16 {
        let config = self.failover.as_ref().map(|failover| &failover.config);
        let port = config.and_then(|config| match mode {
            Mode::Cluster => None,
            Mode::ClusterOnly => config.cluster_port,
            Mode::Standalone => config.standalone.as_ref()?.advertise.rsplit(':').next()?.parse().ok(),
        });
        port.unwrap_or_else(|| self.info.me().port)
    }
}

fn came_through_sentinel(failover: &Failover, session: &Session) -> bool {
    failover.config.sentinel.is_some() && session.mode == Mode::Standalone
}
