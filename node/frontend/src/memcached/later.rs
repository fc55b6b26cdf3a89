//! A flush that is to happen later.

use crate::{
    Command, Dispatcher,
    revocation::{Revocation, unless_revoked},
};
use parking_lot::Mutex;
use shoal_node_coordinator::RequestOptions;
use shoal_proto::types::Keyspace;
use std::{convert::Infallible, time::Duration};
use tokio::{sync::oneshot, time::timeout};

/// The one flush that is still to come, if any. It is forgotten with the frontend.
#[derive(Debug, Default)]
pub(super) struct Later(Mutex<Option<oneshot::Sender<Infallible>>>);

impl Later {
    /// Drops all keys after `delay`, in place of the flush that was to come before, unless the `revocation` comes first.
    pub(super) fn flush(&self, dispatcher: Dispatcher, delay: Duration, revocation: Option<Revocation>) {
        let (kept, forgotten) = oneshot::channel();
        *self.0.lock() = Some(kept);
        tokio::spawn(async move {
            match unless_revoked(revocation, timeout(delay, forgotten)).await {
                Ok(Err(_due)) => {}
                Ok(Ok(_forgotten)) => return,
                Err(denial) => return tracing::warn!(%denial, "a delayed memcached flush is cancelled"),
            }
            let flush = Command::FlushKeyspace { keyspace: Keyspace::FIRST, swept: false };
            if let Err(error) = dispatcher.execute(flush, &RequestOptions::default()).await {
                tracing::warn!(%error, "a delayed memcached flush has failed");
            }
        });
    }

    /// Nothing is flushed later any more.
    pub(super) fn forget(&self) {
        *self.0.lock() = None;
    }
}
