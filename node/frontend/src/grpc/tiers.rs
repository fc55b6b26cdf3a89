//! The service `Tiers`.

use super::GrpcFrontend;
use shoal_node_base::auth::Scope;
use shoal_proto::wire::admin::v1::{self as admin, tiers_server::Tiers};
use tonic::{Request, Response, Status};

#[tonic::async_trait]
impl Tiers for GrpcFrontend {
    async fn list_tiers(
        &self,
        request: Request<admin::ListTiersRequest>,
    ) -> Result<Response<admin::ListTiersResponse>, Status> {
        self.caller(&request, Scope::Read)?;
        let nodes = self.info.tiers().await.into_iter();
        let nodes = nodes
            .map(|(node, stats)| admin::NodeTiers { node_id: node.to_string(), stats: Some(stats.into()) });
        Ok(Response::new(admin::ListTiersResponse { nodes: nodes.collect() }))
    }
}
