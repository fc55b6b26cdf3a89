//! One frontend's way to who its clients are: lets them in, asks what they may do, and counts whom it refuses.

use crate::Denial;
use shoal_node_base::{
    auth::{Auth, Identity, Scope, presented, printable},
    metrics::{FrontendRefusals, Refused},
};
use std::sync::Arc;

/// What every frontend asks before it does anything for a client. Clones count together.
#[derive(Clone)]
pub struct Authorizer {
    pub(crate) auth: Arc<Auth>,
    refusals: FrontendRefusals,
}

/// A client is not let in, or not let do what it asks for.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// It has shown nothing.
    #[error("authentication is required: send a token as 'Authorization: Bearer TOKEN'")]
    Missing,
    /// What it has shown is nobody's.
    #[error("the token or the password is wrong")]
    Wrong,
    /// What it has shown was good once.
    #[error("the token or the password is no longer valid")]
    Revoked,
    /// It may not do this.
    #[error("user {name} has the scope read, this needs write")]
    Forbidden {
        /// Who it is.
        name: String,
    },
}

impl Authorizer {
    /// Knows clients by `auth` and counts in `refusals`.
    #[must_use]
    pub fn new(auth: Arc<Auth>, refusals: FrontendRefusals) -> Self {
        Self { auth, refusals }
    }

    /// Who a client is that has shown nothing; `None` when it must.
    #[must_use]
    pub fn anonymous(&self) -> Option<Identity> {
        self.auth.anonymous()
    }

    /// Lets a user in by its secret.
    ///
    /// # Errors
    /// When it is not that user's.
    pub fn prove(&self, name: &[u8], secret: &[u8]) -> Result<Identity, Refusal> {
        self.auth.prove(Some(name), secret).ok_or_else(|| self.wrong(name))
    }

    /// Lets a client in by the header `Authorization`. An open node ignores one that is nobody's.
    ///
    /// # Errors
    /// When there is none, or it is nobody's.
    pub fn enter(&self, header: Option<&[u8]>) -> Result<Identity, Refusal> {
        let shown = header.and_then(presented);
        let proven = shown.as_ref().and_then(|shown| self.auth.prove(shown.name.as_deref(), &shown.secret));
        proven.or_else(|| self.anonymous()).ok_or_else(|| match header {
            Some(_) => self.wrong(&shown.and_then(|shown| shown.name).unwrap_or_default()),
            None => self.refuse(Refused::Missing, Refusal::Missing),
        })
    }

    /// Whether `identity` is still good for `scope`, on all keys. Brings it up to date.
    ///
    /// # Errors
    /// When it is not.
    pub fn allow(&self, identity: &mut Identity, scope: Scope) -> Result<(), Refusal> {
        self.allow_all_keys(identity, scope).map_err(|denial| match denial {
            Denial::Refused(refusal) => refusal,
            _ => Refusal::Forbidden { name: identity.name().to_owned() },
        })
    }

    /// The same for a request whose commands go to [`Authorizer::admit`], or that every user may make.
    pub(crate) fn allow_some_keys(&self, identity: &mut Identity, scope: Scope) -> Result<(), Refusal> {
        if !self.auth.is_current(identity) {
            let renewed = self.auth.renewed(identity);
            *identity = renewed.ok_or_else(|| self.refuse(Refused::Revoked, Refusal::Revoked))?;
        }
        if identity.scope() >= scope {
            return Ok(());
        }
        let name = identity.name().to_owned();
        Err(self.refuse(Refused::Forbidden, Refusal::Forbidden { name }))
    }

    /// Whether `identity` is good for `scope` as it is. Otherwise [`Authorizer::allow`] says what there is to it.
    #[must_use]
    pub fn allows(&self, identity: &Identity, scope: Scope) -> bool {
        self.auth.is_current(identity) && identity.scope() >= scope && identity.is_unchecked()
    }

    /// Who the client of a connection is by now: credentials may have been replaced.
    #[must_use]
    pub fn renewed(&self, identity: Option<Identity>) -> Option<Identity> {
        let Some(identity) = identity else { return self.anonymous() };
        if self.auth.is_current(&identity) {
            return Some(identity);
        }
        let renewed = self.auth.renewed(&identity);
        if renewed.is_none() {
            self.count(Refused::Revoked);
        }
        renewed
    }

    /// Counts a refusal.
    pub fn count(&self, why: Refused) {
        self.refusals.count(why);
    }

    /// The context and the client of an entry of `ACL LOG`.
    pub(crate) fn origin(&self, user: &str) -> (&'static str, String) {
        // Libraries fail to parse a client without these fields.
        let fields = "id=0 age=0 idle=0 db=0 sub=0 psub=0 multi=-1 qbuf=0 qbuf-free=0 argv-mem=0 obl=0 oll=0 omem=0 tot-mem=0";
        (self.refusals.frontend_name(), format!("{fields} user={}", user.replace([' ', '='], "?")))
    }

    /// Counts and logs a wrong password.
    pub(crate) fn refuse_password(&self, user: &str, (context, client): (&'static str, String)) {
        self.count(Refused::Wrong);
        self.auth.log.add(user, None, context, client);
    }

    /// Logs only a known name: a client that is set up wrongly may send its secret in that place.
    fn wrong(&self, name: &[u8]) -> Refusal {
        let name = Some(printable(name)).filter(|name| self.auth.user(name).is_some()).unwrap_or_default();
        self.refuse_password(&name, self.origin(&name));
        Refusal::Wrong
    }

    fn refuse(&self, why: Refused, refusal: Refusal) -> Refusal {
        self.count(why);
        refusal
    }
}
