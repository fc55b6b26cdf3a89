//! The load leases of a fake node. They never expire.

use crate::fake_node::FakeNode;
use shoal_proto::wire::kv::v1 as kv;
use shoal_proto::wire::leases::v1::{
    AcquireRequest, AcquireResponse, ExtendRequest, ExtendResponse, FillRequest, FillResponse,
    ReleaseRequest, ReleaseResponse, acquire_response::State, leases_server::Leases,
};
use tonic::{Request, Response, Status};

fn outcome() -> Option<kv::Outcome> {
    Some(kv::Outcome { reached: kv::Consistency::One.into(), ..Default::default() })
}

#[tonic::async_trait]
impl Leases for FakeNode {
    async fn acquire(&self, request: Request<AcquireRequest>) -> Result<Response<AcquireResponse>, Status> {
        let AcquireRequest { key, early_ms, .. } = request.into_inner();
        let mut answer = AcquireResponse { token: 1, outcome: outcome(), ..Default::default() };
        if self.seen(|seen| seen.source_loads == 0) {
            return Err(Status::unimplemented("no leases"));
        }
        self.change(|seen| {
            answer.value = seen.values.get(&key).cloned();
            answer.set_state(if answer.value.is_some() && early_ms == 0 {
                State::Hit
            } else if seen.leases.contains(&key) {
                State::Taken
            } else if seen.leases.len() >= seen.source_loads {
                State::Busy
            } else {
                seen.leases.insert(key);
                State::Granted
            });
        });
        Ok(Response::new(answer))
    }

    async fn fill(&self, request: Request<FillRequest>) -> Result<Response<FillResponse>, Status> {
        let FillRequest { key, value, .. } = request.into_inner();
        self.change(|seen| {
            seen.leases.remove(&key);
            seen.values.insert(key, value);
        });
        Ok(Response::new(FillResponse { outcome: outcome() }))
    }

    async fn extend(&self, _: Request<ExtendRequest>) -> Result<Response<ExtendResponse>, Status> {
        Ok(Response::new(ExtendResponse {}))
    }

    async fn release(&self, request: Request<ReleaseRequest>) -> Result<Response<ReleaseResponse>, Status> {
        self.change(|seen| _ = seen.leases.remove(&request.get_ref().key));
        Ok(Response::new(ReleaseResponse {}))
    }
}
