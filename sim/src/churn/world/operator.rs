//! The person on call: removes the dead where the cluster may not, and waits until it has settled.

use super::{LOOK, World, is_quorum};
use crate::{
    churn::{
        honesty::DETECTION,
        plan::COPIES,
        progress::{self, Living},
    },
    invariants::Violation,
};
use shoal_client::{Client, ClientConfig, ClientError, PlanRequest, Routing};
use shoal_proto::types::NodeId;
use std::{collections::BTreeSet, future::pending, time::Duration};
use tokio::time::{Instant, sleep};

/// How long after the last fault the cluster may take to settle.
const LIMIT: Duration = Duration::from_secs(60);
/// How long an order may take.
const PATIENCE: Duration = Duration::from_secs(10);

impl World {
    /// Waits for [progress]. An operator who `is_hasty` does not wait for the cluster to remove the dead by itself.
    pub(super) async fn settle(&self, is_hasty: bool) {
        self.journal.note("waiting for the cluster to settle");
        let began = Instant::now();
        let mut ordered = began;
        while let Err(amiss) = self.progress() {
            if began.elapsed() > LIMIT {
                self.object(Violation::new("progress", format!("{LIMIT:?} after the last fault, {amiss}")));
                return pending().await;
            }
            if ordered.elapsed() > DETECTION {
                self.remove_dead(is_hasty).await;
                ordered = Instant::now();
            }
            sleep(LOOK).await;
        }
        self.journal.note("the cluster has settled");
        // Nodes that have just left are no part of what follows.
        self.supervise();
        self.tenants.lock().values_mut().for_each(|tenant| tenant.is_suspect = false);
    }

    /// `shoal plan --leave NODES --accept-loss --apply`, which may be refused.
    pub(super) async fn give_up(&self, nodes: Vec<NodeId>, via: usize) {
        let leave = nodes.iter().map(NodeId::to_string).collect();
        let request = PlanRequest { leave, accept_loss: true, ..PlanRequest::default() };
        self.journal.note(&format!("the operator gives up {:?}", request.leave));
        self.forfeit(nodes);
        let order = async {
            let (routing, seed) = (Routing::Contact, Some(self.plan.options.seed));
            let config = ClientConfig { routing, seed, timeout: PATIENCE, ..ClientConfig::default() };
            let client = Client::connect(&[self.cluster.client_address(via)], config).await?;
            let plan = client.plan(request.clone()).await?;
            if plan.obstacle.is_none() && plan.changes {
                client.apply_plan(request).await?;
            }
            Ok::<_, ClientError>((plan.changes, plan.obstacle))
        };
        let answer = Box::pin(order).await;
        self.journal.note(&format!("machine {via} answers the operator: {answer:?}"));
    }

    async fn remove_dead(&self, is_hasty: bool) {
        let Some(record) = self.newest_record() else { return };
        let living = self.ids(&self.ours());
        let members = record.members().iter().map(|member| member.node_id.clone());
        let dead = BTreeSet::from_iter(members.filter(|member| !living.contains(member)));
        let costs_data = record.table().rows().any(|owners| is_quorum(&record, owners, &dead));
        let is_due = is_hasty || self.plan.is_patient() || (costs_data && !self.plan.accept_loss);
        let via =
            self.running().into_iter().find(|machine| self.record_of(*machine).as_ref() == Some(&record));
        if let Some(via) = via.filter(|_| is_due && !dead.is_empty()) {
            self.give_up(dead.into_iter().collect(), via).await;
        }
    }

    fn progress(&self) -> Result<(), String> {
        let record = self.newest_record().ok_or("no node has a record")?;
        let living = self.ours().into_iter().map(|machine| {
            let tenant = self.tenant(machine);
            let config = tenant.installation.config;
            Living {
                id: config.node_id,
                zone: config.zone,
                capacity: config.capacity,
                role: tenant.role,
                number: self.record_of(machine).map(|record| record.number()),
                problem: self.quorum_problem(machine).or_else(|| self.member_called_down(machine)),
            }
        });
        progress::check(&record, COPIES, &Vec::from_iter(living))
    }

    fn member_called_down(&self, machine: usize) -> Option<String> {
        let view = self.cluster.machine(machine).1?.local().cluster.view();
        view.members().iter().find(|member| !member.live).map(|member| format!("{} is down", member.node_id))
    }
}
