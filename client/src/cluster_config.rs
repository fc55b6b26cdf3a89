//! Settings, quotas and single-slot databases of the whole cluster.

use crate::{
    Client, ClientError,
    keyspace::{shortly_before, undecided},
};
use bytes::Bytes;
use shoal_proto::{
    types::{Database, Quota},
    wire::admin::v1::{
        self as admin, change_config_request::Change, config_client::ConfigClient,
        databases_client::DatabasesClient,
    },
};

/// The run-time settings of the node that answers, and the cluster's quotas.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Configuration {
    /// Sorted by name.
    pub settings: Vec<Setting>,
    /// Sorted by prefix.
    pub quotas: Vec<QuotaUsage>,
}

/// A setting that may change while nodes run.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Setting {
    /// Its name in a settings file.
    pub name: String,
    /// Its value.
    pub value: String,
    /// The cluster sets it for all nodes.
    pub is_cluster_wide: bool,
}

/// A quota, and how much of it the cluster uses.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct QuotaUsage {
    /// How its keys begin.
    pub prefix: Bytes,
    /// The limits.
    pub quota: Quota,
    /// Bytes of one copy of their entries.
    pub bytes: u64,
    /// Requests per second, refused ones included.
    pub requests: u64,
}

/// A database whose keys all share a hash slot.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct SingleSlotDatabase {
    /// The number that Redis clients select.
    pub database: u32,
    /// The slot of its keys.
    pub slot: u32,
    /// The nodes that hold it, the living ones first. The first leads.
    pub owners: Vec<String>,
    /// `None` if the leader does not answer.
    pub keys: Option<u64>,
}

/// A change that the members have agreed on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Configured {
    /// The epoch of the ring record that holds it.
    pub epoch: u64,
    /// Members that have adopted it.
    pub adopted: u32,
    /// All members.
    pub members: u32,
}

impl Client {
    /// Reads all quotas, and all settings or the one that is named.
    ///
    /// # Errors
    /// When no node answers, and when no run-time setting has that name.
    pub async fn configuration(&self, setting: Option<&str>) -> Result<Configuration, ClientError> {
        let request = admin::GetConfigRequest { setting: setting.map(str::to_owned) };
        let answer = self
            .over_channel(async |channel| ConfigClient::new(channel).get_config(self.request(request)).await);
        let admin::GetConfigResponse { settings, quotas } = answer.await?.into_inner();
        let setting = |it: admin::SettingValue| Setting {
            name: it.name,
            value: it.value,
            is_cluster_wide: it.cluster_wide,
        };
        let usage = |it: admin::QuotaUsage| {
            let admin::Quota { prefix, bytes, requests } = it.quota.unwrap_or_default();
            QuotaUsage { prefix, quota: Quota::new(bytes, requests), bytes: it.bytes, requests: it.requests }
        };
        Ok(Configuration {
            settings: settings.into_iter().map(setting).collect(),
            quotas: quotas.into_iter().map(usage).collect(),
        })
    }

    /// Changes a run-time setting on all nodes. `None` returns each node to its own value.
    ///
    /// # Errors
    /// When the name or the value is invalid, when a member runs an older release, and when no majority agrees in time.
    pub async fn set_setting(&self, name: &str, value: Option<&str>) -> Result<Configured, ClientError> {
        let change = admin::SettingChange { name: name.to_owned(), value: value.map(str::to_owned) };
        self.change_config(Change::Setting(change)).await
    }

    /// Replaces the quota of a prefix. A quota without limits removes it.
    ///
    /// # Errors
    /// As [`Client::set_setting`].
    pub async fn set_quota(&self, prefix: &[u8], quota: Quota) -> Result<Configured, ClientError> {
        let (prefix, [bytes, requests]) = (Bytes::copy_from_slice(prefix), quota.limits());
        self.change_config(Change::Quota(admin::Quota { prefix, bytes, requests })).await
    }

    /// Lists the single-slot databases.
    ///
    /// # Errors
    /// When no node answers.
    pub async fn single_slot_databases(&self) -> Result<Vec<SingleSlotDatabase>, ClientError> {
        let request = self.request(admin::ListDatabasesRequest {});
        let listed = self.over_channel(async |channel| {
            match DatabasesClient::new(channel).list_databases(request).await {
                // An older release has none.
                Err(status) if status.code() == tonic::Code::Unimplemented => Ok(Vec::new()),
                answer => Ok(answer?.into_inner().databases),
            }
        });
        let each = |admin::SingleSlotDatabase { database, slot, owners, keys }| SingleSlotDatabase {
            database,
            slot,
            owners,
            keys,
        };
        Ok(listed.await?.into_iter().map(each).collect())
    }

    /// Makes `database` a single-slot database, or an ordinary one again.
    ///
    /// # Errors
    /// When it has keys, when a node runs an older release or may do so, and when no majority agrees in time.
    pub async fn set_single_slot(
        &self,
        database: Database,
        single_slot: bool,
    ) -> Result<Configured, ClientError> {
        let deadline_ms = shortly_before(self.shared.config.timeout);
        let request =
            admin::SetDatabaseRequest { database: database.number().into(), single_slot, deadline_ms };
        let answer = self.over_channel(async |channel| {
            DatabasesClient::new(channel).set_database(self.request(request)).await
        });
        let admin::ChangeConfigResponse { epoch, adopted, members } =
            answer.await.map_err(undecided)?.into_inner();
        Ok(Configured { epoch, adopted, members })
    }

    async fn change_config(&self, change: Change) -> Result<Configured, ClientError> {
        let deadline_ms = shortly_before(self.shared.config.timeout);
        let request = admin::ChangeConfigRequest { deadline_ms, change: Some(change) };
        let answer = self.over_channel(async |channel| {
            ConfigClient::new(channel).change_config(self.request(request)).await
        });
        let admin::ChangeConfigResponse { epoch, adopted, members } =
            answer.await.map_err(undecided)?.into_inner();
        Ok(Configured { epoch, adopted, members })
    }
}
