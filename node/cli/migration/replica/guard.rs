//! Keeps the import out of its source's way: Redis takes it for a replica that could become the primary.

use crate::migration::{connection::Connection, report::Progress, source::Source};
use anyhow::Result;
use shoal_node::limits;
use std::{convert::Infallible, future, mem};
use tokio::time::sleep;

const STUCK: &str = "FAILOVER has paused the source's writes, and finds no replica but this import";

/// Watches for a `FAILOVER` that can never end.
///
/// Redis refuses the command without a replica. With the import as its only one, it accepts it, pauses all writes, lets no
/// other replica connect, and waits for ever.
pub(super) struct FailoverGuard<'a> {
    progress: &'a Progress,
    /// The source had no real replica when it was last seen without a failover.
    was_alone: bool,
}

impl<'a> FailoverGuard<'a> {
    pub(super) fn new(progress: &'a Progress) -> Self {
        Self { progress, was_alone: false }
    }

    pub(super) async fn check(&mut self, connection: &mut Connection) -> Result<()> {
        let info = connection.info("replication").await?;
        // An import announces no port.
        let is_alone = !info.values().any(|it| it.contains(",port=") && !it.contains(",port=0,"));
        if info.get("master_failover_state").is_none_or(|state| state != "waiting-for-sync") {
            self.was_alone = is_alone;
        } else if mem::take(&mut self.was_alone) && is_alone {
            self.progress.say(&match connection.ask("FAILOVER ABORT").await?.checked() {
                Ok(_) => format!("{STUCK}: aborted it"),
                Err(why) => format!("{STUCK}: send FAILOVER ABORT, which the import may not ({why})"),
            });
        }
        Ok(())
    }

    /// Checks on a connection of its own, while the import is busy with a snapshot.
    pub(super) async fn watch(&mut self, source: &Source, address: &str) -> Infallible {
        // The snapshot does not depend on this connection.
        if let Ok(mut connection) = source.connect(address).await {
            while self.check(&mut connection).await.is_ok() {
                sleep(limits::IMPORT_HEARTBEAT).await;
            }
        }
        future::pending().await
    }
}

/// Whether `SHUTDOWN` is waiting for replicas. It waits for an exact offset, which the import never acknowledges.
pub(super) async fn is_shutting_down(connection: &mut Connection) -> Result<bool> {
    Ok(connection.info("server").await?.contains_key("shutdown_in_milliseconds"))
}

/// Whether the source takes writes only while it has enough replicas.
pub(super) async fn counts_replicas(connection: &mut Connection) -> Result<bool> {
    Ok(connection.info("replication").await?.contains_key("min_slaves_good_slaves"))
}
