//! The service `Databases`.

use super::{GrpcFrontend, deadline, translate};
use crate::error_map;
use shoal_node_base::auth::Scope;
use shoal_proto::{
    types::Database,
    wire::admin::v1::{self as admin, databases_server::Databases},
};
use tonic::{Request, Response, Status};

#[tonic::async_trait]
impl Databases for GrpcFrontend {
    async fn list_databases(
        &self,
        request: Request<admin::ListDatabasesRequest>,
    ) -> Result<Response<admin::ListDatabasesResponse>, Status> {
        self.caller(&request, Scope::Read)?;
        let databases =
            self.info.single_slot_databases().await.into_iter().map(|it| admin::SingleSlotDatabase {
                database: it.database.number().into(),
                slot: it.slot.into(),
                owners: it.owners.iter().map(ToString::to_string).collect(),
                keys: it.keys,
            });
        Ok(Response::new(admin::ListDatabasesResponse { databases: databases.collect() }))
    }

    async fn set_database(
        &self,
        request: Request<admin::SetDatabaseRequest>,
    ) -> Result<Response<admin::ChangeConfigResponse>, Status> {
        self.caller(&request, Scope::Write)?;
        let admin::SetDatabaseRequest { database, single_slot, deadline_ms } = *request.get_ref();
        let options = deadline::within(translate::options(0, deadline_ms, 0)?, deadline::of(&request)?);
        let database = Database::new(database)
            .ok_or_else(|| error_map::fault("database", "expected a number from 0 to 15".into()))?;
        let changed =
            self.dispatcher.coordinator.operations().set_single_slot(database, single_slot, &options);
        let (epoch, adopted, members) = changed.await.map_err(|error| error_map::status(&error))?;
        Ok(Response::new(admin::ChangeConfigResponse { epoch, adopted, members }))
    }
}
