//! Runs a user's own code against a simulated cluster.
//!
//! [`Simulation`] says what to run, `processes` gives each seed a process, and `seed` makes one run there. The code gets a
//! [`SimCluster`], whose `controls` also serve Shoal's own scripts and drawn faults. `log` collects the timeline.

mod cluster;
#[cfg(madsim)]
pub(crate) mod controls;
#[cfg(not(madsim))]
#[path = "no_controls.rs"]
mod controls;
mod host;
#[cfg(madsim)]
pub(crate) mod hosts;
#[cfg(madsim)]
mod log;
#[cfg(madsim)]
mod processes;
#[cfg(madsim)]
pub(crate) mod redis;
#[cfg(madsim)]
pub(crate) mod seed;
#[cfg(madsim)]
mod settings;

pub use cluster::SimCluster;
pub use host::SimHost;

use crate::fault::FaultKind;
use std::{collections::BTreeSet, error::Error, ops::RangeInclusive, time::Duration};

/// What a build without the simulator says.
#[cfg(not(madsim))]
pub(crate) const NEEDS_SIMULATOR: &str = r#"this build has no simulator. Put these lines into .cargo/config.toml:

    [build]
    rustflags = ["--cfg", "madsim"]

If the variable RUSTFLAGS is set, cargo ignores them. Then add `--cfg madsim` to it."#;

/// The most nodes that the simulated network has addresses for.
const MOST_NODES: usize = 250;

/// A test of your own code on real nodes, in simulated time. It needs a build with `--cfg madsim`.
///
/// ```no_run
/// use shoal_client::{CallOptions, Consistency, Key, Value};
///
/// shoal_sim::Simulation::with_nodes(3).run(async |cluster| {
///     let (client, options) = (cluster.client().await.with_consistency(Consistency::Quorum), CallOptions::default());
///     client.set(Key::new("greeting")?, Value::new("hello")?, None, &options).await?;
///     cluster.kill(0).await;
///     assert!(client.get(Key::new("greeting")?, &options).await?.value.is_some());
///     Ok(())
/// });
/// ```
#[derive(Debug, Clone)]
#[must_use = "nothing happens before `run`"]
pub struct Simulation {
    nodes: usize,
    replicas: usize,
    seeds: RangeInclusive<u64>,
    faults: BTreeSet<FaultKind>,
    is_judged: bool,
    #[cfg_attr(not(madsim), expect(dead_code, reason = "only the simulator fills a cache"))]
    is_full: bool,
    gateways: usize,
    megabits: Option<u64>,
    time_limit: Duration,
    settings: Vec<(String, String)>,
}

impl Simulation {
    /// A cluster of so many nodes, numbered from 0, with the default settings. It runs the seeds 1 to 10, without faults.
    pub fn with_nodes(nodes: usize) -> Self {
        let (faults, time_limit) = (BTreeSet::new(), Duration::from_secs(600));
        Self {
            nodes,
            replicas: nodes.min(3),
            seeds: 1..=10,
            faults,
            is_judged: false,
            is_full: false,
            gateways: 0,
            megabits: None,
            time_limit,
            settings: Vec::new(),
        }
    }

    /// With so many owners of each key.
    pub fn replicas(self, replicas: usize) -> Self {
        Self { replicas, ..self }
    }

    /// Adds so many gateways: nodes that serve clients and own no keys, until they [join](SimCluster::join). Their numbers follow those
    /// of the members.
    pub fn gateways(self, gateways: usize) -> Self {
        Self { gateways, ..self }
    }

    /// Gives each node 1 MiB, which another client fills before the test and keeps full. So the test's keys may be evicted.
    pub fn full_cache(self) -> Self {
        Self { is_full: true, ..self }
    }

    /// Limits what each node sends to other nodes, and what it receives from them, to so many Mbit/s.
    pub fn bandwidth(self, megabits: u64) -> Self {
        Self { megabits: Some(megabits), ..self }
    }

    /// Starts every node with this setting, under its name in `shoal.toml`: `.setting("write_consistency", "QUORUM")`.
    ///
    /// It takes the settings that `CONFIG SET` can change, and `eviction_policy`, `accept_loss`, `dead_node_grace`, `gossip_interval`,
    /// `read_patience`, `rebuild_patience`, `sampled_reads` and `settle_step`. Any other name, or a wrong value, fails the run.
    pub fn setting(mut self, name: &str, value: impl ToString) -> Self {
        self.settings.push((name.to_owned(), value.to_string()));
        self
    }

    /// With these seeds, unless the variable `SHOAL_SEEDS` names others, such as `17` or `1..500`.
    pub fn seeds(self, seeds: RangeInclusive<u64>) -> Self {
        Self { seeds, ..self }
    }

    /// Has the seed draw faults of these kinds while the test runs. [`FaultKind::ALL`] has every kind. They need three nodes, and only
    /// one node at a time loses its memory.
    pub fn faults(self, kinds: impl IntoIterator<Item = FaultKind>) -> Self {
        Self { faults: kinds.into_iter().collect(), ..self }
    }

    /// Adds Shoal's own [judges](crate::invariants). Their clients call on the keys `key-0` to `key-3` beside the test, and flush the
    /// cluster after it. They need three nodes, and object if faults by hand take a majority away for long, or its memory.
    pub fn judged(self) -> Self {
        Self { is_judged: true, ..self }
    }

    /// Fails a seed after so much simulated time, instead of ten minutes.
    pub fn time_limit(self, time_limit: Duration) -> Self {
        Self { time_limit, ..self }
    }

    /// Runs `test` once for each seed, as soon as its cluster is ready. Call it on the thread of a `#[test]`, or of `main`.
    ///
    /// Each seed gets a process of its own, which runs this program again up to here. So seeds share nothing, and `test` cannot
    /// change a variable outside it.
    ///
    /// # Panics
    /// At the first seed in which `test` panics or returns an error, or a judge objects. That seed is shrunk first: it runs up to
    /// 100 times, or as often as `SHOAL_SHRINK` says, without some of its drawn faults and [steps](SimCluster::step). The message has
    /// the command that repeats the smallest run that failed, and the file of its timeline.
    #[track_caller]
    pub fn run(self, test: impl AsyncFnOnce(SimCluster) -> Result<(), Box<dyn Error>> + Send + 'static) {
        let Self { nodes, replicas, .. } = self;
        assert!((1..=MOST_NODES).contains(&nodes), "a cluster has 1 to {MOST_NODES} nodes, not {nodes}");
        assert!(self.gateways <= MOST_NODES - nodes, "a cluster has at most {MOST_NODES} nodes and gateways");
        assert!(self.megabits != Some(0), "a link needs some bandwidth");
        assert!((1..=nodes.min(9)).contains(&replicas), "{nodes} nodes cannot keep {replicas} copies");
        assert!(
            nodes >= 3 || (self.faults.is_empty() && !self.is_judged),
            "drawn faults and judges need three nodes"
        );
        assert!(
            !self.seeds.is_empty() && !self.time_limit.is_zero(),
            "a simulation needs a seed and some time"
        );
        #[cfg(madsim)]
        processes::run(&self, test);
        #[cfg(not(madsim))]
        {
            drop(test);
            panic!("{NEEDS_SIMULATOR}");
        }
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    #[test]
    #[should_panic(expected = r#"rustflags = ["--cfg", "madsim"]"#)]
    fn a_build_without_the_simulator_says_what_to_do() {
        super::Simulation::with_nodes(3).run(async |_| Ok(()));
    }
}
