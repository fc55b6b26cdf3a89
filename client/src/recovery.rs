//! The calls of `shoal recover` and `shoal backup`. They are no part of the stable API.

use crate::{Client, ClientError};
use shoal_proto::wire::admin::v1::{self as admin, recovery_client::RecoveryClient};
use tonic::{Code, Response, Status};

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

    /// Has the leader of a single-slot database log the values that edits replace. `None` if its release has no such logs.
    ///
    /// # Errors
    /// When the node does not answer.
    pub async fn open_undo_log(
        &self,
        database: u32,
    ) -> Result<Option<admin::OpenUndoLogResponse>, ClientError> {
        let request = self.request(admin::OpenUndoLogRequest { database });
        self.over_channel(async |channel| if_known(RecoveryClient::new(channel).open_undo_log(request).await))
            .await
    }

    /// The next page of the log that `leader` has under `number`.
    ///
    /// # Errors
    /// When the node does not answer. The page is lost then.
    pub async fn read_undo_log(
        &self,
        leader: &str,
        number: u64,
    ) -> Result<admin::ReadUndoLogResponse, ClientError> {
        let request = self.request(admin::UndoLog { leader: leader.into(), number });
        self.over_channel(async |channel| {
            Ok(RecoveryClient::new(channel).read_undo_log(request).await?.into_inner())
        })
        .await
    }

    /// Ends that log. Returns whether it has missed no edit.
    ///
    /// # Errors
    /// When the node does not answer.
    pub async fn close_undo_log(&self, leader: &str, number: u64) -> Result<bool, ClientError> {
        let request = self.request(admin::UndoLog { leader: leader.into(), number });
        let closed =
            self.over_channel(async |channel| RecoveryClient::new(channel).close_undo_log(request).await);
        Ok(closed.await?.into_inner().is_complete)
    }

    /// Sets the node's metrics of scheduled backups, if its release has them.
    ///
    /// # Errors
    /// When the node does not answer.
    pub async fn note_backup(&self, taken_at: u64, interval_seconds: u64) -> Result<(), ClientError> {
        let request = self.request(admin::NoteBackupRequest { taken_at, interval_seconds });
        self.over_channel(async |channel| if_known(RecoveryClient::new(channel).note_backup(request).await))
            .await
            .map(drop)
    }
}

fn if_known<T>(answer: Result<Response<T>, Status>) -> Result<Option<T>, Status> {
    match answer {
        Err(status) if status.code() == Code::Unimplemented => Ok(None),
        answer => Ok(Some(answer?.into_inner())),
    }
}
