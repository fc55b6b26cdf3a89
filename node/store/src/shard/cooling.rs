//! Which strings a shard keeps plain, and which it has compressed.
//!
//! A new string waits in a queue, and is compressed when newer ones have pushed it out, or when nobody reads it. It keeps its place
//! in the order of eviction. A second read soon after the first makes it plain again.

use super::*;
use crate::{
    compression::{Codec, Compression},
    eviction::policy::FirstReads,
    limits::{COLD_KEY_BYTES, COMPRESSED_BYTES, PLAIN_PART, PLAIN_TIME},
};
use std::collections::VecDeque;

/// Entries that one step of a sweep visits.
const SWEPT_AT_ONCE: usize = 32;
/// The history of reads is sized for one in so many values: about as many as the queue holds.
const REMEMBERED_PART: u64 = 4;

#[derive(Default)]
pub(super) struct Cooling {
    /// `None` while compression is off.
    rules: Option<Arc<Compression>>,
    queue: VecDeque<Warm>,
    /// Of the values in the queue, including those that were replaced since.
    queued_bytes: u64,
    /// How far new rules have been applied to older values: a vnode, and the last hash in it.
    sweep: Option<(Vnode, Option<u64>)>,
    /// Compressed values that were read once.
    read: FirstReads,
}

/// A plain value in the queue.
struct Warm {
    vnode: Vnode,
    hash: u64,
    /// Tells it from later versions, which have their own places.
    change_tag: Tag,
    len: u32,
    /// `None` if no user has written it, so that it is cold from the start.
    since: Option<UnixMillis>,
}

/// Which values are to be compressed now.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Due {
    /// Those that newer ones have pushed out of the queue.
    Overflow,
    /// Also those that nobody reads, and those that are older than the rules.
    All,
}

/// A value to compress outside the lock.
pub(crate) struct Job {
    vnode: Vnode,
    hash: u64,
    pub(crate) codec: Codec,
    pub(crate) value: Value,
}

impl Cooling {
    pub(super) fn bytes(&self) -> u64 {
        (self.queue.capacity() * size_of::<Warm>()) as u64 + self.read.bytes()
    }

    /// The codec for a plain string.
    pub(super) fn codec(&self, key: &[u8], len: usize) -> Codec {
        let rules = self.rules.as_ref().filter(|_| len >= COMPRESSED_BYTES && key.len() < COLD_KEY_BYTES);
        rules.map_or(Codec::Off, |rules| rules.codec(key))
    }

    fn push(&mut self, warm: Warm) {
        self.queued_bytes += u64::from(warm.len);
        if warm.since.is_some() { self.queue.push_back(warm) } else { self.queue.push_front(warm) }
    }
}

impl Shard {
    pub(crate) fn compression(&self) -> Option<&Compression> {
        self.cooling.rules.as_deref()
    }

    /// From when on [`Self::next_to_compress`] has a step to take.
    pub(crate) fn cooling_due(&self) -> Option<UnixMillis> {
        if self.cooling.sweep.is_some() || self.cooling.queued_bytes > self.plain_share() {
            return Some(UnixMillis(0));
        }
        self.cooling.queue.front()?.since.map_or(Some(UnixMillis(0)), |since| since.checked_add(PLAIN_TIME))
    }

    pub(crate) fn set_compression(&mut self, rules: Option<Arc<Compression>>) {
        if rules != self.cooling.rules {
            let sweep = (rules.is_some() && self.values().count > 0).then_some((Vnode(0), None));
            self.cooling = Cooling { rules, sweep, ..Cooling::default() };
        }
    }

    /// Queues a value that has just been stored plain, if the rules cover it.
    #[inline]
    pub(super) fn note_plain(&mut self, new: &New<'_>, value: Option<&Value>, since: Option<UnixMillis>) {
        let len = value.map_or(0, Value::string_len);
        if self.cooling.codec(new.key, len) != Codec::Off {
            let (vnode, change_tag) = (new.fields.vnode, new.fields.rank().stamp());
            self.cooling.push(Warm { vnode, hash: new.hash, change_tag, len: len as u32, since });
        }
    }

    /// Takes one step. `None` if nothing is due, and `Some(None)` if the step has found nothing to compress.
    pub(crate) fn next_to_compress(&mut self, due: Due, now: UnixMillis) -> Option<Option<Job>> {
        let overflows = self.cooling.queued_bytes > self.plain_share();
        let is_idle = |since| due == Due::All && now.saturating_since(since) >= PLAIN_TIME;
        let Some(warm) = self.cooling.queue.pop_front_if(|warm| overflows || warm.since.is_none_or(is_idle))
        else {
            return (due == Due::All && self.sweep()).then_some(None);
        };
        self.cooling.queued_bytes -= u64::from(warm.len);
        let Warm { vnode, hash, change_tag, since, .. } = warm;
        let found = self.entries.find_by_hash(vnode, hash);
        let found = found.filter(|at| self.is_plain(*at) && self.entries.rank(*at).stamp() == change_tag);
        if found.is_some() && !overflows && since.is_some_and(|since| self.read_times.get(hash) > since) {
            self.cooling.push(Warm { since: Some(now), ..warm });
            return Some(None);
        }
        Some(found.map(|at| Job { vnode, hash, codec: self.codec_of(at), value: self.entries.value(at) }))
    }

    /// Puts `body` in the place of the job's value, if that is still held.
    pub(crate) fn store_compressed(&mut self, job: &Job, body: &Body<'_>) {
        let is_same = |at: &Loc| {
            let mut pieces = self.entries.value_pieces(*at);
            self.is_plain(*at)
                && pieces.try_fold(job.value.as_bytes(), <[u8]>::strip_prefix).is_some_and(<[u8]>::is_empty)
        };
        if let Some(at) = self.entries.find_by_hash(job.vnode, job.hash).filter(is_same) {
            self.reform(at, job.hash, body, None);
            self.shed(EVICTIONS, Need::Value);
        }
    }

    /// Makes a compressed value plain again if it was read a moment ago, too.
    #[cold]
    pub(super) fn note_compressed_hit(&mut self, at: Loc, hash: u64, now: UnixMillis) {
        let growth = self.entries.value_len(at) as u64;
        // The queue may overflow a little until the next write or step of expiry.
        let has_room = self.cooling.queued_bytes + growth <= self.plain_share() * 5 / 4
            && (self.entries.list(at) != SPARED || self.fits(growth, 0));
        if self.cooling.read.returns(hash, self.entries.in_memory().count / REMEMBERED_PART) && has_room {
            self.store_plain(at, hash, &self.entries.value(at), None, now);
        }
        self.shed(EVICTIONS, Need::Value);
    }

    /// Gives a cold entry its plain value back.
    pub(super) fn store_plain(
        &mut self,
        at: Loc,
        hash: u64,
        value: &Value,
        list: Option<usize>,
        now: UnixMillis,
    ) {
        let (fields, key) = (self.entries.fields(at), self.entries.key(at));
        self.reform(at, hash, &Body::of(Some(value)), list);
        self.note_plain(&New::without_value(hash, fields, &key), Some(value), Some(now));
    }

    /// Stores the same version in another form, and moves it to `list` if there is one. Digests and listeners see no change.
    /// Returns false, and changes nothing, if the arena is exhausted.
    pub(super) fn reform(&mut self, at: Loc, hash: u64, body: &Body<'_>, list: Option<usize>) -> bool {
        let (fields, key) =
            (Fields { value_len: body.len(), ..self.entries.fields(at) }, self.entries.key(at));
        let new = New { body: Some(body), ..New::without_value(hash, fields, &key) };
        let Some((at, old)) = self.rewrite(at, &new) else { return false };
        if let Some(list) = list {
            self.entries.set_uses(at, 0);
            self.entries.move_first(at, list);
        }
        old.into_iter().for_each(|old| self.entries.free(old));
        true
    }

    /// Queues the next values that are older than the rules. Returns false if none is left.
    fn sweep(&mut self) -> bool {
        let Some((vnode, after)) = self.cooling.sweep else { return false };
        let mut visited = Vec::with_capacity(SWEPT_AT_ONCE);
        let is_end = self.in_order(self.entries.walk(vnode, after.unwrap_or(0)), after, |hash, at| {
            visited.push((hash, at));
            visited.len() < SWEPT_AT_ONCE
        });
        self.cooling.sweep = match is_end {
            true => Some((Vnode(vnode.0 + 1), None)).filter(|(next, _)| next.0 < self.entries.vnodes()),
            false => visited.last().map(|(hash, _)| (vnode, Some(*hash))),
        };
        for (hash, at) in visited {
            if self.is_plain(at) && self.codec_of(at) != Codec::Off {
                let (change_tag, len) = (self.entries.rank(at).stamp(), self.entries.value_len(at) as u32);
                self.cooling.push(Warm { vnode, hash, change_tag, len, since: None });
            }
        }
        self.shed(EVICTIONS, Need::Value);
        true
    }

    fn plain_share(&self) -> u64 {
        (self.limits.bytes - self.limits.lent) / PLAIN_PART
    }

    fn is_plain(&self, at: Loc) -> bool {
        self.is_live(at) && record::form(self.entries.head(at)).is_plain()
    }

    fn codec_of(&self, at: Loc) -> Codec {
        self.cooling.codec(&self.entries.key(at), self.entries.value_len(at))
    }
}
