//! What clients are told unasked: messages, keys that have changed, and the commands of others.

pub(super) mod audience;
pub(super) mod mailbox;
pub(super) mod monitor;
pub(super) mod news;
pub(super) mod subscriptions;
pub(super) mod tracking;
