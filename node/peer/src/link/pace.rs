//! Pure: how often a link calls and pings its peer, and how long it waits for a handshake.
//!
//! A node with [few peers](limits::FEW_PEERS) is as quick as it can be. With many, the links of all nodes together could keep a busy
//! machine from answering any of them in time, so each link takes longer.
//!
//! **Cost:** in a large cluster, an unused link may be broken for half a minute before its node knows. The first request on it finds that
//! out as soon as ever, and gossip tells of a dead node.

use super::{BACKOFF_HIGHEST, BACKOFF_LOWEST, CONNECT, SPACING};
use crate::limits;
use shoal_membership::ClusterView;
use std::time::Duration;

/// After this long without a request, a link asks whether its peer is still there.
const IDLE: Duration = Duration::from_secs(2);
/// With many peers it waits this long for each of them, so an idle node sends eight pings a second.
const IDLE_PER_PEER: Duration = Duration::from_millis(250);
/// Every release closes a stream on which it has heard nothing for a minute.
const LONGEST_IDLE: Duration = Duration::from_secs(30);
/// Pauses and timeouts grow to so many times those of a small cluster.
const SLOWEST: u32 = 4;

#[derive(Debug, Clone, Copy)]
pub(super) struct Pace {
    peers: usize,
}

impl Pace {
    pub(super) fn of(view: &ClusterView) -> Self {
        let nodes = if view.record().is_some() { view.members().len() } else { view.nodes().len() };
        Self { peers: nodes.saturating_sub(1) }
    }

    /// The time without a request after which a link pings.
    pub(super) fn idle(self) -> Duration {
        if self.factor() == 1 { IDLE } else { (IDLE_PER_PEER * self.peers as u32).min(LONGEST_IDLE) }
    }

    /// The mean pause after an attempt to connect that has followed so many `earlier` ones.
    pub(super) fn pause(self, earlier: u32) -> Duration {
        doubled(BACKOFF_LOWEST, earlier).min(BACKOFF_HIGHEST) * self.factor()
    }

    /// The shortest such pause, while a stream is wanted.
    pub(super) fn spacing(self) -> Duration {
        SPACING * self.factor()
    }

    /// How long connecting may take after so many `timeouts`, and as long the handshake.
    pub(super) fn timeout(self, timeouts: u32) -> Duration {
        doubled(CONNECT, timeouts).min(CONNECT * self.factor())
    }

    fn factor(self) -> u32 {
        (self.peers.div_ceil(limits::FEW_PEERS) as u32).clamp(1, SLOWEST)
    }
}

fn doubled(time: Duration, times: u32) -> Duration {
    time.saturating_mul(2_u32.saturating_pow(times))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn millis(time: impl Fn(u32) -> Duration) -> [u128; 4] {
        [0, 1, 2, u32::MAX].map(|attempts| time(attempts).as_millis())
    }

    #[test]
    fn only_a_large_cluster_waits_longer_after_timeouts_and_between_attempts() {
        for few in [0, 2, limits::FEW_PEERS].map(|peers| Pace { peers }) {
            assert_eq!(millis(|it| few.timeout(it)), [2_000; 4]);
            assert_eq!(millis(|it| few.pause(it)), [50, 100, 200, 1_000]);
            assert_eq!((few.spacing(), few.idle()), (SPACING, IDLE));
        }
        for many in [98, 1_000].map(|peers| Pace { peers }) {
            assert_eq!(millis(|it| many.timeout(it)), [2_000, 4_000, 8_000, 8_000]);
            assert_eq!(millis(|it| many.pause(it)), [200, 400, 800, 4_000]);
        }
    }

    #[test]
    fn pings_do_not_grow_with_the_cluster_and_keep_every_stream_open() {
        for peers in 1..1_000 {
            let idle = Pace { peers }.idle();
            let per_second = 2.0 * peers as f64 / idle.as_secs_f64();
            assert!(per_second <= 12.0 || idle == LONGEST_IDLE, "{per_second} pings to {peers} peers");
            assert!(2 * idle <= crate::server::ABANDONED);
        }
    }
}
