//! Loads under way: at most one per key.

use super::limit::Limit;
use super::outage::Outage;
use super::refresh::{self, LoadTimes};
use crate::config::{LEASE_QUESTIONS, LEASE_UPDATES, LOADS, LONGEST_LEASE};
use arc_swap::ArcSwap;
use parking_lot::Mutex;
use rand::{RngExt as _, rngs::StdRng};
use shoal_membership::Seed;
use shoal_proto::types::{Key, Value};
use std::any::Any;
use std::collections::BTreeMap;
use std::sync::{Arc, Once};
use std::time::Duration;
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, timeout};

/// What a load came to: a value, that the source has none, or the error of its `Loader`.
pub(crate) type Landed = Result<Option<Value>, Arc<dyn Any + Send + Sync>>;

/// All loads of a client.
pub(crate) struct Loads {
    // Held for a few instructions; never across an await.
    state: Arc<Mutex<State>>,
    /// Places of those who ask for a lease.
    pub(super) questions: Semaphore,
    /// Places of those who fill, extend or release one.
    pub(super) updates: Semaphore,
    pub(super) limit: ArcSwap<Limit>,
    pub(super) outage: Mutex<Outage>,
    /// Logs that the cluster forbids a key.
    pub(super) warning: Once,
}

struct State {
    flights: BTreeMap<Key, Passage>,
    /// How many have ended.
    ended: u64,
    took: LoadTimes,
    rng: StdRng,
}

/// A caller's part in a load.
pub(crate) enum Boarding {
    /// Nobody else loads the key: this caller does.
    Lead(Flight),
    /// Another caller loads it.
    Join(Passage),
    /// Too many keys are being loaded.
    Full,
}

/// The right to load a key. Once it is dropped, the next caller may.
pub(crate) struct Flight {
    key: Key,
    state: Arc<Mutex<State>>,
    landed: watch::Sender<Option<Landed>>,
}

/// A place among those who wait for a load.
#[derive(Clone)]
pub(crate) struct Passage {
    landed: watch::Receiver<Option<Landed>>,
    /// From then on the loader counts as hung, as it does for other processes.
    until: Instant,
}

impl Loads {
    pub(crate) fn new(seed: Seed) -> Self {
        let (flights, took, rng) = (BTreeMap::new(), LoadTimes::default(), seed.stream("early loads"));
        Self {
            state: Arc::new(Mutex::new(State { flights, ended: 0, took, rng })),
            questions: Semaphore::new(LEASE_QUESTIONS),
            updates: Semaphore::new(LEASE_UPDATES),
            limit: ArcSwap::default(),
            outage: Mutex::default(),
            warning: Once::new(),
        }
    }

    /// Joins the load of a key, or begins it.
    pub(crate) fn board(&self, key: &Key) -> Boarding {
        let mut state = self.state.lock();
        if let Some(passage) = state.flights.get(key).filter(|it| !it.left().is_zero()) {
            return Boarding::Join(passage.clone());
        }
        if state.flights.len() >= LOADS {
            return Boarding::Full;
        }
        let (landed, flight) = watch::channel(None);
        state.flights.insert(key.clone(), Passage { landed: flight, until: Instant::now() + LONGEST_LEASE });
        Boarding::Lead(Flight { key: key.clone(), state: self.state.clone(), landed })
    }

    /// Begins a second load of a key, which nobody can join.
    pub(crate) fn unshared(&self, key: &Key) -> Flight {
        Flight { key: key.clone(), state: self.state.clone(), landed: watch::channel(None).0 }
    }

    /// Lets nobody else join the load of a key that was deleted. It may have read the source before the change.
    pub(crate) fn outdate(&self, key: &Key) {
        self.state.lock().flights.remove(key);
    }

    /// How many loads have ended so far.
    pub(crate) fn ended(&self) -> u64 {
        self.state.lock().ended
    }

    /// Whether a value that is good for `left` should be loaded anew now. All keys of a call share one `draw`, so that what was loaded
    /// in one query is refreshed in one.
    pub(crate) fn is_due(&self, key: &Key, left: Duration, draw: &mut Option<f64>) -> bool {
        let mut state = self.state.lock();
        let draw = *draw.get_or_insert_with(|| 1.0 - state.rng.random::<f64>());
        refresh::is_due(left, state.took.estimate(key.as_bytes()), draw)
    }
}

impl Flight {
    /// Tells everybody who waits what the load came to, and how long it took.
    pub(crate) fn land(&self, landed: Landed, took: Duration) {
        self.state.lock().took.observe(self.key.as_bytes(), took);
        self.landed.send_replace(Some(landed));
    }

    /// Gives everybody who waits the value that another process has loaded.
    pub(crate) fn share(self, value: Value) {
        self.landed.send_replace(Some(Ok(Some(value))));
    }
}

impl Drop for Flight {
    fn drop(&mut self) {
        let mut state = self.state.lock();
        if state.flights.get(&self.key).is_some_and(|it| it.landed.same_channel(&self.landed.subscribe())) {
            state.flights.remove(&self.key);
        }
        state.ended += 1;
    }
}

impl Passage {
    /// Waits for the load; `None` when whoever did it has given it up, or hangs.
    pub(crate) async fn landed(&mut self) -> Option<Landed> {
        let landed = timeout(self.left(), self.landed.wait_for(Option::is_some)).await.ok()?;
        landed.ok().and_then(|landed| landed.clone())
    }

    /// Waits until the next caller may load the key.
    pub(crate) async fn ended(mut self) {
        _ = timeout(self.left(), async { while self.landed.changed().await.is_ok() {} }).await;
    }

    fn left(&self) -> Duration {
        self.until.saturating_duration_since(Instant::now())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(number: usize) -> Key {
        Key::new(number.to_string()).unwrap()
    }

    #[tokio::test]
    async fn one_leads_and_the_others_are_told() {
        let loads = Loads::new(Seed(1));
        let Boarding::Lead(flight) = loads.board(&key(1)) else { panic!("nobody leads") };
        let Boarding::Join(mut passage) = loads.board(&key(1)) else { panic!("two lead") };
        assert!(matches!(loads.board(&key(2)), Boarding::Lead(_)), "another key is another load");
        let value = Some(Value::new("v").unwrap());
        flight.land(Ok(value.clone()), Duration::from_millis(1));
        let late = loads.board(&key(1));
        drop(flight);
        assert_eq!(passage.landed().await.unwrap().unwrap(), value);
        let Boarding::Join(mut late) = late else { panic!("the flight had not ended") };
        assert_eq!(late.landed().await.unwrap().unwrap(), value);
        assert!(matches!(loads.board(&key(1)), Boarding::Lead(_)));
    }

    #[tokio::test]
    async fn a_load_that_is_given_up_makes_room_for_the_next() {
        let loads = Loads::new(Seed(1));
        let Boarding::Lead(flight) = loads.board(&key(1)) else { panic!("nobody leads") };
        let Boarding::Join(mut passage) = loads.board(&key(1)) else { panic!("two lead") };
        drop(flight);
        assert!(passage.landed().await.is_none());
        assert_eq!(loads.ended(), 1);
        assert!(matches!(loads.board(&key(1)), Boarding::Lead(_)));
    }

    #[tokio::test]
    async fn a_load_that_hangs_is_taken_over() {
        let loads = Loads::new(Seed(1));
        let hung = loads.board(&key(1));
        loads.state.lock().flights.values_mut().for_each(|it| it.until = Instant::now());
        let mut passage = loads.state.lock().flights[&key(1)].clone();
        assert!(passage.landed().await.is_none());
        passage.ended().await;
        let Boarding::Lead(_next) = loads.board(&key(1)) else { panic!("it waits for ever") };
        drop(hung);
        assert!(matches!(loads.board(&key(1)), Boarding::Join(_)));
    }

    #[test]
    fn keys_that_were_loaded_together_are_due_together() {
        let (loads, took) = (Loads::new(Seed(1)), Duration::from_millis(10));
        (0..20).for_each(|number| loads.unshared(&key(number)).land(Ok(None), took));
        let call = |mut draw| (0..20).filter(|number| loads.is_due(&key(*number), took, &mut draw)).count();
        assert_eq!(std::collections::BTreeSet::from([None; 30].map(call)), [0, 20].into());
    }

    #[test]
    fn keys_under_load_are_bounded() {
        let loads = Loads::new(Seed(1));
        let flights: Vec<Boarding> = (0..LOADS).map(|number| loads.board(&key(number))).collect();
        assert!(flights.iter().all(|boarding| matches!(boarding, Boarding::Lead(_))));
        assert!(matches!(loads.board(&key(LOADS)), Boarding::Full));
        assert!(matches!(loads.board(&key(0)), Boarding::Join(_)));
        drop(flights);
        assert!(matches!(loads.board(&key(LOADS)), Boarding::Lead(_)));
    }
}
