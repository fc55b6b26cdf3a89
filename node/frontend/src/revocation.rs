//! Ends the streams and the waits that a change of credentials no longer permits. Connections watch for such a change themselves.

use crate::{Authorizer, Command, Denial};
use futures::{
    FutureExt as _,
    future::{BoxFuture, OptionFuture},
};
use shoal_node_base::auth::{Identity, Permissions, Scope, Violation};
use shoal_node_coordinator::LeaseCommand;

/// Completes when something that was permitted no longer is.
pub(crate) type Revocation = BoxFuture<'static, Denial>;

impl Authorizer {
    /// Waits until `identity` has lost its access or `scope`, or has restrictions that `check` refuses.
    pub(crate) fn revocation(
        &self,
        mut identity: Identity,
        scope: Scope,
        check: impl Fn(&Permissions) -> Result<(), Violation> + Send + 'static,
    ) -> Revocation {
        let gate = self.clone();
        async move {
            loop {
                gate.auth.outdates(&identity).await;
                if let Err(refusal) = gate.allow_some_keys(&mut identity, scope) {
                    return refusal.into();
                }
                if let Some(Err(violation)) = identity.restrictions().map(&check) {
                    return gate.deny(&identity, violation, gate.origin(identity.name()));
                }
            }
        }
        .boxed()
    }

    /// That of an admitted command. `None` unless it may outlast the request timeout.
    pub(crate) fn revocation_of(&self, identity: &Identity, command: &Command) -> Option<Revocation> {
        let command = command.waits_for_load().then(|| command.clone())?;
        Some(self.revocation(identity.clone(), command.scope(), move |it| command.check(it)))
    }
}

/// Does `work`, unless the `revocation` comes first.
pub(crate) async fn unless_revoked<T>(
    revocation: Option<Revocation>,
    work: impl Future<Output = T>,
) -> Result<T, Denial> {
    tokio::select! {
        biased;
        Some(denial) = OptionFuture::from(revocation) => Err(denial),
        done = work => Ok(done),
    }
}

impl Command {
    /// Whether it may wait for another client's load, which can take a minute.
    #[inline]
    pub(crate) fn waits_for_load(&self) -> bool {
        matches!(self, Self::Lease(_, command) if matches!(**command, LeaseCommand::Acquire(terms) if terms.wait_ms > 0))
    }
}
