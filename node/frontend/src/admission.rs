//! Holds commands to the permissions of their user and to the quotas of their keys.
//!
//! A request that does not pass here needs [`Authorizer::allow`], which refuses users who are restricted to some keys.

use crate::{Authorizer, Command, Refusal, Reply};
use shoal_commands::{acl::checked_commands, demand, table};
use shoal_node_base::{
    auth::{Identity, Permissions, Scope, Violation},
    metrics::Refused,
    quota::{self, Exceeded},
};
use shoal_node_coordinator::LeaseCommand;
use shoal_proto::types::{Key, Keyspace};
use smallvec::SmallVec;

/// Why a request was not run.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Denial {
    #[error(transparent)]
    Refused(#[from] Refusal),
    #[error("User {0} {1}")]
    Acl(String, Violation),
    #[error(transparent)]
    Quota(#[from] Exceeded),
}

impl Authorizer {
    /// As [`Authorizer::allow`], and names the permission that a restricted user lacks.
    pub(crate) fn allow_all_keys(&self, identity: &mut Identity, scope: Scope) -> Result<(), Denial> {
        self.allow_some_keys(identity, scope)?;
        let checked = identity.restrictions().map_or(Ok(()), |permissions| permissions.check_scope(scope));
        checked.map_err(|violation| self.deny(identity, violation, self.origin(identity.name())))
    }

    /// Admits a step of a backup, which may return the value of any key. Call it after [`Authorizer::allow_some_keys`].
    pub(crate) fn allow_backup(&self, identity: &Identity) -> Result<(), Denial> {
        let checked = identity.restrictions().map_or(Ok(()), Permissions::check_backup);
        checked.map_err(|violation| self.deny(identity, violation, self.origin(identity.name())))
    }

    /// Admits all commands of a request, or none. Call it after [`Authorizer::allow_some_keys`].
    #[inline]
    pub(crate) fn admit<'a>(
        &self,
        identity: &Identity,
        commands: impl IntoIterator<Item = &'a Command>,
    ) -> Result<(), Denial> {
        if identity.is_unchecked() { Ok(()) } else { self.admit_checked(identity, &Vec::from_iter(commands)) }
    }

    /// Both steps for one command of a connection.
    #[inline]
    pub(crate) fn admit_one(&self, identity: &mut Identity, command: &Command) -> Result<(), Denial> {
        self.allow_some_keys(identity, command.scope())?;
        self.admit(identity, [command])
    }

    fn admit_checked(&self, identity: &Identity, commands: &[&Command]) -> Result<(), Denial> {
        if let Some(permissions) = identity.restrictions() {
            let checked = commands.iter().try_for_each(|command| command.check(permissions));
            checked.map_err(|violation| self.deny(identity, violation, self.origin(identity.name())))?;
        }
        self.charge(commands)
    }

    /// Counts the commands of a request against the quotas of their keys.
    pub(crate) fn charge(&self, commands: &[&Command]) -> Result<(), Denial> {
        let keys: SmallVec<[_; 4]> = commands.iter().flat_map(|command| command.keys()).collect();
        Ok(self.auth.quotas.admit(&keys, &|prefix| commands.iter().any(|command| command.adds_to(prefix)))?)
    }

    /// The same for a request that only looks at these keys, and is no [`Command`].
    pub(crate) fn charge_keys<'a>(&self, keys: impl IntoIterator<Item = &'a [u8]>) -> Result<(), Denial> {
        Ok(self.auth.quotas.admit_requests(keys)?)
    }

    /// Whether a quick path may answer the read `command`. Otherwise the ordinary path decides.
    #[inline]
    pub(crate) fn reads_freely(&self, identity: &Identity, command: &'static str, key: &[u8]) -> bool {
        identity.is_plain()
            || (identity.levels().is_none_or(|levels| levels.read.is_none())
                && identity.may_run_on(table::row(command), key)
                && !self.has_quota(identity, key))
    }

    #[inline]
    pub(crate) fn has_quota(&self, identity: &Identity, key: &[u8]) -> bool {
        !identity.is_unchecked() && self.auth.quotas.covers(key)
    }

    /// Counts and logs a violation.
    pub(crate) fn deny(
        &self,
        identity: &Identity,
        violation: Violation,
        (context, client): (&'static str, String),
    ) -> Denial {
        self.count(Refused::Forbidden);
        self.auth.log.add(identity.name(), Some(violation.clone()), context, client);
        Denial::Acl(identity.name().to_owned(), violation)
    }
}

impl Command {
    pub(crate) fn keys(&self) -> impl Iterator<Item = &[u8]> {
        let named =
            if let Self::Perform(program, _) | Self::Query(program) = self { &program.keys[..] } else { &[] };
        self.key().into_iter().chain(named.iter().skip(1).map(|named| &named.key)).map(Key::as_bytes)
    }

    /// Checks it as the command of Redis that does the same.
    pub(crate) fn check(&self, permissions: &Permissions) -> Result<(), Violation> {
        self.keys().try_for_each(|key| check_select(permissions, Keyspace::of(key)))?;
        let check_row = |row| permissions.check(row, &[], &mut self.keys().map(Keyspace::name_of));
        let check = |name| check_row(table::row(name));
        match self {
            Self::Get(_) => check("GET"),
            Self::Set(..) => check("SET"),
            Self::Delete(_) => check("DEL"),
            Self::Expire(..) | Self::ExpireIf(..) => check("EXPIRE"),
            Self::GetAndExpire(..) => check("GETEX"),
            Self::Perform(program, _) | Self::Query(program) => {
                checked_commands(&program.arguments).try_for_each(check_row)
            }
            Self::Lease(_, command) => check(command.name()),
            Self::Explain(_) => check("SHOAL.EXPLAIN"),
            Self::Scan(_) => check("SCAN"),
            Self::Flush { .. } => check("FLUSHALL"),
            Self::FlushKeyspace { .. } => check("FLUSHDB"),
            _ => permissions.check_scope(self.scope()),
        }
    }

    /// Whether it may add data under `prefix`. The others stay allowed beyond a quota, so that clients can make room.
    fn adds_to(&self, prefix: &[u8]) -> bool {
        match self {
            Self::Perform(program, _) => {
                demand::adds_to(program, |key| quota::covers(prefix, key.as_bytes()))
            }
            _ if !self.keys().any(|key| quota::covers(prefix, key)) => false,
            Self::Delete(_) | Self::Expire(..) | Self::ExpireIf(..) | Self::GetAndExpire(..) => false,
            Self::Lease(_, command) => matches!(**command, LeaseCommand::Fill(_, Some(_), _)),
            _ => !self.is_read(),
        }
    }
}

/// Outside RESP, a request names its keyspace itself. That needs the permission by which a Redis client gets there.
pub(crate) fn check_select(permissions: &Permissions, keyspace: Keyspace) -> Result<(), Violation> {
    if keyspace == Keyspace::FIRST {
        return Ok(());
    }
    permissions.check_request(table::row("SELECT"), &["SELECT".into(), keyspace.index().to_string().into()])
}

impl Reply {
    /// Removes from a listing the keys that the user may not read.
    pub(crate) fn visible_to(mut self, identity: &Identity) -> Self {
        let keys = match &mut self {
            Self::Scanned(page) | Self::Surveyed(page, _) => &mut page.keys,
            Self::Slot(slot) => &mut slot.keys,
            _ => return self,
        };
        keys.retain(|key| identity.may_read(key.as_bytes()));
        self
    }
}
