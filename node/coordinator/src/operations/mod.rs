//! Requests about the cluster or about many keys. No consistency level applies to them.
//!
//! - `members`, `config`, `namespace`, `flush`, `databases` and `single_slot` change the ring record through `agreement`.
//! - `recovery` replaces the record when no majority is left to change it.
//! - `scan` and `explain` ask owners what they hold; `cursor` and `explanation` decide for them.

mod agreement;
mod config;
mod cursor;
mod databases;
mod explain;
mod explanation;
mod flush;
mod members;
mod namespace;
mod recovery;
mod scan;
mod single_slot;
mod slots;
mod waiting;

pub use config::{ConfigChange, ConfigEditor, LIBRARY};
pub(crate) use cursor::CURSOR_SHIFT;
pub use explain::Explainer;
pub use explanation::{Explanation, Held, OwnerCopy};
pub use flush::{FlushReply, Keyspaces};
pub use members::{Members, MembersReply, Preview, Request as MembersRequest};
pub use namespace::{NamespaceReply, Namespaces};
pub use recovery::RecoveryPlan;
pub use scan::{KeyFilter, ScanReply, ScanRequest, Scanner, SlotReply};
pub use shoal_commands::glob::Glob;
pub use slots::Slots;

use agreement::Agreement;
use shoal_membership::Cluster;
use shoal_node_base::runtime_config::RuntimeConfig;
use shoal_node_replica::{Replicas, ring::RingEditor};
use std::sync::Arc;

/// The parts of one node that serve such requests.
#[non_exhaustive]
pub struct Operations {
    /// Changes the members.
    pub members: Members,
    /// Sets the default levels of prefixes.
    pub namespaces: Namespaces,
    /// Changes settings, users and quotas.
    #[doc(hidden)]
    pub config: ConfigEditor,
    /// Flushes keys and swaps databases.
    pub keyspaces: Keyspaces,
    /// Lists keys.
    pub scanner: Scanner,
    /// Reports the copies of a key.
    pub explainer: Explainer,
    replicas: Replicas,
}

impl Operations {
    pub(crate) fn new(
        cluster: &Arc<Cluster>,
        replicas: &Replicas,
        ring: Arc<RingEditor>,
        live: &Arc<RuntimeConfig>,
        owners_per_key: usize,
    ) -> Self {
        let agreement =
            Agreement { cluster: cluster.clone(), replicas: replicas.clone(), ring, waiting: Arc::default() };
        Self {
            members: Members::new(cluster.clone(), agreement.clone(), owners_per_key),
            namespaces: Namespaces::new(cluster.clone(), agreement.clone()),
            config: ConfigEditor { agreement: agreement.clone(), live: live.clone() },
            keyspaces: Keyspaces::new(cluster.clone(), replicas.clone(), agreement),
            scanner: Scanner::new(cluster.clone(), replicas.clone(), live.clone()),
            explainer: Explainer::new(cluster.clone(), replicas.clone()),
            replicas: replicas.clone(),
        }
    }
}
