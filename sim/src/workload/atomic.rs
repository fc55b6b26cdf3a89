//! What clients do in a run with atomic operations.

use super::{Client, World, machine, resp};
use crate::{
    atomic::{Exchange, Reply, Request, calls::Role},
    content::{KeyId, WriteId},
    history::Operation,
};
use madsim::task::JoinHandle;
use shoal_proto::types::Consistency;

/// Has a new client make one request on the first key.
pub(crate) fn begin(world: &World, client: u16, via: usize, request: Request) -> JoinHandle<Operation> {
    let (mut caller, id) =
        (Client::new(client, world.clone()), WriteId { client, sequence: 1, key: KeyId(0) });
    machine(client).spawn(async move { caller.exchange(via, id, request, Consistency::Quorum, 0).await })
}

impl Client {
    /// Makes one request and writes it down. Returns its outline.
    pub(super) async fn exchange(
        &mut self,
        node: usize,
        id: WriteId,
        request: Request,
        level: Consistency,
        bytes: usize,
    ) -> Operation {
        let level = if !request.is_atomic() && level.is_quorum(self.world.options.replicas) {
            level
        } else {
            Consistency::Quorum
        };
        let bytes = if Role::of(id.key) == Role::Document { bytes } else { 0 };
        let connected = if matches!(request, Request::Typed(..)) { Ok(()) } else { self.connect(node).await };
        let start = self.world.journal.now();
        let (via, reply) = match (request, connected, &self.session) {
            (Request::Typed(collection, command), ..) => {
                let (address, patience) =
                    (self.world.cluster.resp_address(node), self.world.options.request_timeout);
                (Some(node), resp::request(address, (id.key, collection), command, level, patience).await)
            }
            (_, Ok(()), Some(session)) => {
                (session.node, session.request(id.key.to_key(), request, level, bytes).await)
            }
            (_, Err(error), _) => (Some(node), Reply::Failed { maybe: false, error }),
            (_, Ok(()), None) => unreachable!("connecting leaves a session"),
        };
        let exchange = Exchange { id, via, level, start, end: self.world.journal.now(), request, reply };
        self.world.hearsay.iter().for_each(|hearsay| hearsay.lock().hear(&exchange));
        self.world.journal.exchange(exchange)
    }
}
