//! The further ports for Redis clients: Sentinel's, the standalone port that comes with it, and the cluster port.

use super::{
    Settings,
    rules::Complaint,
    units::{HostPort, is_unspecified},
};
use shoal_node::config::{Endpoint, FailoverConfig};
use std::net::SocketAddr;

/// From the Sentinel port to the standalone port. Sentinels on one machine often have neighbouring ports.
const STANDALONE_OFFSET: u16 = 1000;

/// Where the standalone port listens, if anywhere.
pub(super) fn standalone(settings: &Settings) -> Option<SocketAddr> {
    let beside = |it: SocketAddr| Some(SocketAddr::new(it.ip(), it.port().checked_add(STANDALONE_OFFSET)?));
    settings.standalone.0.or_else(|| beside(settings.sentinel.0?))
}

/// Where the cluster port listens, unless it is the RESP port.
pub(super) fn cluster(settings: &Settings) -> Option<SocketAddr> {
    let resp = settings.resp.0;
    settings.cluster_port.0.map(|port| SocketAddr::new(resp.ip(), port)).filter(|it| *it != resp)
}

/// A port that listens on every interface is advertised under the host of `resp`, the advertised RESP address.
pub(super) fn config(settings: &Settings, resp: &str, complaints: &mut Vec<Complaint>) -> FailoverConfig {
    let endpoint = |listen: Option<SocketAddr>, told: &Option<HostPort>| {
        let listen = listen?;
        let advertise = match (told, resp.rsplit_once(':')) {
            (Some(told), _) => told.to_string(),
            (None, Some((host, _))) if is_unspecified(listen.ip()) => format!("{host}:{}", listen.port()),
            (None, _) => listen.to_string(),
        };
        Some(Endpoint::new(listen, advertise))
    };
    let mut config = FailoverConfig::default();
    config.sentinel = endpoint(settings.sentinel.0, &settings.advertise_sentinel.0);
    config.standalone = endpoint(standalone(settings), &settings.advertise_standalone.0);
    config.cluster_port = settings.cluster_port.0;
    config.sentinel_names = settings.sentinel_names.0.iter().map(ToString::to_string).collect();
    config.close_when_cut_off = settings.close_when_cut_off.0;
    config.maint_notifications = settings.maint_notifications.0;
    if config.sentinel.is_some() && config.standalone.is_none() {
        let text = format!("Sentinel needs it, and there is no port {STANDALONE_OFFSET} above its own");
        complaints.push(("standalone", text));
    }
    config
}
