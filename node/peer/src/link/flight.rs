//! A batch on its way to one owner, and the connections that wait for its answers.

use crate::{
    ReplicaError, ReplicaResult,
    batch::{Action, Answer, Answers, Change, Edits, OpsMut},
};
use parking_lot::Mutex;
use shoal_proto::types::{Entry, Key, NodeId, Tag, Vnode, WriteAnswer};
use smallvec::SmallVec;
use std::{
    sync::{Arc, OnceLock},
    task::{Context, Poll, Waker},
};
use tokio::sync::oneshot;

type Outcome = Result<Answers, ReplicaError>;

/// Follows up the writes of a batch that an owner did not simply store, whether or not anybody still waits for them.
pub trait Resend: Send + Sync {
    /// `outcome` is the owner's answer, or why there is none. Returns the next outcome if it sends an answered write again.
    fn follow_up(
        &self,
        owner: &NodeId,
        write: (Key, Change),
        outcome: Result<Answer<'_>, ReplicaError>,
    ) -> Option<Resent>;

    /// Follows up a fill that `owner` has not answered.
    fn follow_up_fill(&self, owner: &NodeId, key: &Key, entry: &Entry);

    /// Notes that an owner has `stored` the edits of these ballots.
    fn confirm_edits(&self, stored: Vec<(Vnode, Tag)>);

    /// Follows up edits that `owner` has not stored. It `is_reached` if it has answered.
    fn follow_up_edits(&self, owner: &NodeId, edits: Edits, is_reached: bool);
}

/// The outcome of a write that was sent again, as a request of its own.
pub type Resent = oneshot::Receiver<ReplicaResult>;

/// The operations of one batch. Dropped before it has landed, it reports a broken stream.
pub(super) struct Flight {
    pub(super) ops: OpsMut,
    /// The place, vnode and ballot of each that carries edits in place.
    pub(super) edits: Vec<(usize, Vnode, Tag)>,
    /// Present once it has a write.
    pub(super) resend: Option<(NodeId, Arc<dyn Resend>)>,
    pub(super) landing: Arc<Landing>,
}

/// Where the outcome of a flight appears.
#[derive(Default)]
pub(super) struct Landing {
    outcome: OnceLock<Outcome>,
    wakers: Mutex<Vec<Waker>>,
    /// By their places in the batch.
    resent: Mutex<Vec<(u16, Resent)>>,
}

/// Where the answer to one operation will appear.
pub struct Ticket(pub(super) Arc<Landing>, pub(super) usize);

/// The operations that one connection waits for, in any number of batches. `L` names an operation to the connection.
pub struct Awaited<L>(SmallVec<[Landed<L>; 3]>);

/// The operations that a connection has in one batch.
pub struct Landed<L> {
    landing: Arc<Landing>,
    /// Each with its place in the batch.
    labels: SmallVec<[(L, u16); 16]>,
    /// The landing wakes this one already.
    waker: Option<Waker>,
}

impl Flight {
    pub(super) fn with_capacity(bytes: usize) -> Self {
        Self { ops: OpsMut::with_capacity(bytes), edits: Vec::new(), resend: None, landing: Arc::default() }
    }

    /// Hands on the writes that need more, and wakes each waiting connection once.
    pub(super) fn land(&mut self, outcome: Outcome) {
        if let Some((_, resend)) = self.resend.as_ref().filter(|_| !self.edits.is_empty()) {
            let stored =
                self.edits.iter().filter(|it| matches!(answer(&outcome, it.0), Ok(Answer::Written(_))));
            resend.confirm_edits(stored.map(|&(_, vnode, ballot)| (vnode, ballot)).collect());
        }
        // The operations have left the processor's cache by now, so it reads them only if it must.
        let may_need_more = |place| {
            matches!(
                answer(&outcome, place),
                Err(_) | Ok(Answer::Apart | Answer::Written(WriteAnswer { superseded_by: Some(_), .. }))
            )
        };
        if let Some((owner, resend)) = self.resend.take()
            && (0..self.ops.len()).any(may_need_more)
        {
            let ops = self.ops.take();
            for (place, op) in ops.iter().enumerate() {
                let answer = answer(&outcome, place);
                let is_stored =
                    matches!(answer, Ok(Answer::Written(WriteAnswer { superseded_by: None, .. })));
                let Some(op) = op.filter(|_| !is_stored) else { continue };
                if let Some(edits) = ops.edits(&op) {
                    resend.follow_up_edits(&owner, edits, answer.is_ok());
                } else if let (Action::Fill { .. }, Err(_)) = (op.action, &answer)
                    && let Some((key, Change::Entry(entry))) = ops.written(&op)
                {
                    resend.follow_up_fill(&owner, &key, &entry);
                } else if let Some(write) = ops.written(&op)
                    && let Some(resent) = resend.follow_up(&owner, write, answer)
                {
                    self.landing.resent.lock().push((place as u16, resent));
                }
            }
        }
        if self.landing.outcome.set(outcome).is_ok() {
            let wakers = std::mem::take(&mut *self.landing.wakers.lock());
            wakers.into_iter().for_each(Waker::wake);
        }
    }
}

impl Drop for Flight {
    fn drop(&mut self) {
        self.land(Err(ReplicaError::Disconnected));
    }
}

impl<L> Default for Awaited<L> {
    fn default() -> Self {
        Self(SmallVec::new())
    }
}

impl<L> Awaited<L> {
    #[inline]
    pub(super) fn add(&mut self, landing: &Arc<Landing>, label: L, place: usize) {
        let known = self.0.iter().rposition(|it| Arc::ptr_eq(&it.landing, landing));
        let at = known.unwrap_or_else(|| {
            self.0.push(Landed { landing: landing.clone(), labels: SmallVec::new(), waker: None });
            self.0.len() - 1
        });
        self.0[at].labels.push((label, place as u16));
    }

    /// Has the answer of `ticket` come under `label`.
    #[inline]
    pub fn expect(&mut self, Ticket(landing, place): Ticket, label: L) {
        self.add(&landing, label, place);
    }

    /// Whether it waits for nothing.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Takes out a batch that has landed.
    pub fn try_next(&mut self) -> Option<Landed<L>> {
        let at = self.0.iter().position(|it| it.landing.outcome.get().is_some())?;
        Some(self.0.swap_remove(at))
    }

    /// Is ready once [`Self::try_next`] has a batch.
    pub fn poll_landed(&mut self, context: &Context<'_>) -> Poll<()> {
        for Landed { landing, waker, .. } in &mut self.0 {
            if waker.as_ref().is_none_or(|waker| !waker.will_wake(context.waker())) {
                landing.wakers.lock().push(waker.insert(context.waker().clone()).clone());
            }
            // After the waker is in place, so that no landing is missed.
            if landing.outcome.get().is_some() {
                return Poll::Ready(());
            }
        }
        Poll::Pending
    }
}

impl<L> Landed<L> {
    /// Gives `take` each operation with its answer, or why there is none.
    pub fn take_each(self, mut take: impl FnMut(L, Result<Answer<'_>, ReplicaError>)) {
        let outcome = self.landing.outcome.get().unwrap_or(&Err(ReplicaError::Disconnected));
        self.labels.into_iter().for_each(|(label, place)| take(label, answer(outcome, place.into())));
    }
}

impl<L: Copy> Landed<L> {
    /// The names of its operations.
    pub fn labels(&self) -> impl Iterator<Item = L> {
        self.labels.iter().map(|(label, _)| *label)
    }

    /// Each operation with its place in the batch, and its answer or why there is none.
    pub fn answers(&self) -> impl Iterator<Item = (L, u16, Result<Answer<'_>, ReplicaError>)> {
        let outcome = self.landing.outcome.get().unwrap_or(&Err(ReplicaError::Disconnected));
        self.labels.iter().map(move |(label, place)| (*label, *place, answer(outcome, (*place).into())))
    }

    /// What the [follow-up](Resend::follow_up) of the write at `place` has returned.
    #[must_use]
    pub fn resent(&self, place: u16) -> Option<Resent> {
        let mut resent = self.landing.resent.lock();
        let at = resent.iter().position(|(other, _)| *other == place)?;
        Some(resent.swap_remove(at).1)
    }
}

#[inline]
fn answer(outcome: &Outcome, place: usize) -> Result<Answer<'_>, ReplicaError> {
    outcome.as_ref().map(|answers| answers.get(place)).map_err(|error| *error)
}
