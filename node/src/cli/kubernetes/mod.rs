//! A node as a pod of a StatefulSet. It reads the Kubernetes API when it starts and when it stops, and never writes to it.

mod api;
mod stop;

use super::{output, settings::Flags};
use anyhow::Context as _;
use api::Api;
use clap::Args;
use shoal_membership::{ClusterView, LogGate};
use shoal_node::{RunningNode, limits};
use shoal_proto::types::{Member, NodeState};
use std::{sync::Arc, time::Duration};
use stop::Stop;
use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};

/// The pause before a pod that could not leave tries again.
const LEAVE_AGAIN: Duration = Duration::from_secs(1);

/// The flags of `shoal serve` for pods.
#[derive(Debug, Args)]
pub(crate) struct PodOptions {
    /// Run as this pod of a Kubernetes StatefulSet: be a member until the set is scaled down
    #[arg(long, value_name = "NAME", help_heading = "Kubernetes")]
    pod: Option<String>,
    /// Take the zone from this label of the Kubernetes node that the variable NODE_NAME names
    #[arg(long, value_name = "LABEL", requires = "pod", help_heading = "Kubernetes")]
    zone_label: Option<String>,
}

/// The pod that this process runs in.
pub(crate) struct Pod {
    api: Api,
    stateful_set: String,
    ordinal: u64,
}

impl PodOptions {
    /// The pod, if the node runs as one. Its zone goes into `flags`.
    ///
    /// # Errors
    /// Outside a StatefulSet, and when the labels cannot be read: a wrong zone would move keys.
    pub(crate) async fn discover(&self, flags: &mut Flags) -> anyhow::Result<Option<Pod>> {
        let Some(name) = &self.pod else { return Ok(None) };
        let (stateful_set, ordinal) = name
            .rsplit_once('-')
            .and_then(|(set, ordinal)| Some((set.to_owned(), ordinal.parse().ok()?)))
            .with_context(|| format!("--pod {name}: expected a pod of a StatefulSet, such as shoal-0"))?;
        let api = Api::of_this_pod()?;
        if let Some(label) = &self.zone_label {
            let node = api.node(&variable("NODE_NAME")?).await.context("cannot read the zone")?;
            if let Some(zone) = node["metadata"]["labels"][label].as_str().filter(|zone| !zone.is_empty()) {
                flags.values.insert("zone", zone.to_owned());
            }
        }
        Ok(Some(Pod { api, stateful_set, ordinal }))
    }
}

impl Pod {
    /// Waits while a seat may be kept for this pod. A late first member finds its seat only once DNS knows its name; if it joined
    /// before, the seat would remain as a dead member.
    pub(crate) async fn before_join(&self, node: &RunningNode, first_members: usize) {
        if !self.is_among_first(first_members as u64).await {
            return;
        }
        let may_join = |view: &Arc<ClusterView>| {
            let is_seat = |member: &Member| member.generation_floor >> NodeState::SALT_BITS == 0;
            view.my_index().is_some()
                || view.record().is_some_and(|record| !record.members().iter().any(is_seat))
        };
        let _ = node.local().cluster.subscribe().wait_for(may_join).await;
    }

    /// If the StatefulSet cannot be read, its numbers are taken to begin at 0.
    async fn is_among_first(&self, count: u64) -> bool {
        self.ordinal < count || {
            let set = self.api.stateful_set(&self.stateful_set).await.unwrap_or_default();
            stop::place(&set, self.ordinal).is_some_and(|place| place < count)
        }
    }

    /// Leaves the cluster if the pod will not return. The node serves meanwhile.
    pub(crate) async fn before_stop(&self, node: &RunningNode) {
        let set = match self.api.stateful_set(&self.stateful_set).await {
            Ok(set) => set,
            Err(error) => {
                warn!(
                    error = output::one_line(&error),
                    "cannot read the StatefulSet: this node stays a member"
                );
                return;
            }
        };
        match Stop::of(&set, self.ordinal, node.info().status().replicas.into()) {
            Stop::Leave(patience) => match timeout(patience, leave(node, patience)).await {
                Ok(()) => info!("the StatefulSet was scaled down: this node has left"),
                Err(_) => warn!("this node stops without having left"),
            },
            Stop::WhenSafe(patience) => until_safe(node, patience).await,
            Stop::Now => {}
        }
    }
}

/// Tries again after a refusal, because owners that are down may return.
async fn leave(node: &RunningNode, patience: Duration) {
    let mut complaints = LogGate::new(limits::LOGGED_AGAIN);
    while let Err(error) = node.coordinator().operations().members.leave(patience).await {
        if let Some(held_back) = complaints.pass(Instant::now()) {
            warn!(%error, held_back, "cannot leave yet");
        }
        sleep(LEAVE_AGAIN).await;
    }
}

async fn until_safe(node: &RunningNode, patience: Duration) {
    let deadline = Instant::now() + patience;
    let mut views = node.local().cluster.subscribe();
    let mut notes = LogGate::new(limits::LOGGED_AGAIN);
    while let Some(risk) = node.info().stop_risk() {
        let now = Instant::now();
        if now >= deadline {
            warn!(%risk, "this node stops although that is not safe");
            return;
        }
        if notes.pass(now).is_some() {
            info!(%risk, "this node waits until it is safe to stop");
        }
        let _ = timeout(deadline - now, views.changed()).await;
    }
}

fn variable(name: &str) -> anyhow::Result<String> {
    std::env::var(name).ok().with_context(|| format!("--pod needs the variable {name}, which is not set"))
}
