//! Asks the cluster who loads a key, and keeps the lease while this client does.

use crate::atomic::operation::{Head, Operation, Sent};
use crate::config::{LONGEST_LEASE, MAX_MESSAGE_BYTES};
use crate::timeline;
use crate::{CallOptions, Client, ClientError, Outcome, client::ttl_ms};
use shoal_proto::types::{Key, Value};
use shoal_proto::wire::leases::v1::{
    AcquireRequest, AcquireResponse, ExtendRequest, FillRequest, ReleaseRequest, acquire_response::State,
    leases_client::LeasesClient,
};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};
use tonic::{Code, transport::Channel};

/// How often a holder extends its lease, which lasts five times as long.
const EXTEND: Duration = Duration::from_secs(1);

/// What a caller does about a key.
pub(super) enum Turn {
    /// It loads; without a lease if the cluster cannot grant any.
    Load(Option<Lease>),
    /// Another process has stored the value.
    Found(Value, Outcome),
    /// Another process loads.
    Taken,
    /// The cluster allows no further load.
    Busy,
}

/// The right to load a key. Dropping it lets the next caller load.
pub(super) struct Lease {
    token: u64,
    used: oneshot::Sender<()>,
}

impl Client {
    /// Asks for the lease of a key that has no value that the caller `accepts`.
    pub(super) async fn ask_turn_on_miss(
        &self,
        key: &Key,
        accepts: fn(Option<&Value>) -> bool,
        options: &CallOptions,
    ) -> Result<Turn, ClientError> {
        let is_usable = |turn: &Turn| !matches!(turn, Turn::Found(value, _) if !accepts(Some(value)));
        let turn = self.ask_turn(key, Duration::ZERO, options).await?;
        if is_usable(&turn) {
            return Ok(turn);
        }
        // A key with a value gets no lease. A plain delete could remove what another process has loaded meanwhile.
        let present = self.get_with_revision(key.clone(), options).await?;
        if present.value.is_some_and(|value| !accepts(Some(&value))) {
            self.compare_and_delete(key.clone(), present.revision, options).await?;
        }
        let turn = self.ask_turn(key, Duration::ZERO, options).await?;
        Ok(if is_usable(&turn) { turn } else { Turn::Load(None) })
    }

    /// Asks once. A value that lives for at most `early` needs a load.
    pub(super) async fn ask_turn(
        &self,
        key: &Key,
        early: Duration,
        options: &CallOptions,
    ) -> Result<Turn, ClientError> {
        let early_ms =
            if early.is_zero() { 0 } else { (early.as_millis() + 1).try_into().unwrap_or(u32::MAX) };
        let request =
            AcquireRequest { consistency: self.level(options), early_ms, ..AcquireRequest::default() };
        let Some(answer) = self.attempt(key.clone(), Call::Acquire(request), options).await? else {
            return Ok(Turn::Load(None));
        };
        Ok(match answer.state() {
            State::Granted => {
                let (used, is_used) = oneshot::channel();
                tokio::spawn(self.clone().keep_lease(key.clone(), answer.token, is_used));
                Turn::Load(Some(Lease { token: answer.token, used }))
            }
            State::Taken => Turn::Taken,
            State::Busy => Turn::Busy,
            State::Hit => match (answer.value.map(Value::new), Outcome::try_from(answer.outcome)?) {
                (Some(Ok(value)), outcome) if outcome.tag >= self.seen(key) => {
                    self.note_outcome(key, &outcome);
                    Turn::Found(value, outcome)
                }
                // The node lags behind the caller's session.
                _ => Turn::Load(None),
            },
        })
    }

    /// Stores the value that was loaded under `lease`, unless the key has changed.
    pub(super) async fn fill_lease(
        &self,
        key: &Key,
        lease: Lease,
        value: Value,
        ttl: Option<Duration>,
        options: &CallOptions,
    ) -> Result<Outcome, ClientError> {
        let request = FillRequest {
            consistency: self.level(options),
            token: lease.token,
            value: value.into_bytes(),
            ttl_ms: ttl.map_or(Ok(0), ttl_ms)?,
            ..FillRequest::default()
        };
        let answer = self.update_lease(key.clone(), Call::Fill(request), options).await?;
        let outcome = Outcome::try_from(answer.and_then(|answer| answer.outcome))?;
        self.note_outcome(key, &outcome);
        // Nobody listens after `LONGEST_LEASE`.
        let _ = lease.used.send(());
        Ok(outcome)
    }

    async fn update_lease(
        &self,
        key: Key,
        call: Call,
        options: &CallOptions,
    ) -> Result<Option<AcquireResponse>, ClientError> {
        // The call goes on without a place if a frozen node takes them all, or the leases of other nodes would expire.
        let _place = timeout(EXTEND, self.shared.loads.updates.acquire()).await;
        self.attempt(key, call, options).await
    }

    /// Extends a lease until it is used, or releases it. Errors change nothing: the lease expires.
    async fn keep_lease(self, key: Key, token: u64, mut is_used: oneshot::Receiver<()>) {
        let (began, options) = (Instant::now(), CallOptions::default());
        while began.elapsed() < LONGEST_LEASE {
            match timeout(EXTEND, &mut is_used).await {
                Ok(Ok(())) => return,
                Ok(Err(_)) => break,
                Err(_) => drop(self.update_lease(key.clone(), Call::Extend(token), &options).await),
            }
        }
        let _ = self.update_lease(key, Call::Release(token), &options).await;
    }
}

/// A call of the service `Leases`.
#[derive(Clone)]
enum Call {
    Acquire(AcquireRequest),
    Fill(FillRequest),
    Extend(u64),
    Release(u64),
}

impl Operation for Call {
    /// It has the fields of all other answers. `None` from a release without leases, which is no failure of the node.
    type Answer = Option<AcquireResponse>;
    const FEATURE: &'static str = "leases";

    fn writes(&self) -> bool {
        matches!(self, Self::Fill(_))
    }

    fn describe(&self) -> (&'static str, i32) {
        match self {
            Self::Acquire(request) => ("acquire_lease", request.consistency),
            Self::Fill(request) => ("fill_lease", request.consistency),
            Self::Extend(_) => ("extend_lease", 0),
            Self::Release(_) => ("release_lease", 0),
        }
    }

    fn outcome(answer: &Self::Answer) -> &'static str {
        match answer.as_ref().map(AcquireResponse::state) {
            Some(State::Hit | State::Granted) => "ok",
            Some(State::Taken | State::Busy) | None => "refused",
        }
    }

    fn show_arguments(&self) -> String {
        match self {
            Self::Fill(fill) => timeline::value(Some(&fill.value)) + &timeline::ttl(fill.ttl_ms),
            _ => String::new(),
        }
    }

    fn show_answer(answer: &Self::Answer) -> String {
        match answer {
            Some(AcquireResponse { value: Some(value), .. }) => timeline::value(Some(value)),
            _ => Self::outcome(answer).to_owned(),
        }
    }

    async fn send(self, client: &Client, channel: Channel, head: Head) -> Sent<Self::Answer> {
        let (Head { key, deadline_ms, .. }, empty) = (head, AcquireResponse::default());
        let mut service = LeasesClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES);
        let answer = match self {
            Self::Acquire(request) => {
                let request = client.request(AcquireRequest { key, deadline_ms, ..request });
                service.acquire(request).await.map(tonic::Response::into_inner)
            }
            Self::Fill(request) => {
                let filled = service.fill(client.request(FillRequest { key, deadline_ms, ..request })).await;
                filled.map(|filled| AcquireResponse { outcome: filled.into_inner().outcome, ..empty })
            }
            Self::Extend(token) => {
                let request = client.request(ExtendRequest { key, deadline_ms, token, for_ms: 0 });
                service.extend(request).await.map(|_| empty)
            }
            Self::Release(token) => service
                .release(client.request(ReleaseRequest { key, deadline_ms, token }))
                .await
                .map(|_| empty),
        };
        // These answers tell no time.
        match answer {
            Err(status) if status.code() == Code::Unimplemented => Ok((0, None)),
            answer => Ok((0, Some(answer?))),
        }
    }
}
