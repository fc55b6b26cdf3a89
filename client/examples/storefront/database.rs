//! Stands for the database, which all servers share.

use std::{collections::BTreeMap, io};
use tokio::sync::Mutex;

#[derive(Debug, Clone, PartialEq, serde::Serialize, serde::Deserialize)]
pub(super) struct Product {
    pub(super) cents: u64,
}

pub(super) struct Database(Mutex<BTreeMap<u64, Product>>);

impl Database {
    /// A database with the products 1 to 9.
    pub(super) fn new() -> Self {
        Self(Mutex::new((1..10).map(|id| (id, Product { cents: 100 * id })).collect()))
    }

    pub(super) async fn product(&self, id: u64) -> io::Result<Product> {
        self.0.lock().await.get(&id).cloned().ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    pub(super) async fn products(&self, ids: Vec<u64>) -> io::Result<BTreeMap<u64, Product>> {
        let rows = self.0.lock().await;
        Ok(ids.into_iter().filter_map(|id| Some((id, rows.get(&id)?.clone()))).collect())
    }

    /// Reads and then writes, so two servers must not do it at once.
    pub(super) async fn mark_down(&self, id: u64) -> io::Result<()> {
        let Product { cents } = self.product(id).await?;
        tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        self.0.lock().await.insert(id, Product { cents: cents / 2 });
        Ok(())
    }
}
