//! The node that a machine starts: its settings, its disk, and what its operator expects of it.

use super::{
    GOSSIP_PORT, GRPC_PORT, HTTP_PORT, RESP_PORT, address, disk::SimulatedDisk, gossip_address,
    state_directory::StateDirectory,
};
use crate::{
    judges::progress::Role,
    plan::{LONG_GRACE, Load, Names, Plan},
};
use rand::RngExt as _;
use shoal_membership::{Secrets, config::GossipConfig};
use shoal_node::{
    StartOptions,
    config::{ListenAddresses, NodeConfig},
    region::RegionConfig,
    store::{FlashConfig, MemoryPolicy},
};
use shoal_proto::types::{Database, NodeId};
use std::sync::Arc;

pub(crate) const REGIONS: [&str; 3] = ["eu", "us", "ap"];
const SMALL_REGION_BYTES: u64 = 512 << 10;

#[derive(Clone)]
pub(crate) struct Tenant {
    pub(crate) config: NodeConfig,
    pub(crate) start: StartOptions,
    pub(crate) directory: Arc<StateDirectory>,
    /// `--join`
    pub(crate) joins: bool,
    /// `--replace`
    pub(crate) replaces: Option<NodeId>,
    /// Settings as for `CONFIG SET`, which the node gets before it serves.
    pub(crate) live: Vec<(String, String)>,
    /// `None` if it is no part of the cluster: it is switched off or cut off for good, or belongs to another one.
    pub(crate) region: Option<usize>,
    pub(crate) role: Role,
    /// It has just come with a copied or an empty disk, with less memory, or from another address. So it may exit.
    pub(crate) is_suspect: bool,
}

impl Tenant {
    /// A new node for this machine. The first machines have the founders of each region, and all others serve the first region.
    pub(crate) fn new(plan: &Plan, machine: usize) -> Self {
        let Plan { options, shape, .. } = plan;
        let is_founder = machine < options.nodes * shape.regions.len().max(1);
        let region = if is_founder { machine / options.nodes } else { 0 };
        let founders = |region: usize, port| {
            (0..options.nodes).map(move |node| address(region * options.nodes + node, port))
        };
        let name = match shape.names {
            Names::Short => format!("node-{machine}"),
            Names::Long => format!("shoal-{machine}.shoal-members.production.svc.cluster.example.org"),
            Names::Addresses => gossip_address(machine).to_string(),
        };
        let [resp, http, grpc, gossip] =
            [RESP_PORT, HTTP_PORT, GRPC_PORT, GOSSIP_PORT].map(|port| address(machine, port));
        let is_small = shape.flash.is_none() && shape.regions.get(region).is_some_and(|it| it.is_small);
        let (mut start, mut rng) = (
            StartOptions::default().accept_loss(shape.accept_loss),
            options.stream(&format!("threads of {name}")),
        );
        // Most nodes have one to four lanes. The others have enough cores for four links to each of ten peers.
        start.own_threads = if rng.random_ratio(1, 6) { 127 } else { rng.random_range(0..10) };
        let mut config = NodeConfig {
            cluster: "simulation".to_owned(),
            secrets: Secrets::new(["a secret that only the nodes of this run share"]),
            node_id: NodeId::new(&name).expect("a plain name"),
            zone: format!("zone-{}", machine % options.zones),
            capacity: if shape.has_uneven_capacities && rng.random_ratio(1, 3) { 150 } else { 100 },
            gossip: GossipConfig { interval: options.gossip_interval, ..GossipConfig::local() },
            replicas: options.replicas,
            vnodes: options.vnodes,
            request_timeout: options.request_timeout,
            read_patience: options.read_patience,
            sampled_reads: options.sampled_reads,
            hint_window: options.hint_window,
            forget_after: options.forget_after,
            max_memory: if is_small { SMALL_REGION_BYTES } else { options.memory },
            rebuild_patience: options.rebuild_patience,
            settle_step: options.settle_step,
            dead_node_grace: shape.grace.unwrap_or(LONG_GRACE),
            ..NodeConfig::local(
                ListenAddresses { resp, http, grpc, gossip, memcached: None },
                &Vec::from_iter(founders(region, GOSSIP_PORT)),
            )
        };
        start.memory_policy = plan.policy().map(|name| MemoryPolicy::named(name).expect("a known policy"));
        start.single_slot_databases.extend(Database::new(1).filter(|_| plan.has(Load::Sessions)));
        if let Some(flash) = shape.flash {
            let rng = options.stream(&format!("disk of {name}"));
            let device = Arc::new(SimulatedDisk::new(flash.disk, name, rng));
            start.flash = Some(FlashConfig { device, size: flash.disk.size(), write_rate: None });
            let codec = ["lz4", "zstd"].get(machine).filter(|_| flash.compresses);
            config.told.extend(codec.map(|codec| ("compression", (*codec).to_owned())));
        }
        if !shape.regions.is_empty() {
            let others = (0..shape.regions.len()).filter(|other| *other != region);
            // Spare machines may replace all founders of the first region.
            let spares =
                |other| plan.spare_machines().filter(move |_| other == 0).map(|it| address(it, GRPC_PORT));
            let others = others.map(|other| {
                let addresses = founders(other, GRPC_PORT).chain(spares(other));
                (REGIONS[other].to_owned(), addresses.map(|it| it.to_string()).collect())
            });
            let secrets = Secrets::new(["a secret of the regions"]);
            start.regions = Some(RegionConfig::new(REGIONS[region].into(), others.collect(), secrets));
        }
        let live =
            [("redeliver_pops", "true", shape.redelivers), ("pipeline_order", "slot", shape.orders_by_slot)];
        let live =
            live.iter().filter(|it| it.2).map(|&(name, value, _)| (name.into(), value.into())).collect();
        Self {
            config,
            start,
            directory: Arc::default(),
            joins: is_founder && shape.founders_join,
            replaces: None,
            live,
            region: Some(region),
            role: if is_founder { Role::Member } else { Role::Any },
            is_suspect: false,
        }
    }

    pub(crate) fn id(&self) -> NodeId {
        self.config.node_id.clone()
    }

    /// With `--join`, and perhaps with `--replace`.
    pub(crate) fn joining(self, replaces: Option<NodeId>) -> Self {
        Self { joins: true, replaces, role: Role::Member, ..self }
    }

    /// As a node of a cluster whose first members are on these machines.
    pub(crate) fn among_strangers(mut self, founders: &[usize]) -> Self {
        self.config.seeds = founders.iter().map(|it| gossip_address(*it).to_string()).collect();
        Self { region: None, start: self.start.regions(None), ..self }
    }

    /// The others may remove it, and only `--join` brings it back.
    pub(crate) fn note_absence(&mut self) {
        if self.role == Role::Member && !self.joins {
            self.role = Role::Any;
        }
    }
}
