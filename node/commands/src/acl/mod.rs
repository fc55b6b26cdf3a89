//! Users as `ACL SETUSER` defines them: a [`User`] has passwords and [`Permissions`], which [`Rule`]s change.
//!
//! Rules may name the commands of Redis 8.8 and Valkey 9.1 that Shoal lacks. A rule on `@array` is accepted and not stored.

mod digest;
mod permissions;
pub(crate) mod restriction;
mod rule;
mod scope;
mod user;

pub use digest::Digest;
pub use permissions::{Permissions, Violation, key_of_channel, printable};
pub(crate) use restriction::{Restriction, unrestricted};
pub use restriction::{checked_commands, restrict};
pub use rule::{Commands, KeyAccess, Rule};
pub use scope::{Scope, UnknownScope};
pub use user::User;
