//! The latest refusals of this node, for `ACL LOG`.

use super::Violation;
use crate::limits;
use parking_lot::Mutex;
use std::collections::VecDeque;
use tokio::time::Instant;

#[derive(Debug, Default)]
pub struct AclLog(Mutex<VecDeque<LogEntry>>);

/// Equal refusals of one user.
#[derive(Debug, Clone)]
pub struct LogEntry {
    pub user: String,
    /// `None` for a wrong password.
    pub violation: Option<Violation>,
    /// `toplevel` or `multi` as in Redis, or the name of another frontend.
    pub context: &'static str,
    /// The last client, as `CLIENT INFO` shows it.
    pub client: String,
    pub count: u64,
    pub last: Instant,
}

impl AclLog {
    pub fn add(&self, user: &str, violation: Option<Violation>, context: &'static str, client: String) {
        let mut entries = self.0.lock();
        let equal = entries
            .iter()
            .position(|it| it.user == user && it.violation == violation && it.context == context);
        let count = 1 + equal.and_then(|place| entries.remove(place)).map_or(0, |earlier| earlier.count);
        entries.push_front(LogEntry {
            user: user.into(),
            violation,
            context,
            client,
            count,
            last: Instant::now(),
        });
        entries.truncate(limits::ACL_LOG_ENTRIES);
    }

    pub fn newest(&self, count: usize) -> Vec<LogEntry> {
        self.0.lock().iter().take(count).cloned().collect()
    }

    pub fn clear(&self) {
        self.0.lock().clear();
    }
}
