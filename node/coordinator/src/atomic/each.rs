//! Begins atomic operations side by side. Their first attempts share one view, one reading of the clocks and one wake-up.
//!
//! Only an operation that is unusual, or that needs another attempt, gets a future of its own.

use super::{
    forward::{Attempted, Forwarding},
    leader_waits::{Reply, is_success},
    vnode_of,
};
use crate::{Coordinator, CoordinatorError, RequestOptions};
use futures::{FutureExt as _, StreamExt as _, stream::FuturesUnordered};
use shoal_commands::program::Call;
use shoal_node_base::limits;
use shoal_proto::types::{Decision, Key, Keyspace, OperationNumber, Output, Program, ReplicaAnswer};
use std::sync::Arc;
use tokio::time::Instant;

/// The arguments of [`Coordinator::perform`].
pub struct AtomicRequest {
    pub program: Arc<Program>,
    pub number: Option<OperationNumber>,
    pub options: RequestOptions,
}

impl Coordinator {
    /// [Performs](Self::perform) all `requests`, in any order. The results are in theirs.
    #[doc(hidden)]
    pub async fn perform_each(&self, requests: &[AtomicRequest]) -> Vec<Result<Output, CoordinatorError>> {
        if self.cluster.glance().has_edits_at_one() && requests.iter().all(|it| it.suits_batch(self)) {
            return Box::pin(self.edit_each(requests)).await;
        }
        let _writing = self.hot.writing(requests.iter().flat_map(AtomicRequest::keys));
        let (reply, mut further) = (Reply::new(requests.len()), FuturesUnordered::new());
        let mut attempts = self.begin_each(requests, &reply);
        let go_on = |place: usize, first| {
            let AtomicRequest { program, number, options } = &requests[place];
            let performed = self.perform_after(first, Keyspace::FIRST, program.clone(), *number, options);
            performed.map(move |result| (place, result)).boxed()
        };
        further.extend((0..requests.len()).filter(|it| attempts[*it].is_none()).map(|it| go_on(it, None)));
        let (mut results, mut open) = (vec![Ok(Output::Nil); requests.len()], requests.len() - further.len());
        loop {
            tokio::select! {
                biased;
                outcomes = reply.outcomes(), if open > 0 => for (place, outcome) in outcomes {
                    open -= 1;
                    match (is_success(&outcome), outcome) {
                        (true, Ok(ReplicaAnswer::Decision(Decision::Done(output)))) => results[place] = Ok(output),
                        (_, outcome) => {
                            let first = attempts[place].take();
                            further.push(go_on(place, first.map(|(it, leader)| Attempted { forwarding: it, leader, outcome })));
                        }
                    }
                },
                Some((place, result)) = further.next() => results[place] = result,
                else => break,
            }
        }
        if self.has_backpressure()
            && let Some(wait) = self.charge_edits(requests.iter().map(|it| (&*it.program, &it.options)))
        {
            wait.await;
        }
        results
    }

    /// Performs edits at ONE in one batch.
    async fn edit_each(&self, requests: &[AtomicRequest]) -> Vec<Result<Output, CoordinatorError>> {
        let mut batch = self.batch(self.known_micros(), requests.len());
        for AtomicRequest { program, options, .. } in requests {
            batch.add_edit(&Call::new(program.clone()), None, options);
        }
        batch.settle().await;
        (0..requests.len()).map(|number| batch.queried(number).map(|reply| reply.output)).collect()
    }

    /// Sends each usual request to its first owner. Returns which owner that is, and what further attempts need.
    fn begin_each(
        &self,
        requests: &[AtomicRequest],
        reply: &Arc<Reply>,
    ) -> Vec<Option<(Forwarding<'_>, u16)>> {
        let now = self.known_time().filter(|_| !self.has_sole_owners());
        let Some(now) = now else { return requests.iter().map(|_| None).collect() };
        let (view, began) = (self.cluster.glance(), Instant::now());
        let (links, mut numbering) = (self.replicas.peers.links_of(&view), self.numbering(&view, now));
        let mut first_vnode = None;
        let attempts = requests.iter().enumerate().map(|(place, request)| {
            let AtomicRequest { program, number, options } = request;
            let is_small = program.keys.len() <= limits::ATOMIC_KEYS && program.bytes() <= limits::BULK_BYTES;
            let vnode = is_small.then(|| vnode_of(&view, program).ok())??;
            let timeout = self.timeout(options);
            self.edited.note(&view, (vnode, request.keys().next()?.as_bytes()), now, timeout);
            let forwarding = Forwarding {
                coordinator: self,
                program: program.clone(),
                number: numbering.of(*number).ok()?,
                is_clients: numbering.is_foreign(*number),
                began,
                deadline: began + timeout,
                may_outlast: options.timeout.is_none(),
                is_at_one: self.is_at_one(program, options),
            };
            let leader = forwarding.ask_first_owner((&view, &links), vnode, reply, place)?;
            first_vnode.get_or_insert(vnode);
            Some((forwarding, leader))
        });
        let attempts = attempts.collect();
        first_vnode.into_iter().for_each(|vnode| self.leader.lane(vnode).replies.watch(reply));
        attempts
    }
}

impl AtomicRequest {
    /// Whether it is an edit at ONE that its leader can run at once. A repeat needs a receipt, and a blocked client its coordinator's name.
    fn suits_batch(&self, coordinator: &Coordinator) -> bool {
        let call = Call::new(self.program.clone());
        self.number.is_none()
            && call.is_small()
            && !call.is_blocking()
            && coordinator.is_at_one(&call, &self.options)
    }

    fn keys(&self) -> impl Iterator<Item = &Key> {
        self.program.keys.iter().map(|named| &named.key)
    }
}
