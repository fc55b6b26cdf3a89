//! Asks all owners of keys about their changes and uses, without a round and without reading a value.

use crate::{Coordinator, CoordinatorError, Plan, RequestOptions};
use bytes::Bytes;
use futures::future::join_all;
use shoal_peer::message::{Call, GetChecksums, GetLastUses};
use shoal_proto::types::{Consistency, Key};
use std::{collections::BTreeMap, time::Duration};

/// Asks owners when keys were changed and used.
pub struct Activity<'a> {
    pub coordinator: &'a Coordinator,
}

impl Activity<'_> {
    /// For each key, a number that changes when the copy of any owner may serve a blocked client. It is 0 if none has a value, and
    /// `None` unless a quorum answers.
    pub async fn checksums(&self, keys: &[Key]) -> Vec<Option<u64>> {
        let sum = |answers: Vec<u64>| answers.into_iter().fold(0, u64::wrapping_add);
        let answers = self.ask_owners(keys, |keys| GetChecksums { keys }).await;
        answers.into_iter().map(|answers| answers.ok().map(sum)).collect()
    }

    /// The time since the last read or write of `key` at any owner that answers; `None` if it has no value.
    pub async fn idle_time(&self, key: Key) -> Result<Option<Duration>, CoordinatorError> {
        self.coordinator.know_time(self.coordinator.deadline(&RequestOptions::default())).await?;
        let answers = self.ask_owners(&[key], |keys| GetLastUses { keys }).await.swap_remove(0)?;
        let uses = answers.iter().flatten();
        let exists = uses.clone().max().is_some_and(|newest| !newest.is_dead);
        Ok(uses
            .map(|it| it.at)
            .max()
            .filter(|_| exists)
            .map(|at| self.coordinator.now().saturating_since(at)))
    }

    /// The answers about each key, if they are a quorum. An owner gets one call for all of its keys.
    async fn ask_owners<T, C: Call<Reply = Vec<T>>>(
        &self,
        keys: &[Key],
        call: fn(Vec<Bytes>) -> C,
    ) -> Vec<Result<Vec<T>, CoordinatorError>> {
        let view = self.coordinator.cluster.view();
        let plans = Vec::from_iter(keys.iter().map(|key| Plan::new(&view, key, Consistency::Quorum)));
        let mut places = BTreeMap::<u16, Vec<usize>>::new();
        for (place, plan) in plans.iter().enumerate() {
            for owner in plan.iter().flat_map(|plan| &plan.owners) {
                places.entry(*owner).or_default().push(place);
            }
        }
        places.retain(|owner, _| self.coordinator.replicas.can_ask(&view, *owner));
        let calls = places.iter().map(|(owner, places)| {
            let call = call(places.iter().map(|at| keys[*at].to_bytes()).collect());
            self.coordinator.replicas.ask(
                &view.member(*owner).node_id,
                call,
                self.coordinator.config.live.request_timeout(),
            )
        });
        let mut answers = Vec::from_iter(keys.iter().map(|_| Vec::new()));
        for (places, reply) in places.values().zip(join_all(Vec::from_iter(calls)).await) {
            places.iter().zip(reply.unwrap_or_default()).for_each(|(place, part)| answers[*place].push(part));
        }
        let judge = |(plan, answers): (Result<Plan, _>, Vec<T>)| match plan? {
            plan if answers.len() < plan.required => Err(plan.unavailable(answers.len(), false)),
            _ => Ok(answers),
        };
        plans.into_iter().zip(answers).map(judge).collect()
    }
}
