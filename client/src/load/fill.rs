//! Stores what was loaded without a lease as if it had been written when the load began: whatever has changed the key since is
//! newer, and stays.

use crate::heard::Heard;
use crate::{CallOptions, Client, ClientError, Outcome};
use shoal_membership::cluster_time::DISAGREEMENT;
use shoal_proto::types::{Consistency, Key, Tag, UnixMillis, Value};
use std::time::Duration;

/// When a load began, as tags.
#[derive(Debug, Clone, Copy)]
pub(super) struct Begun {
    /// Older than any change from then on, whoever makes it: clocks differ by less.
    surely: Tag,
    /// The moment by this client's clock.
    about: Tag,
}

impl Begun {
    /// A load that begins now of a key whose newest known version is `seen`; `None` if no node has told the time.
    pub(super) fn now(heard: &Heard, seen: Option<Tag>) -> Option<Self> {
        Some(Self { surely: heard.past_tag(DISAGREEMENT, seen)?, about: heard.next_tag()? })
    }

    /// A tag half as far before the load as this one.
    fn closer(self, tag: Tag) -> Tag {
        let ticks = self.about.ticks();
        let before = ticks.saturating_sub(tag.ticks()) / 2;
        let is_close = before < Tag::first_tick(UnixMillis(1));
        Tag::from_ticks(ticks - before, tag.writer()).filter(|_| !is_close).unwrap_or(self.about)
    }
}

impl Client {
    /// Stores a value whose load began then, unless the key has changed since. Where owners take nothing that old any more
    /// it is not stored: nobody can tell whether the key was deleted meanwhile, as deletions are forgotten by then.
    pub(super) async fn fill(
        &self,
        key: Key,
        value: Value,
        ttl: Option<Duration>,
        options: &CallOptions,
        begun: Option<Begun>,
    ) -> Result<Outcome, ClientError> {
        let Some(begun) = begun else {
            return Err(ClientError::NotReady("no node has told the cluster's time".into()));
        };
        let mut options = CallOptions { tag: Some(begun.surely), ..*options };
        loop {
            match self.set(key.clone(), value.clone(), ttl, &options).await {
                // A write at LINEARIZABLE is newer than any deletion before it.
                Err(ClientError::TagUnusable(_)) if options.consistency != Some(Consistency::Quorum) => {
                    options.consistency = Some(Consistency::Quorum);
                }
                // Everything may have been flushed just before the load: a tag right above the flush is the safest.
                Err(ClientError::TagFlushed(_)) if options.tag < Some(begun.about) => {
                    options.tag = options.tag.map(|tag| begun.closer(tag));
                }
                stored => return stored.map(|stored| stored.outcome),
            }
        }
    }
}
