//! A lock that renews itself. One task takes, renews and frees it, so a caller that is cancelled at any point leaves none behind.

use super::{Cache, Call, Error, ToKey};
use crate::{CallOptions, Client, ClientError, FencingToken, Key, config::MAX_TIMEOUT, site::Deadline};
use shoal_membership::{Clock as _, env::SystemClock};
use std::time::Duration;
use tokio::sync::{oneshot, watch};
use tokio::time::{sleep, timeout};
use tracing::Instrument as _;

/// The shortest and the longest pause between two attempts to take a lock.
const PAUSE: (Duration, Duration) = (Duration::from_millis(5), Duration::from_millis(200));

/// Holds a lock and renews it. Dropping the guard frees the lock in the background, so a program that is about to end has to
/// call [`unlock`](LockGuard::unlock).
///
/// A holder may stall until its lock has expired, so the guarded resource should check the [token](LockGuard::token).
#[derive(Debug)]
#[must_use = "dropping the guard frees the lock"]
#[non_exhaustive]
pub struct LockGuard {
    token: FencingToken,
    /// Closed once the lock is lost. The keeper frees the lock when this is dropped.
    expiry: watch::Receiver<Expiry>,
    unlocked: oneshot::Receiver<Result<bool, ClientError>>,
}

impl<C> Cache<C> {
    /// Takes a lock, and waits for it until the call's timeout. It then fails with [`Error::Locked`]. Waiters form no queue.
    ///
    /// If this process dies, or the answer is lost, the lock expires after `ttl`.
    pub fn lock(&self, key: impl ToKey, ttl: Duration) -> Call<'_, LockGuard> {
        let key = self.key(key);
        Call::new(self.defaults, async move |options| {
            let keeper = Keeper { client: self.client.clone(), key: key?, ttl, options: options.call };
            let (deadline, mut pause) = (Deadline::after(self.client.patience(&options.call)), PAUSE.0);
            loop {
                if let Some(guard) = keeper.clone().start().await? {
                    return Ok(guard);
                }
                sleep(pause.min(deadline.left())).await;
                if deadline.left().is_zero() {
                    return Err(Error::Locked(keeper.key));
                }
                pause = (pause * 2).min(PAUSE.1);
            }
        })
    }

    /// Takes a lock as [`Cache::lock`] does, but returns `None` at once if it is held.
    pub fn try_lock(&self, key: impl ToKey, ttl: Duration) -> Call<'_, Option<LockGuard>> {
        let key = self.key(key);
        Call::new(self.defaults, async move |options| {
            Ok(Keeper { client: self.client.clone(), key: key?, ttl, options: options.call }.start().await?)
        })
    }
}

impl LockGuard {
    /// A number that is larger than that of every earlier holder.
    #[must_use]
    pub fn token(&self) -> FencingToken {
        self.token
    }

    /// False once a renewal was refused, or none has succeeded for nine tenths of the TTL.
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.expiry.has_changed().is_ok() && !self.expiry.borrow().left().is_zero()
    }

    /// Waits until the lock is no longer [held](LockGuard::is_held). Select on it beside the guarded work.
    pub async fn lost(&self) {
        let mut expiry = self.expiry.clone();
        while expiry.changed().await.is_ok() {}
    }

    /// Frees the lock, and returns whether it was still held.
    ///
    /// # Errors
    /// When the cluster does not answer. The lock then expires by itself.
    pub async fn unlock(self) -> Result<bool, Error> {
        let was_held = self.is_held();
        drop(self.expiry);
        Ok(self.unlocked.await.unwrap_or(Err(ClientError::Disconnected { maybe: true }))? && was_held)
    }
}

/// When a lock ends. Its clock counts the sleep of this machine, during which the cluster's time goes on.
#[derive(Debug, Clone, Copy)]
struct Expiry {
    since: SystemClock,
    length: Duration,
}

impl Expiry {
    fn left(self) -> Duration {
        self.length.min(MAX_TIMEOUT).saturating_sub(self.since.monotonic())
    }
}

/// The task behind a guard.
#[derive(Clone)]
struct Keeper {
    client: Client,
    key: Key,
    ttl: Duration,
    options: CallOptions,
}

impl Keeper {
    async fn start(self) -> Result<Option<LockGuard>, ClientError> {
        let (reply, guard) = oneshot::channel();
        let caller = tracing::Span::current();
        tokio::spawn(async move {
            let (renewed, expiry) = watch::channel(self.expiry());
            let locked = self.client.lock(self.key.clone(), self.ttl, &self.options).instrument(caller).await;
            let Ok(Some(token)) = locked else { return drop(reply.send(locked.map(|_| None))) };
            let (tell_unlocked, unlocked) = oneshot::channel();
            // If the caller has gone, this drops the guard.
            drop(reply.send(Ok(Some(LockGuard { token, expiry, unlocked }))));
            tokio::select! {
                biased;
                () = renewed.closed() => {}
                () = self.keep(token, &renewed) => {
                    // The holder needs what is left of the TTL to stop its work.
                    return drop(tell_unlocked.send(Ok(false)));
                }
            }
            drop(
                tell_unlocked
                    .send(self.client.unlock(self.key.clone(), token, &CallOptions::default()).await),
            );
        });
        guard.await.unwrap_or(Err(ClientError::Disconnected { maybe: true }))
    }

    /// Renews the lock until it is lost.
    async fn keep(&self, token: FencingToken, renewed: &watch::Sender<Expiry>) {
        loop {
            let expiry = *renewed.borrow();
            sleep(expiry.left() / 3).await;
            match timeout(expiry.left(), self.renew(token)).await {
                // A late answer does not revive a guard that may already have reported the loss.
                Ok(Some(next)) if !expiry.left().is_zero() => _ = renewed.send_replace(next),
                _ => return,
            }
        }
    }

    /// Tries until the cluster answers. Returns the new expiry, or `None` if the lock is gone.
    async fn renew(&self, token: FencingToken) -> Option<Expiry> {
        // A silent node must leave time to ask another one.
        let options = CallOptions { timeout: Some(self.ttl / 2), ..CallOptions::default() };
        loop {
            let expiry = self.expiry();
            match self.client.renew(self.key.clone(), token, self.ttl, &options).await {
                Ok(is_held) => return is_held.then_some(expiry),
                // Something other than a lock has been stored under the key.
                Err(ClientError::Invalid(_)) => return None,
                Err(_) => sleep((self.ttl / 20).clamp(PAUSE.0, PAUSE.1)).await,
            }
        }
    }

    /// How long a request that is sent now holds the lock. The margin is for the clocks of its owners, which differ.
    fn expiry(&self) -> Expiry {
        Expiry { since: SystemClock::default(), length: self.ttl - self.ttl / 10 }
    }
}
