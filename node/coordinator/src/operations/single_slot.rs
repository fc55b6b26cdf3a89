//! Makes a database a single-slot one, or an ordinary one again.
//!
//! That moves every key to another vnode, so the database must be empty. The same record flushes it: tombstones, and writes that
//! came too late for the check, must not stay in their old vnodes.

use super::{FlushReply, Operations, ScanRequest, Slots};
use crate::request::{CoordinatorError, RequestOptions};
use shoal_node_base::limits;
use shoal_node_replica::ring::choose_slot;
use shoal_proto::types::{Consistency, Database, Keyspace, Settings, Tag};

impl Operations {
    /// Returns the epoch of the record that says so, how many members have adopted it, and how many there are.
    #[doc(hidden)]
    pub async fn set_single_slot(
        &self,
        database: Database,
        is_wanted: bool,
        options: &RequestOptions,
    ) -> Result<(u64, u32, u32), CoordinatorError> {
        let (agreement, view) = (&self.keyspaces.agreement, self.keyspaces.cluster.view());
        let record = view.record().ok_or(CoordinatorError::NotReady)?;
        let keyspace = record.settings().databases().keyspace(database);
        if view.single_slot(keyspace).is_some() == is_wanted {
            return Ok((record.epoch(), view.living().len() as u32, record.members().len() as u32));
        }
        if !self.is_empty(keyspace, options).await? {
            return Err(CoordinatorError::Invalid(format!(
                "database {database} has keys: stop its clients, and empty it with FLUSHDB"
            )));
        }
        let table = (!agreement.replicas.local.store.has_regions()).then(|| record.table());
        let change = |settings: &Settings, tag: Tag| {
            if settings.single_slots().get(keyspace).is_some() == is_wanted {
                return Ok(settings.clone());
            }
            let slot = is_wanted.then(|| choose_slot(keyspace, settings, table));
            Ok(settings.with_keyspace_flush(keyspace, tag)?.with_single_slot(keyspace, slot, tag.to_bits()))
        };
        let FlushReply { epoch, adopted, members, .. } =
            self.keyspaces.flush_by(change, true, options).await?;
        Ok((epoch, adopted, members))
    }

    async fn is_empty(&self, keyspace: Keyspace, options: &RequestOptions) -> Result<bool, CoordinatorError> {
        let options = RequestOptions { consistency: Some(Consistency::Quorum), ..*options };
        let mut step = ScanRequest { count: limits::SCAN_KEYS, ..ScanRequest::default() };
        loop {
            let page = self.scanner.scan_slots(keyspace, &step, &Slots::all(), &options).await?;
            step.cursor = page.cursor;
            if step.cursor == 0 || !page.keys.is_empty() {
                return Ok(page.keys.is_empty());
            }
        }
    }
}
