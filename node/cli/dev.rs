mod control;
mod line;
mod machine;

use crate::{
    output,
    run::{self, Signals},
    settings::{self, Flags, LogFilter, Setup},
};
use anyhow::anyhow;
use clap::Args;
use control::{Action, Order};
use futures::future::{join_all, try_join_all};
use machine::Machine;
use rand::{TryRng as _, rngs::SysRng};
use shoal_membership::{Secrets, config::GossipConfig};
use shoal_node::region::RegionConfig;
use shoal_proto::types::Database;
use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    future::pending,
    num::NonZeroUsize,
    path::Path,
    process::ExitCode,
    thread::available_parallelism,
    time::Duration,
};
use tokio::{
    net::TcpListener,
    time::{Instant, sleep},
};

/// The frontends, as settings, with the ports of the first node.
const FRONTENDS: [(&str, u16); 4] = [("resp", 7379), ("http", 7380), ("grpc", 7381), ("gossip", 7382)];
/// The same with `--sentinel`.
const SENTINEL: [(&str, u16); 2] = [("sentinel", 26379), ("standalone", 26380)];
/// With `--cluster`. This setting is only a number.
const CLUSTER_PORT: (&str, u16) = ("cluster_port", 17379);
/// From one node's ports to the next one's.
const PORT_STEP: u16 = 100;
/// Copies of a key, if there are that many nodes.
const REPLICAS: u16 = 3;
const REGIONS: [&str; 4] = ["eu", "us", "ap", "sa"];
/// Regions compare every vnode in each settle step. With the default, that keeps a core busy in a build without optimizations.
const REGION_VNODES: u16 = 64;
/// How often it is asked whether the regions are linked.
const LINK_POLL: Duration = Duration::from_millis(10);

/// `shoal dev`.
#[derive(Debug, Args)]
pub(crate) struct Dev {
    /// Starts no cluster, but orders a fault in the one that runs
    #[arg(requires = "node", conflicts_with_all = ["nodes", "regions", "distance", "single_slot", "sentinel", "cluster", "log"])]
    action: Option<Action>,
    /// The number of the node that gets the fault, from 0
    node: Option<usize>,
    /// How many nodes to run; node i listens on the default ports + 100 i
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=32))]
    nodes: u16,
    /// How many regions to run, each with so many nodes
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=REGIONS.len() as i64))]
    regions: u16,
    /// How long a message takes from one region to another, up to 400ms
    #[arg(long, default_value = "40ms", value_name = "TIME", value_parser = distance)]
    distance: Duration,
    /// Have these databases behave as one Redis server; without numbers, database 0
    #[arg(long, value_name = "N,...", num_args = 0..=1, default_missing_value = "0", value_delimiter = ',')]
    #[arg(value_parser = settings::read::<Database>)]
    single_slot: Vec<Database>,
    /// Also listen for Redis Sentinel clients, from port 26379 on
    #[arg(long)]
    sentinel: bool,
    /// Also listen for Redis clients in cluster mode, from port 17379 on
    #[arg(long)]
    cluster: bool,
    /// What to log
    #[arg(long, default_value = "warn", value_name = "LEVEL", value_parser = settings::read::<LogFilter>)]
    log: LogFilter,
}

impl Dev {
    pub(crate) async fn run(self, threads: Option<NonZeroUsize>) -> anyhow::Result<ExitCode> {
        if let Some((action, node)) = self.action.zip(self.node) {
            return action.send(node).await.map(|()| ExitCode::SUCCESS);
        }
        let (started, mut signals) = (Instant::now(), Signals::install()?);
        let set_log_level = run::start_logs(self.log.filter(), settings::LogFormat::Text);
        // To try things out, whatever there is will do.
        let _ = run::raise_open_files();
        // Removed when it goes out of scope, after the nodes have stopped.
        let directory = tempfile::tempdir()?;
        let mut frontends = [&FRONTENDS[..], if self.sentinel { &SENTINEL } else { &[] }].concat();
        frontends.extend(self.cluster.then_some(CLUSTER_PORT));
        let mut machines = self.machines(&frontends, directory.path(), threads).await?;
        try_join_all(machines.iter_mut().map(Machine::start)).await?;
        let mut orders = control::listen().await;
        print_nodes(self.nodes, self.regions, &frontends)?;
        let mut is_announced = false;
        let outcome = loop {
            let announce = async {
                if !is_announced {
                    self.announce(&machines, started).await?;
                    is_announced = true;
                }
                anyhow::Ok(pending::<Infallible>().await)
            };
            let Order { node, action, done } = tokio::select! {
                biased;
                () = signals.received() => break Ok(()),
                error = run::watch(machines.iter().filter_map(Machine::node).collect(), &set_log_level) => break Err(error),
                Err(error) = announce => break Err(error),
                Some(order) = orders.recv() => order,
            };
            tokio::select! {
                biased;
                () = signals.received() => break Ok(()),
                result = obey(&mut machines, node, action) => drop(done.send(result)),
            }
        };
        tokio::select! {
            biased;
            _ = join_all(machines.iter_mut().map(Machine::stop)) => {}
            () = signals.received() => {}
        }
        outcome.map(|()| ExitCode::SUCCESS)
    }

    /// The machines of all regions, which share the threads.
    async fn machines(
        &self,
        frontends: &[(&'static str, u16)],
        directory: &Path,
        threads: Option<NonZeroUsize>,
    ) -> anyhow::Result<Vec<Machine>> {
        let (lines, region_secret) = (self.open_lines().await?, secret()?);
        let threads = threads.or_else(|| available_parallelism().ok()).map_or(1, NonZeroUsize::get);
        let own_threads = threads.div_ceil((self.nodes * self.regions).into()) - 1;
        let mut machines = Vec::new();
        for (region, name) in (0..self.regions).zip(REGIONS) {
            let (secret, mut others) = (secret()?, lines.clone());
            others.remove(name);
            let config = RegionConfig::new(name.into(), others, Secrets::new([&region_secret]));
            let regions = Some(config).filter(|_| self.regions > 1);
            for index in region * self.nodes..(region + 1) * self.nodes {
                let (nodes, frontends, directory) = (self.nodes, frontends.to_vec(), directory.to_owned());
                let (secret, regions, single_slot) =
                    (secret.clone(), regions.clone(), self.single_slot.clone());
                machines.push(Machine::new(move || {
                    let mut setup = setup(index, nodes, &frontends, &directory, &secret)?;
                    setup.options.single_slot_databases.clone_from(&single_slot);
                    (setup.options.own_threads, setup.options.regions) = (own_threads, regions.clone());
                    if regions.is_some() {
                        setup.node.vnodes = REGION_VNODES;
                    }
                    Ok(setup)
                })?);
            }
        }
        Ok(machines)
    }

    /// Waits until the nodes are ready and the regions linked, and says what to try.
    async fn announce(&self, machines: &[Machine], started: Instant) -> anyhow::Result<()> {
        let nodes = Vec::from_iter(machines.iter().filter_map(Machine::node).map(|node| node.info()));
        run::until_ready(&nodes).await;
        while nodes.iter().flat_map(|node| node.regions()).any(|region| region.problem.is_some()) {
            sleep(LINK_POLL).await;
        }
        output::line(format!("ready in {} ms", started.elapsed().as_millis()))?;
        output::line("try: redis-cli -p 7379 set greeting hello    (Ctrl-C stops and forgets everything)")?;
        if self.regions > 1 {
            let port = FRONTENDS[0].1 + PORT_STEP * self.nodes;
            output::line(format!(
                "and: redis-cli -p {port} get greeting          (in region {})",
                REGIONS[1]
            ))?;
        }
        if self.nodes > 1 {
            output::line("and: shoal dev isolate 1                     (then watch http://127.0.0.1:7380)")?;
        }
        if cfg!(debug_assertions) {
            output::line("built without optimizations: to measure, use cargo run --release")?;
        }
        Ok(())
    }

    /// Opens a slow line to the first node of each region. Returns their addresses.
    async fn open_lines(&self) -> anyhow::Result<BTreeMap<String, Vec<String>>> {
        let mut lines = BTreeMap::new();
        for (region, name) in (0..self.regions).zip(REGIONS).filter(|_| self.regions > 1) {
            let listener = TcpListener::bind("127.0.0.1:0").await?;
            lines.insert(name.to_owned(), vec![listener.local_addr()?.to_string()]);
            let (target, delay) = (address(FRONTENDS[2].1, region * self.nodes), self.distance);
            tokio::spawn(async move {
                while let Ok((stream, _)) = listener.accept().await {
                    tokio::spawn(line::relay(stream, target.clone(), delay));
                }
            });
        }
        Ok(lines)
    }
}

/// Gives a node a fault, or ends one. To repeat an order changes nothing.
async fn obey(machines: &mut [Machine], node: usize, action: Action) -> anyhow::Result<()> {
    let last = machines.len() - 1;
    let machine =
        machines.get_mut(node).ok_or_else(|| anyhow!("there is no node {node}: the last is {last}"))?;
    match action {
        Action::Stop => machine.stop().await?,
        Action::Kill => machine.kill().await,
        Action::Start => machine.start().await?,
        Action::Pause => machine.pause().await?,
        Action::Resume => machine.resume(),
        Action::Isolate | Action::Heal => machine.is_isolated = action == Action::Isolate,
    }
    let isolated = BTreeSet::from_iter(machines.iter().filter(|it| it.is_isolated).map(|it| it.name.clone()));
    machines.iter().filter_map(Machine::node).for_each(|node| node.unplug(isolated.clone()));
    Ok(())
}

/// Over a longer line no handshake would end in time.
fn distance(text: &str) -> Result<Duration, String> {
    Some(settings::read(text)?)
        .filter(|time| *time <= Duration::from_millis(400))
        .ok_or_else(|| "expected at most 400ms".into())
}

/// What node `index` runs with: the defaults, on ports of its own. Each cluster has `nodes` in a row.
fn setup(
    index: u16,
    nodes: u16,
    frontends: &[(&'static str, u16)],
    directory: &Path,
    secret: &str,
) -> Result<Setup, settings::SettingsError> {
    let first = index - index % nodes;
    let seeds: Vec<String> = (first..first + nodes).map(|index| address(FRONTENDS[3].1, index)).collect();
    let mut values = BTreeMap::from([
        ("seed", seeds.join(",")),
        ("replicas", nodes.min(REPLICAS).to_string()),
        ("state_dir", directory.join(index.to_string()).display().to_string()),
    ]);
    values.extend(frontends.iter().map(|(frontend, port)| (*frontend, address(*port, index))));
    values.entry(CLUSTER_PORT.0).and_modify(|it| *it = (CLUSTER_PORT.1 + PORT_STEP * index).to_string());
    let environment = BTreeMap::from([(settings::CLUSTER_SECRET.variable.to_owned(), secret.to_owned())]);
    let mut setup = settings::load(&Flags { config: None, values }, &environment)?;
    setup.node.gossip = GossipConfig::local();
    Ok(setup)
}

/// Keeps other processes of this machine out of the cluster.
fn secret() -> anyhow::Result<String> {
    let halves = [SysRng.try_next_u64()?, SysRng.try_next_u64()?];
    Ok(halves.map(|half| format!("{half:016x}")).concat())
}

fn address(first_port: u16, index: u16) -> String {
    format!("127.0.0.1:{}", first_port + PORT_STEP * index)
}

fn print_nodes(nodes: u16, regions: u16, frontends: &[(&str, u16)]) -> anyhow::Result<()> {
    let row = |index: u16| {
        let frontends = frontends.iter().map(|(_, port)| address(*port, index));
        let region = REGIONS[usize::from(index / nodes)];
        let name = if regions > 1 { format!("{index} ({region})") } else { index.to_string() };
        std::iter::once(name).chain(frontends).collect()
    };
    let rows: Vec<Vec<String>> = (0..nodes * regions).map(row).collect();
    let mut heads = ["node", "RESP", "HTTP", "gRPC", "gossip (UDP)", "Sentinel", "standalone", ""];
    if frontends.last() == Some(&CLUSTER_PORT) {
        heads[frontends.len()] = "cluster mode";
    }
    output::table(&heads[..=frontends.len()], &rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECRET: &str = "of sixteen bytes";

    #[test]
    fn nodes_of_a_local_cluster_know_each_other_and_share_no_port() {
        for nodes in [1, 3, 32] {
            let directory = Path::new("/tmp/none");
            let setups: Vec<Setup> =
                (0..nodes).map(|index| setup(index, nodes, &FRONTENDS, directory, SECRET).unwrap()).collect();
            let mut ports: Vec<u16> = setups
                .iter()
                .flat_map(|setup| {
                    let listen = setup.node.listen;
                    [listen.resp, listen.http, listen.grpc, listen.gossip].map(|address| address.port())
                })
                .collect();
            ports.sort_unstable();
            ports.dedup();
            assert_eq!(ports.len(), 4 * usize::from(nodes));
            assert!(setups.iter().all(|setup| *setup.node.secrets.current() == [SECRET.to_owned()]));
            assert!(setups.iter().all(Setup::is_member));
            assert!(setups.iter().all(|setup| setup.node.replicas <= usize::from(nodes)));
            assert!(setups.iter().all(|setup| setup.node.seeds.len() == usize::from(nodes)));
            assert!(setups.iter().all(|setup| setup.node.gossip == GossipConfig::local()));
        }
        let second =
            setup(1, 3, &[&FRONTENDS[..], &SENTINEL].concat(), Path::new("/tmp/none"), SECRET).unwrap();
        assert_eq!(second.options.failover.sentinel.unwrap().advertise, "127.0.0.1:26479");
        assert_eq!(second.node.listen.resp.to_string(), "127.0.0.1:7479");
        assert_eq!(second.state_dir, Path::new("/tmp/none/1"));
    }
}
