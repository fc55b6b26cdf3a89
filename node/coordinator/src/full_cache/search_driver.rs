//! Moves operations between the rounds of a driver and its [searches](crate::full_cache::search).

use crate::{
    atomic::{
        driver::Driver,
        evidence::{Evidence, Finding},
        flight::Flight,
        phase::Terms,
        queue::{Batch, Waiting},
    },
    full_cache::search::{Unheard, Validity},
};
use shoal_membership::ClusterView;
use shoal_peer::{
    batch::fence,
    round::{RoundAnswer, RoundResult},
};
use shoal_proto::types::{Decision, Key, Prepare, Refusal, ReplicaAnswer, Setback};

impl Driver {
    /// Takes the operations out of a round that have to wait for the `unheard` owners. Returns the evidence for the others.
    pub(crate) fn set_aside(
        &mut self,
        flight: &mut Flight,
        evidence: &Evidence,
        unheard: Unheard,
    ) -> Evidence {
        let (Terms { vnode, ballot, deadline, .. }, operations) =
            (&flight.round.terms, &mut flight.operations);
        let has_to_wait =
            |it: &Waiting| it.operation.program.keys.iter().any(|it| evidence.seeks(evidence.place(&it.key)));
        let waiting = operations.batch.extract(operations.count, has_to_wait);
        operations.count -= waiting.len();
        // Every owner had sealed what this one has confirmed, so no version up to there can still appear.
        let floor = ballot.floor.max(self.leader.replicas.local.store.watermarks(*vnode).confirmed);
        let validity = Validity { fence: fence(&flight.envelope.view, *vnode), floor };
        if let Err(all) = self.searches.begin((*vnode, evidence), (unheard, validity), waiting, *deadline) {
            all.into_iter().for_each(|waiting| waiting.refuse(Refusal::Overloaded));
        }
        let keys = operations.batch.operations(operations.count).flat_map(|it| &it.program.keys);
        let mut places = Vec::from_iter(keys.map(|named| evidence.place(&named.key)));
        places.sort_unstable();
        places.dedup();
        evidence.about(&places)
    }

    /// Takes the operations out of `batch` that have come back while their search goes on.
    pub(crate) fn rejoin_searches(&mut self, batch: &mut Batch) {
        let (vnode, now) = (batch.vnode, self.elapsed());
        for waiting in batch.extract(batch.waiting.len(), |it| self.searches.open_for(vnode, it).is_some()) {
            if let Some(id) = self.searches.open_for(vnode, &waiting) {
                let time = waiting.deadline.saturating_duration_since(self.now.instant);
                self.searches.join(id, waiting, now, time);
            }
        }
    }

    /// Takes the answer to a question whose round has gone on.
    pub(crate) fn hear_late(
        &mut self,
        view: &ClusterView,
        owner: u16,
        prepare: &Prepare,
        outcome: RoundResult,
    ) {
        let id = (prepare.vnode, prepare.ballot.tag);
        if !self.searches.awaits(id, owner) || prepare.operations.is_empty() {
            return;
        }
        if let Ok(RoundAnswer::Refused(refusal)) = &outcome {
            self.learn(view, prepare.vnode, refusal);
        }
        self.searches.hear(id, owner, outcome);
    }

    /// See [`Searches::findings`](crate::full_cache::search::Searches::findings). A value in doubt counts as that of an absent owner.
    pub(crate) fn findings(
        &self,
        view: &ClusterView,
        Terms { vnode, ballot, .. }: &Terms,
        keys: &[Key],
        operations: &[u128],
    ) -> Option<Vec<Finding>> {
        let validity = Validity { fence: fence(view, *vnode), floor: ballot.floor };
        let mut findings = self.searches.findings((*vnode, keys), operations, validity)?;
        for finding in &mut findings {
            let is_doubted = |(owner, copy): &(u16, _)| {
                self.leader.doubts_copy(view, (*vnode, &finding.key), *owner, copy)
            };
            if finding.newest.as_ref().is_some_and(is_doubted)
                || shoal_node_base::mutant::active("search_finds_nothing")
            {
                *finding = Finding::nothing(finding.key.clone());
            }
        }
        Some(findings)
    }

    /// Queues the operations whose search has ended, and gives back those that have waited for as long as they may.
    pub(crate) fn advance_searches(&mut self) {
        self.searches.advance(self.elapsed());
        for Waiting { done, .. } in self.searches.given_back.drain(..) {
            // Its coordinator comes back to this leader, and knows that it has not run.
            let decision = Decision::Failed { why: Setback::Interrupted, maybe: false };
            done.call(Ok(ReplicaAnswer::Decision(decision)));
        }
        if !self.searches.resumed.is_empty() {
            let mut inbox = self.leader.lanes[self.lane].inbox.lock();
            for (vnode, waiting) in self.searches.resumed.drain(..) {
                inbox.queue.push(vnode, Waiting { expires: None, ..waiting });
            }
        }
    }
}
