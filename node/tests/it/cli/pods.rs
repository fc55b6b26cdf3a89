//! When pods start and stop. These cannot read the Kubernetes API: they have no service account.

use crate::support::{
    child::{Process, shoal},
    cluster::{TestCluster, eventually},
    ports::free_addresses,
    raw::http_get,
};
use shoal_node::config::ListenAddresses;
use tempfile::TempDir;

struct Pods {
    listen: [ListenAddresses; 3],
    directory: TempDir,
}

impl Pods {
    fn new() -> Self {
        Self { listen: [(); 3].map(|()| free_addresses()), directory: tempfile::tempdir().unwrap() }
    }

    fn start(&self, number: usize, flag: &str) -> Process {
        let ListenAddresses { resp, http, grpc, gossip, .. } = self.listen[number];
        let seeds = self.listen.map(|it| it.gossip.to_string()).join(",");
        let line = format!(
            "serve --pod=shoal-{number} --seed={seeds} --resp={resp} --http={http} --grpc={grpc} --gossip={gossip} \
             --threads=1 --vnodes=16 --max-memory=32MiB {flag}"
        );
        let variables = [
            ("KUBERNETES_SERVICE_HOST", "127.0.0.1"),
            ("KUBERNETES_SERVICE_PORT", "1"),
            ("NODE_NAME", "machine"),
        ];
        let mut command = shoal();
        command
            .args(line.split_whitespace())
            .arg("--state-dir")
            .arg(self.directory.path().join(number.to_string()))
            .envs(variables);
        Process::start(format!("pod {number}"), command.env("TERMINATION_GRACE_PERIOD_SECONDS", "3600"))
    }

    async fn until(&self, pod: &Process, number: usize, check: &str, status: u16) {
        eventually("it has started", async || pod.stderr().contains("ready")).await;
        let path = format!("/health/{check}");
        eventually(&path, async || http_get(self.listen[number].http, &path).await.0 == status).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_restarts_in_its_zone_and_a_pod_stops_only_when_that_is_safe() {
    let pods = Pods::new();
    let mut newcomer = pods.start(2, "--zone-label=zone");
    assert!(!newcomer.ended().await.success() && newcomer.stderr().contains("cannot read the zone"));

    let mut running = [0, 1, 2].map(|number| pods.start(number, &format!("--zone=z{number}")));
    for (number, pod) in running.iter().enumerate() {
        pods.until(pod, number, "safe-to-stop", 200).await;
    }
    running[2].kill();
    pods.until(&running[1], 1, "safe-to-stop", 503).await;
    running[1].signal("TERM");
    eventually("it waits", async || running[1].stderr().contains("waits until it is safe to stop")).await;

    running[2] = pods.start(2, "--zone-label=zone");
    pods.until(&running[2], 2, "ready", 200).await;
    assert!(http_get(pods.listen[2].http, "/metrics").await.1.contains(r#"zone="z2""#));
    assert!(running[1].ended().await.success());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_members_that_ask_at_once_only_one_may_stop() {
    let cluster = TestCluster::start(3).await;
    let is_safe = |node| cluster.info(node).stop_risk().is_none();
    eventually("each may stop", async || (0..3).all(is_safe)).await;
    let claim = async |node: usize| cluster.node(node).claim_stop().await.is_none();
    let together = futures::future::join_all((0..3).map(claim)).await;
    assert!(together.iter().filter(|may| **may).count() <= 1, "{together:?}");

    let first = together.iter().position(|may| *may).unwrap_or(0);
    eventually("one may stop", async || claim(first).await).await;
    for other in (0..3).filter(|node| *node != first) {
        assert!(!claim(other).await);
    }
}
