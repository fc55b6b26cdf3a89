//! Gathers this node's [`Vitals`].

use super::{NodeFacts, Parts};
use shoal_node_base::{
    diagnosis::CREDENTIALS,
    metrics::{Connections, Ending, HandshakeFailure, Refused},
};
use shoal_peer::message::Vitals;

/// The settings that change at run time, and in which members would treat the same request differently.
const SHARED_SETTINGS: [&str; 5] =
    ["read_consistency", "write_consistency", "cluster_pubsub", "redeliver_pops", "dump_format"];

impl NodeFacts {
    /// The sum over all frontends.
    pub(super) fn connections(&self, count: fn(&Connections) -> u64) -> u64 {
        let Parts { resp, http, grpc, memcached, .. } = &self.parts;
        [&resp.connections, http, grpc, memcached].into_iter().map(|it| count(it)).sum()
    }

    /// The counts of [`Vitals`] since the start.
    pub(super) fn refusals(&self) -> [u64; 7] {
        use HandshakeFailure::{ClientCertificate, Crowded, Incompatible, NotTls, RefusedByClient};
        let Parts { metrics, auth, .. } = &self.parts;
        // A load balancer's probe just hangs up.
        let handshakes = [NotTls, ClientCertificate, RefusedByClient, Incompatible, Crowded];
        [
            self.connections(|it| it.accepted() + it.refused()),
            self.connections(Connections::refused),
            self.connections(|it| it.ended(Ending::ClientMemory) + it.ended(Ending::OutputLimit)),
            metrics.handshakes_failed.sum_of(&handshakes.map(HandshakeFailure::name)),
            metrics.auth_refused.sum_of(&[Refused::Wrong.name()]),
            metrics.auth_refused.sum_of(&[Refused::Missing, Refused::Forbidden].map(Refused::name)),
            auth.quotas.refused(),
        ]
    }

    pub(super) fn own_vitals(&self) -> Vitals {
        let Parts { peers, live, shared_settings, resp, auth, .. } = &self.parts;
        let live = live.all().into_iter().filter(|(name, _)| SHARED_SETTINGS.contains(name));
        let live = live.chain([(CREDENTIALS, auth.files().fingerprint().to_string())]);
        let settings =
            shared_settings.iter().cloned().chain(live).map(|(name, value)| (name.into(), value)).collect();
        let (refusals, proxied) = (self.refusals(), peers.proxied());
        let pulse = self.pulse.lock();
        let [
            connections,
            refused_connections,
            evicted_connections,
            failed_handshakes,
            failed_logins,
            forbidden_requests,
            over_quota,
        ] = pulse.refusals.growth(refusals);
        Vitals {
            connections,
            refused_connections,
            evicted_connections,
            failed_handshakes,
            failed_logins,
            forbidden_requests,
            over_quota,
            loss: pulse.incidents.loss(self.started.elapsed()),
            restarts: pulse.incidents.restarts(),
            proxied,
            settings,
            refused_commands: resp.refusals.recent().into_iter().chain(resp.order_waits.recent()).collect(),
        }
    }
}
