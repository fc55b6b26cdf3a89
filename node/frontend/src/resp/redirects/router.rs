//! Pure: redirects one read of a cluster client of go-redis or redis-rs when nodes have come or gone.
//!
//! It goes on dialling a dead node until another answers `MOVED`, and sends no other node the dead one's keys. So it is known by
//! having read only this node's keys.

use super::map::Map;
use crate::resp::session::{Mode, Session};
use std::{collections::BTreeSet, sync::Arc};

/// How unlikely it must be, in bits, that a plain client has read only this node's keys. That takes 13 keys on three nodes.
const PROOF: f64 = 20.0;

/// What one connection has read since it began.
#[derive(Debug, Default)]
pub(super) struct Router {
    /// The map that its client would have.
    known: Option<Arc<Map>>,
    /// Until they are proof.
    slots: BTreeSet<u16>,
    is_proven: bool,
    is_plain: bool,
}

impl Router {
    /// Whether the connection may be of such a client. That of redis-rs tries each connection with `PING`.
    pub(super) fn is_for(session: &Session) -> bool {
        let is_redis_rs = session.library == "redis-rs" && session.has_pinged;
        session.mode == Mode::Cluster && (is_redis_rs || session.library.starts_with(b"go-redis"))
    }

    /// The first map that the connection meets is the one that its client has asked for.
    pub(super) fn meet(&mut self, map: Option<&Arc<Map>>) {
        self.known = self.known.take().or_else(|| map.cloned());
    }

    pub(super) fn is_plain(&self) -> bool {
        self.is_plain
    }

    /// Looks at a read of `slot`. Returns whether to redirect it, which is only possible if it `is_alone`.
    pub(super) fn redirects(&mut self, map: &Arc<Map>, slot: u16, is_alone: bool) -> bool {
        let Some(known) = &self.known else { return false };
        let is_own = |map: &Map| map.places[usize::from(slot)] == 0;
        self.is_plain |= !is_own(known) && !is_own(map);
        let bits = known.proof(1, &BTreeSet::new());
        if !self.is_proven && is_own(known) && bits > 0.0 {
            self.slots.insert(slot);
            self.is_proven = self.slots.len() as f64 * bits >= PROOF;
        }
        let is_due = self.is_proven && !self.is_plain && is_alone && !known.has_same_nodes(map);
        if is_due {
            self.known = Some(map.clone());
        }
        is_due
    }
}
