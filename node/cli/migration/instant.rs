//! What the keys of a single-slot database held when its backup began, as far as they have changed since.

use super::{cluster::Cluster, export::Dumped};
use anyhow::{Context as _, Result};
use bytes::Bytes;
use shoal_client::Client;
use shoal_proto::types::{Collection, UnixMillis, Value};

/// The undo log at the database's leader.
pub(super) struct UndoLog<'a> {
    client: &'a Client,
    /// The leader and its number of the log; `None` once an edit may have been missed.
    place: Option<(String, u64)>,
}

impl<'a> UndoLog<'a> {
    /// Chooses the instant. `None` if a node's release has no undo logs.
    pub(super) async fn open(
        client: &'a Client,
        cluster: &mut Cluster,
        database: u64,
    ) -> Result<Option<Self>> {
        let Some(opened) = client.open_undo_log(database.try_into()?).await? else { return Ok(None) };
        // This round waits for the edits that began before the instant.
        cluster.ask(database, &[b"CL", b"LINEARIZABLE", b"EXISTS", b""]).await?;
        Ok(Some(Self { client, place: opened.log.map(|log| (log.leader, log.number)) }))
    }

    /// The keys that were first edited since the last call, with what they held before.
    pub(super) async fn read(&mut self) -> Result<Vec<(Bytes, Dumped)>> {
        let mut parts = Vec::new();
        loop {
            let Some((leader, number)) = &self.place else { return Ok(Vec::new()) };
            match self.client.read_undo_log(leader, *number).await {
                Ok(page) if !page.has_ended => {
                    parts.extend(page.values);
                    if !page.has_more {
                        break;
                    }
                }
                _ => self.place = None,
            }
        }
        let values = parts.chunk_by(|one, next| one.key == next.key).map(|parts| {
            let first = &parts[0];
            let bytes = Vec::from_iter(parts.iter().filter_map(|it| it.part.as_deref())).concat();
            let value = match (&first.part, first.is_collection) {
                (None, _) => None,
                (Some(_), false) => Some(Value::new(bytes)?),
                (Some(_), true) => {
                    Some(Collection::decode(&bytes).context("an old value is damaged")?.try_into()?)
                }
            };
            Ok((first.key.clone(), value.map(|value| (value, first.expires_at_ms.map(UnixMillis)))))
        });
        values.collect()
    }

    /// Returns whether the log has had every edit.
    pub(super) async fn close(self) -> bool {
        let Some((leader, number)) = &self.place else { return false };
        self.client.close_undo_log(leader, *number).await.unwrap_or(false)
    }
}
