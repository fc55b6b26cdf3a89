//! Finds the changes whose wake-up was lost, or that send none: a plain `DEL`, an expiry, a write of another region.
//!
//! It compares checksums of the owners' copies. A decided edit is on a quorum, so it changes the checksum whichever node has led it.
//!
//! Only a key's leader knows who waits for it. So clients also try again when their key gets another leader, which registers them there.

use crate::resp::RespFrontend;
use futures::{StreamExt as _, stream};
use shoal_node_base::limits;

impl RespFrontend {
    /// Has blocked clients try again whose keys have changed since the last check, or lack a quorum.
    pub(in crate::resp) async fn check_blocked(&self) {
        let (queues, databases) = (self.waiters.queues(), self.backend.databases());
        let checks = stream::iter(queues.chunks(limits::CHECKED_KEYS));
        let checks = checks.for_each_concurrent(limits::CHECKS, |queues| async move {
            // A swap of databases can make a key too long, and has then ended the wait.
            let keys = queues.iter().filter_map(|queue @ (name, (database, _))| {
                Some((queue, databases.keyspace(*database).key(name).ok()?))
            });
            let (queues, keys): (Vec<_>, Vec<_>) = keys.unzip();
            let checksums = self.coordination().checksums(&keys).await;
            for ((name, demand), checksum) in queues.into_iter().zip(checksums) {
                self.waiters.wake_if_changed(name, *demand, checksum);
            }
        });
        checks.await;
    }

    /// Makes blocked clients try again whenever their key gets another leader.
    pub(in crate::resp) async fn follow_leaders(&self) {
        let mut changes = self.coordination().leader_changes();
        while let Some(change) = changes.next().await {
            let databases = self.backend.databases();
            for (name, (database, _)) in self.waiters.queues() {
                if let Ok(key) = databases.keyspace(database).key(&name)
                    && change.concerns(&key)
                {
                    self.waiters.wake(key.as_bytes());
                }
            }
        }
    }
}
