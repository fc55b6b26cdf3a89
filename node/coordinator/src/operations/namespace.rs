//! Changes which levels requests are served at that name none, for keys that begin alike.

use super::agreement::{Agreement, invalid, patience};
use crate::request::{CoordinatorError, RequestOptions};
use bytes::Bytes;
use shoal_membership::Cluster;
use shoal_proto::types::{NamespaceLevels, Settings};
use std::sync::Arc;
use tokio::time::Instant;

/// A namespace that was changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NamespaceReply {
    /// The epoch of the record that says so.
    pub epoch: u64,
    /// Members that have adopted it: they serve by it.
    pub adopted: u32,
    /// Members there are.
    pub members: u32,
}

/// Sets the default levels of prefixes.
pub struct Namespaces {
    cluster: Arc<Cluster>,
    agreement: Agreement,
}

impl Namespaces {
    pub(super) fn new(cluster: Arc<Cluster>, agreement: Agreement) -> Self {
        Self { cluster, agreement }
    }

    /// Has requests on keys with `prefix` that name no level be served at these; without any, by a shorter prefix again or
    /// by each node's own default.
    ///
    /// # Errors
    /// When the prefix is too long, there are too many, or a level needs more owners than keys have; when no majority of
    /// the members agrees by the deadline, or does not adopt it in time. It may still take effect then.
    pub async fn set(
        &self,
        prefix: &Bytes,
        levels: NamespaceLevels,
        options: &RequestOptions,
    ) -> Result<NamespaceReply, CoordinatorError> {
        let deadline = Instant::now() + patience(options);
        let view = self.cluster.view();
        let record = view.record().ok_or(CoordinatorError::NotReady)?;
        within_reach(record.table().replicas(), levels)?;
        let prefix = prefix.clone();
        let changed = move |settings: &Settings| settings.with_levels(&prefix, levels).map_err(invalid);
        let (record, adopted) = self.agreement.share_election(record, changed, deadline).await?;
        Ok(NamespaceReply { epoch: record.epoch(), adopted, members: record.members().len() as u32 })
    }
}

/// A level that needs more owners than there are would fail every request.
pub(super) fn within_reach(replicas: usize, levels: NamespaceLevels) -> Result<(), CoordinatorError> {
    let named = [levels.read, levels.write, levels.delete].into_iter().flatten();
    match named.filter(|level| level.required(replicas) > replicas).max() {
        Some(level) => Err(CoordinatorError::Invalid(format!(
            "{level} needs {} owners, keys have {replicas}",
            level.required(replicas)
        ))),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_proto::types::Consistency;

    #[test]
    fn a_level_above_the_number_of_owners_is_refused() {
        let reading = |level| NamespaceLevels { read: Some(level), ..NamespaceLevels::default() };
        assert_eq!(within_reach(2, reading(Consistency::Linearizable)), Ok(()));
        let error = within_reach(2, reading(Consistency::Three)).unwrap_err();
        assert_eq!(error.to_string(), "THREE needs 3 owners, keys have 2");
    }
}
