//! The service `Members`.

use super::{GrpcFrontend, deadline, translate};
use crate::error_map;
use shoal_node_base::auth::Scope;
use shoal_node_coordinator::operations::{MembersRequest, Preview};
use shoal_proto::{
    types::{NodeId, NodeReport, OwnerTable, RingRecord},
    wire::admin::v1::{self as admin, members_server::Members},
};
use std::collections::BTreeMap;
use tonic::{Request, Response, Status};

#[tonic::async_trait]
impl Members for GrpcFrontend {
    async fn plan(
        &self,
        request: Request<admin::PlanRequest>,
    ) -> Result<Response<admin::PlanResponse>, Status> {
        self.caller(&request, Scope::Read)?;
        let options = deadline::within(
            translate::options(0, request.get_ref().deadline_ms, 0)?,
            deadline::of(&request)?,
        );
        let (wanted, members) =
            (wanted(request.into_inner())?, &self.dispatcher.coordinator.operations().members);
        let preview = members.preview(&wanted, &options).await.map_err(|error| error_map::status(&error))?;
        Ok(Response::new(describe(preview, &self.info.survey().await)))
    }

    async fn apply(
        &self,
        request: Request<admin::PlanRequest>,
    ) -> Result<Response<admin::ChangeMembersResponse>, Status> {
        self.caller(&request, Scope::Write)?;
        let options = deadline::within(
            translate::options(0, request.get_ref().deadline_ms, 0)?,
            deadline::of(&request)?,
        );
        let (wanted, members) =
            (wanted(request.into_inner())?, &self.dispatcher.coordinator.operations().members);
        let begun = members.apply(&wanted, &options).await.map_err(|error| error_map::status(&error))?;
        Ok(Response::new(begun.into()))
    }

    async fn get_progress(
        &self,
        request: Request<admin::GetProgressRequest>,
    ) -> Result<Response<admin::GetProgressResponse>, Status> {
        self.caller(&request, Scope::Read)?;
        let progress = self.info.change_progress().await.map(|it| admin::ChangeProgress {
            vnodes: it.vnodes,
            vnodes_done: it.vnodes_done,
            left_ms: it.left.map(|left| left.as_millis() as u64),
        });
        Ok(Response::new(admin::GetProgressResponse { progress }))
    }
}

fn wanted(request: admin::PlanRequest) -> Result<MembersRequest, Status> {
    let nodes = |field, names: &[String]| -> Result<_, Status> {
        names
            .iter()
            .map(|name| NodeId::new(name).map_err(|error| error_map::fault(field, error.to_string())))
            .collect()
    };
    Ok(MembersRequest {
        join: nodes("join", &request.join)?,
        leave: nodes("leave", &request.leave)?,
        replicas: request.replicas.map(|replicas| replicas as usize),
        accepts_loss: request.accept_loss,
    })
}

/// Keys spread evenly, so each vnode counts with the mean of the bytes that the members report.
fn describe(
    Preview { record, next, obstacle }: Preview,
    reports: &BTreeMap<NodeId, NodeReport>,
) -> admin::PlanResponse {
    let owners = reports.values().map(|report| &report.stats).filter(|stats| stats.vnodes_owned > 0);
    let (bytes, vnodes) =
        owners.fold((0, 0), |sums, it| (sums.0 + it.bytes, sums.1 + u64::from(it.vnodes_owned)));
    let target = next.as_ref().unwrap_or(&record);
    let table =
        next.as_ref().and_then(RingRecord::handover).map_or(target.table(), |handover| &handover.table);
    let newcomers = target.members().iter().filter(|it| record.index_of(&it.node_id).is_none());
    let members = record.members().iter().chain(newcomers).map(|member| {
        let owned = |record: &RingRecord, table: &OwnerTable| {
            let index = record.index_of(&member.node_id);
            Vec::from_iter(table.rows().map(|row| index.is_some_and(|it| row.contains(&it))))
        };
        let (before, after) = (owned(&record, record.table()), owned(target, table));
        let count = |is_counted: fn(bool, bool) -> bool| {
            before.iter().zip(&after).filter(|(before, after)| is_counted(**before, **after)).count() as u32
        };
        admin::PlannedMember {
            node_id: member.node_id.to_string(),
            zone: member.zone.clone(),
            vnodes: count(|before, _| before),
            target_vnodes: count(|_, after| after),
            copied_bytes: bytes / vnodes.max(1) * u64::from(count(|before, after| after && !before)),
        }
    });
    admin::PlanResponse {
        members: members.collect(),
        replicas: table.replicas() as u32,
        changes: next.is_some(),
        cuts_off: next.as_ref().is_some_and(|next| next.handover().is_none()),
        obstacle,
    }
}
