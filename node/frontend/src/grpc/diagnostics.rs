//! The service `Diagnostics`.

use super::{GrpcFrontend, batch, deadline, session, translate};
use crate::{Backend as _, error_map};
use futures::future::join;
use shoal_node_base::{auth::Scope, metrics::BOUNDS};
use shoal_node_coordinator::TraceEvent;
use shoal_proto::wire::{
    diagnostics::v1::{self as wire, diagnostics_server::Diagnostics},
    kv::v1::operation::Op,
};
use tonic::{Request, Response, Status};

#[tonic::async_trait]
impl Diagnostics for GrpcFrontend {
    async fn diagnose(
        &self,
        request: Request<wire::DiagnoseRequest>,
    ) -> Result<Response<wire::DiagnoseResponse>, Status> {
        self.caller(&request, Scope::Read)?;
        let wants_traffic = request.get_ref().traffic;
        let traffic = async { if wants_traffic { self.info.traffic().await } else { Vec::new() } };
        let (diagnosis, nodes) = join(self.info.diagnosis(), traffic).await;
        let diagnosis = diagnosis.ok_or_else(|| Status::unimplemented("this node makes no diagnosis"))?;
        Ok(Response::new(wire::DiagnoseResponse {
            nodes,
            bucket_bounds_us: BOUNDS.into(),
            ..diagnosis.into()
        }))
    }

    async fn trace(
        &self,
        mut request: Request<wire::TraceRequest>,
    ) -> Result<Response<wire::TraceResponse>, Status> {
        let mut operation = request.get_mut().operation.take().unwrap_or_default();
        let scope = if matches!(operation.op, Some(Op::Get(_))) { Scope::Read } else { Scope::Write };
        let (service, id) = (self.serving(&request, scope)?, operation.id);
        if session::take(&mut operation).is_some() {
            return Err(error_map::fault("session", "a traced operation may have no session".into()));
        }
        let (command, options) = translate::operation(operation, self.dispatcher.now())?;
        service.admit([&command])?;
        let options = self.dispatcher.options_of(service.checked.as_ref(), [&command], options);
        let (options, key) = (deadline::within(options, deadline::of(&request)?), command.key().cloned());
        let running = service.dispatcher.spawn("grpc", async move |it| it.trace(command, &options).await);
        let (answer, events) = running.await.map_err(|_| Status::internal("the request was aborted"))?;
        let result = Some(batch::result(&self.dispatcher, id, answer, key.as_ref()));
        Ok(Response::new(wire::TraceResponse { result, events: events.into_iter().map(event).collect() }))
    }
}

fn event(TraceEvent { at, node, kind, detail, .. }: TraceEvent) -> wire::TraceEvent {
    wire::TraceEvent { at_us: at.as_micros() as u64, node_id: node.to_string(), kind: kind.into(), detail }
}
