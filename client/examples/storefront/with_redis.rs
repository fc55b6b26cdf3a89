//! `cache.rs` with redis-rs, for comparison. It promises less: every server loads a missing value itself, a slow load may store an
//! old price, and the lock is not renewed. It has no sessions, so it must read from the primary.

use super::database::{Database, Product};
use redis::{AsyncTypedCommands as _, aio::MultiplexedConnection};
use std::{error::Error, sync::Arc, time::Duration};

pub(super) type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

const TTL: u64 = 600;
const LOCK: Duration = Duration::from_secs(30);
const UNLOCK: &str = "if redis.call('GET', KEYS[1]) == ARGV[1] then redis.call('DEL', KEYS[1]) end";

pub(super) struct Shop {
    cache: MultiplexedConnection,
    database: Arc<Database>,
}

impl Shop {
    pub(super) fn new(cache: MultiplexedConnection, database: Arc<Database>) -> Self {
        Self { cache, database }
    }

    pub(super) async fn product(&self, id: u64) -> Result<Product> {
        let (mut cache, key) = (self.cache.clone(), format!("product:{id}"));
        if let Some(product) = cache.get(&key).await?.and_then(|json| serde_json::from_str(&json).ok()) {
            return Ok(product);
        }
        let product = self.database.product(id).await?;
        cache.set_ex(key, serde_json::to_string(&product)?, TTL).await?;
        Ok(product)
    }

    pub(super) async fn products(&self, ids: &[u64]) -> Result<Vec<Option<Product>>> {
        let (mut cache, mut fills) = (self.cache.clone(), redis::pipe());
        let found = cache.mget(Vec::from_iter(ids.iter().map(|id| format!("product:{id}")))).await?;
        let found = Vec::from_iter(found.into_iter().map(|json| serde_json::from_str(&json?).ok()));
        let missing = ids.iter().zip(&found).filter(|(_, it)| it.is_none()).map(|(id, _)| *id).collect();
        let loaded = self.database.products(missing).await?;
        for (id, product) in &loaded {
            fills.set_ex(format!("product:{id}"), serde_json::to_string(product)?, TTL);
        }
        if !fills.is_empty() {
            fills.exec_async(&mut cache).await?;
        }
        Ok(ids.iter().zip(found).map(|(id, it)| it.or_else(|| loaded.get(id).cloned())).collect())
    }

    pub(super) async fn like(&self, id: u64) -> Result<isize> {
        Ok(self.cache.clone().incr(format!("likes:{id}"), 1).await?)
    }

    pub(super) async fn mark_down(&self, id: u64) -> Result<()> {
        let (mut cache, key, begun) = (self.cache.clone(), format!("lock:{id}"), tokio::time::Instant::now());
        let token = cache.incr("lock tokens", 1).await?;
        let lock = redis::cmd("SET").arg((&key, token, "NX", "EX", LOCK.as_secs())).clone();
        while !lock.query_async::<bool>(&mut cache).await? {
            if begun.elapsed() > LOCK {
                return Err("the lock is held".into());
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        let done = self.database.mark_down(id).await;
        cache.del(format!("product:{id}")).await?;
        redis::cmd("EVAL").arg((UNLOCK, 1, key, token)).exec_async(&mut cache).await?;
        Ok(done?)
    }

    pub(super) async fn save_cart(&self, user: &str, cart: &Vec<u64>, _: &[u8]) -> Result<Vec<u8>> {
        self.cache.clone().set_ex(format!("cart:{user}"), serde_json::to_string(cart)?, TTL).await?;
        Ok(Vec::new())
    }

    pub(super) async fn cart(&self, user: &str, _: &[u8]) -> Result<Option<Vec<u64>>> {
        let json = self.cache.clone().get(format!("cart:{user}")).await?;
        Ok(json.map(|json| serde_json::from_str(&json)).transpose()?)
    }
}
