//! The service `Recovery`.

use super::{GrpcFrontend, access};
use crate::error_map;
use shoal_node_base::auth::Scope;
use shoal_node_coordinator::operations::RecoveryPlan;
use shoal_peer::message::{CloseUndoLog, OldValue, OpenUndoLog, ReadUndoLog};
use shoal_proto::{
    types::{Database, NodeId},
    wire::admin::v1::{self as admin, recovery_server::Recovery},
};
use tonic::{Request, Response, Status};

/// How far the clock of a schedule of backups may be ahead of the cluster's.
const CLOCK_TOLERANCE_SECONDS: u64 = 60;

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

    async fn open_undo_log(
        &self,
        request: Request<admin::OpenUndoLogRequest>,
    ) -> Result<Response<admin::OpenUndoLogResponse>, Status> {
        self.allow_backup(&request)?;
        let coordinator = &self.dispatcher.coordinator;
        let place =
            Database::new(request.get_ref().database).and_then(|it| Some((it, coordinator.leader_of(it)?)));
        let (database, leader) =
            place.ok_or_else(|| error_map::fault("database", "expected a single-slot database".into()))?;
        let number = coordinator
            .ask_undo(&leader, OpenUndoLog { database: database.number().into() })
            .await
            .ok()
            .flatten();
        let log = number.map(|number| admin::UndoLog { leader: leader.to_string(), number });
        Ok(Response::new(admin::OpenUndoLogResponse { log }))
    }

    async fn read_undo_log(
        &self,
        request: Request<admin::UndoLog>,
    ) -> Result<Response<admin::ReadUndoLogResponse>, Status> {
        let (leader, log) = self.undo_log(&request)?;
        let page = self.dispatcher.coordinator.ask_undo(&leader, ReadUndoLog { log }).await.ok().flatten();
        let (has_ended, (values, has_more)) = (page.is_none(), page.unwrap_or_default());
        let values = values.into_iter().map(|OldValue { key, part, is_collection, expires_at }| {
            admin::read_undo_log_response::OldValue {
                key,
                part,
                is_collection,
                expires_at_ms: expires_at.map(|at| at.0),
            }
        });
        Ok(Response::new(admin::ReadUndoLogResponse { values: values.collect(), has_more, has_ended }))
    }

    async fn close_undo_log(
        &self,
        request: Request<admin::UndoLog>,
    ) -> Result<Response<admin::CloseUndoLogResponse>, Status> {
        let (leader, log) = self.undo_log(&request)?;
        let is_complete =
            self.dispatcher.coordinator.ask_undo(&leader, CloseUndoLog { log }).await == Ok(true);
        Ok(Response::new(admin::CloseUndoLogResponse { is_complete }))
    }

    async fn note_backup(
        &self,
        request: Request<admin::NoteBackupRequest>,
    ) -> Result<Response<admin::NoteBackupResponse>, Status> {
        self.allow_backup(&request)?;
        let admin::NoteBackupRequest { taken_at, interval_seconds } = *request.get_ref();
        // A time in the future would silence the alert on old backups.
        let now = self.dispatcher.coordinator.now().0 / 1_000;
        if taken_at > now + CLOCK_TOLERANCE_SECONDS {
            return Err(error_map::fault("taken_at", "it lies in the future: check the clocks".into()));
        }
        let metrics = self.dispatcher.coordinator.metrics();
        metrics.backup_taken_at.set(taken_at.min(now).cast_signed());
        metrics.backup_interval.set(interval_seconds.cast_signed());
        Ok(Response::new(admin::NoteBackupResponse {}))
    }
}

impl GrpcFrontend {
    fn allow_backup<T>(&self, request: &Request<T>) -> Result<(), Status> {
        let identity = access::caller(&self.gate, request, Scope::Read)?;
        self.gate.allow_backup(&identity).map_err(error_map::denial_status)
    }

    /// The leader and the number of a log, for a caller that may read all values.
    fn undo_log(&self, request: &Request<admin::UndoLog>) -> Result<(NodeId, u64), Status> {
        self.allow_backup(request)?;
        let admin::UndoLog { leader, number } = request.get_ref();
        let leader = NodeId::new(leader)
            .ok()
            .filter(|it| self.info.status().nodes.iter().any(|node| node.info.node_id == *it));
        Ok((leader.ok_or_else(|| error_map::fault("leader", "expected the id of a node".into()))?, *number))
    }
}
