//! Finds out when the others have gone on without this node, and holds or revokes the [permits](shoal_node_base::cores::permits) of its clients.
//!
//! A node has to know of a cut before that ends, because the abandoned requests may be the first packets to arrive. So it probes one
//! member at a time, and all once a probe stays unanswered. The reply names the member's own pauses.
//!
//! **Cost:** five calls a second, whatever the size of the cluster.

use super::gap::{Gap, Members, PROBE_MS, Verdict};
use futures::{FutureExt as _, StreamExt as _, stream::FuturesUnordered};
use rand::{rngs::StdRng, seq::IndexedRandom as _};
use shoal_membership::{ClusterView, Env};
use shoal_node_base::cores::pauses::FREEZE_MS;
use shoal_node_replica::Replicas;
use shoal_peer::message::{GetPauses, PeerError};
use shoal_proto::types::NodeId;
use std::{ops::Range, pin::pin, time::Duration};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

const PROBE: Duration = Duration::from_millis(PROBE_MS);
/// A late reply still shows that its member is within reach.
const TIMEOUT: Duration = Duration::from_secs(3);

/// The worker that probes the members.
pub struct Probes {
    replicas: Replicas,
    has_regions: bool,
    rng: StdRng,
    freezes: watch::Receiver<Range<u64>>,
    /// The horizon of the last revocation.
    revoked: u64,
    /// How far the cluster's time was ahead of this node's clock at the last probe.
    ahead_us: Option<i64>,
}

impl Probes {
    pub fn new(replicas: Replicas, has_regions: bool, env: &Env) -> Self {
        let freezes = replicas.peers.cores.pauses.freezes();
        replicas.peers.cores.pauses.watch(env.clock.clone());
        Self { replicas, has_regions, rng: env.rng("probes"), freezes, revoked: 0, ahead_us: None }
    }

    /// Probes until shutdown.
    pub async fn run(mut self, shutdown: CancellationToken) {
        let Replicas { local, peers } = self.replicas.clone();
        let (pauses, ticks, mut calls) = (&peers.cores.pauses, peers.cores.ticks, FuturesUnordered::new());
        let mut tick = pin!(ticks.next(PROBE));
        let call = |node: NodeId| peers.ask(&node, GetPauses, TIMEOUT).map(|reply| (node, reply));
        let mut gap = Gap::new(Members::default(), pauses.look());
        loop {
            let was_held = gap.verdict() == Verdict::Hold;
            let reply = tokio::select! {
                biased;
                () = shutdown.cancelled() => return pauses.horizons.release(u64::MAX),
                Ok(()) = self.freezes.changed() => {
                    self.freezes.mark_changed();
                    None
                }
                Some(reply) = calls.next() => Some(reply),
                () = &mut tick => {
                    tick.set(ticks.next(PROBE));
                    None
                }
            };
            let (now, view) = (pauses.look(), local.cluster.view());
            let has_thawed = self.freezes.has_changed().unwrap_or(false);
            match reply {
                _ if has_thawed => {
                    gap = gap.frozen(members(&view), self.freezes.borrow_and_update().clone());
                    // The replies to earlier probes may be older than the freeze.
                    calls = others(&view).cloned().map(call).collect();
                    // Clients may have gone to nodes that this one cannot ask.
                    if self.has_regions || view.record().is_none() {
                        self.revoke(gap.horizon());
                    }
                }
                Some((node, Ok(theirs))) => gap.hear(node, &theirs, now),
                // The last release does not tell of its pauses.
                Some((node, Err(PeerError::UnknownCall))) => gap.hear(node, &[], now),
                Some((_, Err(PeerError::NoReply))) => {}
                None if gap.is_over() => {
                    let members = members(&view);
                    calls.extend(members.living.choose(&mut self.rng).cloned().map(call));
                    gap = Gap::new(members, now);
                }
                None => calls.extend(self.repeat(&mut gap, &view).into_iter().map(call)),
            }
            match gap.verdict() {
                Verdict::Serve if was_held || has_thawed => pauses.horizons.release(gap.horizon()),
                Verdict::Serve => {}
                Verdict::Hold => pauses.horizons.hold(gap.horizon()),
                Verdict::Revoke => self.revoke(gap.horizon()),
            }
            if self.has_time_jumped() {
                self.revoke(now);
            }
        }
    }

    /// Counts an unanswered probe. Returns the members that get the next one.
    fn repeat(&self, gap: &mut Gap, view: &ClusterView) -> Vec<NodeId> {
        let peers = &self.replicas.peers;
        gap.repeat(&members(view));
        if gap.has_asked_all() {
            let is_short = !gap.is_long();
            // One that does not run serves nobody. On a busy link, the probe may wait behind requests that are being answered.
            let is_harmless =
                |node: &&NodeId| peers.is_refused(node) || (is_short && peers.answers(node, PROBE));
            gap.heard.extend(others(view).filter(is_harmless).cloned());
        }
        let silent = Vec::from_iter(others(view).filter(|node| !gap.heard.contains(*node)).cloned());
        if gap.verdict() == Verdict::Hold {
            silent.iter().for_each(|node| peers.call(node));
        }
        if gap.asks_all() { silent } else { Vec::new() }
    }

    /// All clocks of a paused virtual machine may stand still. Only the time of the others then shows the freeze.
    fn has_time_jumped(&mut self) -> bool {
        let before = std::mem::replace(&mut self.ahead_us, self.replicas.local.time.ahead_us());
        before.zip(self.ahead_us).is_some_and(|(before, now)| (now - before) / 1_000 >= FREEZE_MS as i64)
    }

    fn revoke(&mut self, horizon: u64) {
        if horizon > self.revoked {
            self.revoked = horizon;
            self.replicas.peers.cores.pauses.horizons.revoke(horizon);
            tracing::warn!("clients may have gone on without this node: it closes their older connections");
        }
    }
}

fn others(view: &ClusterView) -> impl Iterator<Item = &NodeId> {
    view.members().iter().map(|member| &member.node_id).filter(|node| *node != view.me())
}

fn members(view: &ClusterView) -> Members {
    let living = view.members().iter().filter(|member| member.live && member.node_id != *view.me());
    Members {
        count: view.members().len(),
        includes_me: view.my_index().is_some(),
        living: living.map(|member| member.node_id.clone()).collect(),
    }
}
