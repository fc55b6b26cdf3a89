//! Lets the selected steps of a run pass, and notes them.

use super::{Place, Selection, Taken};
use madsim::time::TimeHandle;
use parking_lot::Mutex;
use std::{collections::BTreeMap, mem, time::Duration};
use tokio::time::sleep;

/// A run with more steps is too long to shrink.
const MOST: usize = 1_000_000;

/// No lock is held across an await.
pub(crate) struct Gate {
    /// Without one, all steps pass.
    selection: Option<Selection>,
    time: TimeHandle,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The number of each actor's next step.
    next: BTreeMap<String, u32>,
    taken: Vec<Taken>,
    omitted_calls: u64,
}

impl Gate {
    pub(crate) fn new(selection: Option<Selection>) -> Self {
        Self { selection, time: TimeHandle::current(), state: Mutex::default() }
    }

    /// Returns whether to inject the actor's next fault, when it is time to.
    pub(crate) async fn fault(&self, actor: &str) -> bool {
        self.pass(actor, true, None).await.is_some()
    }

    /// Returns whether to make the actor's next call, when it is time to.
    pub(crate) async fn call(&self, actor: &str, key: Option<&str>) -> bool {
        let passes = self.pass(actor, false, None).await.is_some();
        if let Some(key) = key.filter(|_| passes) {
            self.name_key(key);
        }
        passes
    }

    /// Lets a call pass that the actor would send to `node`. Returns the node and the time that the call had in the whole run.
    pub(crate) async fn call_via(&self, actor: &str, node: usize) -> Option<(usize, Duration)> {
        let place = self.pass(actor, false, Some(node)).await?;
        Some((place.node.unwrap_or(node), Duration::from_millis(place.at_ms)))
    }

    /// Lets a call on `key` pass. Returns the node that it had in the whole run if that is among `nodes`, and else `drawn`.
    pub(crate) async fn call_among(
        &self,
        actor: &str,
        key: &str,
        drawn: usize,
        nodes: &[usize],
    ) -> Option<usize> {
        let (node, _) = self.call_via(actor, drawn).await?;
        self.name_key(key);
        Some(if nodes.contains(&node) { node } else { drawn })
    }

    /// Names the key of the call that has just passed.
    pub(crate) fn name_key(&self, key: &str) {
        if let Some(call) = self.state.lock().taken.last_mut() {
            call.key = Some(key.to_owned());
        }
    }

    /// In a shrunk run, whether the actor has a step left.
    pub(crate) fn has_more(&self, actor: &str) -> Option<bool> {
        let next = self.state.lock().next.get(actor).copied().unwrap_or(0);
        Some(self.selection.as_ref()?.0.get(actor).is_some_and(|steps| steps.range(next..).next().is_some()))
    }

    pub(crate) fn is_shrunk(&self) -> bool {
        self.selection.is_some()
    }

    /// How many calls have passed.
    pub(crate) fn calls(&self) -> usize {
        self.state.lock().taken.iter().filter(|step| !step.is_fault).count()
    }

    /// How many calls were left out.
    pub(crate) fn omitted_calls(&self) -> u64 {
        self.state.lock().omitted_calls
    }

    /// Hands out the steps that have passed, in their order.
    pub(crate) fn close(&self) -> Vec<Taken> {
        Some(mem::take(&mut self.state.lock().taken)).filter(|taken| taken.len() < MOST).unwrap_or_default()
    }

    async fn pass(&self, actor: &str, is_fault: bool, node: Option<usize>) -> Option<Place> {
        let number =
            *self.state.lock().next.entry(actor.to_owned()).and_modify(|next| *next += 1).or_insert(1) - 1;
        let place = match &self.selection {
            Some(selection) => selection.0.get(actor).and_then(|steps| steps.get(&number)).copied(),
            None => Some(Place { at_ms: self.time.elapsed().as_millis() as u64, node }),
        };
        self.state.lock().omitted_calls += u64::from(place.is_none() && !is_fault);
        let place = place?;
        // A step that is on time does not yield. So a run keeps its course up to the first step that it leaves out.
        let early = Duration::from_millis(place.at_ms).saturating_sub(self.time.elapsed());
        if !early.is_zero() {
            sleep(early).await;
        }
        let taken = &mut self.state.lock().taken;
        if taken.len() < MOST {
            taken.push(Taken { actor: actor.to_owned(), number, place, is_fault, key: None });
        }
        Some(place)
    }
}
