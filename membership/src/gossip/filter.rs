//! Pure: what chitchat hears of the messages that arrive, and what the others hear of chitchat's.
//!
//! Here and in its parts, `now` is the time since this process began to gossip.

use super::{
    allegiance::{Allegiance, Hearing},
    claim::Claim,
    message::{self, Entry, Kind, Message, NO_DELTA, Start},
    parts::{self, Arrival, Sender},
    roster::{FirstHand, Heard, Roster},
};
use crate::hooks::mutant;
use std::{net::SocketAddr, time::Duration};

/// The most forgotten starts at its own address that a node is reminded of.
const FORGOTTEN: usize = 8;
/// How long a datagram may travel. Without this margin, two processes that have started together each take the other for the younger.
const TRANSIT: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Filter {
    pub(super) claim: Claim,
    pub(super) allegiance: Allegiance,
    pub(super) roster: Roster,
    rest_of_syn: Vec<u8>,
    serial: u16,
}

/// What becomes of a message that has arrived.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Pass(Passed),
    /// Its sender belongs to the cluster of this id.
    OtherCluster(u64),
    Malformed,
    Ignore,
}

/// A message for chitchat.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Passed {
    pub(super) message: Vec<u8>,
    /// Some nodes are left out, because chitchat has no room for them.
    pub(super) is_cut: bool,
    /// The id of its sender, if another process counts under that.
    pub(super) duplicate: Option<String>,
    /// The payload that tells it so.
    pub(super) answer: Option<Vec<u8>>,
}

impl Filter {
    pub(super) fn new(cluster: &str, claim: Claim, allegiance: Allegiance, roster: Roster) -> Self {
        let rest_of_syn = message::rest_of_syn(cluster);
        Self { claim, allegiance, roster, rest_of_syn, serial: 0 }
    }

    /// The payloads of the datagrams that carry a message of chitchat.
    pub(super) fn outgoing(&mut self, to: SocketAddr, bytes: &[u8], now: Duration) -> Vec<Vec<u8>> {
        let Some(mut message) = Message::decode(bytes) else { return Vec::new() };
        if message.kind == Kind::Ack && message.rest == NO_DELTA {
            // Nobody waits for it, so it would only wake its receiver.
            return Vec::new();
        }
        if self.claim.is_probing(now) {
            message.entries.clear();
        } else if let Some(own) = message.entries.iter().find(|entry| entry.name == self.claim.name) {
            self.claim.heartbeat = own.heartbeat;
            self.roster.tell(&mut message.entries, &self.claim.name, now);
            message.entries.extend(self.roster.forgotten_at(to).take(FORGOTTEN));
        }
        self.serial = self.serial.wrapping_add(1);
        if mutant::active("gossip_in_one_datagram") {
            vec![parts::whole(&message, self.sender(now))]
        } else {
            parts::split(&message, self.sender(now), self.serial)
        }
    }

    pub(super) fn incoming(&mut self, arrival: &Arrival, now: Duration) -> Verdict {
        let (from, sender, mut rest) = (arrival.origin.address, arrival.sender, Vec::new());
        let Some(mut message) = arrival.message(&mut rest) else { return Verdict::Malformed };
        match self.allegiance.hear(sender.cluster_id, message.kind, now) {
            Hearing::Listen => {}
            Hearing::NotYet => return Verdict::Ignore,
            Hearing::OtherCluster => return Verdict::OtherCluster(sender.cluster_id),
        }
        self.claim.hear(from, sender, &message, now);
        let start = Start { number: sender.number, address: from };
        let own = message.entries.iter().find(|entry| entry.start == start && entry.heartbeat > 0).copied();
        if own.is_some() && arrival.is_whole() {
            self.claim.hear_all(sender.age, &message.entries);
        }
        if self.claim.is_probing(now) {
            return Verdict::Ignore;
        }
        let is_probe = message.kind == Kind::Syn && message.entries.is_empty();
        let is_anonymous = own.is_none() && message.kind != Kind::Ack && !is_probe;
        if is_anonymous || own.is_some_and(|own| self.is_of_a_copy(&own, &message)) {
            return Verdict::Ignore;
        }
        let rightful = own.and_then(|own| self.rightful_instead_of(&own, arrival, now));
        // Only a SYN is answered, or two nodes that refuse each other would never stop.
        let answer = rightful.filter(|_| message.kind == Kind::Syn).map(|rightful| {
            let answer = Message { kind: Kind::SynAck, entries: vec![rightful], rest: NO_DELTA };
            parts::whole(&answer, self.sender(now))
        });
        if rightful.is_some() {
            // It introduces nobody. It still learns of the cluster, so that it founds no other.
            message.entries.retain(|entry| self.roster.counts(entry) || entry.name == self.claim.name);
        }
        let (passed, is_cut) = self.sift(&message.entries, now);
        // Of two entries of one start chitchat takes the last.
        let mut entries = self.roster.padding(is_probe || !arrival.is_whole());
        entries.extend(passed);
        let rest = match message.kind {
            _ if arrival.is_whole() => message.rest,
            Kind::Syn => &self.rest_of_syn,
            Kind::SynAck | Kind::Ack => NO_DELTA,
        };
        let message = Message { kind: message.kind, entries, rest }.encode();
        Verdict::Pass(Passed { message, is_cut, duplicate: rightful.map(|it| it.name.to_owned()), answer })
    }

    /// The entries that chitchat gets, and whether it lacks the room for others.
    fn sift<'a>(&mut self, entries: &[Entry<'a>], now: Duration) -> (Vec<Entry<'a>>, bool) {
        let (mut passed, mut is_cut) = (Vec::with_capacity(entries.len()), false);
        // The latest start of a node first, so that earlier ones never count.
        for entry in entries.iter().rev() {
            let heard = match entry.name == self.claim.name {
                true if entry.start == self.claim.start => Heard::Passed,
                true => Heard::Refused,
                false => self.roster.hear(entry, None, now),
            };
            is_cut |= heard == Heard::NoRoom;
            passed.extend((heard == Heard::Passed).then_some(*entry));
        }
        // Chitchat builds its map fastest from sorted entries.
        passed.reverse();
        (passed, is_cut)
    }

    /// Whether the sender, whose entry is `own`, is a stranger that knows another process under this node's id. It belongs to a copy
    /// of this cluster, or has yet to learn that this node has moved.
    fn is_of_a_copy(&self, own: &Entry, message: &Message) -> bool {
        self.allegiance.recorded.is_some()
            && own.name != self.claim.name
            && !self.roster.counts(own)
            && message.entries.iter().any(|entry| self.claim.is_contested_by(entry))
            && !mutant::newcomer_wins()
    }

    /// The start that counts under the name of the sender, whose entry is `own`, unless that is the sender.
    fn rightful_instead_of<'a>(
        &mut self,
        own: &Entry<'a>,
        arrival: &Arrival,
        now: Duration,
    ) -> Option<Entry<'a>> {
        if own.name == self.claim.name {
            // Gossip reaches its own node under an alias among the seeds.
            let me = Entry { heartbeat: self.claim.heartbeat, ..Entry::mention(own.name, self.claim.start) };
            return (me.start != own.start).then_some(me);
        }
        let is_senior = arrival.sender.age.saturating_add(TRANSIT) > now;
        let first_hand = FirstHand { source: arrival.origin.source, is_senior };
        let is_refused = self.roster.hear(own, Some(first_hand), now) == Heard::Refused;
        self.roster.entry(own.name).filter(|_| is_refused)
    }

    fn sender(&self, now: Duration) -> Sender {
        Sender { cluster_id: self.allegiance.cluster_id(now), number: self.claim.start.number, age: now }
    }
}
