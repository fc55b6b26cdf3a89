//! Flushes and swaps Redis's numbered databases.

use super::{FlushReply, Keyspaces, agreement::patience};
use crate::request::{CoordinatorError, RequestOptions};
use shoal_membership::ClusterView;
use shoal_proto::types::{Database, Keyspace, Settings, Tag};
use tokio::time::Instant;

impl Keyspaces {
    /// [`Keyspaces::flush`] of one keyspace.
    ///
    /// # Errors
    /// As [`Keyspaces::flush`].
    pub async fn flush_keyspace(
        &self,
        keyspace: Keyspace,
        swept: bool,
        options: &RequestOptions,
    ) -> Result<FlushReply, CoordinatorError> {
        self.flush_by(|settings, tag| settings.with_keyspace_flush(keyspace, tag), swept, options).await
    }

    /// Swaps two databases. Its tag comes from `new_tag`, once `know_time` has waited for the cluster's time.
    pub(crate) async fn swap<F: Future<Output = Result<(), CoordinatorError>>>(
        &self,
        know_time: impl FnOnce(Instant) -> F,
        new_tag: impl FnOnce(&ClusterView) -> Result<Tag, CoordinatorError>,
        a: Database,
        b: Database,
        options: &RequestOptions,
    ) -> Result<(), CoordinatorError> {
        if a == b {
            return Ok(());
        }
        if self.replicas.local.store.has_regions() {
            return Err(CoordinatorError::Invalid(
                "databases cannot be swapped in a cluster with regions".into(),
            ));
        }
        let is_single = |database| self.cluster.is_single_slot(self.cluster.databases().keyspace(database));
        if is_single(a) != is_single(b) {
            return Err(CoordinatorError::Invalid(
                "a single-slot database can be swapped only with another one".into(),
            ));
        }
        let _place = self.flush_place()?;
        let deadline = Instant::now() + patience(options);
        know_time(deadline).await?;
        let view = self.cluster.view();
        let record = view.record().ok_or(CoordinatorError::NotReady)?;
        if let Some(last) = record.settings().last_swap() {
            self.replicas.local.clock.observe(last);
        }
        let tag = new_tag(&view)?;
        let swapped = |settings: &Settings| Ok(settings.with_swap(a, b, tag));
        let (record, _) = self.agreement.change_settings(record, swapped, deadline).await?;
        if record.settings().last_swap() == Some(tag) {
            return Ok(());
        }
        Err(CoordinatorError::Unfinished {
            why: "another swap of databases overtook this one, which may have taken effect".into(),
            maybe: true,
        })
    }
}
