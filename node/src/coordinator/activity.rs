//! Asks all owners of keys about their changes and uses, without a round and without reading a value.

use super::{Coordinator, CoordinatorError, RequestOptions, plan::Plan};
use crate::replica::{Activity, LastUse};
use bytes::Bytes;
use futures::future::join_all;
use shoal_membership::ClusterView;
use shoal_proto::types::{Consistency, Key, Output};
use std::{collections::BTreeMap, time::Duration};

impl Coordinator {
    /// For each key, a number that changes when the copy of any owner may serve a blocked client. It is 0 if none has a value, and
    /// `None` unless a quorum answers.
    pub(crate) async fn checksums(&self, keys: &[Key]) -> Vec<Option<u64>> {
        let number = |answer: &Output| if let Output::Integer(number) = answer { *number as u64 } else { 0 };
        let sum = |answers: Vec<Output>| answers.iter().map(number).fold(0, u64::wrapping_add);
        let answers = self.ask_owners(Activity::Checksum, keys).await;
        answers.into_iter().map(|answers| answers.ok().map(sum)).collect()
    }

    /// The time since the last read or write of `key` at any owner that answers; `None` if it has no value.
    pub(crate) async fn idle_time(&self, key: Key) -> Result<Option<Duration>, CoordinatorError> {
        self.know_time(self.deadline(&RequestOptions::default())).await?;
        let answers = self.ask_owners(Activity::LastUse, &[key]).await.swap_remove(0)?;
        let uses = answers.iter().filter_map(LastUse::of);
        let exists = uses.clone().max().is_some_and(|newest| !newest.is_dead);
        Ok(uses.map(|it| it.at).max().filter(|_| exists).map(|at| self.now().saturating_since(at)))
    }

    /// The answers about each key, if they are a quorum. An owner gets one question for all of its keys.
    async fn ask_owners(&self, asked: Activity, keys: &[Key]) -> Vec<Result<Vec<Output>, CoordinatorError>> {
        let view = self.cluster.view();
        let plans = Vec::from_iter(keys.iter().map(|key| Plan::new(&view, key, Consistency::Quorum)));
        let mut places = BTreeMap::<u16, Vec<usize>>::new();
        for (place, plan) in plans.iter().enumerate() {
            for owner in plan.iter().flat_map(|plan| &plan.owners) {
                places.entry(*owner).or_default().push(place);
            }
        }
        let questions = places.iter().map(|(owner, places)| {
            self.ask_owner(&view, *owner, asked, places.iter().map(|at| keys[*at].to_bytes()).collect())
        });
        let mut answers = vec![Vec::new(); keys.len()];
        for (places, answer) in places.values().zip(join_all(Vec::from_iter(questions)).await) {
            if let Some(Output::Array(parts)) = answer {
                places.iter().zip(parts).for_each(|(place, part)| answers[*place].push(part));
            }
        }
        let judge = |(plan, answers): (Result<Plan, _>, Vec<Output>)| match plan? {
            plan if answers.len() < plan.required => Err(plan.unavailable(answers.len(), false)),
            _ => Ok(answers),
        };
        plans.into_iter().zip(answers).map(judge).collect()
    }

    async fn ask_owner(
        &self,
        view: &ClusterView,
        owner: u16,
        asked: Activity,
        keys: Vec<Bytes>,
    ) -> Option<Output> {
        if view.my_index() == Some(owner) {
            return Some(self.replicas.local.activity(asked, &keys));
        }
        if !self.replicas.can_ask(view, owner) {
            return None;
        }
        let question = [asked.name().into()].into_iter().chain(keys).collect();
        self.replicas
            .peers
            .ask(&view.member(owner).node_id, question, self.config.live.request_timeout())
            .await
    }
}
