//! How often nodes are asked for their most read keys. Gossip carries this beside the views, because it changes every second.

use parking_lot::Mutex;
use tokio::sync::Notify;

/// The most keys that a node publishes.
pub const MAX_KEY_RATES: usize = 20;

/// What one node says of one key.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct KeyRate {
    /// The key's hash under the cluster's seed.
    pub hash: u64,
    /// Reads per second.
    pub reads: u32,
    /// Those of them that a copy answers.
    pub saved: u32,
    /// How long the node lets copies live; 0 unless it treats the key as hot.
    pub keep_ms: u16,
}

/// The rates of this node and of the other living nodes.
#[derive(Debug, Default)]
pub struct KeyRates {
    own: Mutex<Vec<KeyRate>>,
    others: Mutex<Vec<KeyRate>>,
    changed: Notify,
}

impl KeyRates {
    /// Replaces this node's rates with the first [`MAX_KEY_RATES`] of `rates`.
    pub fn publish(&self, mut rates: Vec<KeyRate>) {
        rates.truncate(MAX_KEY_RATES);
        let mut own = self.own.lock();
        if *own != rates {
            *own = rates;
            self.changed.notify_one();
        }
    }

    /// Waits for this node's next rates.
    pub async fn published(&self) -> Vec<KeyRate> {
        self.changed.notified().await;
        self.own.lock().clone()
    }

    /// Replaces the rates of the other nodes.
    pub fn observe(&self, rates: Vec<KeyRate>) {
        *self.others.lock() = rates;
    }

    /// The rates of the other nodes.
    #[must_use]
    pub fn others(&self) -> Vec<KeyRate> {
        self.others.lock().clone()
    }

    /// The longest that any node lets copies of a key live.
    #[must_use]
    pub fn keep_ms(&self, hash: u64) -> u16 {
        let longest = |rates: &Mutex<Vec<KeyRate>>| {
            rates.lock().iter().filter(|rate| rate.hash == hash).map(|rate| rate.keep_ms).max()
        };
        longest(&self.own).max(longest(&self.others)).unwrap_or(0)
    }
}
