//! Collections beyond one message cross as references. The region that gets one fetches what it lacks over its own link.
//!
//! Smaller ones cross whole, because the other region may run an older release.

use super::{Regions, link::Link};
use crate::{Nearby, Need, Source, packed};
use futures::future::BoxFuture;
use shoal_node_base::limits;
use shoal_peer::{
    batch,
    transfer::{Chunk, Wanted},
};
use shoal_proto::{
    types::{Change, Entry, Key, Value},
    wire::region::v1::envelope::Body,
};

impl Regions {
    /// [`Regions::export`] of an entry that another node of this region has sent. `None` if its elements are out of reach.
    pub(super) async fn export_sent(&self, key: Key, mut entry: Entry) -> Option<Change> {
        if !entry.value().is_some_and(Value::is_oversized) && !self.keeps_value(&key) {
            self.replicas
                .fill(&key, &mut entry, Need::Read, &Nearby::new(&self.replicas, None))
                .await
                .ok()?;
        }
        Some(self.export(key, entry))
    }

    /// `change` with the elements that it refers to.
    pub(super) async fn filled(&self, mut change: Change, need: Need, source: &dyn Source) -> Option<Change> {
        if let Change::Entry(key, entry) = &mut change {
            self.replicas.fill(key, entry, need, source).await.ok()?;
        }
        Some(change)
    }

    /// Answers the question of another region's transfer.
    pub(super) async fn answer_transfer(&self, question: &[u8]) -> Option<Body> {
        let chunk = Nearby::new(&self.replicas, None).ask(&batch::Source::copy(question)?).await?;
        Some(Body::Transfer(packed(&chunk)))
    }
}

impl Source for Link {
    fn ask<'a>(&'a self, wanted: &'a Wanted) -> BoxFuture<'a, Option<Chunk>> {
        Box::pin(async { chunk(self.call(question(wanted)).await.ok()?) })
    }

    fn chunk_bytes(&self) -> u32 {
        limits::REGION_CHUNK_BYTES
    }
}

pub(super) fn question(wanted: &Wanted) -> Body {
    Body::Transfer(packed(wanted))
}

pub(super) fn chunk(answer: Body) -> Option<Chunk> {
    if let Body::Transfer(chunk) = answer { batch::Source::copy(&chunk) } else { None }
}

pub(super) fn is_reference(change: &Change) -> bool {
    matches!(change, Change::Entry(_, entry) if entry.value().is_some_and(Value::is_reference))
}
