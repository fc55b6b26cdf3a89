use crate::keyspace::{shortly_before, undecided};
use crate::{Client, ClientError};
use shoal_proto::types::NodeId;
use shoal_proto::wire::admin::v1::{
    AddMemberRequest, ChangeMembersResponse, ChangeProgress, GetProgressRequest, PlanRequest, PlanResponse,
    RemoveMemberRequest, SetReplicasRequest, admin_client::AdminClient, members_client::MembersClient,
};

/// A change of the members that has begun, or was not needed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MembersChanged {
    /// The epoch of the ring record that says so.
    pub epoch: u64,
    /// Members there are, those that come and go included.
    pub members: u32,
}

impl Client {
    /// Has a node that the cluster sees become a member. Returns once that has begun: [`Client::status`] tells how far it is,
    /// and requests go on meanwhile.
    ///
    /// # Errors
    /// See [`ClientError`]; [`ClientError::maybe`] says whether it may still take effect.
    pub async fn add_member(&self, node: &NodeId) -> Result<MembersChanged, ClientError> {
        self.request_member(node, String::new()).await
    }

    /// As [`Client::add_member`], but the node takes the place of a member, which then leaves. If that is no member any more,
    /// the node joins as any other.
    ///
    /// # Errors
    /// As [`Client::add_member`].
    pub async fn replace_member(&self, old: &NodeId, node: &NodeId) -> Result<MembersChanged, ClientError> {
        self.request_member(node, old.to_string()).await
    }

    async fn request_member(&self, node: &NodeId, replaces: String) -> Result<MembersChanged, ClientError> {
        let deadline_ms = shortly_before(self.shared.config.timeout);
        let request = AddMemberRequest { node_id: node.to_string(), deadline_ms, replaces };
        let answer = self
            .over_channel(async |channel| AdminClient::new(channel).add_member(self.request(request)).await);
        Ok(answer.await.map_err(undecided)?.into_inner().into())
    }

    /// Has a member leave, after the others have taken over what it holds. Returns as [`Client::add_member`] does. Only with
    /// `accept_loss` may keys have fewer owners afterwards, and may what nobody else holds be lost.
    ///
    /// # Errors
    /// As [`Client::add_member`].
    pub async fn remove_member(
        &self,
        node: &NodeId,
        accept_loss: bool,
    ) -> Result<MembersChanged, ClientError> {
        let deadline_ms = shortly_before(self.shared.config.timeout);
        let request = RemoveMemberRequest { node_id: node.to_string(), accept_loss, deadline_ms };
        let answer = self.over_channel(async |channel| {
            AdminClient::new(channel).remove_member(self.request(request)).await
        });
        Ok(answer.await.map_err(undecided)?.into_inner().into())
    }

    /// Has keys have another number of owners. Returns as [`Client::add_member`] does. Earlier releases go to fewer by one, and
    /// have to be asked again once that is done.
    ///
    /// # Errors
    /// As [`Client::add_member`].
    pub async fn set_replicas(&self, replicas: u32) -> Result<MembersChanged, ClientError> {
        let deadline_ms = shortly_before(self.shared.config.timeout);
        let request = SetReplicasRequest { replicas, deadline_ms };
        let answer = self.over_channel(async |channel| {
            AdminClient::new(channel).set_replicas(self.request(request)).await
        });
        Ok(answer.await.map_err(undecided)?.into_inner().into())
    }

    /// What a change of several members at once would do. It changes nothing.
    ///
    /// # Errors
    /// See [`ClientError`].
    #[doc(hidden)]
    pub async fn plan(&self, request: PlanRequest) -> Result<PlanResponse, ClientError> {
        let request =
            self.request(PlanRequest { deadline_ms: shortly_before(self.shared.config.timeout), ..request });
        Ok(self
            .over_channel(async |channel| MembersClient::new(channel).plan(request).await)
            .await?
            .into_inner())
    }

    /// Begins that change. Returns as [`Client::add_member`] does.
    ///
    /// # Errors
    /// As [`Client::add_member`].
    #[doc(hidden)]
    pub async fn apply_plan(&self, request: PlanRequest) -> Result<MembersChanged, ClientError> {
        let request =
            self.request(PlanRequest { deadline_ms: shortly_before(self.shared.config.timeout), ..request });
        let answer = self.over_channel(async |channel| MembersClient::new(channel).apply(request).await);
        Ok(answer.await.map_err(undecided)?.into_inner().into())
    }

    /// How far the change of members has come; `None` without one, and from an earlier release.
    ///
    /// # Errors
    /// When no node answers.
    #[doc(hidden)]
    pub async fn change_progress(&self) -> Result<Option<ChangeProgress>, ClientError> {
        let request = self.request(GetProgressRequest {});
        self.over_channel(async |channel| match MembersClient::new(channel).get_progress(request).await {
            Err(status) if status.code() == tonic::Code::Unimplemented => Ok(None),
            answer => Ok(answer?.into_inner().progress),
        })
        .await
    }
}

impl From<ChangeMembersResponse> for MembersChanged {
    fn from(changed: ChangeMembersResponse) -> Self {
        Self { epoch: changed.epoch, members: changed.members }
    }
}
