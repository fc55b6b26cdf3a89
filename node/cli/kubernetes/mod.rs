//! A node as a pod of a StatefulSet. It reads the Kubernetes API when it starts and when it stops, and never writes to it.

mod api;
mod stop;

use crate::{
    output,
    settings::{self, Flags, Layers, Setup},
};
use anyhow::Context as _;
use api::Api;
use clap::Args;
use shoal_membership::{
    ClusterView, LogGate,
    env::{DiskState, StateFile as _},
};
use shoal_node::{RunningNode, limits};
use shoal_proto::types::{Member, NodeState};
use std::{sync::Arc, time::Duration};
use stop::Stop;
use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};

/// The pause before a pod that could not leave tries again.
const LEAVE_AGAIN: Duration = Duration::from_secs(1);
/// The pause before a pod that waits reads its StatefulSet again.
const READ_AGAIN: Duration = Duration::from_secs(2);
/// The shortest pause before a pod asks again whether it is safe to stop.
const ASK_AGAIN: Duration = Duration::from_millis(100);
/// How long a pod asks for its zone if it has one already.
const PATIENCE_OF_MEMBERS: Duration = Duration::from_secs(3);
/// The variable with the pod's termination grace period in seconds, for when the StatefulSet cannot be read.
const GRACE: &str = "TERMINATION_GRACE_PERIOD_SECONDS";
/// That of the chart.
const USUAL_GRACE: u64 = 600;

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
    /// Why it has started in the zone of its ring record.
    pub(crate) zone_error: Option<String>,
}

impl PodOptions {
    /// The pod, if the node runs as one. Its zone goes into `flags`.
    ///
    /// # Errors
    /// Outside a StatefulSet, and when a pod that is no member cannot read the labels: a wrong zone would move keys.
    pub(crate) async fn discover(&self, flags: &mut Flags) -> anyhow::Result<Option<Pod>> {
        let Some(name) = &self.pod else { return Ok(None) };
        let (stateful_set, ordinal) = name
            .rsplit_once('-')
            .and_then(|(set, ordinal)| Some((set.to_owned(), ordinal.parse().ok()?)))
            .with_context(|| format!("--pod {name}: expected a pod of a StatefulSet, such as shoal-0"))?;
        let api = Api::of_this_pod()?;
        let mut zone_error = None;
        if let Some(label) = &self.zone_label {
            let recorded = recorded_zone(flags);
            let patience = recorded.as_ref().map_or(limits::KUBERNETES_API_PATIENCE, |_| PATIENCE_OF_MEMBERS);
            let zone = match api.node(&variable("NODE_NAME")?, patience).await {
                Ok(node) => node["metadata"]["labels"][label].as_str().map(str::to_owned),
                Err(error) if recorded.is_some() => {
                    zone_error = Some(output::one_line(&error));
                    recorded
                }
                Err(error) => return Err(error.context("cannot read the zone")),
            };
            flags.values.extend(zone.filter(|zone| !zone.is_empty()).map(|zone| ("zone", zone)));
        }
        Ok(Some(Pod { api, stateful_set, ordinal, zone_error }))
    }
}

/// The zone in which the node's last ring record has it. The start reports whatever cannot be read here.
fn recorded_zone(flags: &Flags) -> Option<String> {
    let environment = settings::environment();
    let setup = Setup::new(&Layers::read(flags, &environment).ok()?.within_cgroup(), &environment).ok()?;
    let record = DiskState::open(&setup.state_dir).ok()?.load().ok()??.record?;
    let member = record.members().iter().find(|member| member.node_id == setup.node.node_id)?;
    Some(member.zone.to_string())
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
        let (began, owners) = (Instant::now(), node.info().status().replicas.into());
        let stop = match self.api.stateful_set(&self.stateful_set).await {
            Ok(set) => Stop::of(&set, self.ordinal, owners),
            Err(error) if api::is_gone(&error) => Stop::Now,
            Err(error) => {
                warn!(
                    error = output::one_line(&error),
                    "cannot read the StatefulSet: this node stays a member"
                );
                let grace = variable(GRACE).ok().and_then(|it| it.parse().ok());
                Stop::of_restart(grace.unwrap_or(USUAL_GRACE), owners)
            }
        };
        match stop {
            Stop::Leave(patience) => match timeout(patience, leave(node, patience)).await {
                Ok(()) => info!("the StatefulSet was scaled down: this node has left"),
                Err(_) => warn!("this node stops without having left"),
            },
            Stop::WhenSafe(patience) => tokio::select! {
                biased;
                () = self.until_safe(node, patience.saturating_sub(began.elapsed())) => {}
                () = self.until_deleted() => info!("the StatefulSet was deleted: this node waits no longer"),
            },
            Stop::Now if owners > 1 => {
                warn!("too few pods remain to take over: this node stays a member, and its keys lose a copy")
            }
            Stop::Now => {}
        }
    }

    /// An uninstall deletes the pod's permissions a moment before its account.
    async fn until_deleted(&self) {
        loop {
            sleep(READ_AGAIN).await;
            if self.api.stateful_set(&self.stateful_set).await.is_err_and(|error| api::is_gone(&error)) {
                return;
            }
        }
    }

    async fn until_safe(&self, node: &RunningNode, patience: Duration) {
        let deadline = Instant::now() + patience;
        // Pods that have asked at once, and have stood in each other's way, ask at different times next.
        let pause = ASK_AGAIN + ASK_AGAIN * (self.ordinal % 64) as u32 / 8;
        let mut notes = LogGate::new(limits::LOGGED_AGAIN);
        while let Some(risk) = node.claim_stop().await {
            let now = Instant::now();
            if now >= deadline {
                warn!(%risk, "this node stops although that is not safe");
                return;
            }
            if notes.pass(now).is_some() {
                info!(%risk, "this node waits until it is safe to stop");
            }
            sleep(pause).await;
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

fn variable(name: &str) -> anyhow::Result<String> {
    std::env::var(name).ok().with_context(|| format!("--pod needs the variable {name}, which is not set"))
}
