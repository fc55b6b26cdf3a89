//! Regions of real processes, with lines between them that delay and can be cut.

#[path = "../../../cli/dev/line.rs"]
mod line;

use crate::{
    members::processes::serve,
    support::{
        child::Process,
        cluster::{connect, eventually},
        ports::free_addresses,
        raw::http_get,
    },
};
use redis::{FromRedisValue, RedisResult};
use shoal_node::config::ListenAddresses;
use std::{path::Path, process::Command, time::Duration};
use tempfile::TempDir;
use tokio::{net::TcpListener, sync::watch, time::sleep};

pub(super) const NAMES: [&str; 3] = ["eu", "us", "ap"];
pub(super) const SECRET: &str = "a secret of these regions";
/// One way.
pub(super) const DISTANCE: Duration = Duration::from_millis(40);

/// One cluster.
pub(super) struct Region {
    pub(super) listen: Vec<ListenAddresses>,
    pub(super) options: Vec<String>,
    pub(super) secret: &'static str,
    pub(super) running: Vec<Process>,
    directory: TempDir,
}

impl Region {
    pub(super) fn new(nodes: usize, options: &str) -> Self {
        Self {
            listen: (0..nodes).map(|_| free_addresses()).collect(),
            options: options.split_whitespace().map(str::to_owned).collect(),
            secret: SECRET,
            running: Vec::new(),
            directory: tempfile::tempdir().unwrap(),
        }
    }

    pub(super) fn name(&mut self, name: &str, others: &str) {
        self.options.extend(["--region", name, "--regions", others].map(str::to_owned));
    }

    /// Runs `program`, or else today's.
    pub(super) fn serve(&self, node: usize, program: Option<&Path>) -> Process {
        let ours = serve(&self.listen, self.listen[node], &self.directory.path().join(node.to_string()));
        let mut command = Command::new(program.map_or(ours.get_program(), Path::as_os_str));
        command.env_clear().args(ours.get_args()).args(&self.options).env("SHOAL_REGION_SECRET", self.secret);
        command.envs(ours.get_envs().filter_map(|(name, value)| Some((name, value?))));
        Process::start(format!("node at {}", self.listen[node].grpc), &mut command)
    }

    /// Kills what runs, and starts all nodes.
    pub(super) fn start(&mut self) {
        self.running.clear();
        self.running = (0..self.listen.len()).map(|node| self.serve(node, None)).collect();
    }

    pub(super) async fn ready(&self) {
        for listen in &self.listen {
            until("a node is ready", async || http_get(listen.http, "/health/ready").await.0 == 200).await;
        }
    }

    /// Waits until every node has so many links.
    pub(super) async fn linked(&self, links: usize) {
        self.ready().await;
        let all = (links * self.listen.len()) as f64;
        until("the regions are linked", async || self.sum("shoal_region_up").await == all).await;
    }

    /// The values of all nodes' samples that begin so.
    pub(super) async fn samples(&self, name: &str) -> Vec<f64> {
        let mut values = Vec::new();
        for listen in &self.listen {
            let text = http_get(listen.http, "/metrics").await.1;
            let lines = text.lines().filter(|line| line.starts_with(name));
            values.extend(lines.map(|line| line.rsplit(' ').next().unwrap().parse::<f64>().unwrap()));
        }
        assert!(!values.is_empty(), "no metric {name}");
        values
    }

    pub(super) async fn sum(&self, name: &str) -> f64 {
        self.samples(name).await.into_iter().sum()
    }

    pub(super) async fn try_ask<T: FromRedisValue>(&self, command: &str) -> RedisResult<T> {
        let mut connection = connect(self.listen[0].resp).await;
        redis::Cmd::new().arg(command.split(' ').collect::<Vec<_>>()).query_async(&mut connection).await
    }

    /// Repeats the command until it succeeds: a busy machine may stall a node for longer than a request may take.
    pub(super) async fn run(&self, command: &str) {
        until(command, async || self.try_ask::<()>(command).await.is_ok()).await;
    }

    pub(super) async fn shows(&self, command: &str, expected: Option<&str>) {
        until(&format!("{command} is {expected:?}"), async || {
            self.try_ask::<Option<String>>(command).await.is_ok_and(|found| found.as_deref() == expected)
        })
        .await;
    }

    /// One answer for each of `commands`.
    pub(super) async fn pipe<T: FromRedisValue>(&self, commands: impl Iterator<Item = redis::Cmd>) -> Vec<T> {
        let (mut connection, mut answers) = (connect(self.listen[0].resp).await, Vec::new());
        for some in commands.collect::<Vec<_>>().chunks(100) {
            let mut pipeline = redis::pipe();
            for command in some {
                pipeline.add_command(command.clone());
            }
            until("a pipeline succeeds", async || {
                pipeline.query_async::<Vec<T>>(&mut connection).await.map(|some| answers.extend(some)).is_ok()
            })
            .await;
        }
        answers
    }
}

/// Starts regions with a line from each to every other node. `true` in the channel cuts the second region off.
pub(super) async fn link(regions: &mut [Region]) -> watch::Sender<bool> {
    let cut = watch::Sender::new(false);
    for from in 0..regions.len() {
        let mut others = Vec::new();
        for (to, region) in regions.iter().enumerate().filter(|(to, _)| *to != from) {
            for listen in &region.listen {
                let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
                others.push(format!("{}={}", NAMES[to], listener.local_addr().unwrap()));
                tokio::spawn(keep_line(
                    listener,
                    listen.grpc.to_string(),
                    cut.subscribe(),
                    from == 1 || to == 1,
                ));
            }
        }
        regions[from].name(NAMES[from], &others.join(","));
        regions[from].start();
    }
    for region in &*regions {
        region.linked(regions.len() - 1).await;
    }
    cut
}

/// A cut silences its connections for good, and closes none.
async fn keep_line(listener: TcpListener, target: String, cut: watch::Receiver<bool>, can_be_cut: bool) {
    while let Ok((stream, _)) = listener.accept().await {
        let (mut cut, mut relay) = (cut.clone(), Box::pin(line::relay(stream, target.clone(), DISTANCE)));
        tokio::spawn(async move {
            tokio::select! {
                biased;
                () = async { drop(cut.wait_for(|is_cut| *is_cut && can_be_cut).await) } => std::future::pending().await,
                _ = &mut relay => {}
            }
        });
    }
}

/// As [`eventually`], for conditions that cost the nodes some work.
pub(super) async fn until(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    eventually(what, async || {
        let is_so = holds().await;
        if !is_so {
            sleep(Duration::from_millis(200)).await;
        }
        is_so
    })
    .await;
}
