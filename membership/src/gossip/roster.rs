//! Pure: which start counts for each of the other nodes.
//!
//! Chitchat believes every start that any digest names, and passes it on. The roster stands before it:
//!
//! - One start counts for a node. Earlier ones are neither heard nor told.
//! - A later start takes its place at once at the same address, which two processes cannot hold. Elsewhere it waits until the
//!   known one is silent.
//! - A start is vouched for only by those who see it live. So the dead do not pass from one newcomer to the next.
//! - Chitchat gets no more starts than its digest has room for.

use super::message::{Entry, Start};
use crate::{config::GossipConfig, hooks::mutant};
use shoal_proto::types::MAX_NODE_ID_BYTES;
use std::{collections::BTreeMap, net::SocketAddr, sync::Arc, time::Duration};

/// The most bytes of chitchat's digest. At 65,407 it panics.
const MAX_DIGEST_BYTES: usize = 60_000;
/// The most nodes that are remembered. Beyond it those go first that have been silent for longest.
const MAX_NODES: usize = 8_192;

/// The start that counts for a node.
#[derive(Debug)]
struct Known {
    start: Start,
    heartbeat: u64,
    /// When the heartbeat last rose, or was first heard of.
    rose: Duration,
    /// It has spoken to this node, or its heartbeat has risen.
    is_witnessed: bool,
    /// What the view was last told.
    is_live: bool,
    /// Where its own datagrams come from.
    source: Option<SocketAddr>,
    /// The last of chitchat's digests in which it stood, or after which chitchat was given it.
    digest: u64,
}

/// The process that an entry is about has sent it.
#[derive(Debug, Clone, Copy)]
pub(super) struct FirstHand {
    pub(super) source: SocketAddr,
    /// It may have run before this process did.
    pub(super) is_senior: bool,
}

/// What becomes of an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Heard {
    /// Chitchat gets it.
    Passed,
    /// It is of no use to chitchat.
    Stale,
    /// Chitchat has no room for it.
    NoRoom,
    /// Another process counts under that name.
    Refused,
}

#[derive(Debug)]
pub(super) struct Roster {
    silence: Duration,
    grace: Duration,
    nodes: BTreeMap<Arc<str>, Known>,
    /// How many digests chitchat has made.
    digests: u64,
    /// The bytes by which the last one may still grow.
    room: usize,
    /// The starts in the last one that nobody is to be told the keys of unasked.
    unvouched: Vec<(String, Start)>,
    /// When a new start last spoke to this node.
    pub(super) greeted: Option<Duration>,
}

impl Known {
    fn lives(&self, now: Duration, silence: Duration) -> bool {
        self.is_live || (self.is_witnessed && now - self.rose < silence)
    }

    fn yields_to(&self, start: Start, first_hand: Option<FirstHand>, lives: bool) -> bool {
        if mutant::newcomer_wins() {
            return start.number > self.start.number;
        }
        if !lives {
            // An earlier start that runs is told to end, but only by its seniors. The others have to go by its word.
            return start.number >= self.start.number || first_hand.is_some_and(|it| it.is_senior);
        }
        // A copy may advertise the address of its original, but cannot send from there.
        let is_elsewhere = first_hand.zip(self.source).is_some_and(|(it, source)| it.source != source);
        start.number > self.start.number && start.address == self.start.address && !is_elsewhere
    }
}

impl Roster {
    pub(super) fn new(timing: &GossipConfig) -> Self {
        Self {
            silence: timing.silence(),
            grace: timing.grace,
            nodes: BTreeMap::new(),
            digests: 1,
            room: MAX_DIGEST_BYTES,
            unvouched: Vec::new(),
            greeted: None,
        }
    }

    /// Takes in an entry of another node's digest.
    pub(super) fn hear(&mut self, entry: &Entry, first_hand: Option<FirstHand>, now: Duration) -> Heard {
        let known = match self.nodes.get_mut(entry.name) {
            Some(known) if known.start == entry.start => known,
            _ if entry.heartbeat == 0 || entry.name.len() > MAX_NODE_ID_BYTES => return Heard::Stale,
            Some(known) if !known.yields_to(entry.start, first_hand, known.lives(now, self.silence)) => {
                return Heard::Refused;
            }
            _ => return self.admit(entry, first_hand, now),
        };
        if entry.heartbeat > known.heartbeat {
            (known.heartbeat, known.rose, known.is_witnessed) = (entry.heartbeat, now, true);
        } else if known.digest != self.digests {
            return Heard::Stale;
        }
        known.source = first_hand.map(|it| it.source).or(known.source);
        if known.digest != self.digests {
            let Some(room) = self.room.checked_sub(entry.bytes()) else { return Heard::NoRoom };
            (self.room, known.digest) = (room, self.digests);
        }
        Heard::Passed
    }

    fn admit(&mut self, entry: &Entry, first_hand: Option<FirstHand>, now: Duration) -> Heard {
        let Some(room) = self.room.checked_sub(entry.bytes()) else { return Heard::NoRoom };
        self.room = room;
        self.greeted = first_hand.map(|_| now).or(self.greeted);
        let known = Known {
            start: entry.start,
            heartbeat: entry.heartbeat,
            rose: now,
            is_witnessed: first_hand.is_some(),
            is_live: false,
            source: first_hand.map(|it| it.source),
            digest: self.digests,
        };
        self.nodes.insert(entry.name.into(), known);
        Heard::Passed
    }

    /// Makes of chitchat's digest the one that is told. The entry of `me` stays as it is.
    pub(super) fn tell(&mut self, entries: &mut Vec<Entry>, me: &str, now: Duration) {
        self.digests += 1;
        self.room = MAX_DIGEST_BYTES.saturating_sub(entries.iter().map(Entry::bytes).sum());
        self.unvouched.clear();
        entries.retain_mut(|entry| {
            let mut known = self.nodes.get_mut(entry.name).filter(|known| known.start == entry.start);
            known.iter_mut().for_each(|known| known.digest = self.digests);
            if entry.name == me || known.as_ref().is_some_and(|known| known.lives(now, self.silence)) {
                return true;
            }
            self.unvouched.push((entry.name.to_owned(), entry.start));
            entry.heartbeat = 0;
            known.is_some()
        });
    }

    /// The starts at `address` that chitchat has forgotten. Whoever runs there now may have lost count of them.
    pub(super) fn forgotten_at(&self, address: SocketAddr) -> impl Iterator<Item = Entry<'_>> {
        let is_meant = move |known: &Known| known.start.address == address && known.digest != self.digests;
        self.nodes.iter().filter(move |(_, it)| is_meant(it)).map(|(name, it)| Entry::mention(name, it.start))
    }

    /// Entries that keep chitchat from sending the keys of starts that a digest leaves out. A digest that `has_holes` leaves out living
    /// ones, too.
    pub(super) fn padding(&self, has_holes: bool) -> Vec<Entry<'_>> {
        let mut padding = Vec::from_iter(self.unvouched.iter().map(|(name, it)| Entry::mention(name, *it)));
        if has_holes {
            let held = self.nodes.iter().filter(|(_, known)| known.digest == self.digests);
            padding.extend(held.map(|(name, known)| Entry::mention(name, known.start)));
        }
        padding
    }

    /// Whether `entry` is of the start that counts under its name.
    pub(super) fn counts(&self, entry: &Entry) -> bool {
        self.nodes.get(entry.name).is_some_and(|known| known.start == entry.start)
    }

    /// The start that counts under `name`, with its last heartbeat.
    pub(super) fn entry<'a>(&self, name: &'a str) -> Option<Entry<'a>> {
        self.nodes.get(name).map(|it| Entry { heartbeat: it.heartbeat, ..Entry::mention(name, it.start) })
    }

    /// The starts that a view shows, each with whether it lives. `is_detected` is the opinion of the failure detector.
    pub(super) fn review(
        &mut self,
        is_detected: impl Fn(&Arc<str>, Start) -> bool,
        now: Duration,
    ) -> Vec<(Arc<str>, Start, bool)> {
        let mut shown = Vec::new();
        for (name, known) in &mut self.nodes {
            let silent = now - known.rose;
            known.is_live = is_detected(name, known.start) || (known.is_live && silent < self.silence);
            if known.is_live || silent < self.silence.max(self.grace) {
                shown.push((name.clone(), known.start, known.is_live));
            }
        }
        shown
    }

    /// Forgets the nodes that have been silent for the grace. Members are kept: one that loses its state file must learn how often it
    /// had started.
    pub(super) fn forget(&mut self, is_member: impl Fn(&str) -> bool, now: Duration) {
        let mut longest = self.silence.max(self.grace);
        if self.nodes.len() > MAX_NODES {
            let mut silences = Vec::from_iter(self.nodes.values().map(|known| now - known.rose));
            longest = longest.min(*silences.select_nth_unstable(MAX_NODES).1);
        }
        self.nodes.retain(|name, known| known.is_live || now - known.rose < longest || is_member(name));
    }
}
