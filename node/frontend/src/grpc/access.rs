//! Who calls: known from the head of a call, before any of its messages is read. A stream ends when its caller loses its access.

use crate::{Authorizer, error_map};
use futures::{Stream, StreamExt as _};
use shoal_node_base::auth::{Identity, Scope};
use shoal_peer::rare;
use std::pin::pin;
use tonic::{Request, Status};

const HEADER: &str = "authorization";

/// Lets only those into a service whom `gate` lets in, and tells it who they are.
pub fn interceptor(gate: Authorizer) -> impl FnMut(Request<()>) -> Result<Request<()>, Status> + Clone {
    move |mut request: Request<()>| {
        let identity = identify(&gate, &request)?;
        request.extensions_mut().insert(identity);
        Ok(request)
    }
}

/// Who makes a call that may do what `scope` includes, on some keys at least.
///
/// # Errors
/// When the caller is unknown or may not do that.
pub(super) fn caller<T>(gate: &Authorizer, request: &Request<T>, scope: Scope) -> Result<Identity, Status> {
    let mut identity = match request.extensions().get::<Identity>() {
        Some(identity) => identity.clone(),
        // Simulated servers know no interceptor in front of a service.
        None => identify(gate, request)?,
    };
    gate.allow_some_keys(&mut identity, scope).map_err(|refusal| error_map::refusal_status(&refusal))?;
    Ok(identity)
}

/// Yields `messages`, and ends with an error as soon as `caller` has lost its access.
pub(super) fn until_revoked<T, S: Stream<Item = Result<T, Status>>>(
    gate: &Authorizer,
    caller: &Identity,
    messages: S,
) -> impl Stream<Item = Result<T, Status>> + use<T, S> {
    let revocation = gate.revocation(caller.clone(), Scope::Read, |_| Ok(()));
    async_stream::stream! {
        let (revocation, mut messages) = (pin!(revocation), pin!(messages));
        let mut revocation = rare(revocation);
        let denial = loop {
            let message = tokio::select! {
                biased;
                denial = &mut revocation => break denial,
                message = messages.next() => message,
            };
            let Some(message) = message else { return };
            yield message;
        };
        yield Err(error_map::denial_status(denial));
    }
}

fn identify<T>(gate: &Authorizer, request: &Request<T>) -> Result<Identity, Status> {
    let header = request.metadata().get(HEADER).map(|value| value.as_bytes());
    gate.enter(header).map_err(|refusal| error_map::refusal_status(&refusal))
}
