//! Gives a swap of databases its tag. The method stands here because `operations` does not know the coordinator.

use crate::{Coordinator, CoordinatorError, RequestOptions, operations::Keyspaces};
use shoal_proto::types::Database;

impl Keyspaces {
    /// Gives two databases each other's keys, under a tag that `coordinator` makes. Every living member has adopted the swap
    /// when it returns.
    ///
    /// # Errors
    /// When no majority agrees or adopts it in time, and when a swap through another node overtakes it. The error says whether
    /// it may have taken effect.
    pub async fn swap_databases(
        &self,
        coordinator: &Coordinator,
        a: Database,
        b: Database,
        options: &RequestOptions,
    ) -> Result<(), CoordinatorError> {
        let know_time = |deadline| coordinator.know_time(deadline);
        self.swap(know_time, |view| coordinator.new_tag(view, None), a, b, options).await
    }
}
