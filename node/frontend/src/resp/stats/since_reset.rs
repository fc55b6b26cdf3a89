use crate::resp::RespFrontend;
use shoal_node_base::admin::NodeStats;

/// The counters that `INFO` shows and `CONFIG RESETSTAT` lets begin anew. Metrics never do: whoever scrapes them takes
/// differences.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(in crate::resp) struct SinceReset {
    pub(in crate::resp) accepted: u64,
    pub(in crate::resp) refused: u64,
    pub(in crate::resp) commands: u64,
    pub(in crate::resp) bytes_read: u64,
    pub(in crate::resp) bytes_written: u64,
    pub(in crate::resp) hits: u64,
    pub(in crate::resp) misses: u64,
    pub(in crate::resp) expirations: u64,
    pub(in crate::resp) evictions: u64,
}

impl RespFrontend {
    /// What has been counted since the counters were last reset.
    pub(in crate::resp) fn stats_since_reset(&self, stats: &NodeStats) -> SinceReset {
        let (all, reset) = (self.counts(stats), *self.reset.lock());
        SinceReset {
            accepted: all.accepted.saturating_sub(reset.accepted),
            refused: all.refused.saturating_sub(reset.refused),
            commands: all.commands.saturating_sub(reset.commands),
            bytes_read: all.bytes_read.saturating_sub(reset.bytes_read),
            bytes_written: all.bytes_written.saturating_sub(reset.bytes_written),
            hits: all.hits.saturating_sub(reset.hits),
            misses: all.misses.saturating_sub(reset.misses),
            expirations: all.expirations.saturating_sub(reset.expirations),
            evictions: all.evictions.saturating_sub(reset.evictions),
        }
    }

    /// Lets the counters of `INFO` begin anew.
    pub(in crate::resp) fn reset_stats(&self) {
        *self.reset.lock() = self.counts(&self.info.stats());
        self.stats.used().for_each(|(_, durations)| durations.reset());
    }

    fn counts(&self, stats: &NodeStats) -> SinceReset {
        let connections = &self.counters.connections;
        SinceReset {
            accepted: connections.accepted(),
            refused: connections.refused(),
            commands: self.counters.commands(),
            bytes_read: self.counters.bytes_read.sum(),
            bytes_written: self.counters.bytes_written.sum(),
            hits: stats.hits,
            misses: stats.misses,
            expirations: stats.expirations,
            evictions: stats.evictions,
        }
    }
}
