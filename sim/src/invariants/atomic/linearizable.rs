//! The calls on a key take effect one after another, each between its start and its end. A call in doubt takes effect at any
//! time after its start, or never. The answered commands of a pipeline keep their order.
//!
//! The search goes from answer to answer and keeps all orders that explain the answers so far. It places a call only when an
//! answer needs it.

use super::{
    Violation,
    model::{Named, State, Step},
    sums::Sums,
    violation,
};
use crate::{
    atomic::{Exchange, Request},
    content::KeyId,
    evidence::Evidence,
};
use std::{
    cell::Cell,
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, VecDeque},
};

const NAME: &str = "atomicity";
/// Calls in doubt that a search places between two answers. Few explain most histories, and each more multiplies the orders.
const DOUBTS: [usize; 6] = [0, 1, 2, 4, 8, usize::MAX];
/// Orders that a search tries between two answers. A history that needs more counts as a violation, which says so.
pub(super) const ORDERS: usize = 200_000;
pub(super) const NO_ORDER: &str = "no order of the calls explains";
pub(super) const GAVE_UP: &str = "too many orders: the search gave up before it could explain";

/// Keys whose answers no order explains. Collections have their own judge, and so have the keys that are used at ONE.
pub(super) fn check(evidence: &Evidence, exchanges: &[Exchange]) -> Vec<Violation> {
    let keys: BTreeSet<KeyId> = exchanges.iter().map(|call| call.id.key).collect();
    let is_weak = |call: &Exchange| !call.level.is_quorum(evidence.history.replicas);
    for weak in exchanges.iter().filter(|call| is_weak(call)) {
        let is_shared = |call: &Exchange| call.id.key == weak.id.key && call.id.client != weak.id.client;
        assert!(
            !exchanges.iter().any(is_shared),
            "no judge covers a key that clients share below QUORUM: {weak}"
        );
    }
    let is_exempt = |call: &Exchange| call.is_typed() || is_weak(call);
    let is_judged = |key: &KeyId| !exchanges.iter().any(|call| call.id.key == *key && is_exempt(call));
    let culprits =
        keys.into_iter().filter(is_judged).filter_map(|key| unexplained(evidence, exchanges, key, ORDERS));
    culprits.map(|(call, verdict)| violation(NAME, exchanges, call, format!("{verdict} {call}"))).collect()
}

/// The first call on `key` whose answer no order explains, with [`NO_ORDER`] or [`GAVE_UP`].
pub(super) fn unexplained<'a>(
    evidence: &Evidence,
    exchanges: &'a [Exchange],
    key: KeyId,
    budget: usize,
) -> Option<(&'a Exchange, &'static str)> {
    let counts = |call: &&Exchange| call.concerns(key) && (call.is_answered() || call.is_in_doubt());
    let mut calls: Vec<&Exchange> = exchanges.iter().filter(counts).collect();
    calls.sort_by_key(|call| if call.is_in_doubt() { call.start } else { call.end });
    let steps = calls.iter().map(|call| Step::new(evidence, call, &calls));
    let (doubtful, answered) = steps.partition(|step| step.call.is_in_doubt());
    let search =
        Search { answered, doubtful, budget, named: Named::new(&calls), has_given_up: Cell::new(false) };
    let call = search.answered[search.unexplained()?].call;
    Some((call, if search.has_given_up.get() { GAVE_UP } else { NO_ORDER }))
}

struct Search<'a> {
    /// Ascending by their ends.
    answered: Vec<Step<'a>>,
    /// Ascending by their starts.
    doubtful: Vec<Step<'a>>,
    named: Named,
    /// Orders that it tries between two answers.
    budget: usize,
    /// The latest try has left orders out.
    has_given_up: Cell<bool>,
}

/// All that later answers depend on, of an order of calls.
#[derive(Clone, Default)]
struct Order {
    state: State,
    /// The calls that it has placed and whose answers are still to come.
    early: BTreeSet<usize>,
    /// The calls in doubt that it has placed.
    spent: BTreeSet<usize>,
}

/// The calls in doubt that orders have spent, by all else that they consist of.
#[derive(Default)]
struct Known(BTreeMap<(State, BTreeSet<usize>), Vec<BTreeSet<usize>>>);

impl Known {
    /// Adds `order`, unless another one reaches the same with a part of its calls in doubt.
    fn add(&mut self, order: &Order) -> bool {
        let rivals = self.0.entry((order.state, order.early.clone())).or_default();
        let is_new = !rivals.iter().any(|spent| spent.is_subset(&order.spent));
        if is_new {
            rivals.retain(|spent| !spent.is_superset(&order.spent));
            rivals.push(order.spent.clone());
        }
        is_new
    }

    fn into_orders(self) -> Vec<Order> {
        let orders = self.0.into_iter().flat_map(|((state, early), rivals)| {
            rivals.into_iter().map(move |spent| Order { state, early: early.clone(), spent })
        });
        orders.collect()
    }
}

impl Search<'_> {
    /// The first answer that no order explains. Where the search is stuck, it goes back further each time and places more calls
    /// in doubt from there.
    fn unexplained(&self) -> Option<usize> {
        let mut before = vec![vec![Order::default()]];
        for due in 0..self.answered.len() {
            let is_explained = DOUBTS.into_iter().any(|doubts| {
                let from = due.saturating_sub(doubts.saturating_pow(2));
                before.truncate(from + 1);
                self.has_given_up.set(false);
                (from..=due).for_each(|due| before.push(self.place(due, &before[due], doubts)));
                !before[due + 1].is_empty()
            });
            if !is_explained {
                return Some(due);
            }
        }
        None
    }

    /// The orders that continue one of `orders` up to the answered call `due`.
    fn place<'s>(&'s self, due: usize, orders: &[Order], doubts: usize) -> Vec<Order> {
        let now = self.answered[due].call.end;
        let has_begun = |(_, step): &(usize, &Step<'_>)| step.call.start <= now;
        let open: Vec<_> = self.answered.iter().enumerate().skip(due).filter(has_begun).collect();
        let outcomes =
            |step: &'s Step<'_>, state| step.outcomes(state, now).map(|state| self.named.blur(state));
        let is_next = |step: &Step<'_>, order: &Order| {
            open.iter().all(|(other, it)| !it.call.is_ahead_of(step.call) || order.early.contains(other))
        };
        let (mut tried, mut found) = (Known::default(), Known::default());
        let mut queue: VecDeque<_> = orders.iter().map(|order| (order.clone(), doubts)).collect();
        for _ in 0..self.budget {
            let Some((mut order, doubts)) = queue.pop_front() else { break };
            let state = order.state;
            for (call, step) in &open {
                if step.only_sees(state, now) && is_next(step, &order) {
                    order.early.insert(*call);
                }
            }
            if order.early.remove(&due) {
                found.add(&order);
                continue;
            }
            if !tried.add(&order) {
                continue;
            }
            for (call, step) in
                open.iter().filter(|(call, step)| !order.early.contains(call) && is_next(step, &order))
            {
                for state in outcomes(step, order.state) {
                    let mut next = Order { state, ..order.clone() };
                    next.early.insert(*call);
                    queue.push_front((next, doubts));
                }
            }
            let begun = self.doubtful.iter().enumerate().take_while(|step| doubts > 0 && has_begun(step));
            let unspent: Vec<_> = begun.filter(|(call, _)| !order.spent.contains(call)).collect();
            let needed = open.iter().chain(&unspent).filter_map(|(_, step)| step.needs()).collect();
            // An increment of a value can wait until a call needs the sum.
            let can_wait = |step: &Step<'_>, state| {
                order.state.zip(step.amount()).is_some_and(|(held, amount)| held.has_grown_to(state, amount))
            };
            let waiting = unspent.iter().filter_map(|(call, step)| {
                let amount = step.amount()?;
                step.outcomes(state, now)
                    .any(|after| can_wait(step, after))
                    .then_some((amount, Reverse(*call)))
            });
            queue.extend(self.grown(&order, waiting.collect(), &needed, doubts));
            let mut requests = Vec::new();
            for (call, step) in unspent.iter().copied() {
                // Of equal requests the earliest stands for all.
                let request = match step.call.request {
                    Request::Write(value, ttl) => Request::Write(value.map(|it| self.named.blurred(it)), ttl),
                    other => other,
                };
                if requests.contains(&request) {
                    continue;
                }
                requests.push(request);
                let states = step.outcomes(order.state, now).filter(|state| !can_wait(step, *state));
                for state in states.map(|state| self.named.blur(state)).filter(|state| *state != order.state)
                {
                    let mut next = Order { state, ..order.clone() };
                    next.spent.insert(call);
                    queue.push_back((next, doubts - 1));
                }
            }
        }
        self.has_given_up.update(|before| before || !queue.is_empty());
        found.into_orders()
    }

    /// The orders in which some of the `increments` take the value of `order` to a `needed` one, each with the doubts that it has
    /// left. Increments commute, so it places them at once. Of equal ones it takes the earliest.
    fn grown(
        &self,
        order: &Order,
        mut increments: Vec<(u64, Reverse<usize>)>,
        needed: &BTreeSet<u64>,
        doubts: usize,
    ) -> Vec<(Order, usize)> {
        let Some((held, value)) = order.state.and_then(|held| Some((held, held.value?))) else {
            return Vec::new();
        };
        increments.sort_unstable();
        let amounts: Vec<u64> = increments.iter().map(|(amount, _)| *amount).collect();
        let mut orders = Vec::new();
        for needed in needed.range(value + 1..) {
            let sums = Sums::find(&amounts, needed - value, doubts);
            self.has_given_up.update(|before| before || sums.is_partial);
            for set in sums.sets {
                let mut next = Order { state: Some(held.with_value(*needed)), ..order.clone() };
                next.spent.extend(set.iter().map(|place| increments[*place].1.0));
                orders.push((next, doubts - set.len()));
            }
        }
        orders
    }
}
