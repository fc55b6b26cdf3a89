//! Makes the run of one seed, in a process that does nothing else.

use super::{SimCluster, Simulation, controls::PERFECT, hosts::Hosts, log, settings};
use crate::{
    cluster::Cluster,
    driver::{self, Ended, Verdict},
    fault::FaultKind,
    invariants::Violation,
    journal::Journal,
    options::{Mix, Options},
    run::Phases,
    scenario::Scenario,
    scripts::calm,
    skew::Skew,
    workload,
};
use futures::future::join_all;
use shoal_node::limits;
use std::{
    error::Error,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

/// The machine of the test. No client of Shoal's own has its number.
const MACHINE: u16 = 65_000;

impl Simulation {
    /// The run with the seed of `drawn`. Timeouts and intervals are the defaults of `shoal serve`.
    pub(crate) fn options(&self, drawn: Options) -> Options {
        let can_spare_one = self.nodes > self.replicas;
        let is_possible =
            |kind: &FaultKind| can_spare_one || !kind.is_of_members() || *kind == FaultKind::LongSplit;
        let skews = match self.faults.contains(&FaultKind::ClockSet) {
            true => Skew::draw_all(self.nodes, &mut drawn.stream("skews")),
            false => vec![Skew::default(); self.nodes],
        };
        Options {
            nodes: self.nodes,
            replicas: self.replicas,
            vnodes: (2 * self.nodes as u16).next_power_of_two(),
            clients: if self.is_judged { 2 } else { 0 },
            operations: 1_000,
            keys: 4,
            mix: Mix { flushes: 0, large: 0, ..drawn.mix },
            ttl_min: Duration::from_millis(100),
            ttl_max: Duration::from_secs(10),
            think: Duration::from_millis(100),
            request_timeout: Duration::from_secs(1),
            read_patience: Duration::from_millis(50),
            sampled_reads: 251,
            gossip_interval: Duration::from_millis(500),
            rebuild_patience: Duration::from_secs(60),
            settle_step: Duration::from_secs(10),
            hint_window: limits::HINT_WINDOW,
            forget_after: limits::FORGET_AFTER,
            weather: PERFECT,
            skews,
            faults: self.faults.iter().copied().filter(is_possible).collect(),
            fault_gap: Duration::from_secs(1),
            ..calm(drawn)
        }
    }

    /// Runs `test` on a cluster with these options. See [`run_scenario`](crate::run_scenario) for what must not come before.
    pub(crate) fn run_seed(
        &self,
        options: Options,
        test: impl AsyncFnOnce(SimCluster) -> Result<(), Box<dyn Error>> + Send + 'static,
    ) -> Ended {
        // The log outlives a panic of the test.
        let mut log = None;
        driver::run_within(
            self.time_limit,
            options.clone(),
            || (),
            async |journal| {
                let hosts = Arc::<Hosts>::default();
                log = Some(log::start(journal.clone(), hosts.clone()));
                let verdict = self.play(journal, hosts, options, test).await;
                verdict.unwrap_or_else(|failure| Verdict { violations: vec![failure], ..Verdict::default() })
            },
        )
    }

    async fn play(
        &self,
        journal: Arc<Journal>,
        hosts: Arc<Hosts>,
        options: Options,
        test: impl AsyncFnOnce(SimCluster) -> Result<(), Box<dyn Error>> + Send + 'static,
    ) -> Result<Verdict, Violation> {
        let mut phases = Phases::boot(journal.clone(), Scenario::drawn(options), None);
        self.configure(&phases.cluster)?;
        self.settings.iter().for_each(|(name, value)| journal.note(&format!("setting: {name} = {value}")));
        if !phases.await_boot().await || phases.await_health().await.is_err() {
            let why = phases.cluster.take_exit(0).map(|error| format!(": {error}")).unwrap_or_default();
            return Err(Violation::new("boot", format!("the cluster has not formed{why}")));
        }
        let cluster = phases.start_faults(hosts.clone());
        let (controls, clients) = (cluster.0.clone(), workload::start(&cluster.0.world));
        let test = async move || {
            hosts.enter_test();
            test(cluster).await.map_err(|error| match error.downcast::<Violation>() {
                Ok(violation) => journal.dated(*violation),
                Err(error) => journal.failure(Violation::TEST, error.to_string()),
            })
        };
        driver::on_client(MACHINE, test).await?;
        if !self.is_judged {
            return Ok(Verdict { checked: 1, ..Verdict::default() });
        }
        controls.world.budget.store(0, Ordering::Relaxed);
        join_all(clients).await;
        // The next phase tells if the nodes do not recover.
        drop(controls.recover().await);
        phases.judge().await;
        Ok(phases.verdict_beside_test())
    }

    /// Gives the nodes their settings. They start at the next await.
    fn configure(&self, cluster: &Cluster) -> Result<(), Violation> {
        for node in 0..cluster.size() {
            let mut installation = cluster.installation(node);
            for (name, value) in &self.settings {
                settings::apply(&mut installation, name, value)
                    .map_err(|why| Violation::new("settings", format!("{name} = {value}: {why}")))?;
            }
            cluster.install(node, installation);
        }
        Ok(())
    }
}
