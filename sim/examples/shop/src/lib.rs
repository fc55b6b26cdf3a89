//! A shop that caches its prices in Shoal, and counts its stock there.

#[cfg(test)]
mod tests;

use shoal_client::{CallOptions, Client, Consistency, Key, Value};
use std::{
    error::Error,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::SeqCst},
    },
    time::Duration,
};

type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

const PRICE: &str = "price:lamp";
const STOCK: &str = "stock:lamp";
const TTL: Option<Duration> = Some(Duration::from_secs(60));
const RETRY: Duration = Duration::from_millis(100);

/// Stands for the database, which all servers share.
#[derive(Clone, Default)]
pub struct Database(Arc<AtomicU64>);

/// One server of the shop.
pub struct Shop {
    cache: Client,
    database: Database,
    options: CallOptions,
}

impl Shop {
    /// A server that reads and writes at `level`.
    pub fn new(cache: &Client, level: Consistency, database: Database) -> Self {
        Self { cache: cache.with_consistency(level), database, options: CallOptions::default() }
    }

    /// Reads the price from the cache, or else from the database.
    pub async fn price(&self) -> Result<u64> {
        let database = self.database.clone();
        let load = async move || Value::new(database.0.load(SeqCst).to_string());
        number(&self.cache.get_or_load(Key::new(PRICE)?, TTL, &self.options, load).await?.value)
    }

    /// Changes the price, and returns once the cache has dropped the old one.
    pub async fn set_price(&self, price: u64) -> Result<()> {
        self.database.0.store(price, SeqCst);
        while self.cache.delete(Key::new(PRICE)?, &self.options).await.is_err() {
            tokio::time::sleep(RETRY).await;
        }
        Ok(())
    }

    /// Sets how many lamps there are.
    pub async fn set_stock(&self, lamps: u64) -> Result<()> {
        self.cache.set(Key::new(STOCK)?, Value::new(lamps.to_string())?, None, &self.options).await?;
        Ok(())
    }

    /// Sells a lamp if one is left. This is wrong at any level: another server may sell between the read and the write.
    pub async fn sell_by_read_and_write(&self) -> Result<bool> {
        let found = self.cache.get(Key::new(STOCK)?, &self.options).await?;
        let lamps = found.value.as_ref().map_or(Ok(0), number)?;
        if lamps > 0 {
            self.set_stock(lamps - 1).await?;
        }
        Ok(lamps > 0)
    }

    /// The same in one atomic operation.
    pub async fn sell(&self) -> Result<bool> {
        Ok(self.cache.increment(Key::new(STOCK)?, -1, None, &self.options).await? >= 0)
    }
}

fn number(value: &Value) -> Result<u64> {
    Ok(str::from_utf8(value.as_bytes())?.parse()?)
}
