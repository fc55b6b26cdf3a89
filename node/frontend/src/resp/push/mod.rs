//! What clients are told unasked: messages, keys that have changed, the commands of others, and nodes that come or go.

pub(super) mod audience;
pub(super) mod counts;
pub(super) mod mailbox;
pub(super) mod maintenance;
pub(super) mod monitor;
pub(super) mod news;
pub(super) mod subscriptions;
