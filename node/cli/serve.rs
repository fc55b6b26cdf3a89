use crate::{
    heap,
    kubernetes::PodOptions,
    node_start::Bound,
    run,
    settings::{self, Flags, Layers, Setup},
};
use clap::Args;
use shoal_node::RunningNode;
use shoal_proto::types::NodeId;
use std::{num::NonZeroUsize, process::ExitCode};
use tracing::{field::display, info, warn};

/// Said where gossip is off loopback and gRPC is not.
pub(crate) const UNREACHED_GRPC: &str =
    "other machines reach this node's gossip and not its gRPC: it can be a gateway to them and no member";

const EXAMPLE: &str = "\
Example, on each of three machines, with its own address:
  shoal serve --seed 10.0.0.1:7382,10.0.0.2:7382,10.0.0.3:7382 \\
    --resp 10.0.0.1:7379 --grpc 10.0.0.1:7381 --gossip 10.0.0.1:7382 \\
    --secret-file cluster.secret --password-file clients.password";

/// `shoal serve`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLE)]
pub(crate) struct Serve {
    /// Join the cluster, and again if it removes this node while it is away; a dead member of its zone is replaced
    #[arg(long, help_heading = "Membership")]
    join: bool,
    /// As --join, and replace this member, dead or alive, unless the node is a member already
    #[arg(long, value_name = "NODE_ID", help_heading = "Membership")]
    replace: Option<NodeId>,
    #[command(flatten)]
    pod: PodOptions,
    #[command(flatten)]
    pub(crate) flags: Flags,
}

impl Serve {
    pub(crate) async fn run(mut self, threads: NonZeroUsize) -> anyhow::Result<ExitCode> {
        let environment = settings::environment();
        let pod = self.pod.discover(&mut self.flags).await?;
        let layers = Layers::read(&self.flags, &environment)?.within_cgroup();
        let mut setup = Setup::new(&layers, &environment)?;
        setup.options.own_threads = threads.get() - 1;
        heap::fit_to_threads(threads.get(), setup.node.max_memory);
        let set_log_level = run::start_logs(setup.log.filter(), setup.log_format);
        run::allow_open_files(&setup);
        for variable in settings::unknown_variables(&environment) {
            warn!(variable, "this variable is no setting and was not used");
        }
        if let Some(error) = pod.as_ref().and_then(|pod| pod.zone_error.as_ref()) {
            warn!(error, "cannot read the zone: this node keeps the one that the cluster knows");
        }
        let listen = setup.node.listen;
        info!(
            node_id = %setup.node.node_id,
            resp = %listen.resp,
            cluster_port = setup.options.failover.cluster_port,
            http = %listen.http,
            grpc = %listen.grpc,
            gossip = %listen.gossip,
            state_dir = %setup.state_dir.display(),
            max_memory = %layers.value("max_memory"),
            "starting"
        );
        if let Some(standalone) = &setup.options.failover.standalone {
            let sentinel = setup.options.failover.sentinel.as_ref().map(|it| display(it.listen));
            info!(sentinel, standalone = %standalone.listen, "further ports for Redis clients");
        }
        if setup.is_open_to_strangers() {
            warn!("clients need no password, and other machines can reach this node");
        }
        if let Some(file) = setup.empty_tokens_file() {
            warn!(file = %file.display(), "the tokens file has no tokens");
        }
        if let Some(grpc) = setup.unreached_grpc() {
            warn!(grpc, "{UNREACHED_GRPC}");
        }
        if let Some(text) = setup.misplaced_seed() {
            warn!("{text}");
        }
        if !setup.is_member() && !setup.has_named_seeds() {
            info!(seeds = ?setup.node.seeds, "not among the seeds: this node is a gateway until it joins");
        }
        let first_members = setup.node.seeds.len();
        let node = Bound::new(setup).await?;
        let announce = async |node: &RunningNode| {
            info!("ready");
            if let Some(pod) = &pod {
                pod.before_join(node, first_members).await;
            }
            if pod.is_some() || self.join || self.replace.is_some() {
                stay_member(node, self.replace.as_ref(), pod.is_some()).await;
            }
        };
        let before_stop = async |node: &RunningNode| {
            if let Some(pod) = &pod {
                pod.before_stop(node).await;
            }
        };
        Box::pin(run::run(node, set_log_level, announce, before_stop)).await?;
        Ok(ExitCode::SUCCESS)
    }
}

/// Keeps the node a member. After an order to leave, a pod joins again, and any other node waits for an order to join.
async fn stay_member(node: &RunningNode, mut replaces: Option<&NodeId>, is_pod: bool) {
    let (coordinator, mut views) = (node.coordinator(), node.local().cluster.subscribe());
    loop {
        coordinator.operations().members.stay(replaces.take()).await;
        let _ = views.wait_for(|view| is_pod || view.my_index().is_some()).await;
    }
}
