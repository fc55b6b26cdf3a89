//! What the messages of one stream, and its end, mean for the copies.

use super::{Copies, Fetch};
use crate::call::Answer;
use crate::{Found, mutant};
use parking_lot::Mutex;
use shoal_proto::copies::{self, HEARTBEAT};
use shoal_proto::wire::kv::v1 as kv;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// After so long a silence a stream may be holding back invalidations.
const SILENCE: Duration = HEARTBEAT.saturating_mul(4);

/// Until when the copies that a stream tracks are valid. Once that has passed it is never extended.
#[derive(Debug, Default)]
pub(super) struct Validity(Mutex<Option<Instant>>);

impl Validity {
    pub(super) fn holds(&self, now: Instant) -> bool {
        Some(now) < *self.0.lock()
    }
}

/// The tracked copies of one stream. They end when this is dropped.
#[derive(Default)]
pub(crate) struct StreamCopies(Arc<Validity>);

/// A fetch that was sent.
pub(crate) struct Pending {
    fetch: Arc<Fetch>,
    sent: Instant,
    validity: Arc<Validity>,
    pub(crate) grant: kv::CopyGrant,
}

impl StreamCopies {
    pub(crate) fn send(&mut self, fetch: Arc<Fetch>, now: Instant) -> Box<Pending> {
        if !self.0.holds(now) {
            self.0 = Arc::new(Validity(Mutex::new(Some(now + SILENCE))));
        }
        Box::new(Pending { fetch, sent: now, validity: self.0.clone(), grant: kv::CopyGrant::default() })
    }

    /// Takes in a message, before its results.
    pub(crate) fn receive(&self, copies: &Copies, notices: &kv::CopyNotices, now: Instant) {
        for key in &notices.changed {
            copies.table.lock().invalidate(key);
        }
        for key in notices.grants.iter().filter_map(|grant| grant.hot_key.as_ref()) {
            copies.activate().heat(key, now);
        }
        let mut until = self.0.0.lock();
        let silence = if mutant::active("keep_in_silence") { SILENCE * 10 } else { SILENCE };
        *until = (Some(now) < *until && !notices.all_changed).then(|| now + silence);
    }
}

impl Drop for StreamCopies {
    fn drop(&mut self) {
        self.0.0.lock().take_if(|_| !mutant::active("keep_after_break"));
    }
}

impl Pending {
    pub(crate) fn finish(self, copies: &Copies, answer: &Answer) {
        let Self { fetch, sent, validity, grant } = self;
        // After a failure another node may answer.
        let Ok(found) = Found::try_from(answer.clone()) else { return };
        let grant = if copies::serve(found.outcome.reached) { grant } else { kv::CopyGrant::default() };
        copies.table.lock().finish(&fetch, found, &grant, sent, validity);
    }
}
