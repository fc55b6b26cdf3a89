//! Pure: whether this process may go on under its node id.
//!
//! Only a *senior*, a process that ran before this one, is believed about a rival. So a newcomer ends nobody but itself.
//!
//! - Until another node has accepted it, a process yields to a later start, and to an earlier one that lives.
//! - From then on it yields only when a senior answers that a later start has taken its place. That happens while it is silent.
//! - A member that starts at a new address may be a copy of one that runs. It *probes* first: it asks without naming itself, until it
//!   knows that its last start is dead.

use super::{
    message::{Entry, Kind, Message, Start},
    parts::Sender,
};
use crate::hooks::mutant;
use std::{net::SocketAddr, time::Duration};

/// How often a rival's heartbeat must rise to prove that it lives. The last heartbeats of a dead one are still on their way.
const RISES: u32 = 3;

#[derive(Debug)]
pub(super) struct Claim {
    pub(super) name: String,
    pub(super) start: Start,
    /// The last heartbeat that this process has told.
    pub(super) heartbeat: u64,
    silence: Duration,
    standing: Standing,
    /// The earlier start elsewhere that others vouch for.
    watched: Option<Watched>,
    /// The start to which this process yields. Its own, if that number was given before.
    rival: Option<Start>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Standing {
    Probing,
    Announced,
    Accepted,
}

#[derive(Debug, Clone, Copy)]
struct Watched {
    start: Start,
    heartbeat: u64,
    rises: u32,
    rose: Duration,
}

impl Claim {
    pub(super) fn new(name: &str, start: Start, has_moved: bool, silence: Duration) -> Self {
        let probes = has_moved && !mutant::newcomer_wins();
        let standing = if probes { Standing::Probing } else { Standing::Announced };
        let name = name.to_owned();
        Self { name, start, heartbeat: 0, silence, standing, watched: None, rival: None }
    }

    pub(super) fn rival(&self) -> Option<Start> {
        self.rival
    }

    /// Goes on as the next start. Returns its number.
    pub(super) fn renumber(&mut self) -> u64 {
        self.start.number += 1;
        self.heartbeat = 0;
        self.start.number
    }

    /// Whether this process still keeps its name to itself.
    pub(super) fn is_probing(&mut self, now: Duration) -> bool {
        let last_sign = self.watched.map_or(Duration::ZERO, |watched| watched.rose);
        if self.standing == Standing::Probing && self.rival.is_none() && now - last_sign >= self.silence {
            self.standing = Standing::Announced;
        }
        self.standing == Standing::Probing
    }

    /// Whether `entry` vouches for a process elsewhere under this node's id.
    pub(super) fn is_contested_by(&self, entry: &Entry) -> bool {
        entry.name == self.name && entry.start.address != self.start.address && entry.heartbeat > 0
    }

    /// Takes in what the node at `from` says under this node's id.
    pub(super) fn hear(&mut self, from: SocketAddr, sender: Sender, message: &Message, now: Duration) {
        let namesakes = message.entries.iter().filter(|entry| entry.name == self.name);
        // A message may name earlier starts, too.
        let latest = namesakes.max_by_key(|it| (it.start.number, it.start != self.start));
        let Some(entry) = latest.filter(|_| from != self.start.address) else { return };
        let is_accepted = self.standing == Standing::Accepted;
        let is_believed = sender.age > now && (!is_accepted || message.kind == Kind::SynAck);
        if entry.start == self.start && entry.heartbeat <= self.heartbeat {
            if entry.heartbeat > 0 {
                self.standing = Standing::Accepted;
            }
        } else if entry.start.number >= self.start.number {
            if is_believed || mutant::newcomer_wins() {
                self.rival.get_or_insert(entry.start);
            }
        } else if is_believed && !is_accepted && self.is_contested_by(entry) {
            self.watch(entry, now);
        }
    }

    /// Takes in the whole digest of a node that has run for `age`. If that knows of no rival, there is no need to probe on.
    pub(super) fn hear_all(&mut self, age: Duration, entries: &[Entry]) {
        let knows_cluster = age > 2 * self.silence;
        let is_free = self.rival.is_none() && !entries.iter().any(|entry| self.is_contested_by(entry));
        if self.standing == Standing::Probing && knows_cluster && is_free && self.watched.is_none() {
            self.standing = Standing::Announced;
        }
    }

    fn watch(&mut self, entry: &Entry, now: Duration) {
        let first = Watched { start: entry.start, heartbeat: entry.heartbeat, rises: 0, rose: now };
        let watched = match self.watched {
            Some(it) if it.start == entry.start && it.heartbeat < entry.heartbeat => {
                Watched { rises: it.rises + 1, ..first }
            }
            Some(it) if it.start.number >= entry.start.number => return,
            _ => first,
        };
        self.watched = Some(watched);
        if watched.rises >= RISES && now >= self.silence && !mutant::newcomer_wins() {
            self.rival.get_or_insert(entry.start);
        }
    }
}
