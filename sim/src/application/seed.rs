//! Makes the run of one seed, in a process that does nothing else.

use super::{SimCluster, Simulation, controls::PERFECT, hosts::Hosts, log, settings};
use crate::{
    cluster::Cluster,
    driver::{self, Ended, Verdict},
    fault::FaultKind,
    invariants::Violation,
    journal::Journal,
    nemesis,
    options::{AMPLE_MEMORY, Mix, Options},
    plan::{Load, Plan},
    run::Phases,
    scripts::calm,
    skew::Skew,
    workload,
    world::Phase,
};
use futures::future::join_all;

use std::{error::Error, sync::Arc, time::Duration};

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

            weather: PERFECT,
            skews,
            faults: self.faults.iter().copied().filter(is_possible).collect(),
            fault_gap: Duration::from_secs(1),
            memory: if self.is_full { 1 << 20 } else { AMPLE_MEMORY },
            ..calm(drawn).with_defaults()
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
        driver::run(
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
        let mut plan = Plan::new(options, &[Load::Registers]);
        plan.loads.extend(self.is_full.then_some(Load::Cache));
        (plan.shape.gateways, plan.shape.megabits) = (self.gateways, self.megabits);
        let mut phases = Phases::boot(plan, journal.clone(), hosts.clone());
        let (world, cluster) = (phases.world.clone(), phases.cluster.clone());
        self.configure(&world.cluster)?;
        self.settings.iter().for_each(|(name, value)| journal.note(&format!("setting: {name} = {value}")));
        if cluster.0.await_health().await.is_err() {
            let why = world.cluster.take_exit(0).map(|error| format!(": {error}")).unwrap_or_default();
            return Err(Violation::new("boot", format!("the cluster has not formed{why}")));
        }
        workload::prepare(&world).await;
        let mut loads = workload::start(&world);
        nemesis::start(&cluster, &mut loads);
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
        world.enter(Phase::Ending);
        join_all(loads.budgeted.drain(..)).await;
        // The next phase tells if the nodes do not recover.
        drop(phases.cluster.0.recover().await);
        phases.heal_and_audit(loads).await;
        Ok(phases.verdict(false, world.journal.steps.omitted_calls() > 0))
    }

    /// Gives the nodes their settings. They start at the next await.
    fn configure(&self, cluster: &Cluster) -> Result<(), Violation> {
        for node in 0..cluster.size() {
            for (name, value) in &self.settings {
                settings::apply(&mut cluster.tenant(node), name, value)
                    .map_err(|why| Violation::new("settings", format!("{name} = {value}: {why}")))?;
            }
        }
        Ok(())
    }
}
