//! Pure: the operations that wait for a slow owner, because that may be alone with one of their keys.
//!
//! Their round goes on without them, and so do the next ones. Its question to that owner stays open, as a *search*. The late promise
//! counts towards no quorum. It only yields [findings](Finding), which the next round of those operations takes in the place of that owner.
//!
//! A finding is what an owner would say that has heard nothing since. Such an owner would know no newer ring record, and would keep the
//! others from settling. So a finding is void under another fence or above its floor.
//!
//! A search outlasts the patience of a coordinator. So the leader gives its operations back in time, and they join it again when they return.

use crate::atomic::{
    evidence::{Evidence, Finding},
    patience,
    queue::Waiting,
};
use shoal_node_base::limits;
use shoal_peer::round::{RoundAnswer, RoundResult};
use shoal_proto::types::{Key, Owners, Refusal, Tag, Vnode};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// The vnode and the ballot of the round that has begun a search.
pub(super) type SearchId = (Vnode, Tag);

/// The owners that a round has left behind.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Unheard {
    pub(crate) owners: Owners,
    /// When they are given up.
    pub(crate) until: Duration,
    /// When the operations of the round have to be given back.
    pub(crate) held_until: Duration,
}

/// Under which rounds findings hold.
#[derive(Debug, Clone, Copy)]
pub(super) struct Validity {
    pub(super) fence: u64,
    pub(super) floor: Option<Tag>,
}

/// The searches of one lane.
#[derive(Default)]
pub(crate) struct Searches {
    all: BTreeMap<SearchId, Search>,
    /// The searches of each operation. A script has several if it finds its keys one by one.
    of_operations: BTreeSet<(u128, Tag)>,
    wakes: BTreeSet<(Duration, SearchId)>,
    bytes: usize,
    /// The operations whose search has ended.
    pub(super) resumed: Vec<(Vnode, Waiting)>,
    /// Those that go back to their coordinators.
    pub(super) given_back: Vec<Waiting>,
}

struct Search {
    /// About the keys that were missing.
    evidence: Evidence,
    /// The places of these keys in the question, and how many that has.
    places: (Vec<usize>, usize),
    /// It has ended once there is none.
    unheard: Unheard,
    validity: Validity,
    /// An owner could not tell what it holds, as when a large promise has gone apart and later rounds have overtaken it.
    has_failed: bool,
    /// The operations that have no answer yet.
    operations: Vec<u128>,
    waiting: Vec<Waiting>,
    deadline: Duration,
    bytes: usize,
}

impl Searches {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Whether it has operations to hand back.
    #[inline]
    pub(crate) fn has_news(&self) -> bool {
        !self.resumed.is_empty() || !self.given_back.is_empty()
    }

    /// When it next has something to do.
    #[inline]
    pub(crate) fn wake(&self) -> Option<Duration> {
        self.wakes.first().map(|(wake, _)| *wake)
    }

    /// Begins a search for the keys that the `evidence` of a round [seeks](Evidence::seeks). Returns the operations if there is no room.
    pub(super) fn begin(
        &mut self,
        (vnode, evidence): (Vnode, &Evidence),
        (unheard, validity): (Unheard, Validity),
        waiting: Vec<Waiting>,
        deadline: Duration,
    ) -> Result<(), Vec<Waiting>> {
        let places = Vec::from_iter((0..evidence.keys.len()).filter(|place| evidence.seeks(*place)));
        let (evidence, places) = (evidence.about(&places), (places, evidence.keys.len()));
        let promises = evidence.promises.iter().map(|(_, promise)| promise.bytes());
        let bytes = waiting.iter().map(|it| it.bytes).chain(promises).sum();
        if self.bytes + bytes > limits::ATOMIC_QUEUE_BYTES {
            return Err(waiting);
        }
        let (id, operations) = ((vnode, evidence.ballot.tag), Vec::from_iter(waiting.iter().map(number)));
        self.of_operations.extend(operations.iter().map(|operation| (*operation, id.1)));
        let search = Search {
            evidence,
            places,
            unheard,
            validity,
            has_failed: false,
            operations,
            waiting,
            deadline,
            bytes,
        };
        self.put(id, search);
        Ok(())
    }

    /// The search of this operation that has not ended.
    pub(super) fn open_for(&self, vnode: Vnode, waiting: &Waiting) -> Option<SearchId> {
        self.of(vnode, number(waiting)).find(|(_, search)| search.is_open()).map(|(id, _)| id)
    }

    /// Takes an operation again that was given back, and has `time` left.
    pub(super) fn join(&mut self, id: SearchId, waiting: Waiting, now: Duration, time: Duration) {
        let Some(mut search) = self.take(id) else { return self.resumed.push((id.0, waiting)) };
        let (held_until, limit) = (&mut search.unheard.held_until, now + patience::hold(time));
        *held_until = if search.waiting.is_empty() { limit } else { limit.min(*held_until) };
        // Only one attempt at each operation has room here.
        self.given_back.extend(search.waiting.extract_if(.., |earlier| number(earlier) == number(&waiting)));
        search.waiting.push(waiting);
        self.put(id, search);
    }

    /// Whether this search waits for the answer of `owner`.
    pub(super) fn awaits(&self, id: SearchId, owner: u16) -> bool {
        self.all.get(&id).is_some_and(|search| search.unheard.owners.contains(&owner))
    }

    /// Takes an answer that it [awaits](Self::awaits).
    pub(super) fn hear(&mut self, id: SearchId, owner: u16, outcome: RoundResult) {
        let Some(mut search) = self.take(id) else { return };
        search.unheard.owners.retain(|other| *other != owner);
        match outcome {
            Ok(RoundAnswer::Promise(mut promise)) if promise.copies.len() == search.places.1 => {
                promise.copies = search.places.0.iter().map(|place| promise.copies[*place].take()).collect();
                if self.bytes + search.bytes + promise.bytes() <= limits::ATOMIC_QUEUE_BYTES {
                    search.bytes += promise.bytes();
                    search.evidence.add(owner, promise);
                } else {
                    search.has_failed = true;
                }
            }
            Ok(RoundAnswer::Refused(Refusal::Outbid(_))) => search.has_failed = true,
            _ => {}
        }
        if !(0..search.evidence.keys.len()).any(|place| search.evidence.may_be_elsewhere(place)) {
            search.unheard.owners.clear();
        }
        self.put(id, search);
    }

    /// Does what is due by `now`.
    pub(super) fn advance(&mut self, now: Duration) {
        while let Some((_, id)) = self.wakes.first().copied().filter(|(wake, _)| *wake <= now)
            && let Some(mut search) = self.take(id)
        {
            if search.unheard.until.min(search.deadline) <= now {
                search.unheard.owners.clear();
            } else {
                self.given_back.append(&mut search.waiting);
            }
            if search.deadline <= now {
                search.operations.drain(..).for_each(|it| _ = self.of_operations.remove(&(it, id.1)));
            }
            self.put(id, search);
        }
    }

    /// What the searches of these `operations` have found out about `keys`, for a round with this fence and floor. `None` if that
    /// round has to wait for the owners itself.
    pub(super) fn findings(
        &self,
        (vnode, keys): (Vnode, &[Key]),
        operations: &[u128],
        round: Validity,
    ) -> Option<Vec<Finding>> {
        let searches = BTreeMap::from_iter(operations.iter().flat_map(|it| self.of(vnode, *it)));
        let mut findings = BTreeMap::<&Key, Finding>::new();
        for search in searches.into_values().filter(|it| !it.is_open()) {
            let Search { evidence, validity, .. } = search;
            if search.has_failed {
                return None;
            }
            let is_void = round.fence != validity.fence || round.floor > validity.floor;
            for (place, key) in evidence.keys.iter().enumerate().filter(|(_, key)| keys.contains(key)) {
                let finding = match (is_void, evidence.may_be_elsewhere(place)) {
                    (false, _) => evidence.finding(place)?,
                    // Owners that were given up are not waited for again.
                    (true, true) => Finding::nothing(key.clone()),
                    (true, false) => continue,
                };
                if findings.get(key).is_none_or(|earlier| earlier.rank() <= finding.rank()) {
                    findings.insert(key, finding);
                }
            }
        }
        Some(findings.into_values().collect())
    }

    /// Drops the findings of an operation that has its answer.
    pub(crate) fn forget(&mut self, vnode: Vnode, operation: u128) {
        for id in Vec::from_iter(self.of(vnode, operation).map(|(id, _)| id)) {
            self.of_operations.remove(&(operation, id.1));
            if let Some(mut search) = self.take(id) {
                search.operations.retain(|other| *other != operation);
                self.put(id, search);
            }
        }
    }

    fn of(&self, vnode: Vnode, operation: u128) -> impl Iterator<Item = (SearchId, &Search)> {
        let its = self.of_operations.range((operation, Tag::FIRST)..).take_while(move |it| it.0 == operation);
        its.filter_map(move |(_, ballot)| Some(((vnode, *ballot), self.all.get(&(vnode, *ballot))?)))
    }

    fn take(&mut self, id: SearchId) -> Option<Search> {
        let search = self.all.remove(&id)?;
        self.wakes.remove(&(search.wake(), id));
        self.bytes -= search.bytes;
        Some(search)
    }

    /// Keeps a search for as long as an operation may need it.
    fn put(&mut self, id: SearchId, mut search: Search) {
        if !search.is_open() || search.operations.is_empty() {
            self.resumed.extend(search.waiting.drain(..).map(|waiting| (id.0, waiting)));
        }
        if !search.operations.is_empty() {
            self.wakes.insert((search.wake(), id));
            self.bytes += search.bytes;
            self.all.insert(id, search);
        }
    }
}

impl Search {
    fn is_open(&self) -> bool {
        !self.unheard.owners.is_empty()
    }

    fn wake(&self) -> Duration {
        let Unheard { until, held_until, .. } = self.unheard;
        self.deadline.min(match (self.is_open(), self.waiting.is_empty()) {
            (false, _) => self.deadline,
            (true, true) => until,
            (true, false) => until.min(held_until),
        })
    }
}

fn number(waiting: &Waiting) -> u128 {
    waiting.operation.number.id
}
