//! The interests that peers have [announced](super::announce).

use super::Interest;
use shoal_node_base::limits;
use shoal_peer::message::SetInterest;
use shoal_proto::types::{Message, MessageKind, NodeId};
use std::collections::BTreeMap;
use tokio::time::Instant;

#[derive(Default)]
pub(super) struct Audiences(BTreeMap<NodeId, Heard>);

struct Heard {
    number: u64,
    interest: Interest,
    until: Instant,
}

impl Audiences {
    pub(super) fn hear(&mut self, peer: &NodeId, call: &SetInterest, now: Instant) {
        // A late call must still find the one that has overtaken it.
        self.0.retain(|_, heard| now < heard.until + limits::PUBSUB_LEASE);
        let last = self.0.get(peer);
        if last.is_none_or(|last| last.number < call.number) {
            let until = match call.renews_lease {
                true => now + limits::PUBSUB_INTEREST_LEASE,
                false => last.map_or(now, |last| last.until),
            };
            let interest = Interest::from_bytes(&call.channels);
            self.0.insert(peer.clone(), Heard { number: call.number, interest, until });
        }
    }

    /// `peer` has opened a stream. It may have started anew, or have lost a call with the last one.
    pub(super) fn forget(&mut self, peer: &NodeId) {
        self.0.remove(peer);
    }

    /// Whether `peer` may have a receiver of `message`.
    pub(super) fn may_want(&self, peer: &NodeId, message: &Message, now: Instant) -> bool {
        let heard = self.0.get(peer).filter(|heard| now < heard.until && is_for_subscribers(message));
        heard.is_none_or(|heard| heard.interest.covers(&message.channel))
    }
}

pub(super) fn is_for_subscribers(message: &Message) -> bool {
    matches!(message.kind, MessageKind::Plain | MessageKind::Sharded)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_wants_everything_unless_its_newest_call_says_otherwise_and_its_lease_lasts() {
        let (mut audiences, peer, now) = (Audiences::default(), NodeId::new("peer").unwrap(), Instant::now());
        let wanted = |audiences: &Audiences, now| {
            let messages =
                [(MessageKind::Plain, b"a"), (MessageKind::Sharded, b"b"), (MessageKind::WakeUp, b"c")];
            messages.map(|(kind, channel)| audiences.may_want(&peer, &Message::new(kind, channel, b""), now))
        };
        let call = |number, names: &[&str], renews_lease| SetInterest {
            number,
            channels: Interest::of(names).to_bytes(),
            renews_lease,
        };
        audiences.hear(&peer, &call(1, &[], true), now);
        assert_eq!(wanted(&audiences, now), [false, false, true]);
        audiences.hear(&peer, &call(3, &["b"], false), now + limits::PUBSUB_INTEREST_LEASE / 2);
        audiences.hear(&peer, &call(2, &[], true), now);
        assert_eq!(wanted(&audiences, now), [false, true, true]);
        assert_eq!(wanted(&audiences, now + limits::PUBSUB_INTEREST_LEASE), [true; 3]);
        audiences.forget(&peer);
        assert_eq!(wanted(&audiences, now), [true; 3]);
    }
}
