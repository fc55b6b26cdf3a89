//! The one place where a command talks to a cluster.

use crate::{contact::Contact, diagnosis::explained, key_commands::Target, token, trace::Trace};
use serde::Serialize;
use shoal_client::{
    CallOptions, Client, ClientConfig, ClientError, Consistency, Deleted, Explanation, Flushed, Found, Key,
    MembersChanged, NamespaceLevels, NamespaceSet, NodeId, Routing, Scanned, Tag, Topology, Touched, Value,
    ValueType, collections::Content,
};
use std::time::Duration;

/// Longer than nodes take by default, so that a node's own reason arrives before we give up.
const PATIENCE: Duration = Duration::from_secs(5);
const PATIENCE_PER_NODE: Duration = Duration::from_millis(300);

/// Said after the reasons why no node was reached.
const UNREACHED: &str = "is a node running there, and is this its gRPC address (by default port 7381)?";

/// Said after them when a node wants to hear TLS.
pub(crate) const SECURED: &str =
    "does the node speak TLS? then give --tls-ca (or SHOAL_TLS_CA) with the CA to trust";

/// A cluster, through one of its nodes.
pub(crate) struct Remote {
    client: Client,
    options: CallOptions,
}

/// What an answer was worth, as JSON.
#[derive(Debug, Serialize)]
pub(crate) struct Outcome {
    tag: Option<u64>,
    expires_at_unix_ms: Option<u64>,
    reached: &'static str,
    asked: u32,
    answered: u32,
    superseded_by: Option<u64>,
    repaired: bool,
    hinted: bool,
    degraded: bool,
    unknown: bool,
    session_unknown: bool,
}

impl Remote {
    /// Reaches the first of the nodes (gRPC, `host:port`) that answers.
    ///
    /// # Errors
    /// When none does; tells why of each. When the one that does asks for another token.
    pub(crate) async fn connect(target: &Target, consistency: Option<Consistency>) -> anyhow::Result<Self> {
        Self::open(target, PATIENCE, consistency).await
    }

    /// The same for calls that may take up to `timeout`.
    pub(crate) async fn connect_within(target: &Target, timeout: Duration) -> anyhow::Result<Self> {
        Self::open(target, timeout, None).await
    }

    /// The same for a change of members. All members take part in its start, so a large cluster gets longer.
    pub(crate) async fn connect_for_change(target: &Target) -> anyhow::Result<Self> {
        let remote = Self::connect(target, None).await?;
        match PATIENCE_PER_NODE * remote.status().await?.nodes.len() as u32 {
            timeout if timeout > PATIENCE => Self::connect_within(target, timeout).await,
            _ => Ok(remote),
        }
    }

    async fn open(
        target: &Target,
        timeout: Duration,
        consistency: Option<Consistency>,
    ) -> anyhow::Result<Self> {
        let contact = Contact::of(target)?;
        let config = ClientConfig { timeout, ..config(&contact)? };
        let is_plain = config.tls.is_none();
        let client =
            Client::connect(&contact.nodes, config).await.map_err(|error| unreached(error, is_plain))?;
        Ok(Self { client, options: CallOptions { consistency, ..CallOptions::default() } })
    }

    /// Lists the single-slot databases.
    pub(crate) async fn single_slot_databases(
        &self,
    ) -> anyhow::Result<Vec<shoal_client::SingleSlotDatabase>> {
        Ok(self.client.single_slot_databases().await?)
    }

    /// Makes a database a single-slot one, or an ordinary one again.
    pub(crate) async fn set_single_slot(
        &self,
        database: shoal_proto::types::Database,
        single_slot: bool,
    ) -> anyhow::Result<shoal_client::Configured> {
        explained(&self.client, self.client.set_single_slot(database, single_slot).await).await
    }

    /// Reads a value of any type.
    ///
    /// # Errors
    /// What the cluster could not do.
    pub(crate) async fn get(
        &self,
        key: Key,
        trace: &mut Trace,
    ) -> anyhow::Result<(Option<Content>, shoal_client::Outcome)> {
        let found = match trace.is_wanted {
            true => trace.keep(Box::pin(self.client.trace_get(key.clone(), &self.options)).await),
            false => self.client.get(key.clone(), &self.options).await,
        };
        // Releases without collections know only the first call.
        match found {
            Ok(Found { value, outcome }) => Ok((value.map(Value::into_bytes).map(Content::String), outcome)),
            Err(ClientError::Invalid(why)) if why.starts_with("wrong type") => {
                Ok(self.client.get_any(key, &self.options).await?)
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Reads many keys, each for itself; the answers stand in their order.
    pub(crate) async fn get_many(&self, keys: &[Key]) -> Vec<anyhow::Result<Found>> {
        let found = self.client.get_many(keys.iter().cloned(), &self.options).await;
        found.into_iter().map(|found| Ok(found?)).collect()
    }

    /// Stores a value.
    ///
    /// # Errors
    /// What the cluster could not do, and whether the write may still take effect.
    pub(crate) async fn set(
        &self,
        key: Key,
        value: Value,
        ttl: Option<Duration>,
        trace: &mut Trace,
    ) -> anyhow::Result<Outcome> {
        let stored = match trace.is_wanted {
            true => trace.keep(Box::pin(self.client.trace_set(key, value, ttl, &self.options)).await),
            false => self.client.set(key, value, ttl, &self.options).await,
        };
        Ok(stored.map_err(write_failed)?.outcome.into())
    }

    /// Deletes a key.
    ///
    /// # Errors
    /// What the cluster could not do, and whether the delete may still take effect.
    pub(crate) async fn delete(&self, key: Key, trace: &mut Trace) -> anyhow::Result<Deleted> {
        let deleted = match trace.is_wanted {
            true => trace.keep(Box::pin(self.client.trace_delete(key, &self.options)).await),
            false => self.client.delete(key, &self.options).await,
        };
        deleted.map_err(write_failed)
    }

    /// Changes when a key expires: after `ttl`, or never.
    ///
    /// # Errors
    /// What the cluster could not do, and whether the change may still take effect.
    pub(crate) async fn expire(&self, key: Key, ttl: Option<Duration>) -> anyhow::Result<Touched> {
        self.client.expire(key, ttl, &self.options).await.map_err(write_failed)
    }

    /// What every owner of a key holds.
    ///
    /// # Errors
    /// When the node does not tell.
    pub(crate) async fn explain(&self, key: Key) -> anyhow::Result<(Explanation, Option<ValueType>)> {
        Ok(self.client.explain_with_type(key).await?)
    }

    /// Drops all keys that begin so.
    ///
    /// # Errors
    /// How far that got.
    pub(crate) async fn flush(&self, prefix: &[u8]) -> anyhow::Result<Flushed> {
        explained(&self.client, self.client.flush_prefix(prefix).await).await
    }

    /// Changes the levels of requests that name none, on keys that begin so.
    ///
    /// # Errors
    /// How far that got.
    pub(crate) async fn set_namespace(
        &self,
        prefix: &[u8],
        levels: NamespaceLevels,
    ) -> anyhow::Result<NamespaceSet> {
        explained(&self.client, self.client.set_namespace(prefix, levels).await).await
    }

    /// The client, for calls that need nothing added.
    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    /// The same for a caller that keeps it.
    pub(crate) fn into_client(self) -> Client {
        self.client
    }

    /// Has a node become a member, in the place of another if it `replaces` one.
    ///
    /// # Errors
    /// Why not.
    pub(crate) async fn add_member(
        &self,
        node: &NodeId,
        replaces: Option<&NodeId>,
    ) -> anyhow::Result<MembersChanged> {
        let changed = match replaces {
            Some(old) => self.client.replace_member(old, node).await,
            None => self.client.add_member(node).await,
        };
        explained(&self.client, changed).await
    }

    /// Has a member leave.
    ///
    /// # Errors
    /// Why not.
    pub(crate) async fn remove_member(
        &self,
        node: &NodeId,
        accept_loss: bool,
    ) -> anyhow::Result<MembersChanged> {
        explained(&self.client, self.client.remove_member(node, accept_loss).await).await
    }

    /// Has keys have another number of owners.
    ///
    /// # Errors
    /// Why not.
    pub(crate) async fn set_replicas(&self, replicas: u32) -> anyhow::Result<MembersChanged> {
        explained(&self.client, self.client.set_replicas(replicas).await).await
    }

    /// Takes a step of a walk over all keys.
    ///
    /// # Errors
    /// What the cluster could not do.
    pub(crate) async fn scan(
        &self,
        cursor: u64,
        pattern: Option<&[u8]>,
        count: u32,
    ) -> anyhow::Result<Scanned> {
        Ok(self.client.scan(cursor, pattern, count).await?)
    }

    /// The ring as the node has it.
    ///
    /// # Errors
    /// When the node does not tell.
    pub(crate) async fn ring(&self) -> anyhow::Result<Topology> {
        Ok(self.client.fetch_topology().await?)
    }

    /// The cluster as the node sees it.
    ///
    /// # Errors
    /// When the node does not tell.
    pub(crate) async fn status(&self) -> anyhow::Result<shoal_client::Status> {
        Ok(self.client.status().await?)
    }

    /// The same, and what the node is doing.
    ///
    /// # Errors
    /// When no node answers.
    pub(crate) async fn status_and_activity(
        &self,
    ) -> anyhow::Result<(shoal_client::Status, shoal_client::Activity)> {
        Ok(self.client.status_and_activity().await?)
    }
}

impl From<shoal_client::Outcome> for Outcome {
    fn from(outcome: shoal_client::Outcome) -> Self {
        Self {
            tag: outcome.tag.map(Tag::to_bits),
            expires_at_unix_ms: outcome.expires_at.map(|at| at.0),
            reached: outcome.reached.name(),
            asked: outcome.asked,
            answered: outcome.answered,
            superseded_by: outcome.superseded_by.map(Tag::to_bits),
            repaired: outcome.repaired,
            hinted: outcome.hinted,
            degraded: outcome.degraded,
            unknown: outcome.unknown,
            session_unknown: outcome.session_unknown,
        }
    }
}

/// How commands connect.
pub(crate) fn config(contact: &Contact) -> anyhow::Result<ClientConfig> {
    Ok(ClientConfig {
        timeout: PATIENCE,
        connect_timeout: PATIENCE,
        tls: contact.tls.config()?,
        token: contact.secret.as_ref().map(token::Secret::token).transpose()?,
        // Whoever names a node wants that one to answer, and may not reach the others.
        routing: Routing::Contact,
        ..ClientConfig::default()
    })
}

fn unreached(error: ClientError, is_plain: bool) -> anyhow::Error {
    let what = match &error {
        // The node's advice is for programs.
        ClientError::Unauthenticated(why) if why.contains("Authorization") => {
            return anyhow::anyhow!("not authenticated; {}", token::HINT);
        }
        ClientError::Unauthenticated(_) => token::HINT,
        error if is_plain && error.to_string().contains("speaks TLS") => SECURED,
        _ => UNREACHED,
    };
    anyhow::anyhow!("{error}; {what}")
}

fn write_failed(error: ClientError) -> anyhow::Error {
    let maybe = error.maybe();
    let error = anyhow::Error::from(error);
    if maybe { error.context("the write may or may not take effect") } else { error }
}
