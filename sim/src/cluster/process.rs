//! Runs the node of a machine, as `shoal serve` does.

use super::{ALWAYS, Tenant, clock::SkewedClock, copies::Copies, ip, set_hook};
use crate::{ledger::Cause, plan::Plan};
use madsim::{runtime::Handle, task::NodeId as Machine, time::TimeHandle};
use parking_lot::Mutex;
use shoal_membership::{Env, Seed};
use shoal_node::{Node, NodeError, RunningNode, Sockets};
use shoal_proto::types::UnixMillis;
use std::{
    future::pending,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::{sync::Notify, time::sleep};

/// The hook by which the handshake of a node offers only the lowest protocol.
const OLD_PROTOCOL: &str = "speaks the oldest protocol";

/// What a machine needs to start its node, and what it keeps when the node dies.
pub(super) struct Process {
    pub(super) tenant: Mutex<Tenant>,
    pub(super) clock: Arc<SkewedClock>,
    pub(super) state: State,
    machine: usize,
    copies: Arc<Copies>,
    seed: Seed,
    /// It speaks the lowest protocol at its first start, and at every second one from there.
    begins_old: bool,
}

#[derive(Default)]
pub(super) struct State {
    /// Empty while the node is down.
    pub(super) running: Mutex<Option<Arc<RunningNode>>>,
    pub(super) is_frozen: AtomicBool,
    pub(super) started: Notify,
    pub(super) stop: Notify,
    pub(super) stopped: Notify,
    /// Its next start has all that it held.
    pub(super) left_all: AtomicBool,
    /// Why it has ended by itself.
    pub(super) exit: Mutex<Option<NodeError>>,
    boots: AtomicU64,
}

impl Process {
    /// Makes a machine that starts its node at the next await, and again whenever it is restarted.
    pub(super) fn create(
        plan: &Plan,
        machine: usize,
        epoch: UnixMillis,
        copies: Arc<Copies>,
    ) -> (Machine, Arc<Self>) {
        let (tenant, name) = (Tenant::new(plan, machine), format!("node-{machine}"));
        let mut skew = plan.options.skews.get(machine).cloned().unwrap_or_default();
        skew.offset_ms += tenant.region.and_then(|it| plan.shape.regions.get(it)).map_or(0, |it| it.ahead_ms);
        let clock =
            SkewedClock { epoch, skew, time: TimeHandle::current(), set_ms: 0.into(), leapt_us: 0.into() };
        let process = Arc::new(Self {
            tenant: tenant.into(),
            clock: clock.into(),
            state: State::default(),
            machine,
            copies,
            seed: Seed(plan.options.seed).derive(&name),
            begins_old: plan.options.old_nodes.contains(&machine),
        });
        let (handle, booted) = (Handle::current(), process.clone());
        (
            handle.create_node().name(name).ip(ip(machine)).init(move || booted.clone().run()).build().id(),
            process,
        )
    }

    async fn run(self: Arc<Self>) {
        match Box::pin(self.serve()).await {
            Ok(()) => self.state.stopped.notify_one(),
            Err(error) => {
                tracing::error!(%error, "node exits");
                *self.state.exit.lock() = Some(error);
            }
        }
        // The machine ends when this returns.
        pending::<()>().await;
    }

    /// Runs the node until it is told to stop or cannot go on.
    async fn serve(&self) -> Result<(), NodeError> {
        let (tenant, boot) = (self.tenant.lock().clone(), self.state.boots.fetch_add(1, Relaxed));
        let Tenant { config, start, directory, joins, replaces, live, .. } = tenant.clone();
        self.copies.watch(self.machine, boot, &tenant);
        set_hook(
            OLD_PROTOCOL,
            &config.node_id,
            (self.begins_old && boot.is_multiple_of(2)).then_some(ALWAYS),
        );
        // A node that starts again draws new randomness, as it would in production.
        let (seed, snapshot) =
            (self.seed.derive(&format!("boot {boot}")), Some(directory.snapshot.clone() as _));
        let env = Env { clock: self.clock.clone(), seed, state: directory, snapshot };
        let sockets = Sockets::bind(&config.listen).await?;
        let has_lost_flash = start.flash.as_ref().is_some_and(|flash| flash.device.is_blank());
        let node = Arc::new(Node::start_with(start, config, env, sockets).await?);
        self.copies.note_start(self.machine, &tenant, has_lost_flash);
        for (name, value) in &live {
            node.live().set(&[(name, value)]).unwrap_or_else(|error| panic!("{error}"));
        }
        *self.state.running.lock() = Some(node.clone());
        self.state.started.notify_waiters();
        let stay = async {
            if joins {
                node.coordinator().operations().members.stay(replaces.as_ref()).await;
            }
            pending().await
        };
        let ending = tokio::select! {
            biased;
            () = self.state.stop.notified() => Ok(()),
            error = node.wait_fatal() => Err(error),
            never = Box::pin(stay) => never,
        };
        self.state.running.lock().take();
        // Somebody may look at it just now.
        while Arc::strong_count(&node) > 1 {
            sleep(Duration::from_millis(1)).await;
        }
        let node = Arc::into_inner(node).expect("nobody else has it");
        let has_snapshot = node.shutdown().await.leave_memory();
        self.state.left_all.store(has_snapshot, Relaxed);
        if has_snapshot {
            self.copies.note_snapshot(self.machine, tenant.id());
        }
        self.copies.end(self.machine, Cause::Death);
        ending
    }
}
