//! Last write wins: each write gets a *tag*, its timestamp, from this node's clock or from its client. Owners keep the version with
//! the largest, by the order in `proto/src/types/last_write_wins.rs`.
//!
//! Clients make tags from the time that nodes send them (`clock_ms`). The coordinator refuses a tag more than 500 ms ahead of the
//! cluster's time, unless it has seen a larger one. No other node refuses it later, since an accepted write must replicate.
//! Clients also send the absolute expiry, so that a retry elsewhere is the same version.

use crate::{Coordinator, CoordinatorError, Expiry, RequestOptions, quorum::WriteOutcome};
use shoal_membership::{ClusterView, cluster_time};
use shoal_proto::types::{Consistency, Key, Tag, UnixMicros, UnixMillis, Version, WriterId};
use std::time::Duration;
use xxhash_rust::xxh3::xxh3_64;

/// How far ahead of the clock a client's tag may be: further, and it would shut out everyone else's writes.
const CLIENT_TAG_AHEAD: Duration = cluster_time::DISAGREEMENT;

impl Coordinator {
    /// Moves the clock past what the caller's session has seen, so that its write is larger.
    pub(crate) fn move_past(&self, options: &RequestOptions) {
        // Nobody vouches for a session: one from far ahead must not take the clock along.
        let seen = options.session.newest().filter(|tag| self.check_not_ahead(tag.millis()).is_ok());
        seen.into_iter().for_each(|tag| self.replicas.local.clock.observe(tag));
    }

    /// The client's tag if it made one, otherwise the next of this node's clock.
    pub(crate) fn new_tag(
        &self,
        view: &ClusterView,
        made_by_client: Option<Tag>,
    ) -> Result<Tag, CoordinatorError> {
        self.tag_at(view, None, made_by_client, self.replicas.local.now_micros())
    }

    /// The same for a caller that has read the time. The tag of a plain write of `key` may serve other keys too.
    #[inline]
    pub(crate) fn tag_at(
        &self,
        view: &ClusterView,
        key: Option<&Key>,
        made_by_client: Option<Tag>,
        now: UnixMicros,
    ) -> Result<Tag, CoordinatorError> {
        let local = &self.replicas.local;
        let Some(tag) = made_by_client else {
            let writer = view
                .my_index()
                .and_then(|me| crate::regions::writer(view, me, self.regions()))
                .unwrap_or_else(|| WriterId::client(xxh3_64(view.me().as_str().as_bytes())));
            let tag = local.clock.tick_at(key.map(Key::as_bytes), now, writer);
            return tag.ok_or_else(|| CoordinatorError::Invalid("the clock is past the year 2109".into()));
        };
        if !tag.writer().is_client() {
            return Err(CoordinatorError::Invalid("tag of a client with a member's writer id".into()));
        }
        self.check_not_ahead(tag.millis())?;
        local.clock.observe(tag);
        Ok(tag)
    }

    /// Refuses a time of a client that would take the clock too far ahead.
    pub(crate) fn check_not_ahead(&self, time: UnixMillis) -> Result<(), CoordinatorError> {
        // Against the cluster's time: against the hybrid clock, which follows the tags it accepts, each tag would buy the
        // next. But what has been seen already may be outdone, or nothing could replace it.
        let ahead = time.saturating_since(self.now());
        if ahead <= CLIENT_TAG_AHEAD || time <= self.replicas.local.clock.latest() {
            return Ok(());
        }
        Err(CoordinatorError::TagAhead {
            ahead_ms: ahead.as_millis() as u64,
            allowed_ms: CLIENT_TAG_AHEAD.as_millis() as u64,
        })
    }

    /// When a value expires; at the latest at the last instant that a version can name.
    pub(crate) fn expires_at(&self, expiry: Expiry, replaced: Option<Version>) -> Option<UnixMillis> {
        expires_at(expiry, replaced, || self.now())
    }
}

/// See [`Coordinator::expires_at`].
pub(crate) fn expires_at(
    expiry: Expiry,
    replaced: Option<Version>,
    now: impl Fn() -> UnixMillis,
) -> Option<UnixMillis> {
    match expiry {
        Expiry::Never => None,
        Expiry::Keep => replaced.filter(|version| !version.dead).and_then(|version| version.expires_at),
        Expiry::At(at) => Some(at.min(UnixMillis::MAX)),
        Expiry::After(ttl) => Some(now().saturating_add(ttl)),
    }
}

/// Whether a tag of this node's own was overtaken: by a flush, before the write was sent to anyone, or by what the owners
/// have agreed on. In the second case an owner may have taken it; then it stands under both tags, as one value, unless the
/// level forbids that another write comes between them.
pub(crate) fn needs_another_tag(
    result: &Result<WriteOutcome, CoordinatorError>,
    level: Consistency,
    options: &RequestOptions,
) -> bool {
    let overtaken = match result {
        Err(CoordinatorError::Flushed { maybe }) => !maybe,
        Err(CoordinatorError::TooLate { maybe }) => !maybe || !level.is_linearizable(),
        _ => false,
    };
    options.clients_tag().is_none() && overtaken
}
