//! The nodes' numbers of compression and flash.

use crate::{Client, ClientError};
use shoal_proto::{
    types::TierStats,
    wire::admin::v1::{ListTiersRequest, tiers_client::TiersClient},
};
use std::collections::BTreeMap;

impl Client {
    /// The numbers of compression and flash, by the id of each node that answers in time.
    ///
    /// # Errors
    /// When no node answers.
    pub async fn tiers(&self) -> Result<BTreeMap<String, TierStats>, ClientError> {
        let request = self.request(ListTiersRequest {});
        let listed =
            self.over_channel(async |channel| match TiersClient::new(channel).list_tiers(request).await {
                // An older release has neither.
                Err(status) if status.code() == tonic::Code::Unimplemented => Ok(Vec::new()),
                answer => Ok(answer?.into_inner().nodes),
            });
        Ok(listed.await?.into_iter().filter_map(|node| Some((node.node_id, node.stats?.into()))).collect())
    }
}
