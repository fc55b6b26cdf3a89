//! Gathers what `shoal top` and the charts of the page show. Other nodes are asked only when an operator asks this one.

use super::{NodeFacts, history, survey::call_each};
use prost::Message as _;
use shoal_node_base::{
    admin::ClusterInfo as _,
    diagnosis::{traffic::Moment, wire},
    limits,
    request_log::{Caller, Entry, shown_key},
};
use shoal_node_replica::Reporter as _;
use shoal_peer::message::{GetHistory, GetTraffic};
use shoal_proto::types::UnixMillis;
use std::cmp::Reverse;

impl NodeFacts {
    pub(super) fn own_traffic(&self) -> wire::Traffic {
        let log = self.parts.metrics.requests.log();
        log.watch();
        let mut entries = log.varied(limits::TRAFFIC_ROWS);
        entries.sort_by_key(|entry| Reverse(entry.at));
        let pulse = self.pulse.lock();
        let (window, counts) = pulse.history.recent();
        let callers = pulse.samples.callers.iter().map(|it| wire::BusyCaller {
            caller: Some(caller(&it.caller)),
            requests_per_second: it.requests_per_second,
            bytes_per_second: it.bytes_per_second,
            key: it.key.clone(),
        });
        let hot_keys = pulse.hot_keys.iter().take(limits::TRAFFIC_ROWS);
        let hot_keys = hot_keys
            .map(|it| wire::HotKey { key: shown_key(it.key.as_bytes()), requests_per_second: it.per_second });
        let big_keys = pulse.samples.big_keys.iter().map(|it| wire::BigKey {
            key: it.key.clone().unwrap_or_default(),
            bytes: it.largest as u64,
            requests_per_second: it.requests_per_second,
            caller: Some(caller(&it.caller)),
        });
        wire::Traffic {
            window_ms: window.as_millis() as u64,
            counts,
            callers: callers.collect(),
            hot_keys: hot_keys.collect(),
            big_keys: big_keys.collect(),
            logged: entries.into_iter().map(logged).collect(),
        }
    }

    pub(super) async fn survey_traffic(&self) -> Vec<wire::NodeTraffic> {
        let told = self
            .traffic
            .answers(call_each(self.parts.peers.clone(), self.living_others(|_| true), GetTraffic))
            .await;
        let status = self.status();
        let nodes =
            status.nodes.iter().filter(|node| node.member || node.live).map(|node| &node.info.node_id);
        Vec::from_iter(nodes.map(|id| {
            let traffic = match told.iter().find(|(node, _)| node == id) {
                Some((_, encoded)) => wire::Traffic::decode(encoded.clone()).ok(),
                None => (*id == status.me).then(|| self.own_traffic()),
            };
            wire::NodeTraffic { node_id: id.to_string(), traffic }
        }))
    }

    pub(super) async fn survey_history(&self) -> Vec<Moment> {
        // The answers of a shared survey may be this old.
        let until =
            UnixMillis(self.parts.local.now().0.saturating_sub(limits::REPORT_LIFE.as_millis() as u64));
        let told = self
            .periods
            .answers(call_each(self.parts.peers.clone(), self.living_others(|_| true), GetHistory))
            .await;
        history::moments(
            &Vec::from_iter(told.into_iter().flat_map(|(_, periods)| periods).chain(self.periods())),
            until,
        )
    }
}

fn caller(Caller { protocol, address, user, name }: &Caller) -> wire::Caller {
    wire::Caller {
        protocol: (*protocol).into(),
        address: address.to_string(),
        user: user.clone(),
        name: name.clone(),
    }
}

fn logged(entry: Entry) -> wire::LoggedRequest {
    wire::LoggedRequest {
        at_unix_ms: entry.at.0,
        duration_us: entry.amount,
        command: entry.command.into(),
        key: entry.key,
        caller: Some(caller(&entry.caller)),
        level: entry.level.map(|level| level.name().into()),
        waited_for: entry.waited_for,
        error: entry.error,
    }
}
