//! The latest refusals of this node, for `ACL LOG`.

use super::Violation;
use crate::limits;
use parking_lot::Mutex;
use std::collections::VecDeque;
use tokio::time::Instant;

#[derive(Debug, Default)]
pub(crate) struct AclLog(Mutex<VecDeque<LogEntry>>);

/// Equal refusals of one user.
#[derive(Debug, Clone)]
pub(crate) struct LogEntry {
    pub(crate) user: String,
    /// `None` for a wrong password.
    pub(crate) violation: Option<Violation>,
    /// `toplevel` or `multi` as in Redis, or the name of another frontend.
    pub(crate) context: &'static str,
    /// The last client, as `CLIENT INFO` shows it.
    pub(crate) client: String,
    pub(crate) count: u64,
    pub(crate) last: Instant,
}

impl AclLog {
    pub(crate) fn add(
        &self,
        user: &str,
        violation: Option<Violation>,
        context: &'static str,
        client: String,
    ) {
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

    pub(crate) fn newest(&self, count: usize) -> Vec<LogEntry> {
        self.0.lock().iter().take(count).cloned().collect()
    }

    pub(crate) fn clear(&self) {
        self.0.lock().clear();
    }
}
