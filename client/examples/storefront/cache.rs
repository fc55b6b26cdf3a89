//! The cache layer.

use super::database::{Database, Product};
use shoal_client::{Cache, Consistency, Session, Typed};
use std::{error::Error, sync::Arc, time::Duration};

pub(super) type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

const TTL: Duration = Duration::from_secs(600);
const LOCK: Duration = Duration::from_secs(30);

pub(super) struct Shop {
    cache: Cache,
    products: Typed<Product>,
    database: Arc<Database>,
}

impl Shop {
    pub(super) fn new(cache: Cache, database: Arc<Database>) -> Self {
        let products = cache.typed("product:").with_ttl(TTL).with_level(Consistency::Quorum);
        Self { cache, products, database }
    }

    pub(super) async fn product(&self, id: u64) -> Result<Product> {
        Ok(self.products.get_or_load(id, || self.database.product(id)).await?)
    }

    pub(super) async fn products(&self, ids: &[u64]) -> Result<Vec<Option<Product>>> {
        Ok(self.products.get_or_load_many(ids, |missing| self.database.products(missing)).await?)
    }

    pub(super) async fn like(&self, id: u64) -> Result<i64> {
        Ok(self.cache.increment(format!("likes:{id}"), 1).await?)
    }

    pub(super) async fn mark_down(&self, id: u64) -> Result<()> {
        let _guard = self.cache.lock(format!("lock:{id}"), LOCK).timeout(LOCK).await?;
        self.database.mark_down(id).await?;
        self.products.delete(id).await?;
        Ok(())
    }

    /// Returns a token with which any server finds this cart, or a newer one.
    pub(super) async fn save_cart(&self, user: &str, cart: &Vec<u64>, token: &[u8]) -> Result<Vec<u8>> {
        let session = Session::from_token(token)?;
        self.cache.typed::<Vec<u64>>("cart:").with_session(session.clone()).set(user, cart).ttl(TTL).await?;
        Ok(session.token())
    }

    pub(super) async fn cart(&self, user: &str, token: &[u8]) -> Result<Option<Vec<u64>>> {
        Ok(self.cache.typed("cart:").with_session(Session::from_token(token)?).get(user).await?)
    }
}
