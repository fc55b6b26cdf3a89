//! The service `Recovery`.

use super::GrpcFrontend;
use crate::{auth::Scope, frontend::error_map, operations::RecoveryPlan};
use shoal_proto::wire::admin::v1::{self as admin, recovery_server::Recovery};
use tonic::{Request, Response, Status};

#[tonic::async_trait]
impl Recovery for GrpcFrontend {
    async fn recover(
        &self,
        request: Request<admin::RecoverRequest>,
    ) -> Result<Response<admin::RecoverResponse>, Status> {
        self.caller(&request, Scope::Write)?;
        let plan =
            self.dispatcher.coordinator.operations().recover(request.get_ref().confirmation.as_deref());
        let RecoveryPlan { recovery, lost_members, lost_databases, confirmation } =
            plan.await.map_err(|error| error_map::status(&error))?;
        let (record, vnodes) = (&recovery.record, f64::from(recovery.record.table().vnodes()));
        Ok(Response::new(admin::RecoverResponse {
            confirmation,
            cluster_id: record.cluster_id(),
            replicas: record.table().replicas() as u32,
            survivors: record.members().iter().map(|member| member.node_id.to_string()).collect(),
            lost_members: lost_members.iter().map(ToString::to_string).collect(),
            lost_ratio: recovery.lost.len() as f64 / vnodes,
            incomplete_ratio: recovery.incomplete.len() as f64 / vnodes,
            lost_databases: lost_databases.iter().map(|database| database.number().into()).collect(),
        }))
    }
}
