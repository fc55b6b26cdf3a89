//! Writes many keys to the cluster with few rounds.

use super::{
    Name,
    cluster::{Cluster, Request},
    connection::{Reply, command},
};
use anyhow::{Context as _, Result};
use bytes::Bytes;
use shoal_commands::parts;
use shoal_membership::ring;
use shoal_node::{limits, program::Item};
use shoal_proto::types::Collection;

/// What is to become of one key.
pub(super) struct Write {
    name: Name,
    request: Request,
    command: &'static [u8],
    /// The slot, if it is an atomic operation.
    slot: Option<u16>,
    /// A collection of which the request stores only the first part.
    long: Option<Collection>,
}

impl Write {
    /// Stores a value, or deletes the key.
    pub(super) fn put(name: Name, item: Option<&Item>) -> Self {
        let Some(Item { value, expires_at }) = item else {
            return Self {
                request: Request::idempotent(&[b"DEL", &name.key]),
                command: b"DEL",
                slot: None,
                long: None,
                name,
            };
        };
        let (key, at) = (&name.key[..], expires_at.map_or(0, |at| at.0).to_string());
        let long = value.collection().filter(|_| value.is_oversized()).cloned();
        let first_part = long.as_ref().and_then(|long| parts::parts(long).next());
        let request = match (first_part.as_ref().or(value.collection()), expires_at) {
            (Some(it), _) => Request::idempotent(&[b"SHOAL.RESTORE", key, at.as_bytes(), &it.encode()]),
            (None, Some(_)) => Request::idempotent(&[b"SET", key, value.as_bytes(), b"PXAT", at.as_bytes()]),
            (None, None) => Request::idempotent(&[b"SET", key, value.as_bytes()]),
        };
        let command: &[u8] = if value.collection().is_some() { b"SHOAL.RESTORE" } else { b"SET" };
        Self { request, command, slot: value.collection().map(|_| ring::slot(key)), long, name }
    }

    /// Runs as many of the first `edits` on the key as fit one request, and takes them off.
    pub(super) fn replay(name: Name, edits: &mut &[Vec<Bytes>]) -> Self {
        let mut words = vec![Bytes::from("SHOAL.REPLAY"), name.key.clone()];
        let mut bytes = 0;
        while words.len() < limits::IMPORT_REPLAYED_WORDS
            && let Some(edit) = edits.first()
        {
            bytes += edit.iter().map(Bytes::len).sum::<usize>();
            if bytes > limits::IMPORT_BATCH_BYTES as usize && words.len() > 2 {
                break;
            }
            edits.split_off_first();
            words.push(edit.len().to_string().into());
            words.extend_from_slice(edit);
        }
        let bytes = command(&Vec::from_iter(words.iter().map(|word| &word[..])));
        let request = Request::once(bytes);
        Self { request, command: b"SHOAL.REPLAY", slot: Some(ring::slot(&name.key)), long: None, name }
    }

    /// Sends the further parts of a long collection. Returns why the cluster has refused one; the key is deleted then.
    async fn complete(&self, cluster: &mut Cluster) -> Result<Option<String>> {
        let (Name { database, key }, mut length, mut results) = (&self.name, 1, Results::default());
        for part in self.long.iter().flat_map(parts::parts).skip(1) {
            let before = length.to_string();
            let request =
                Request::idempotent(&[parts::NAME.as_bytes(), key, before.as_bytes(), &part.encode()]);
            let result = cluster.run(*database, &[&request], &mut |_, reply| results.note(self, reply)).await;
            if result.is_err() || !results.refused.is_empty() {
                let deleted = cluster.ask(*database, &[b"DEL", key]).await;
                return result.and(deleted).map(|_| results.refused.pop().map(|(_, why)| why));
            }
            length += part.elements().len();
        }
        Ok(None)
    }
}

/// Writes of different keys, or replays of one key in their order.
#[derive(Default)]
pub(super) struct Writes {
    list: Vec<Write>,
    bytes: usize,
}

/// The writes that did not succeed, and what replays have answered.
#[derive(Default)]
pub(super) struct Results {
    /// The cluster can never take these keys, for this reason.
    pub(super) refused: Vec<(Name, String)>,
    /// The edits of these keys may or may not have taken effect.
    pub(super) doubtful: Vec<Name>,
    /// The elements that replays were asked for, in their order.
    pub(super) outputs: Vec<(Name, Bytes)>,
}

impl Writes {
    pub(super) fn push(&mut self, write: Write) {
        self.bytes += size_of::<Write>() + write.name.key.len() + write.request.bytes.len();
        self.bytes += write.long.as_ref().map_or(0, Collection::size);
        self.list.push(write);
    }

    pub(super) fn len(&self) -> usize {
        self.list.len()
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes >= limits::IMPORT_SORTED_BYTES
    }

    pub(super) async fn send(mut self, cluster: &mut Cluster) -> Result<Results> {
        // Only runs of one command overlap in a pipeline. Neighbours share messages if they are plain writes, and rounds if they
        // are in one vnode.
        self.list.sort_by_key(|write| (write.name.database, write.command, write.slot));
        let mut results = Results::default();
        for writes in self.list.chunk_by(|a, b| a.name.database == b.name.database) {
            let requests: Vec<_> = writes.iter().map(|write| &write.request).collect();
            let mut note = |place: usize, reply| results.note(&writes[place], reply);
            cluster.run(writes[0].name.database, &requests, &mut note).await?;
        }
        for write in self.list.iter().filter(|write| write.long.is_some()) {
            if results.refused.iter().all(|(name, _)| *name != write.name) {
                results.refused.extend(write.complete(cluster).await?.map(|why| (write.name.clone(), why)));
            }
        }
        Ok(results)
    }
}

impl Results {
    fn note(&mut self, write: &Write, reply: Reply) -> Result<()> {
        match reply {
            Reply::Error(_) if !write.request.is_idempotent => self.doubtful.push(write.name.clone()),
            Reply::Error(why) if why.starts_with("ERR ") => self.refused.push((write.name.clone(), why)),
            Reply::Array(elements) => {
                for element in elements {
                    self.outputs.push((write.name.clone(), element.text()?));
                }
            }
            reply => return reply.checked().map(drop).context("the cluster refuses a write"),
        }
        Ok(())
    }
}
