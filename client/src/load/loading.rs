//! One call's way from its misses to their values. A single key is a batch of one.
//!
//! A call loads what it has been granted before it waits for anything that others load, so overlapping batches cannot deadlock.

use super::fill::Begun;
use super::flights::{Boarding, Flight};
use super::lease::{Lease, Turn};
use super::limit::{self, Permit};
use super::wait::Wait;
use super::{Loaded, Source};
use crate::config::{LEASE_QUESTIONS, LOADED_TOGETHER};
use crate::{CallOptions, Client, ClientError, Found, Outcome};
use futures::{StreamExt as _, future::join_all, stream};
use shoal_proto::types::{Key, Tag, Value};
use std::{any::Any, mem, sync::Arc, time::Duration};
use tokio::time::Instant;

/// Requests for a lease that a cluster under load may fail in a row before the caller loads without one.
const FAILURES: u32 = 3;

/// Where the values of a call come from.
pub(crate) trait Loader: Send {
    /// Callers that wait for this load share the error, if theirs has the same type.
    type Error: From<ClientError> + Clone + Any + Send + Sync;

    /// Whether the caller can use what others have stored or loaded. `None` says that their source has no such value.
    fn accepts(value: Option<&Value>) -> bool;

    /// Returns one value for each of these keys of the call. No key is asked for twice.
    fn load(
        &mut self,
        indexes: Vec<usize>,
    ) -> impl Future<Output = Result<Vec<Option<Value>>, Self::Error>> + Send;
}

/// Values by the index of their key in the call. A key that the source lacks has none.
pub(crate) type Answers = Vec<(usize, Loaded)>;

/// A key for which the read has brought no usable value.
pub(crate) struct Miss {
    index: usize,
    key: Key,
    /// The version that a loaded value replaces.
    read: Result<Option<Tag>, ClientError>,
}

/// A key that this call is to load, as far as this client goes.
pub(crate) struct Claim {
    miss: Miss,
    flight: Flight,
    lease: Option<Lease>,
    /// What is left of the present value's TTL; zero on a miss.
    left: Duration,
    failures: u32,
    was_held_back: bool,
}

/// A call that loads what it misses.
pub(crate) struct Loading {
    client: Client,
    ttl: Option<Duration>,
    options: CallOptions,
    /// How many loads of the client had ended before the call read.
    ended: u64,
    draw: Option<f64>,
}

impl Miss {
    /// Fails for a read that can never succeed. A cluster that is away does not prevent the load.
    pub(crate) fn new(index: usize, key: Key, read: Result<Found, ClientError>) -> Result<Self, ClientError> {
        match read {
            Err(error @ ClientError::Invalid(_)) => Err(error),
            read => Ok(Self { index, key, read: read.map(|found| found.outcome.tag) }),
        }
    }
}

impl Claim {
    fn new(miss: Miss, flight: Flight) -> Self {
        Self { miss, flight, lease: None, left: Duration::ZERO, failures: 0, was_held_back: false }
    }

    fn found(self, value: Value, outcome: Outcome) -> (usize, Loaded) {
        self.flight.share(value.clone());
        (self.miss.index, Loaded { value, source: Source::Cache(outcome) })
    }
}

impl Loading {
    /// Comes before the reads of the call.
    pub(crate) fn begin(client: &Client, ttl: Option<Duration>, options: CallOptions) -> Self {
        Self { client: client.clone(), ttl, options, ended: client.shared.loads.ended(), draw: None }
    }

    /// Loads each key, or waits until somebody else has.
    pub(crate) async fn resolve<L: Loader>(
        self,
        mut misses: Vec<Miss>,
        mut loader: L,
    ) -> Result<Answers, L::Error> {
        let (loads, wait, mut answers) = (&self.client.shared.loads, Wait::begin(&self.options), Vec::new());
        while !misses.is_empty() {
            let (mut claims, mut passages) = (Vec::new(), Vec::new());
            for miss in mem::take(&mut misses) {
                match (claims.len() < LOADED_TOGETHER).then(|| loads.board(&miss.key)) {
                    Some(Boarding::Lead(flight)) => claims.push(Claim::new(miss, flight)),
                    // The other call may be waiting for the permit that this one holds.
                    Some(Boarding::Join(_)) if limit::is_held() => {
                        let flight = loads.unshared(&miss.key);
                        claims.push(Claim::new(miss, flight));
                    }
                    Some(Boarding::Join(passage)) => passages.push((miss, passage)),
                    Some(Boarding::Full) | None => misses.push(miss),
                }
            }
            if claims.is_empty() && passages.is_empty() {
                return Err(ClientError::Overloaded("too many keys are being loaded".into()).into());
            }
            // A load that ended since the miss may have been of one of these keys.
            if loads.ended() != self.ended {
                claims = self.read_again::<L>(claims, &mut answers).await;
            }
            answers.extend(self.lead(claims, wait, &mut loader).await?);
            for (miss, mut passage) in passages {
                let shared = match wait.behind(passage.landed()).await? {
                    Some(Ok(value)) => L::accepts(value.as_ref()).then_some(Ok(value)),
                    Some(Err(error)) => error.downcast_ref::<L::Error>().cloned().map(Err),
                    None => None,
                };
                if let Some(shared) = shared {
                    self.client.shared.counters.shared_loads.count();
                    answers
                        .extend(shared?.map(|value| (miss.index, Loaded { value, source: Source::Shared })));
                } else {
                    wait.behind(passage.ended()).await?;
                    misses.push(miss);
                }
            }
        }
        Ok(answers)
    }

    /// Draws whether this call refreshes a value that it has found. It does not if another one is loading the key.
    pub(crate) fn claim_if_due(&mut self, index: usize, key: &Key, present: &Outcome) -> Option<Claim> {
        let loads = &self.client.shared.loads;
        let left = present.ttl.filter(|left| loads.is_due(key, *left, &mut self.draw))?;
        let Boarding::Lead(flight) = loads.board(key) else { return None };
        Some(Claim { left, ..Claim::new(Miss { index, key: key.clone(), read: Ok(present.tag) }, flight) })
    }

    /// Loads values before they expire. It neither waits nor fails, because the present values are still good.
    pub(crate) async fn refresh(self, claims: Vec<Claim>, mut loader: impl Loader) -> Answers {
        let (limit, mut permit) = (self.client.shared.loads.limit.load_full(), Permit::default());
        if !limit.try_admit(&mut permit, true) {
            return Vec::new();
        }
        let asking =
            claims.iter().map(|claim| self.client.ask_turn(&claim.miss.key, claim.left, &self.options));
        let turns: Vec<_> = stream::iter(Vec::from_iter(asking)).buffered(LEASE_QUESTIONS).collect().await;
        let mut granted = Vec::new();
        for (claim, turn) in claims.into_iter().zip(turns) {
            if let Ok(Turn::Load(lease)) = turn
                && limit.try_admit(&mut permit, lease.is_some())
            {
                self.client.shared.counters.early_loads.count();
                granted.push(Claim { lease, ..claim });
            }
        }
        if granted.is_empty() {
            return Vec::new();
        }
        let loaded = self.load(granted, permit, &mut loader).await;
        loaded.inspect_err(|_| tracing::debug!("early load failed")).unwrap_or_default()
    }

    /// Returns the claims whose values are still missing.
    async fn read_again<L: Loader>(&self, claims: Vec<Claim>, answers: &mut Answers) -> Vec<Claim> {
        let (claims, mut missing): (Vec<_>, Vec<_>) = claims.into_iter().partition(|it| it.miss.read.is_ok());
        let reads =
            join_all(claims.iter().map(|it| self.client.read(it.miss.key.clone(), &self.options))).await;
        for (mut claim, read) in claims.into_iter().zip(reads) {
            match read {
                Ok(Found { value: Some(value), outcome }) if L::accepts(Some(&value)) => {
                    answers.push(claim.found(value, outcome));
                }
                Ok(found) => {
                    claim.miss.read = Ok(found.outcome.tag);
                    missing.push(claim);
                }
                Err(_) => missing.push(claim),
            }
        }
        missing
    }

    /// Asks for leases until each key was loaded, by this call or by another process.
    async fn lead<L: Loader>(
        &self,
        mut claims: Vec<Claim>,
        wait: Wait,
        loader: &mut L,
    ) -> Result<Answers, L::Error> {
        let (limit, mut answers) = (self.client.shared.loads.limit.load_full(), Vec::new());
        while !claims.is_empty() {
            // The permit comes first: a lease that waited for one would hold up other processes.
            let mut permit = Permit::default();
            wait.until(limit.admit(&mut permit, true)).await?;
            let turns = join_all(claims.iter_mut().map(|claim| self.ask::<L>(claim, wait))).await;
            let (is_busy, mut granted) = (turns.iter().any(|turn| matches!(turn, Turn::Busy)), Vec::new());
            for (claim, turn) in mem::take(&mut claims).into_iter().zip(turns) {
                match turn {
                    Turn::Load(lease) => granted.push(Claim { lease, ..claim }),
                    Turn::Found(value, outcome) => answers.push(claim.found(value, outcome)),
                    Turn::Taken | Turn::Busy => claims.push(claim),
                }
            }
            if !granted.is_empty() {
                let is_leased = granted.iter().all(|claim| claim.lease.is_some());
                wait.until(limit.admit(&mut permit, is_leased)).await?;
                answers.extend(self.load(granted, permit, loader).await?);
            } else if !claims.is_empty() {
                drop(permit);
                wait.pause(is_busy).await?;
            }
        }
        Ok(answers)
    }

    /// Asks for one lease, and decides what a failure means.
    async fn ask<L: Loader>(&self, claim: &mut Claim, wait: Wait) -> Turn {
        if claim.miss.read.is_err() {
            return Turn::Load(None);
        }
        let Ok(_place) = wait.until(self.client.shared.loads.questions.acquire()).await else {
            return Turn::Busy;
        };
        match self.client.ask_turn_on_miss(&claim.miss.key, L::accepts, &self.options).await {
            Ok(turn) => {
                (claim.failures, claim.was_held_back) = (0, true);
                turn
            }
            Err(error) => {
                claim.failures += 1;
                let is_overloaded = matches!(error, ClientError::Timeout { .. } | ClientError::Overloaded(_));
                if claim.failures <= FAILURES && (claim.was_held_back || (is_overloaded && !wait.is_over())) {
                    return Turn::Busy;
                }
                tracing::debug!(%error, "loading without a lease");
                Turn::Load(None)
            }
        }
    }

    /// Calls the loader once, hands its values to everybody who waits, and stores them.
    async fn load<L: Loader>(
        &self,
        claims: Vec<Claim>,
        permit: Permit,
        loader: &mut L,
    ) -> Result<Answers, L::Error> {
        let (mut indexes, mut begun) = (Vec::new(), Vec::new());
        for Claim { miss, .. } in &claims {
            self.client.shared.counters.loads.count();
            // Before the source is read: what changes the key from here on must be newer than what is loaded.
            let seen = miss.read.as_ref().map_or(None, |read| *read).max(self.client.seen(&miss.key));
            begun.push(Begun::now(&self.client.shared.heard, seen));
            indexes.push(miss.index);
        }
        let clock = Instant::now();
        let loaded = permit.run(loader.load(indexes)).await;
        let took = clock.elapsed();
        let values = loaded.inspect_err(|error| {
            claims.iter().for_each(|claim| claim.flight.land(Err(Arc::new(error.clone())), took));
        })?;
        let mut storing = Vec::new();
        for ((claim, value), begun) in claims.into_iter().zip(values).zip(begun) {
            claim.flight.land(Ok(value.clone()), took);
            storing.extend(value.map(|value| self.store(claim, value, begun)));
        }
        Ok(join_all(storing).await)
    }

    /// Stores a value in the place of the version that was read, unless that read had failed.
    async fn store(&self, claim: Claim, value: Value, begun: Option<Begun>) -> (usize, Loaded) {
        let (Claim { miss, flight, lease, .. }, Self { client, ttl, options, .. }) = (claim, self);
        let filled = match lease {
            Some(lease) => client.fill_lease(&miss.key, lease, value.clone(), *ttl, options).await.ok(),
            None => None,
        };
        let stored = match (miss.read, filled) {
            (Err(error), _) => Err(error),
            (Ok(_), Some(outcome)) => Ok(outcome),
            // A lease dies with the owner that granted it.
            (Ok(_), None) => client.fill(miss.key, value.clone(), *ttl, options, begun).await,
        };
        if let Err(error) = &stored {
            tracing::debug!(%error, "a loaded value was not stored");
            if matches!(error, ClientError::PermissionDenied(_) | ClientError::Unauthenticated { .. }) {
                let warn = || tracing::warn!(%error, "a key cannot be cached, so every call runs its loader");
                client.shared.loads.warning.call_once(warn);
            }
        }
        // Until here whoever misses joins this load.
        drop(flight);
        (miss.index, Loaded { value, source: Source::Loader(stored) })
    }
}
