//! The [loads](Load). Each has keys of its own, and adds its calls to the history.

pub(crate) mod atomic;
mod client;
mod loaders;
pub(crate) mod own_edits;
pub(crate) mod queues;
pub(crate) mod regions;
pub(crate) mod residents;
pub(crate) mod resp;
pub(crate) mod sessions;
mod tracking;
pub(crate) mod transfers;

pub(crate) use client::{Callers, press, read_all_owners, try_service};

use crate::{content::KeyId, driver::on_client, plan::Load, world::World};
use madsim::{
    runtime::{Handle, NodeHandle},
    task::JoinHandle,
};
use shoal_node::coordinator::RequestOptions;
use std::{net::Ipv4Addr, sync::Arc, time::Duration};
use tokio::time::sleep;

/// How long nodes take to find hot keys and begin to copy them.
const HEATING: Duration = Duration::from_secs(8);
/// No other client has a number near this one.
const FIRST_MACHINE: u16 = 62_000;

/// The clients of a run.
#[derive(Default)]
pub(crate) struct Loads {
    /// They return once the calls of the run are used up.
    pub(crate) budgeted: Vec<JoinHandle<()>>,
    /// Each calls [`World::await_audit`] once, and returns after its audit.
    pub(crate) others: Vec<JoinHandle<()>>,
}

impl Loads {
    pub(crate) fn add(&mut self, world: &Arc<World>, load: impl AsyncFnOnce(Arc<World>) + Send + 'static) {
        let (world, machine) = (world.clone(), FIRST_MACHINE + self.others.len() as u16);
        world.state.lock().working += 1;
        self.others.push(madsim::task::spawn_local(on_client(machine, async move || load(world).await)));
    }
}

/// Does what has to come before the first fault.
pub(crate) async fn prepare(world: &Arc<World>) {
    regions::await_comparisons(world, |_| true).await;
    if world.plan.has(Load::HotKeys) {
        tokio::spawn(heat_keys(world.clone()));
        sleep(HEATING).await;
    }
    let world = world.clone();
    if [Load::Queues, Load::Residents, Load::Cache].into_iter().any(|load| world.plan.has(load)) {
        on_client(FIRST_MACHINE - 1, async move || {
            if world.plan.has(Load::Queues) {
                queues::create_group(&world).await;
            }
            if world.plan.has(Load::Residents) {
                residents::prepare(&world).await;
            }
            if world.plan.has(Load::Cache) && !world.plan.spares(true) {
                sessions::Clients::new(&world, "ballast", 0)
                    .work(sessions::Work::Cache(130), &world.cluster.up())
                    .await;
            }
        })
        .await;
    }
}

pub(crate) fn start(world: &Arc<World>) -> Loads {
    let mut loads = Loads::default();
    // The client of pipelines has the first number.
    let clients = |first| (first..).take(world.options.clients.into());
    let (first_key, is_alone) = (world.plan.first_register(), world.plan.loads.len() == 1);
    for load in &world.plan.loads {
        match load {
            Load::Atomic => loads.budgeted.extend(clients(0).map(|it| client::start(world, it, 0))),
            Load::Registers => {
                loads.budgeted.extend(clients(20 * first_key).map(|it| client::start(world, it, first_key)))
            }
            Load::Transfers => {
                loads
                    .budgeted
                    .extend(clients(if is_alone { 0 } else { 30_000 }).map(|it| transfers::start(world, it)));
                loads.add(world, transfers::audit);
            }
            Load::HotKeys => {}
            Load::Queues => loads.add(world, queues::run),
            Load::Sessions => loads.add(world, sessions::run),
            Load::Cache => loads.add(world, sessions::keep_full),
            Load::Tracking => loads.add(world, tracking::run),
            Load::Loaders => loads.add(world, loaders::run),
            Load::Travellers => loads.add(world, regions::run),
            Load::Residents => loads.add(world, residents::run),
            Load::Flushes => loads.add(world, client::flush_now_and_then),
        }
    }

    loads
}

/// Stands for a crowd that is too dear to simulate: each node samples some 600 reads a second of every register, so that they
/// are hot wherever gossip adds up two nodes.
async fn heat_keys(world: Arc<World>) {
    loop {
        for (_, node) in world.cluster.running() {
            for key in (world.plan.first_register()..).take(world.options.keys.into()) {
                node.coordinator().sample_read(&KeyId(key).to_key(), &RequestOptions::default());
            }
        }
        sleep(Duration::from_millis(100)).await;
    }
}

/// The name under which a client takes its steps.
fn actor(client: u16) -> String {
    format!("client-{client}")
}

pub(crate) fn machine(client: u16) -> NodeHandle {
    let [high, low] = client.to_be_bytes();
    Handle::current().create_node().name(actor(client)).ip(Ipv4Addr::new(10, 1, high, low).into()).build()
}
