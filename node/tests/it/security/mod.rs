//! Authentication, permissions and TLS, for clients and for peers.

pub(crate) mod auth;
mod auth_commands;
mod limited_users;
mod nobody;
mod peer_bad_input;
mod revocation;
mod rotation;
pub(crate) mod tls;
mod unproven_peers;
pub(crate) mod users;
