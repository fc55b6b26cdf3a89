//! What the verdict tells although all members are up.

use crate::{
    members::processes::Processes,
    protocols::databases::{ask, check},
    security::auth::guarded,
    support::{
        certificates::{Authority, LOOPBACK},
        child::{diagnosed, run},
        cluster::{TestCluster, connect, eventually, for_edits},
        raw::Raw,
        relay::{self, Fate},
    },
};
use shoal_node::tls::Tls;
use std::sync::Arc;

/// Whether the first node lists a cause of this kind with this text.
async fn lists(cluster: &TestCluster, kind: &str, text: &str) -> bool {
    let causes = cluster.info(0).diagnosis().await.unwrap().causes;
    causes.iter().any(|cause| cause.kind == kind && cause.problem.contains(text))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_that_name_one_seed_log_the_command_that_gives_three_copies() {
    let processes = Processes::start_with(1, 2, ["--vnodes", "16", "--request-timeout", "20s"]);
    processes.all_ready().await;
    let mut gateways = [1, 2].map(|i| processes.listen[i].gossip.to_string());
    gateways.sort();
    let (command, grpc) =
        (format!("plan --join {} --apply", gateways.join(" --join ")), processes.listen[0].grpc);
    for node in &processes.running {
        eventually("the log has the command", async || node.stderr().contains(&command)).await;
    }
    diagnosed(grpc, "only 1 of the 3 copies", &command).await;
    diagnosed(grpc, "DEGRADED", "").await;
    let said = run(&Vec::from_iter(format!("{command} --node {grpc}").split(' ')), b"").await;
    assert_eq!(said.code, Some(0), "{}", said.stderr);
    let client = &mut connect(processes.listen[0].resp).await;
    eventually("there are three copies", async || ask(client, "CL THREE SET k v").await == "OK").await;
    diagnosed(grpc, "OK: ", "").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn it_tells_whom_another_node_turns_away_and_how_its_settings_differ() {
    let cluster = TestCluster::start_with(2, for_edits).await;
    let (client, grpc) = (&mut cluster.connect(1).await, cluster.nodes[0].config.listen.grpc.to_string());
    let said = run(&["quota", "set", "shop:", "--requests", "1", "--node", &grpc], b"").await;
    assert_eq!(said.code, Some(0), "{}", said.stderr);
    check(client, "ACL SETUSER shop on >a-long-password-of-the-shop", "OK").await;
    for (command, kind) in [("GET shop:1", "over_quota"), ("AUTH shop guess", "failed_logins")] {
        eventually(kind, async || {
            ask(&mut cluster.connect(1).await, command).await;
            lists(&cluster, kind, "turned away").await
        })
        .await;
    }
    diagnosed(cluster.nodes[0].config.listen.grpc, "OK: ", "").await;
    check(client, "CONFIG SET max_clients 1 read_consistency ALL", "OK").await;
    eventually("connections are refused", async || {
        Raw::connect(cluster.resp(1)).await;
        lists(&cluster, "refused_connections", "too many are open").await
    })
    .await;
    eventually("the levels differ", async || lists(&cluster, "other_settings", "read_consistency = ").await)
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn it_warns_of_a_member_with_another_password_or_without_the_cluster_port() {
    let mut cluster = TestCluster::prepare(3, for_edits);
    guarded(&mut cluster.nodes[2].config);
    cluster.nodes[2].options.failover.cluster_port = Some(cluster.resp(2).port());
    for i in 0..3 {
        cluster.start_node(i).await;
    }
    let differences = "cluster_port = a port instead of none, another password or other tokens";
    eventually("they differ", async || lists(&cluster, "other_settings", differences).await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn it_warns_where_one_death_or_one_zone_would_cost_the_quorum() {
    for (zones, warning) in
        [("ab", Some("death of either")), ("aab", Some("without a quorum: a")), ("abc", None), ("aaa", None)]
    {
        let mut cluster = TestCluster::prepare(zones.len(), for_edits);
        for (i, zone) in zones.chars().enumerate() {
            cluster.nodes[i].config.zone = zone.into();
            cluster.start_node(i).await;
        }
        eventually("it is ready", async || cluster.info(0).is_ready()).await;
        assert_eq!(lists(&cluster, "weak_spot", warning.unwrap_or("")).await, warning.is_some(), "{zones}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn it_tells_of_a_crash_loop_and_of_lost_data() {
    let mut cluster = TestCluster::start_with(2, for_edits).await;
    eventually("it is a loop", async || {
        cluster.kill_node(1).await;
        cluster.start_node(1).await;
        cluster.wait_known().await;
        lists(&cluster, "crash_loop", "has restarted").await
    })
    .await;
    assert!(!lists(&cluster, "lost_data", "").await);
    for i in 0..2 {
        cluster.kill_node(i).await;
    }
    for i in 0..2 {
        cluster.start_node(i).await;
    }
    eventually("keys are lost", async || lists(&cluster, "lost_data", "keys may be lost").await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn it_tells_what_a_proxy_for_http2_disables() {
    let mut cluster = TestCluster::prepare(2, for_edits);
    let only_http2 = |number, bytes: &[u8]| {
        if number == 0 && !bytes.starts_with(b"PRI") { Fate::Refused } else { Fate::Passed }
    };
    relay::install(&mut cluster.nodes[1].config, only_http2).await;
    for i in 0..2 {
        cluster.start_node(i).await;
    }
    eventually("the proxy shows", async || lists(&cluster, "proxied", "edits at ONE").await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn it_tells_what_another_node_finds_wrong_with_itself_and_so_does_the_metric_there() {
    let authority = Authority::new("ours");
    let mut cluster = TestCluster::prepare(2, |config| config.tls = authority.tls());
    let ending = authority.node_with(authority.sign_for(LOOPBACK, std::time::Duration::from_secs(3600)));
    cluster.nodes[1].config.tls = Some(Arc::new(Tls::new(&ending).unwrap()));
    for i in 0..2 {
        cluster.start_node(i).await;
    }
    eventually("it warns", async || lists(&cluster, "certificate_expires", "within a day").await).await;
    let counts =
        [0, 1].map(|i| cluster.metric(i, r#"shoal_troubles{kind="certificate_expires",effect="warns"}"#));
    assert_eq!(counts, [0, 1]);
}
