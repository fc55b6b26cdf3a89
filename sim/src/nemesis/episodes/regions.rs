//! Faults of the links between regions, and of the nodes of any region.

use super::Stage;
use crate::{
    cluster::{Order, REGIONS, until},
    fault::{self, Quirk::SlowOwner, apart, cuts, undone},
    judges::{Event, regions::Event::Wiped},
    regions::{Plan, Step},
    world::World,
};
use shoal_membership::hooks::{self, Quirk};
use std::time::Duration;
use tokio::task::JoinHandle;

/// More than a quarter of the timeout of scripts.
const STALL_MS: u64 = 150;
const QUIRKS: [&str; 3] = ["copies lost", "late copies", "slow region"];

pub(crate) struct RegionFaults<'a> {
    world: &'a World,
    rejoining: Option<JoinHandle<()>>,
}

impl Stage<'_> {
    /// A link between regions fails, and so do nodes of the second region.
    pub(super) async fn region_trouble(&mut self) {
        let mut plan = Plan { regions: self.world.plan.shape.regions.clone(), nodes: 3, steps: Vec::new() };
        plan.add_fault(&mut self.rng);
        let mut faults = RegionFaults::new(self.world);
        plan.steps.retain(|(_, it)| !matches!(it, Step::Call(..) | Step::Wait(_) | Step::Flush));
        for (region, step) in plan.steps {
            faults.take(if is_of_nodes(step) { 1 } else { region }, step).await;
            self.meanwhile(0..4_000).await;
        }
        faults.end().await;
    }
}

impl<'a> RegionFaults<'a> {
    pub(crate) fn new(world: &'a World) -> Self {
        Self { world, rejoining: None }
    }

    pub(crate) async fn take(&mut self, region: usize, step: Step) {
        let (world @ World { cluster, journal, .. }, name) = (self.world, REGIONS[region]);
        let (nodes, regions) = (cluster.region(region), world.plan.shape.regions.len());
        let subject = match step {
            _ if is_of_nodes(step) => {
                format!("nodes of {name}")
            }
            Step::Rejoin(_) => {
                self.await_rejoin().await;
                "rejoin".to_owned()
            }
            _ => name.to_owned(),
        };
        match step {
            Step::Start | Step::Mend => journal.end_faults(&subject),
            _ => journal.begin_fault(&subject, &format!("{name}: {step:?}")),
        }
        match step {
            Step::CutOneWay => cluster.apply(cuts(&nodes, &cluster.region((region + 1) % regions))),
            Step::Cut | Step::Mend => {
                QUIRKS.iter().for_each(|quirk| hooks::disarm(quirk, name));
                let cuts = apart(&nodes, &Vec::from_iter((0..regions).flat_map(|it| cluster.region(it))));
                cluster.apply(if step == Step::Cut { cuts } else { undone(&cuts) });
            }
            Step::LoseCopies(percent) => hooks::arm(QUIRKS[0], name, Quirk::Percent(percent)),
            Step::DelayCopies(ms) => hooks::arm(QUIRKS[1], name, Quirk::Slow(Duration::from_millis(ms))),
            Step::DelayAnswers(ms) => hooks::arm(QUIRKS[2], name, Quirk::Slow(Duration::from_millis(ms))),
            Step::Kill(node) => cluster.apply(fault::Step::Kill(nodes[node])),
            Step::Stop(node) => _ = cluster.stop(nodes[node]).await,
            Step::Wipe => {
                nodes.into_iter().for_each(|node| cluster.apply(fault::Step::Kill(node)));
                journal.add_since(journal.now(), Event::Region(Wiped(region)));
            }
            Step::Stall(node) => cluster.apply(fault::Step::slow(nodes[node], STALL_MS)),
            Step::Start => {
                for &node in &nodes {
                    cluster.apply(fault::Step::Behave { node, quirk: SlowOwner });
                    if cluster.node(node).is_none() {
                        cluster.apply(fault::Step::Start(node));
                    }
                }
                if !until(world.patience(), || cluster.unready().iter().all(|it| !nodes.contains(it))).await {
                    world.object("recovery", format!("region {region} is not ready"));
                }
            }
            Step::Rejoin(node) => {
                let (cluster, journal) = (cluster.clone(), journal.clone());
                self.rejoining = Some(tokio::spawn(async move {
                    cluster.change(region, Order::Remove(nodes[node])).await;
                    cluster.change(region, Order::Add(nodes[node], None)).await;
                    journal.end_faults(&subject);
                }));
            }
            Step::Call(..) | Step::Flush | Step::Flood | Step::Purge | Step::Wait(_) => {
                unreachable!("{step:?} is no fault")
            }
        }
    }

    pub(crate) async fn end(mut self) {
        for region in 0..self.world.plan.shape.regions.len() {
            self.take(region, Step::Mend).await;
        }
        self.await_rejoin().await;
    }

    async fn await_rejoin(&mut self) {
        futures::future::join_all(self.rejoining.take()).await;
    }
}

fn is_of_nodes(step: Step) -> bool {
    matches!(step, Step::Kill(_) | Step::Stop(_) | Step::Wipe | Step::Stall(_) | Step::Start)
}
