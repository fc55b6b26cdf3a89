//! Who clients are, and what that lets them do.
//!
//! A node knows a set of [`Credentials`]. A client proves one of them, once per connection or with every request, and has
//! an [`Identity`] from then on. The set can be replaced while clients are connected: an identity notices, and is only
//! good for as long as its credential is in the set. Without any credentials everybody is the default user.
//!
//! Whatever outlasts a request, such as a connection or a stream, waits in `Auth::changed_since` and then judges itself.
//!
//! The ring record adds the users of `ACL SETUSER`, whose rules `shoal-commands` reads. A node's own
//! credentials outrank them, so its files always let an operator in.
//!
//! Most programs use the cache or watch it, so `write` and `read` suffice; others get users.
//!
//! **Rejected:** a slow password hash. SHA-256 protects long secrets, and is cheap enough for every HTTP request.
//!
//! **Cost:** a short password can be guessed from its hash.

mod credentials;
mod header;
mod log;

pub use credentials::{Credential, Credentials, Duplicate};
pub use header::{Presented, presented};
pub use log::LogEntry;
pub use shoal_commands::acl::{
    Commands, Digest, Permissions, Rule, Scope, UnknownScope, User, Violation, printable,
};

use crate::quota::Quotas;
use arc_swap::ArcSwap;
use log::AclLog;
use shoal_commands::table::Command;
use shoal_proto::types::{ClusterConfig, EditLevels, EditLevelsOf, LevelsOf, NamespaceLevels};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};
use tokio::sync::Notify;

/// The user that a client is who names none; the password is its secret, as in Redis.
pub const DEFAULT_USER: &str = "default";

/// The credentials of a node, as of now.
#[derive(Debug, Default)]
pub struct Auth {
    credentials: ArcSwap<Credentials>,
    /// The cluster's users, by name.
    users: ArcSwap<BTreeMap<String, Arc<User>>>,
    /// The default levels of users, wherever these are defined.
    levels: ArcSwap<BTreeMap<String, (NamespaceLevels, EditLevels)>>,
    #[doc(hidden)]
    pub quotas: Arc<Quotas>,
    #[doc(hidden)]
    pub log: AclLog,
    /// How often credentials, users or quotas were replaced, so that an identity costs one comparison while they were not.
    replaced: AtomicU64,
    on_replaced: Notify,
}

/// Who a client has proven to be.
#[derive(Debug, Clone)]
pub struct Identity {
    /// `None` where nobody has to prove anything.
    credential: Option<Credential>,
    /// `None` unless the ring record defines the user.
    user: Option<Arc<User>>,
    is_restricted: bool,
    is_unchecked: bool,
    levels: Option<(NamespaceLevels, EditLevels)>,
    /// What [`Auth::replaced`] was when that was found.
    as_of: u64,
}

impl Identity {
    /// The user's name.
    #[must_use]
    pub fn name(&self) -> &str {
        self.credential.as_ref().map_or(DEFAULT_USER, Credential::name)
    }

    /// What it may do at most. ACL rules may restrict it further.
    #[must_use]
    pub fn scope(&self) -> Scope {
        self.credential.as_ref().map_or(Scope::Write, Credential::scope)
    }

    /// Its permissions, unless its scope says all.
    #[doc(hidden)]
    #[inline]
    pub fn restrictions(&self) -> Option<&Permissions> {
        self.user.as_ref().filter(|_| self.is_restricted).map(|user| &user.permissions)
    }

    /// Whether neither ACL rules nor quotas can refuse its requests.
    #[doc(hidden)]
    #[inline]
    pub fn is_unchecked(&self) -> bool {
        self.is_unchecked
    }

    /// Its default levels.
    #[doc(hidden)]
    #[inline]
    pub fn levels(&self) -> Option<NamespaceLevels> {
        self.levels.map(|(levels, _)| levels)
    }

    /// Its default levels of edits and misses.
    #[doc(hidden)]
    #[inline]
    pub fn edit_levels(&self) -> EditLevels {
        self.levels.map(|(_, levels)| levels).unwrap_or_default()
    }

    /// Whether its requests run as they come: it is unchecked, and has no levels.
    #[doc(hidden)]
    #[inline]
    pub fn is_plain(&self) -> bool {
        self.is_unchecked && self.levels.is_none()
    }

    /// Whether it may run a command whose only key is `key`.
    #[doc(hidden)]
    #[inline]
    pub fn may_run_on(&self, row: &Command, key: &[u8]) -> bool {
        self.restrictions().is_none_or(|it| it.check(row, &[], &mut std::iter::once(key)).is_ok())
    }

    #[doc(hidden)]
    pub fn may_read(&self, key: &[u8]) -> bool {
        self.restrictions().is_none_or(|permissions| permissions.may_read(key))
    }

    /// Whether it may run a command at all, on whichever keys.
    #[doc(hidden)]
    pub fn may_run(&self, row: &Command) -> bool {
        (self.scope() == Scope::Write || !row.needs_write_scope())
            && self.restrictions().is_none_or(|it| it.may_run(row, row.subcommand.as_bytes()))
    }

    /// Whether it may have lost a permission that it had `before`.
    #[doc(hidden)]
    pub fn may_have_less_than(&self, before: &Self) -> bool {
        self.scope() < before.scope()
            || self.restrictions().is_some_and(|now| before.restrictions().is_none_or(|it| !now.includes(it)))
    }
}

impl Auth {
    /// Asks clients for one of `credentials`, if there are any.
    #[must_use]
    pub fn new(credentials: Credentials) -> Self {
        Self { credentials: ArcSwap::from_pointee(credentials), ..Self::default() }
    }

    /// Takes other credentials from now on. Clients whose own is no longer among them lose their connections at once,
    /// and so do those who have proven nothing if there were none so far; an empty set lets everybody in.
    ///
    /// True when they differ from those before.
    pub fn replace(&self, credentials: Credentials) -> bool {
        if **self.credentials.load() == credentials {
            return false;
        }
        self.credentials.store(credentials.into());
        self.announce_change();
        true
    }

    /// Takes the users, their levels and the quotas of a ring record.
    #[doc(hidden)]
    pub fn follow_cluster(&self, config: &ClusterConfig) {
        let users =
            config.users.iter().map(|(name, rules)| (name.clone(), Arc::new(User::from_rules(rules))));
        self.users.store(Arc::new(users.collect()));
        let mut of_users = BTreeMap::<_, (NamespaceLevels, EditLevels)>::new();
        for (holder, levels) in LevelsOf::all(config) {
            if let LevelsOf::User(name) = holder {
                of_users.entry(name).or_default().0 = levels;
            }
        }
        for (holder, levels) in EditLevelsOf::all(config) {
            if let EditLevelsOf::User(name) = holder {
                of_users.entry(name).or_default().1 = levels;
            }
        }
        self.levels.store(Arc::new(of_users));
        self.quotas.replace(&config.quotas);
        self.announce_change();
    }

    /// After the change: whoever sees the new version must find the new credentials, not the other way round.
    fn announce_change(&self) {
        self.replaced.fetch_add(1, Ordering::AcqRel);
        self.on_replaced.notify_waiters();
    }

    /// Grows with every change of credentials, users or quotas.
    #[doc(hidden)]
    pub fn version(&self) -> u64 {
        self.replaced.load(Ordering::Acquire)
    }

    /// Waits until the [version](Self::version) is another.
    #[doc(hidden)]
    pub async fn changed_since(&self, version: u64) {
        let replaced = self.on_replaced.notified();
        if self.version() == version {
            replaced.await;
        }
    }

    /// Waits until `identity` is no longer [current](Self::is_current).
    #[doc(hidden)]
    pub async fn outdates(&self, identity: &Identity) {
        self.changed_since(identity.as_of).await;
    }

    /// Whether this node's own credentials make clients prove anything.
    #[must_use]
    pub fn is_required(&self) -> bool {
        !self.credentials.load().is_empty()
    }

    /// Who a client is that has proven nothing; `None` when it must.
    #[must_use]
    pub fn anonymous(&self) -> Option<Identity> {
        let as_of = self.replaced.load(Ordering::Acquire);
        let user = self.users.load().get(DEFAULT_USER).cloned();
        (!self.is_required() && user.as_deref().is_none_or(User::is_open))
            .then(|| self.identity(None, user, as_of))
    }

    /// Who the owner of `secret` is, if it is anybody's; if a name comes with it, that one's.
    #[must_use]
    pub fn prove(&self, name: Option<&[u8]>, secret: &[u8]) -> Option<Identity> {
        let as_of = self.replaced.load(Ordering::Acquire);
        if let Some(credential) = self.credentials.load().find(name, secret) {
            return Some(self.identity(Some(credential.clone()), None, as_of));
        }
        let (users, digest) = (self.users.load(), Digest::of(secret));
        let mut owners = users.iter().filter(|(_, user)| user.has_password(&digest));
        let name = match name {
            Some(name) => str::from_utf8(name).ok()?,
            // A password that several users share names none of them.
            None => owners.next().filter(|_| owners.next().is_none())?.0,
        };
        self.cluster_user(&Credential::new(name, Scope::Write, digest), as_of)
    }

    /// Whether nothing was replaced since `identity` was found. Cheap enough for every request.
    #[must_use]
    pub fn is_current(&self, identity: &Identity) -> bool {
        self.replaced.load(Ordering::Acquire) == identity.as_of
    }

    /// Who the owner of `identity` is by now, with the scope it has by now; `None` when it has lost its access.
    #[must_use]
    pub fn renewed(&self, identity: &Identity) -> Option<Identity> {
        if self.is_current(identity) {
            return Some(identity.clone());
        }
        let as_of = self.replaced.load(Ordering::Acquire);
        let Some(held) = &identity.credential else { return self.anonymous() };
        if let Some(credential) = self.credentials.load().same(held) {
            return Some(self.identity(Some(credential.clone()), None, as_of));
        }
        // A deleted user must not go on with the permissions of the default user.
        self.cluster_user(held, as_of).or_else(|| self.anonymous().filter(|_| identity.user.is_none()))
    }

    fn cluster_user(&self, shown: &Credential, as_of: u64) -> Option<Identity> {
        let name = shown.name();
        let user = self.users.load().get(name).filter(|_| !self.is_in_files(name))?.clone();
        // A default user from the time before this node had credentials must not keep it open.
        let is_open = user.is_open() && !(name == DEFAULT_USER && self.is_required());
        let credential = Credential::new(name, Scope::Write, shown.digest);
        (is_open || user.has_password(&shown.digest))
            .then(|| self.identity(Some(credential), Some(user), as_of))
    }

    fn identity(&self, credential: Option<Credential>, user: Option<Arc<User>>, as_of: u64) -> Identity {
        let is_restricted = user.as_ref().is_some_and(|user| !user.permissions.is_unrestricted());
        Identity {
            levels: self
                .levels
                .load()
                .get(credential.as_ref().map_or(DEFAULT_USER, Credential::name))
                .copied(),
            credential,
            user,
            is_restricted,
            is_unchecked: !is_restricted && self.quotas.is_empty(),
            as_of,
        }
    }

    /// This node's own credentials, as of now.
    #[doc(hidden)]
    pub fn files(&self) -> Arc<Credentials> {
        self.credentials.load_full()
    }

    /// Whether this node's own credentials define the user.
    #[doc(hidden)]
    pub fn is_in_files(&self, name: &str) -> bool {
        self.credentials.load().iter().any(|credential| credential.name() == name)
    }

    /// The user of this name that exists without a definition. Only the default user does.
    #[doc(hidden)]
    pub fn implicit_user(&self, name: &str) -> Option<User> {
        (name == DEFAULT_USER).then(|| if self.is_required() { User::default() } else { User::anybody() })
    }

    /// A user, wherever it is defined.
    #[doc(hidden)]
    pub fn user(&self, name: &str) -> Option<User> {
        let own = self
            .credentials
            .load()
            .iter()
            .find(|it| it.name() == name)
            .map(|it| User::with_scope(it.scope()));
        own.or_else(|| self.users.load().get(name).map(|user| User::clone(user)))
            .or_else(|| self.implicit_user(name))
    }

    #[doc(hidden)]
    pub fn user_names(&self) -> BTreeSet<String> {
        let (credentials, users) = (self.credentials.load(), self.users.load());
        credentials
            .iter()
            .map(Credential::name)
            .chain([DEFAULT_USER])
            .map(String::from)
            .chain(users.keys().cloned())
            .collect()
    }
}

/// Whether anybody can change the `users` of a ring record, through a node that has these `files`.
pub fn has_administrator(files: &Credentials, users: &BTreeMap<String, String>) -> bool {
    let administers = |(name, rules): (&String, &String)| {
        let user = User::from_rules(rules);
        let is_outranked = files.iter().any(|it| it.name() == name)
            || (name == DEFAULT_USER && user.is_open() && !files.is_empty());
        user.is_administrator() && !is_outranked
    };
    files.iter().any(|it| it.scope() == Scope::Write)
        || (files.is_empty() && !users.contains_key(DEFAULT_USER))
        || users.iter().any(administers)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn auth(credentials: &[(&str, Scope, &str)]) -> Auth {
        Auth::new(set(credentials))
    }

    fn set(credentials: &[(&str, Scope, &str)]) -> Credentials {
        let each = |(name, scope, secret): &(&str, Scope, &str)| {
            Credential::new(name, *scope, Digest::of(secret.as_bytes()))
        };
        Credentials::new(credentials.iter().map(each).collect()).unwrap()
    }

    #[test]
    fn without_credentials_everybody_may_do_everything() {
        let auth = auth(&[]);
        let anybody = auth.anonymous().unwrap();
        assert_eq!((anybody.name(), anybody.scope()), ("default", Scope::Write));
        assert!(!auth.is_required() && auth.is_current(&anybody));
    }

    #[test]
    fn an_identity_is_good_for_as_long_as_its_credential_is_known() {
        let auth = auth(&[("app", Scope::Write, "one"), ("old", Scope::Read, "two")]);
        assert!(auth.anonymous().is_none());
        let app = auth.prove(Some(b"app"), b"one").unwrap();
        let old = auth.prove(None, b"two").unwrap();
        assert_eq!((old.name(), old.scope()), ("old", Scope::Read));
        auth.replace(set(&[("app", Scope::Read, "one")]));
        assert!(!auth.is_current(&app));
        let renewed = auth.renewed(&app).unwrap();
        assert_eq!((renewed.scope(), auth.is_current(&renewed)), (Scope::Read, true), "its scope has shrunk");
        assert!(auth.renewed(&old).is_none(), "it is gone");
        auth.replace(set(&[("app", Scope::Write, "another")]));
        assert!(auth.renewed(&renewed).is_none(), "the name is known, but not by this secret");
    }

    #[test]
    fn who_has_proven_nothing_loses_access_when_it_must_and_gets_it_when_it_need_not() {
        let open = auth(&[]);
        let anybody = open.anonymous().unwrap();
        open.replace(set(&[("app", Scope::Write, "one")]));
        assert!(open.renewed(&anybody).is_none());
        let app = open.prove(None, b"one").unwrap();
        open.replace(Credentials::default());
        assert_eq!(open.renewed(&app).unwrap().name(), "default");
    }
}
