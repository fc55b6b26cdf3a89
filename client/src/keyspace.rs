use crate::timeline::{self, OpenCall};
use crate::{Client, ClientError};
use bytes::Bytes;
use shoal_proto::types::{Consistency, Key, Namespace, NamespaceLevels, Tag};
use shoal_proto::wire::admin::v1::{
    self as admin, FlushRequest, ScanRequest, SetNamespaceRequest, admin_client::AdminClient,
};
use std::time::Duration;

/// A flush that was answered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Flushed {
    /// Everything at or under this tag is gone.
    pub tag: Tag,
    /// The epoch of the ring record that says so.
    pub epoch: u64,
    /// Members that have adopted it.
    pub adopted: u32,
    /// Members there are.
    pub members: u32,
}

/// A namespace that was changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NamespaceSet {
    /// The epoch of the ring record that says so.
    pub epoch: u64,
    /// Members that have adopted it.
    pub adopted: u32,
    /// Members there are.
    pub members: u32,
}

/// What a step of a walk over all keys came to.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Scanned {
    /// Keys; perhaps none, and perhaps some that were told before.
    pub keys: Vec<Key>,
    /// Where to go on, 0 at the end.
    pub cursor: u64,
}

impl Client {
    /// Drops everything in the whole cluster. Writes of this client that follow are larger than what is gone.
    ///
    /// # Errors
    /// See [`ClientError`]; it says how far the flush got, and [`ClientError::maybe`] whether it may still take effect.
    pub async fn flush(&self) -> Result<Flushed, ClientError> {
        self.flush_prefix(b"").await
    }

    /// Drops all keys of the cluster that begin with `prefix`, as [`Client::flush`] drops everything. A cluster remembers
    /// up to 64 prefixes, of up to 256 bytes.
    ///
    /// # Errors
    /// As [`Client::flush`].
    pub async fn flush_prefix(&self, prefix: &[u8]) -> Result<Flushed, ClientError> {
        let deadline_ms = shortly_before(self.shared.config.timeout);
        let prefix = Bytes::copy_from_slice(prefix);
        let _writing = self.shared.heard.copies.writing(None);
        let open = OpenCall::begin(&prefix, true, || timeline::request("flush", &prefix, "", 0));
        let request = FlushRequest { deadline_ms, wait_for_memory: true, prefix };
        let answer =
            self.over_channel(async |channel| AdminClient::new(channel).flush(self.request(request)).await);
        let answer = answer.await.map_err(undecided);
        open.end(answer.as_ref(), |_| "ok".to_owned());
        let flushed = answer?.into_inner();
        let tag = Tag::from_bits(flushed.tag);
        let tag = tag.ok_or_else(|| ClientError::Protocol("a flush without its tag".into()))?;
        self.hear_tag(tag);
        Ok(Flushed { tag, epoch: flushed.epoch, adopted: flushed.adopted, members: flushed.members })
    }

    /// Has requests on keys with `prefix` that name no level be served at these, by every node; without any, as if nothing
    /// had been said of the prefix. No bytes at all mean every key.
    ///
    /// # Errors
    /// See [`ClientError`]; [`ClientError::maybe`] says whether it may still take effect.
    pub async fn set_namespace(
        &self,
        prefix: &[u8],
        levels: NamespaceLevels,
    ) -> Result<NamespaceSet, ClientError> {
        let deadline_ms = shortly_before(self.shared.config.timeout);
        let (prefix, levels) = (Bytes::copy_from_slice(prefix), Some(levels_to_wire(levels)));
        let _writing = self.shared.heard.copies.writing(None);
        let request = SetNamespaceRequest { prefix, levels, deadline_ms };
        let answer = self.over_channel(async |channel| {
            AdminClient::new(channel).set_namespace(self.request(request)).await
        });
        let set = answer.await.map_err(undecided)?.into_inner();
        Ok(NamespaceSet { epoch: set.epoch, adopted: set.adopted, members: set.members })
    }

    /// Takes a step of a walk over all keys of the cluster, from `cursor` on (0 to begin): looks at about `count` of them
    /// and tells those that match `pattern`, which has `*`, `?`, `[a-z]`, `[^a-z]` and `\`. A key that is there from the
    /// first step to the last is told at least once.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn scan(
        &self,
        cursor: u64,
        pattern: Option<&[u8]>,
        count: u32,
    ) -> Result<Scanned, ClientError> {
        let keys = pattern.unwrap_or(b"*");
        let open =
            OpenCall::begin(keys, false, || timeline::request("scan", keys, &format!("from {cursor}"), 0));
        let request = ScanRequest { cursor, pattern: pattern.map(|p| p.to_vec().into()), count };
        let answer =
            self.over_channel(async |channel| AdminClient::new(channel).scan(self.request(request)).await);
        let page = answer.await.map(tonic::Response::into_inner);
        open.end(page.as_ref(), |page| format!("cursor {}, {:?}", page.cursor, page.keys));
        let page = page?;
        let keys = page.keys.into_iter().map(Key::new).collect::<Result<_, _>>();
        Ok(Scanned {
            keys: keys.map_err(|error| ClientError::Protocol(error.to_string()))?,
            cursor: page.cursor,
        })
    }
}

/// What nobody answered may still take effect.
pub(crate) fn undecided(error: ClientError) -> ClientError {
    match error {
        ClientError::Timeout { message, .. } => ClientError::Timeout { message, maybe: true },
        error => error,
    }
}

fn levels_to_wire(levels: NamespaceLevels) -> admin::Levels {
    let name = |level: Option<Consistency>| level.map_or("", Consistency::name).to_owned();
    admin::Levels { read: name(levels.read), write: name(levels.write), delete: name(levels.delete) }
}

/// A namespace as a node tells of it.
pub(crate) fn namespace(told: admin::Namespace) -> Result<Namespace, ClientError> {
    let admin::Levels { read, write, delete } = told.levels.unwrap_or_default();
    let level = |name: &str| match name {
        "" => Ok(None),
        name => name.parse().map(Some).map_err(|error| ClientError::Protocol(format!("{error}"))),
    };
    let levels = NamespaceLevels { read: level(&read)?, write: level(&write)?, delete: level(&delete)? };
    Ok(Namespace { prefix: told.prefix, levels, flush_tag: told.flush_tag })
}

/// A node's own word on a timeout is to arrive in time.
pub(crate) fn shortly_before(patience: Duration) -> u32 {
    u32::try_from((patience - patience / 20).as_millis()).unwrap_or(u32::MAX)
}
