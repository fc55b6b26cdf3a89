//! Guesses which clients of the RESP port route by slots, and redirects a few of their `GET`s.
//!
//! Nobody says there that it is a cluster client, and any other would take `MOVED` for a failure. One that routes by slots is known by
//! what it asks a node for: keys from everywhere but from the parts of some other nodes. `router` sees to go-redis and redis-rs.
//!
//! redis-py and ioredis show that they route by slot only on three nodes or more. No client is redirected after `READONLY` or
//! `CLIENT TRACKING`.
//!
//! The cluster port needs none of this. It stays for the applications that connect to the RESP port, and rely on these redirects.

use super::{
    Redirects,
    map::{Map, SLOTS},
    router::Router,
};
use crate::resp::session::{Mode, Session};
use shoal_node_base::limits;
use shoal_proto::types::UnixMillis;
use std::{collections::BTreeSet, sync::Arc, time::Duration};

/// Libraries whose cluster clients repeat at the other node whatever is redirected: in pipelines, too, and if they have not heard of
/// that node. All others are left alone.
const FOLLOW: [&[u8]; 2] = [b"redis-py", b"ioredis"];
const SLOT_BITS: usize = SLOTS.ilog2() as usize;
/// How unlikely it must be, in bits, that a client which does not route asks for just these slots. Far more than chance needs: keys
/// are not drawn by chance. Nobody who has met three quarters of the slots comes that far.
const PROOF: f64 = 120.0;
/// Reads of one connection that are looked at for one map.
const LOOKS: u32 = 10_000;
/// Redirects of one connection for one map. redis-py asks again after the fifth.
const REDIRECTS: u32 = 8;
/// Redirects of all connections for one map: they end, even if other nodes go on telling clients another.
pub(super) const ALL_REDIRECTS: u64 = 10_000;
/// Time between two of them: most clients have asked again by then.
const PAUSE: Duration = Duration::from_millis(200);

impl Map {
    /// How unlikely it is, in bits, that somebody who does not route has asked for so many slots and met none but this node and
    /// `others`. There are many groups of others, and any would do.
    pub(super) fn proof(&self, slots: usize, others: &BTreeSet<u16>) -> f64 {
        let met = others.iter().map(|place| self.nodes[usize::from(*place)].slots).sum::<usize>();
        let share = (met + self.nodes[0].slots) as f64 / SLOTS as f64;
        slots as f64 * -share.log2() - others.len() as f64 * (self.nodes.len() as f64).log2()
    }

    /// How far slots can spread for which this node and `others` come first.
    fn room(&self, others: &BTreeSet<u16>) -> usize {
        let mut spread = Spread::default();
        let met = |place: &u16| *place == 0 || others.contains(place);
        (0..).zip(&self.places).filter(|(_, place)| met(place)).for_each(|(slot, _)| spread.add(slot));
        spread.bits()
    }
}

/// What one connection has read since the map changed, or since it began.
#[derive(Debug, Default)]
pub(in crate::resp) struct Watch {
    /// The number of the map.
    number: u64,
    /// `None` when there is nothing more to find out.
    map: Option<Arc<Map>>,
    looks: u32,
    slots: BTreeSet<u16>,
    spread: Spread,
    /// Who comes first for them, but for this node.
    others: BTreeSet<u16>,
    /// How far they can spread, once that matters.
    room: Option<usize>,
    redirects: u32,
    /// No redirect before then.
    rests_until: UnixMillis,
    /// It outlasts the maps.
    router: Router,
}

impl Watch {
    /// Whether reads of the connection should be shown to [`Watch::redirect`].
    pub(in crate::resp) fn is_on(&mut self, redirects: &Redirects) -> bool {
        let number = redirects.on_resp_port.number();
        if number != self.number {
            let (map, router) = (redirects.on_resp_port.get(), std::mem::take(&mut self.router));
            *self = Self { number, map, router, ..Self::default() };
            self.router.meet(self.map.as_ref());
        }
        self.map.is_some()
    }

    /// Looks at a read of `slot`. Returns where the client should rather go, if it should be told.
    /// That is only possible for a read that `is_alone`: one among others may be of a pipeline, which some would repeat as a whole.
    pub(in crate::resp) fn redirect(
        &mut self,
        redirects: &Redirects,
        session: &Session,
        slot: u16,
        is_alone: bool,
        now: UnixMillis,
    ) -> Option<String> {
        let map = self.map.take()?;
        if Router::is_for(session) {
            let address =
                self.router.redirects(&map, slot, is_alone).then(|| map.first(slot).address.clone());
            self.looks += 1;
            self.map = (!self.router.is_plain() && self.looks < LOOKS).then_some(map);
            return address;
        }
        let place = map.places[usize::from(slot)];
        if self.slots.len() < limits::RESP_SLOTS_SEEN {
            self.slots.insert(slot);
        }
        self.spread.add(slot);
        if place != 0 && self.others.insert(place) {
            self.room = None;
        }
        self.looks += 1;
        let can_be_proven = map.proof(limits::RESP_SLOTS_SEEN, &self.others) >= PROOF;
        let may_be_told = follows(&session.library)
            && !session.reads_replicas
            && session.mode == Mode::Cluster
            && !session.is_single_slot;
        if !may_be_told || !can_be_proven || self.looks >= LOOKS || self.redirects >= REDIRECTS {
            return None;
        }
        let is_due = place != 0 && is_alone && now >= self.rests_until;
        let is_told = is_due
            && map.proof(self.slots.len(), &self.others) >= PROOF
            && self.is_spread(&map, redirects, &session.peer)
            && redirects.admit();
        let address = is_told.then(|| map.nodes[usize::from(place)].address.clone());
        if is_told {
            self.redirects += 1;
            self.rests_until = UnixMillis(now.0 + PAUSE.as_millis() as u64);
        }
        self.map = Some(map);
        address
    }

    /// Whether the slots have nothing in common but whose they are. All may lie in one half because that is these nodes' part, or
    /// because the keys are numbered in a row; then it matters that somebody at the client's host routes by slots.
    fn is_spread(&mut self, map: &Map, redirects: &Redirects, peer: &str) -> bool {
        let bits = self.spread.bits();
        bits == SLOT_BITS
            || (bits >= *self.room.get_or_insert_with(|| map.room(&self.others)) && redirects.has_asked(peer))
    }
}

/// Whether clients of this library do as they are told. Some name in brackets what is built upon them.
fn follows(library: &[u8]) -> bool {
    let name = library.split(|byte| *byte == b'(').next().unwrap_or_default();
    FOLLOW.contains(&name)
}

/// Which bits of slots differ independently of each other. The hash of keys is linear: those that are numbered in a row may all lie
/// in one half of the slots, and say little of their client.
#[derive(Debug, Default)]
struct Spread {
    first: Option<u16>,
    /// A basis of the differences, by highest bit.
    basis: [u16; SLOT_BITS],
}

impl Spread {
    fn add(&mut self, slot: u16) {
        let mut difference = slot ^ *self.first.get_or_insert(slot);
        while let Some(bit) = difference.checked_ilog2() {
            let with_bit = &mut self.basis[bit as usize];
            if *with_bit == 0 {
                *with_bit = difference;
            }
            difference ^= *with_bit;
        }
    }

    /// How many there are.
    fn bits(&self) -> usize {
        self.basis.iter().filter(|difference| **difference != 0).count()
    }
}

#[cfg(test)]
mod tests;
