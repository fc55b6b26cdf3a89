//! Pure: the busiest callers and the big keys of the last seconds, within fixed memory.
//!
//! Both tables work by Space-Saving, as [`crate::hot_keys`] does. A caller's main key is found by Boyer and Moore's majority vote.

use super::{Caller, shown_key};
use crate::limits;
use bytes::Bytes;
use std::{sync::Arc, time::Duration};
use xxhash_rust::xxh3::xxh3_64;

/// What is left of a count after each second.
const FADE: f64 = 0.7;
/// A row is dropped after so many seconds without a request.
const IDLE_SECONDS: u8 = 10;
/// So many bytes keep a node about as busy as one request.
const REQUEST_BYTES: f64 = 1_024.0;

#[derive(Debug, Default)]
pub(super) struct Sampler {
    callers: Table,
    big_keys: Table,
    /// The time that the counts stand for, faded as they are.
    seconds: f64,
}

/// The busiest first.
#[derive(Debug, Default)]
pub struct Samples {
    pub callers: Vec<Rate>,
    pub big_keys: Vec<Rate>,
}

/// Of a caller with its main key, or of a big key with its latest caller.
#[derive(Debug)]
pub struct Rate {
    pub caller: Arc<Caller>,
    pub key: Option<Bytes>,
    pub requests_per_second: f64,
    pub bytes_per_second: f64,
    pub largest: usize,
}

#[derive(Debug, Default)]
struct Table(Vec<(Arc<Caller>, Row)>);

#[derive(Debug, Default)]
struct Row {
    hash: u64,
    /// The load of the row whose place it has taken.
    inherited: f64,
    /// Requests as estimated from samples, and the big ones as counted.
    sampled: f64,
    big: f64,
    bytes: f64,
    largest: usize,
    /// The key that leads the vote, by how much load, and whether it has had a second vote.
    key: Bytes,
    key_hash: u64,
    lead: f64,
    is_seconded: bool,
    idle_seconds: u8,
}

impl Sampler {
    pub(super) fn count_requests(&mut self, caller: &Arc<Caller>, key: &[u8], requests: u32) {
        let row = self.callers.row(caller.group(), caller);
        row.sampled += f64::from(requests);
        row.vote(key, requests.into());
    }

    pub(super) fn count_big(&mut self, caller: &Arc<Caller>, key: &[u8], bytes: usize) {
        for row in [self.callers.row(caller.group(), caller), self.big_keys.row(xxh3_64(key), caller)] {
            (row.big, row.bytes, row.largest) =
                (row.big + 1.0, row.bytes + bytes as f64, row.largest.max(bytes));
            row.vote(key, bytes as f64 / REQUEST_BYTES);
        }
    }

    /// Ends a second, which has taken as long as `passed`.
    pub(super) fn conclude(&mut self, passed: Duration) -> Samples {
        self.seconds = self.seconds * FADE + passed.as_secs_f64();
        Samples {
            callers: self
                .callers
                .conclude(self.seconds, |row| row.is_seconded && 3.0 * row.lead >= row.load()),
            big_keys: self.big_keys.conclude(self.seconds, |_| true),
        }
    }
}

impl Table {
    /// The row of `hash`. If there is no room for it, it replaces the least busy one.
    fn row(&mut self, hash: u64, caller: &Arc<Caller>) -> &mut Row {
        let place = self.0.iter().position(|(_, row)| row.hash == hash).unwrap_or_else(|| {
            let loads = self.0.iter().map(|(_, row)| row.load() + row.inherited).enumerate();
            let least =
                loads.min_by(|a, b| a.1.total_cmp(&b.1)).filter(|_| self.0.len() == limits::SAMPLED_ROWS);
            let inherited = least.map_or(0.0, |(place, load)| {
                self.0.swap_remove(place);
                load
            });
            self.0.push((caller.clone(), Row { hash, inherited, ..Row::default() }));
            self.0.len() - 1
        });
        let (latest, row) = &mut self.0[place];
        (*latest, row.idle_seconds) = (caller.clone(), 0);
        row
    }

    fn conclude(&mut self, seconds: f64, names_key: fn(&Row) -> bool) -> Vec<Rate> {
        self.0.retain(|(_, row)| row.idle_seconds < IDLE_SECONDS);
        self.0.sort_by(|(_, a), (_, b)| b.load().total_cmp(&a.load()));
        let rates = Vec::from_iter(self.0.iter().take(limits::TRAFFIC_ROWS).map(|(caller, row)| Rate {
            caller: caller.clone(),
            key: names_key(row).then(|| row.key.clone()),
            requests_per_second: row.sampled.max(row.big) / seconds,
            bytes_per_second: row.bytes / seconds,
            largest: row.largest,
        }));
        for (_, Row { inherited, sampled, big, bytes, lead, idle_seconds, .. }) in &mut self.0 {
            [inherited, sampled, big, bytes, lead].into_iter().for_each(|count| *count *= FADE);
            *idle_seconds += 1;
        }
        rates
    }
}

impl Row {
    fn load(&self) -> f64 {
        self.sampled + self.bytes / REQUEST_BYTES
    }

    fn vote(&mut self, key: &[u8], load: f64) {
        let hash = xxh3_64(key);
        if hash == self.key_hash {
            (self.lead, self.is_seconded) = (self.lead + load, true);
        } else if load <= self.lead {
            self.lead -= load;
        } else {
            (self.key, self.key_hash, self.lead, self.is_seconded) =
                (shown_key(key), hash, load - self.lead, false);
        }
    }
}
