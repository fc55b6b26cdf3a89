//! Spares loads the timeout of their read while the cluster is frozen. One read in the background finds out when that is over.

use crate::{CallOptions, Client, ClientError, Found, Key};
use std::{mem, time::Duration};
use tokio::time::Instant;

/// So many reads must have timed out one after another. One hiccup fails many at once.
const TIMEOUTS: u32 = 2;
/// For how long the last of them counts.
const MEMORY: Duration = Duration::from_secs(1);

/// The timeouts since a read was last answered.
#[derive(Default)]
pub(super) struct Outage {
    timeouts: u32,
    last: Option<Instant>,
    is_probing: bool,
}

impl Outage {
    fn is_on(&self, now: Instant) -> bool {
        self.timeouts >= TIMEOUTS && (self.is_probing || self.last.is_some_and(|last| now < last + MEMORY))
    }

    fn note(&mut self, began: Instant, read: &Result<Found, ClientError>) {
        if !matches!(read, Err(ClientError::Timeout { .. })) {
            self.timeouts = 0;
        } else if self.last.is_none_or(|last| last <= began) {
            (self.timeouts, self.last) = (self.timeouts.saturating_add(1), Some(Instant::now()));
        }
    }
}

impl Client {
    /// Reads a key for a caller that can load it instead.
    pub(crate) async fn get_unless_frozen(
        &self,
        key: Key,
        options: &CallOptions,
    ) -> Result<Found, ClientError> {
        let (outage, began) = (&self.shared.loads.outage, Instant::now());
        if outage.lock().is_on(began) {
            if !mem::replace(&mut outage.lock().is_probing, true) {
                tokio::spawn(self.clone().probe_outage(key));
            }
            return Err(ClientError::Timeout {
                message: "the last reads got no answer".into(),
                maybe: false,
            });
        }
        let read = self.get(key, options).await;
        outage.lock().note(began, &read);
        read
    }

    /// It takes the client's own timeout, so that one impatient caller does not send all others to the source.
    async fn probe_outage(self, key: Key) {
        let began = Instant::now();
        let read = self.read(key, &CallOptions::default()).await;
        let mut outage = self.shared.loads.outage.lock();
        outage.note(began, &read);
        outage.is_probing = false;
    }
}
