//! Returns the elements of blocking pops to their lists if the replies may have reached nobody (`redeliver_pops`).
//!
//! Before each attempt, the coordinator has another owner keep its program and number. If the coordinator dies, that *keeper* repeats
//! the operation, which gives it the first answer, and pushes the elements back. It cannot know whether the reply has left, so an
//! element may be delivered twice.

mod pops;

use crate::{Coordinator, CoordinatorError, RequestOptions, atomic::leaders};
use futures::future::join_all;
use parking_lot::Mutex;
use pops::{Pop, Pops};
use shoal_commands::blocking;
use shoal_node_base::mutant;
use shoal_peer::message::{GetStartId, KeepPop};
use shoal_proto::types::{NodeId, OperationNumber, Output, Program};
use std::{
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::time::{Instant, sleep};

/// The pause between two checks of the coordinators.
const PAUSE: Duration = Duration::from_millis(250);
/// A coordinator that is silent for so long counts as dead.
const SILENCE: Duration = Duration::from_secs(2);
/// How long after a pop a keeper tries to learn its elements. Owners soon drop its receipt.
const PERSISTENCE: Duration = Duration::from_secs(30);

/// What this node keeps. A task runs while there is any.
#[derive(Default)]
pub(crate) struct Keeper(Mutex<Option<(Pops, Instant)>>);

/// Insures the pops of this node's clients, and keeps those of other nodes.
pub struct Redelivery<'a> {
    pub coordinator: &'a Arc<Coordinator>,
}

impl Redelivery<'_> {
    /// Has another owner keep an attempt of `client` at `program`, and returns the number for it. `None` unless `redeliver_pops` is
    /// on and the program pops from lists.
    pub async fn insure_pop(&self, client: u64, program: &Arc<Program>) -> Option<OperationNumber> {
        (self.coordinator.config.live.redeliver_pops() && blocking::pops_lists(program)).then_some(())?;
        let view = self.coordinator.cluster.view();
        let vnode = view.vnode_of(program.keys.first()?.key.as_bytes())?;
        let number = self.coordinator.numbering(&view, self.coordinator.known_time()?).of(None).ok()?;
        let pop = KeepPop { client, number, program: program.clone() };
        let may_keep = |owner: &u16| Some(*owner) != view.my_index() && !mutant::active("pop_without_keeper");
        for keeper in leaders(&self.coordinator.replicas, &view, vnode).into_iter().filter(may_keep) {
            let kept = self.coordinator.replicas.peers.ask(
                &view.member(keeper).node_id,
                pop.clone(),
                self.coordinator.confirmation_timeout(),
            );
            if kept.await == Ok(true) {
                break;
            }
        }
        Some(number)
    }

    /// Undoes an attempt of this node that has failed in doubt, or whose client has left.
    pub fn undo_pop(&self, program: Arc<Program>, number: OperationNumber) {
        if !mutant::active("keep_doubtful_pop") {
            self.adopt_pop(Pop { client: 0, number, program });
        }
    }

    /// Puts back what an attempt without a keeper has taken. Returns `None` if it cannot.
    pub async fn return_elements(&self, program: &Program, output: &Output) -> Option<()> {
        let program = Arc::new(blocking::undo(program, output)?);
        let view = self.coordinator.cluster.view();
        let number = self.coordinator.numbering(&view, self.coordinator.known_time()?).of(None).ok()?;
        self.push_back(Pop { client: 0, number, program }).await;
        Some(())
    }

    /// Keeps an attempt of `coordinator`. Returns whether it has room.
    pub(crate) fn keep_pop_of(
        &self,
        coordinator: &NodeId,
        KeepPop { client, number, program }: KeepPop,
    ) -> bool {
        blocking::pops_lists(&program)
            && self.with_pops(|pops, now| pops.keep(coordinator, Pop { client, number, program }, now))
    }

    fn with_pops<T>(&self, work: impl FnOnce(&mut Pops, Duration) -> T) -> T {
        let mut keeper = self.coordinator.keeper.0.lock();
        let (pops, began) = keeper.get_or_insert_with(|| {
            self.coordinator.replicas.peers.cores.spawn(
                0,
                "redelivery",
                watch(Arc::downgrade(self.coordinator)),
            );
            (Pops::default(), Instant::now())
        });
        work(pops, began.elapsed())
    }

    /// Asks each coordinator whether it still runs, and undoes the orphans.
    async fn check_pops(&self) {
        let (coordinators, asked) = self.with_pops(|pops, now| (pops.coordinators(), now));
        let check = async |coordinator: &NodeId| {
            let start = self.coordinator.replicas.peers.ask(coordinator, GetStartId, SILENCE).await.ok();
            self.with_pops(|pops, now| {
                // A wait that ends this late shows that the keeper has paused, and says nothing of the coordinator.
                if start.is_some() || now < asked + SILENCE + PAUSE {
                    pops.hear(coordinator, start, asked);
                }
            });
        };
        join_all(coordinators.iter().map(check)).await;
        for pop in self.with_pops(|pops, _| pops.take_orphans()) {
            if blocking::pops_lists(&pop.program) {
                self.recover_elements(pop).await
            } else {
                self.push_back(pop).await
            }
        }
    }

    /// An attempt that has taken nothing takes an element now, which then returns too.
    async fn recover_elements(&self, pop: Pop) {
        match self.repeat_kept(&pop).await {
            Ok(output) => {
                if let Some(push) = blocking::undo(&pop.program, &output) {
                    self.push_back(pop.followed_by(Arc::new(push), pop.number.issued)).await;
                }
            }
            Err(_) if self.coordinator.now().0 < pop.number.issued.0 + PERSISTENCE.as_millis() as u64 => {
                self.adopt_pop(pop)
            }
            Err(error) => tracing::warn!(%error, "a blocking pop cannot be undone: its element may be lost"),
        }
    }

    /// Keeps the push for as long as its list lacks a quorum or room.
    async fn push_back(&self, push: Pop) {
        use CoordinatorError::{Full, Invalid, TooLate, Unfinished};
        let renewed = || push.followed_by(push.program.clone(), self.coordinator.now());
        match self.repeat_kept(&push).await {
            Ok(Output::Error(error)) | Err(Invalid(error)) => {
                tracing::warn!(%error, bytes = push.program.bytes(), "popped elements are lost: their list refuses them");
            }
            Ok(_) => {}
            // Producers have taken the room that the pop has freed.
            Err(Full { .. }) => {
                let script = Arc::new(blocking::in_reserve(&push.program));
                if !matches!(
                    self.coordinator.perform(script, None, &RequestOptions::default()).await,
                    Ok(Output::Nil)
                ) {
                    self.adopt_pop(renewed());
                }
            }
            // No repeat will tell whether it has run. Twice is better than never.
            Err(TooLate { .. } | Unfinished { .. }) => self.adopt_pop(renewed()),
            Err(_) => self.adopt_pop(push),
        }
    }

    async fn repeat_kept(&self, Pop { number, program, .. }: &Pop) -> Result<Output, CoordinatorError> {
        let number = OperationNumber { is_repeat: true, ..*number };
        self.coordinator.perform(program.clone(), Some(number), &RequestOptions::default()).await
    }

    /// Leaves `orphan` to the next check.
    fn adopt_pop(&self, orphan: Pop) {
        let bytes = orphan.program.bytes();
        if !self.with_pops(|pops, _| pops.adopt(orphan)) {
            tracing::warn!(
                bytes,
                "too many blocking pops wait to be undone: the elements of one may be lost"
            );
        }
    }
}

/// Runs until the keeper is empty. It does not keep a stopped node alive.
async fn watch(node: Weak<Coordinator>) {
    loop {
        sleep(PAUSE).await;
        let Some(node) = node.upgrade() else { return };
        Redelivery { coordinator: &node }.check_pops().await;
        if node.keeper.0.lock().take_if(|(pops, _)| pops.is_empty()).is_some() {
            return;
        }
    }
}
