//! No edit of a collection is lost or doubled: each member has the linearizable history of a counter, and lists keep their order.

use super::{Violation, linearizable, violation};
use crate::{
    atomic::{
        Exchange, Reply, Request, Sighting,
        collection::{Collection, Command, Kind},
    },
    evidence::Evidence,
};
use std::collections::{BTreeMap, BTreeSet};

const NAME: &str = "collections";

/// The first wrong answer about each collection.
pub(super) fn check(evidence: &Evidence, exchanges: &[Exchange]) -> Vec<Violation> {
    let keys: BTreeSet<_> = exchanges.iter().filter(|call| call.is_typed()).map(|call| call.id.key).collect();
    let check_key = |key| {
        let calls = Calls::new(exchanges.iter().filter(|call| call.concerns(key)).collect());
        let unexplained = calls.members().into_iter().filter_map(|member| {
            let counter: Vec<_> = calls.all.iter().filter_map(|call| calls.on_member(call, member)).collect();
            let (culprit, verdict) =
                linearizable::unexplained(evidence, &counter, key, linearizable::ORDERS)?;
            let whole = |part: &Exchange| calls.all.iter().copied().find(|call| call.id == part.id);
            let earlier = counter.iter().filter(|it| it.is_answered() && it.end < culprit.start);
            let last = earlier.max_by_key(|it| it.end).and_then(whole).map(|it| format!(" after {it}"));
            let call = whole(culprit)?;
            Some((call, format!("{verdict} member {member} in {call}{}", last.unwrap_or_default())))
        });
        let disordered = calls.all.iter().filter(|call| calls.is_disordered(call));
        let disordered = disordered.map(|call| (*call, format!("{call} is out of order")));
        let (culprit, what) = unexplained.chain(disordered).min_by_key(|(call, _)| call.end)?;
        Some(violation(NAME, exchanges, culprit, what))
    };
    keys.into_iter().filter_map(check_key).collect()
}

/// The calls on one collection.
struct Calls<'a> {
    all: Vec<&'a Exchange>,
    /// The call that has added each member of a list.
    pushes: BTreeMap<u64, &'a Exchange>,
}

impl<'a> Calls<'a> {
    fn new(all: Vec<&'a Exchange>) -> Self {
        let pushes = all.iter().filter_map(|call| match call.request {
            Request::Typed(Collection { kind: Kind::List, .. }, Command::Add(member)) => {
                Some((member, *call))
            }
            _ => None,
        });
        Self { pushes: pushes.collect(), all }
    }

    /// Every member that an edit or an answer names.
    fn members(&self) -> BTreeSet<u64> {
        let edited = self.all.iter().filter_map(|call| match call.request {
            Request::Typed(_, Command::Add(member) | Command::Remove(member)) => Some(member),
            _ => None,
        });
        edited.chain(self.all.iter().flat_map(|call| listed(call)).map(|(member, _)| *member)).collect()
    }

    /// `call` as if the key held nothing but the count of `member`; `None` if it neither changes nor shows that.
    fn on_member(&self, call: &Exchange, member: u64) -> Option<Exchange> {
        let Request::Typed(collection, command) = call.request else { return Some(call.clone()) };
        let counts = listed(call).iter().filter(|(other, _)| *other == member);
        let count = counts.map(|(_, count)| *count).reduce(u64::saturating_add);
        let removal = Request::Typed(collection, Command::Remove(member));
        let (request, reply) = match command {
            Command::Add(other) | Command::Remove(other) | Command::Get(other) if other != member => {
                return None;
            }
            Command::Add(_) if collection.kind == Kind::Set => {
                (Request::Swap { old: None, new: Some(1), ttl: None }, call.reply.clone())
            }
            Command::Add(_) => (Request::Add(1, None), call.reply.clone()),
            Command::Remove(_) => (removal, call.reply.clone()),
            Command::Pop if count.is_some() || !call.is_answered() => (removal, call.reply.clone()),
            Command::Pop if listed(call).iter().all(|(popped, _)| self.precedes(member, *popped)) => {
                (Request::Read, Reply::No)
            }
            Command::Get(_) | Command::GetAll if call.is_answered() => (
                Request::Read,
                count.map_or(Reply::No, |value| Reply::Value(Sighting { value, revision: 0 })),
            ),
            Command::Pop | Command::Get(_) | Command::GetAll => return None,
        };
        Some(Exchange { request, reply, ..*call })
    }

    fn is_disordered(&self, read: &Exchange) -> bool {
        let members = listed(read);
        let mut places = members.iter().enumerate();
        places.any(|(place, (member, _))| {
            members[..place].iter().any(|(ahead, _)| self.precedes(*member, *ahead))
        })
    }

    /// Whether the push of `first` was acknowledged before that of `second` began, or is ahead of it in a pipeline.
    fn precedes(&self, first: u64, second: u64) -> bool {
        let pushes = self.pushes.get(&first).zip(self.pushes.get(&second));
        pushes.is_some_and(|(first, second)| {
            first.is_answered() && (first.end < second.start || first.is_ahead_of(second))
        })
    }
}

fn listed(call: &Exchange) -> &[(u64, u64)] {
    if let Reply::Members(members) = &call.reply { members } else { &[] }
}
