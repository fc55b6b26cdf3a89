//! A list that is spread over several keys.

use crate::config::{MAX_SHARDS, SHARD_PAUSE, SHARD_READS};
use crate::{CallOptions, Client, ClientError, Consistency, Key, Tag, Value, retry, site::Deadline};
use bytes::{Buf as _, BufMut as _, Bytes};
use shoal_membership::ring::{self, SLOTS, hash_tag};
use std::{sync::LazyLock, time::Duration};
use xxhash_rust::xxh3::xxh3_64;

/// How a shard begins. Its generation and the number of shards follow, then each item behind its length.
const MAGIC: u32 = u32::from_be_bytes(*b"shd1");

/// The slots are divided into so many equal blocks. Keys depend on this number, so it cannot change.
const BLOCKS: usize = 1_024;

/// For each block, the smallest number that hashes into it.
static HASH_TAGS: LazyLock<[u32; BLOCKS]> = LazyLock::new(|| {
    let (mut tags, mut missing, mut number) = ([0; BLOCKS], BLOCKS, 0_u32);
    while missing > 0 {
        number += 1;
        let tag = &mut tags[block(&number.to_string())];
        if *tag == 0 {
            (*tag, missing) = (number, missing - 1);
        }
    }
    tags
});

/// A list that many read, such as what is trending, spread over several keys and so over many nodes.
///
/// A write replaces the whole list under a new generation. Of concurrent writes the same one wins in every shard.
///
/// ```no_run
/// # use shoal_client::{CallOptions, Client, ClientError, Sharded};
/// # async fn example(client: &Client) -> Result<(), ClientError> {
/// let (trending, options) = (Sharded::spread("trending", 2)?, CallOptions::default());
/// trending.write(client, &["otters", "tides", "kelp", "krill"], None, &options).await?;
/// let half = trending.read_one(client, &options).await?;
/// let all = trending.read_all(client, &options).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sharded {
    keys: Vec<Key>,
}

struct Shard {
    generation: u64,
    shards: usize,
    items: Vec<Bytes>,
}

impl Sharded {
    /// Names a list of 1 to 1,024 shards, which lie at even distances around the ring. Their keys are `NAME_0{TAG}`, `NAME_1{TAG}`,
    /// ... Readers and writers must agree on their number.
    ///
    /// # Errors
    /// [`ClientError::Invalid`] for another number, and for a name that is too long or has a `{`.
    pub fn spread(name: &str, shards: usize) -> Result<Self, ClientError> {
        if name.contains('{') {
            return Err(invalid("a { in the name would hide the tags that place the shards"));
        }
        Self::with_keys(shards, |shard| {
            let tag = HASH_TAGS[(block(name) + shard * BLOCKS / shards) % BLOCKS];
            format!("{name}_{shard}{{{tag}}}")
        })
    }

    /// Names a list with the keys `NAME_0`, `NAME_1`, ... Such similar keys often share their owners, so prefer
    /// [`Sharded::spread`] for a new list. The two name different lists.
    ///
    /// # Errors
    /// [`ClientError::Invalid`] for another number, and for a name that is too long or has a `{tag}`.
    pub fn new(name: &str, shards: usize) -> Result<Self, ClientError> {
        if hash_tag(name.as_bytes()) != name.as_bytes() {
            return Err(invalid("a {tag} in the name would put all shards on the same nodes"));
        }
        Self::with_keys(shards, |shard| format!("{name}_{shard}"))
    }

    fn with_keys(shards: usize, key: impl Fn(usize) -> String) -> Result<Self, ClientError> {
        if !(1..=MAX_SHARDS).contains(&shards) {
            return Err(invalid(format!("a list has 1 to {MAX_SHARDS} shards, not {shards}")));
        }
        let keys = (0..shards).map(|shard| Key::new(key(shard)).map_err(invalid));
        Ok(Self { keys: keys.collect::<Result<_, _>>()? })
    }

    /// The keys of its shards, for example to delete them.
    #[must_use]
    pub fn keys(&self) -> &[Key] {
        &self.keys
    }

    /// Deals `items` to the shards in turn. It writes at QUORUM unless `options` choose a level, which cannot be LINEARIZABLE.
    ///
    /// # Errors
    /// See [`ClientError`]. If only some shards were written, [`Sharded::read_all`] misses until the next write.
    pub async fn write(
        &self,
        client: &Client,
        items: &[impl AsRef<[u8]>],
        ttl: Option<Duration>,
        options: &CallOptions,
    ) -> Result<(), ClientError> {
        let deadline = Deadline::after(client.patience(options));
        let options =
            CallOptions { consistency: options.consistency.or(Some(Consistency::Quorum)), ..*options };
        // The new generation must beat the present one, whatever the clock of its writer said.
        let present = client.get(self.keys[0].clone(), &options).await?.outcome.tag;
        present.into_iter().for_each(|tag| client.hear_tag(tag));
        let tag = options.tag.or_else(|| client.shared.heard.next_tag());
        let generation =
            tag.ok_or_else(|| ClientError::NotReady("no node has told the cluster's time".into()))?;
        let entries = self.encode(items, generation)?;
        let results = client.set_many(entries, ttl, &CallOptions { tag, ..deadline.limit(&options) }).await;
        let maybe = results.iter().any(|result| result.as_ref().err().is_none_or(ClientError::maybe));
        results.into_iter().try_for_each(|result| result.map(drop)).map_err(|error| retry::last(error, maybe))
    }

    /// Reads a random shard: every n-th item. `None` is a miss.
    ///
    /// # Errors
    /// See [`ClientError`]; a value that is no shard of this list is [`ClientError::Invalid`].
    pub async fn read_one(
        &self,
        client: &Client,
        options: &CallOptions,
    ) -> Result<Option<Vec<Bytes>>, ClientError> {
        let draw = xxh3_64(&client.shared.heard.now().as_nanos().to_le_bytes());
        let found = client.get(self.keys[draw as usize % self.keys.len()].clone(), options).await?;
        Ok(self.decode(found.value)?.map(|shard| shard.items))
    }

    /// Reads all items of one write, in their order. `None` is a miss: a shard is gone, or generations still differ after a
    /// few more reads at QUORUM.
    ///
    /// # Errors
    /// As [`Sharded::read_one`].
    pub async fn read_all(
        &self,
        client: &Client,
        options: &CallOptions,
    ) -> Result<Option<Vec<Bytes>>, ClientError> {
        let (deadline, mut options) = (Deadline::after(client.patience(options)), *options);
        for _ in 0..SHARD_READS {
            let mut shards = Vec::new();
            for found in client.get_many(self.keys.clone(), &deadline.limit(&options)).await {
                let Some(shard) = self.decode(found?.value)? else { return Ok(None) };
                shards.push(shard);
            }
            if shards.iter().all(|shard| shard.generation == shards[0].generation) {
                let item =
                    |place: usize| shards[place % shards.len()].items.get(place / shards.len()).cloned();
                return Ok(Some((0..).map_while(item).collect()));
            }
            options.consistency = options.consistency.max(Some(Consistency::Quorum));
            tokio::time::sleep(SHARD_PAUSE.min(deadline.left())).await;
        }
        Ok(None)
    }

    fn encode(&self, items: &[impl AsRef<[u8]>], generation: Tag) -> Result<Vec<(Key, Value)>, ClientError> {
        let entry = |(shard, key): (usize, &Key)| {
            let mut bytes = Vec::new();
            bytes.put_u32(MAGIC);
            bytes.put_u64(generation.to_bits());
            bytes.put_u16(self.keys.len() as u16);
            for item in items.iter().skip(shard).step_by(self.keys.len()) {
                bytes.put_u32(item.as_ref().len() as u32);
                bytes.put_slice(item.as_ref());
            }
            Ok((key.clone(), Value::new(bytes).map_err(invalid)?))
        };
        self.keys.iter().enumerate().map(entry).collect()
    }

    fn decode(&self, value: Option<Value>) -> Result<Option<Shard>, ClientError> {
        let Some(value) = value else { return Ok(None) };
        let shard =
            Shard::parse(value.into_bytes()).ok_or_else(|| invalid("the value is no shard of a list"))?;
        if shard.shards != self.keys.len() {
            return Err(invalid(format!("the list has {} shards, not {}", shard.shards, self.keys.len())));
        }
        Ok(Some(shard))
    }
}

impl Shard {
    fn parse(mut bytes: Bytes) -> Option<Self> {
        bytes.try_get_u32().ok().filter(|magic| *magic == MAGIC)?;
        let (generation, shards) = (bytes.try_get_u64().ok()?, bytes.try_get_u16().ok()?.into());
        let mut items = Vec::new();
        while !bytes.is_empty() {
            let length = bytes.try_get_u32().ok()? as usize;
            items.push((length <= bytes.len()).then(|| bytes.split_to(length))?);
        }
        Some(Self { generation, shards, items })
    }
}

fn block(key: &str) -> usize {
    usize::from(ring::slot(key.as_bytes())) * BLOCKS / usize::from(SLOTS)
}

fn invalid(why: impl ToString) -> ClientError {
    ClientError::Invalid(why.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_proto::types::{Member, NodeId, WriterId};

    /// How many shards begin on each member of a new cluster.
    fn first_owners(list: &Sharded, members: u16) -> Vec<usize> {
        let member = |number: u16| Member {
            node_id: NodeId::new(&format!("node-{number}")).unwrap(),
            generation_floor: 0,
            writer_id: WriterId::client(number.into()),
            zone: String::new(),
            capacity: 100,
            peer_address: String::new(),
            left_behind: false,
        };
        let table = ring::table::found(&Vec::from_iter((0..members).map(member)), 3, 1_024).unwrap();
        let (rows, mut counts) = (Vec::from_iter(table.rows()), vec![0; members.into()]);
        for key in list.keys() {
            counts[usize::from(rows[usize::from(ring::vnode_of(key.as_bytes(), 1_024).0)][0])] += 1;
        }
        counts
    }

    #[test]
    fn twelve_shards_load_six_members_evenly() {
        for name in ["trending", "trending12", "top", "feed", "bestsellers", "news", "leaders"] {
            let mut counts = first_owners(&Sharded::spread(name, 12).unwrap(), 6);
            counts.sort_unstable();
            assert!(counts[1] > 0 && counts[5] <= 3, "{name}: {counts:?}");
        }
    }

    #[test]
    fn every_version_finds_the_same_keys() {
        let keys = |names: [&'static str; 2]| names.map(|name| Key::new(name).unwrap());
        assert_eq!(Sharded::new("top", 2).unwrap().keys(), keys(["top_0", "top_1"]));
        assert_eq!(Sharded::spread("top", 2).unwrap().keys(), keys(["top_0{287}", "top_1{1167}"]));
        for (name, shards) in [("top", 0), ("top", 1_025), ("to{p", 2)] {
            assert!(matches!(Sharded::spread(name, shards), Err(ClientError::Invalid(_))));
        }
    }
}
