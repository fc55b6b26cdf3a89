//! Replicates between regions, each a cluster of its own.
//!
//! ```text
//! coordinator -> copies  -> link ══> server -> owners     each write once; nobody waits
//! first owner -> compare -> link ══> server -> owners     after each settle step: what did the copies miss?
//! ```
//!
//! `dial` keeps the links up, `heartbeat` carries flushes and clocks, and `difference` decides for `compare`.
//! `transfer` fetches the collections that exceed a message.
//!
//! A coordinator sends each acknowledged write once to a node of every other region, which passes it to the owners. These refuse
//! copies older than their watermark `sealed`; the next comparison brings those.
//!
//! When both regions have settled further, a vnode's first owner compares checksums with the other region. If they differ, it
//! lists both sides, fetches what is missing, and stores it on every owner. Then it raises watermarks:
//!
//! - At or under `received`, all owners have that region's changes. It bounds the floor of edits.
//! - At or under `released`, all regions have received all changes. Only then do tombstones and eviction records go.
//!
//! A late version must not undo a deletion. Above `released`, owners still hold every tombstone, so they can compare. An owner
//! that holds no value and has dropped a tombstone newer than the arriving version ignores that version, unless the sending
//! region had already received the deletions of that time: then the version has survived them.
//!
//! A leader sometimes stores an unchanged value again, after a fault or at its expiry. With regions it does so only if its own
//! region made the key's last edit, because the new version could undo another region's change.

mod ask_owners;
mod compare;
mod config;
mod copies;
mod dial;
mod difference;
mod frames;
mod heartbeat;
mod link;
mod outbox;
mod server;
mod status;
mod transfer;

pub use config::{OnGap, RegionConfig};
pub use server::{ReadsQuorum, RegionService};
pub use status::families;

use crate::{Replicas, ring::RingEditor, timekeeper::Timekeeper};
use futures::future::{join, join_all};
use link::Link;
use shoal_membership::Env;
use shoal_node_base::{config::NodeConfig, limits, metrics::Metrics, tls::Tls};
use shoal_proto::types::{Settings, WriterId};
use std::{sync::Arc, time::Duration};
use tokio::{sync::watch, time::Instant};
use tokio_util::sync::CancellationToken;

/// The writer ids of members.
const WRITERS: u16 = (1 << (WriterId::BITS - 1)) - 1;

/// One node's links to the other regions.
pub struct Regions {
    config: RegionConfig,
    links: Vec<Link>,
    replicas: Replicas,
    editor: Arc<RingEditor>,
    tls: Option<Arc<Tls>>,
    vnodes: u16,
    settle_step: Duration,
    /// What this region adds to writer ids.
    writer_offset: u16,
    /// What this region is founded with, if it is new.
    founding: watch::Sender<Option<Settings>>,
    started: Instant,
}

impl Regions {
    pub fn new(
        config: RegionConfig,
        node: &NodeConfig,
        replicas: Replicas,
        editor: Arc<RingEditor>,
        metrics: &Metrics,
    ) -> Self {
        let place = config.others.keys().filter(|name| **name < config.name).count() % limits::REGIONS;
        Self {
            links: config.others.keys().map(|name| Link::new(name, metrics.region_lag.of(name))).collect(),
            config,
            replicas,
            editor,
            tls: node.tls.clone(),
            vnodes: node.vnodes,
            settle_step: node.settle_step,
            writer_offset: place as u16 * (WRITERS / limits::REGIONS as u16),
            founding: watch::Sender::new(None),
            started: Instant::now(),
        }
    }

    /// A member's writer id in this region's range. Otherwise the first members of two regions would make equal tags.
    pub fn writer(&self, member: WriterId) -> WriterId {
        WriterId::member((member.get() + self.writer_offset) % WRITERS + 1).unwrap_or(member)
    }

    /// The settings of a new cluster, known once the other regions have been asked.
    pub fn founding_settings(&self) -> watch::Receiver<Option<Settings>> {
        self.founding.subscribe()
    }

    /// Dials the other regions and sends them copies, until shutdown.
    pub async fn keep_links(
        self: Arc<Self>,
        env: Env,
        timekeeper: Arc<Timekeeper>,
        shutdown: CancellationToken,
    ) {
        let links = self.links.iter().map(|link| {
            join(self.keep_link(link, env.rng(&format!("region {}", link.name))), self.send_copies(link))
        });
        let work = join(join_all(links), self.follow_clocks(&timekeeper));
        shutdown.run_until_cancelled(work).await;
    }
}
