//! Where the seeds are. Names are looked up beside everything else, again and again: nobody waits for DNS, and who comes late
//! or under a new address is found.

use crate::view::{Cluster, ClusterView};
use futures::future::join_all;
use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    net::{SocketAddr, UdpSocket},
    time::Duration,
};
use tokio::sync::watch;
use tracing::debug;

/// The pause between two lookups of a name while nobody has been found, and afterwards.
const LOOK: Duration = Duration::from_secs(1);
const LOOK_AGAIN: Duration = Duration::from_secs(30);

/// The addresses behind every seed as it was written; none as long as its name is unknown.
pub type Seeds = BTreeMap<String, BTreeSet<SocketAddr>>;

/// Looks up the names among the seeds.
pub(super) struct Lookups {
    names: Vec<String>,
    found: watch::Sender<Seeds>,
}

impl Lookups {
    /// Nothing is looked up before [`Lookups::run`].
    pub(super) fn new(seeds: &[String]) -> Self {
        let known = seeds.iter().map(|seed| (seed.clone(), seed.parse().into_iter().collect()));
        let names = seeds.iter().filter(|seed| seed.parse::<SocketAddr>().is_err()).cloned().collect();
        Self { names, found: watch::Sender::new(known.collect()) }
    }

    /// Follows what is found.
    pub(super) fn subscribe(&self) -> watch::Receiver<Seeds> {
        self.found.subscribe()
    }

    /// The addresses of all seeds, as far as they are known.
    pub(super) fn addresses(&self) -> BTreeSet<SocketAddr> {
        self.found.borrow().values().flatten().copied().collect()
    }

    /// Whether all seeds are known, and none is at another address than `own`.
    pub(super) fn are_only(&self, own: SocketAddr) -> bool {
        self.found.borrow().values().all(|found| found.len() == 1 && found.contains(&own))
    }

    /// Looks all names up, each at its own pace, until dropped.
    pub(super) async fn run(&self, cluster: &Cluster) -> Infallible {
        join_all(self.names.iter().map(|name| self.follow(name, cluster))).await;
        std::future::pending().await
    }

    async fn follow(&self, name: &str, cluster: &Cluster) {
        loop {
            match tokio::net::lookup_host(name).await {
                Ok(addresses) => self.note(name, addresses.collect()),
                // What was known is better than nothing.
                Err(error) => debug!(name, %error, "a seed cannot be looked up"),
            }
            let pause = if has_company(&cluster.view()) { LOOK_AGAIN } else { LOOK };
            tokio::time::sleep(pause).await;
        }
    }

    fn note(&self, name: &str, addresses: BTreeSet<SocketAddr>) {
        self.found.send_if_modified(|found| {
            let is_news = found.get(name) != Some(&addresses);
            found.insert(name.to_owned(), addresses);
            is_news
        });
    }
}

/// Whether the node knows its cluster and sees somebody of it, or needs nobody.
fn has_company(view: &ClusterView) -> bool {
    let is_alone = || view.members().iter().all(|member| member.node_id == *view.me());
    let others_live = || view.nodes().values().any(|node| node.live && node.node_id != *view.me());
    view.record().is_some() && (is_alone() || others_live())
}

/// Whether an address is one of this machine's own. The system says so without sending anything.
#[must_use]
pub fn is_own(address: SocketAddr) -> bool {
    let anywhere = if address.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" };
    let from = UdpSocket::bind(anywhere).and_then(|socket| {
        socket.connect(address)?;
        socket.local_addr()
    });
    from.is_ok_and(|from| from.ip() == address.ip())
}
