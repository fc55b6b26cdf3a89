//! The calls of `shoal recover` and `shoal backup`. They are no part of the stable API.

use crate::{Client, ClientError};
use shoal_proto::wire::admin::v1::{self as admin, recovery_client::RecoveryClient};

#[doc(hidden)]
impl Client {
    /// Tells what a cluster of the survivors of a lost majority would lack. With the `confirmation` of that answer, it forms one.
    ///
    /// # Errors
    /// While a majority lives, and when the plan has changed.
    pub async fn recover(&self, confirmation: Option<String>) -> Result<admin::RecoverResponse, ClientError> {
        let request = self.request(admin::RecoverRequest { confirmation });
        let known =
            self.over_channel(async |channel| if_known(RecoveryClient::new(channel).recover(request).await));
        known.await?.ok_or_else(|| {
            ClientError::Invalid("the node runs an older release: upgrade it through a snapshot first".into())
        })
    }
}
