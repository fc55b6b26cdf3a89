//! Regions that join, and regions that do not fit.

use super::{
    SMALL,
    world::{Region, SECRET, until},
};
use crate::support::{
    certificates::{Authority, LOOPBACK},
    child::{run, shoal},
};
use std::fs;

/// Waits until `shoal status` says `text` of the region's first node.
pub(super) async fn says(region: &Region, text: &str) {
    let node = region.listen[0].grpc.to_string();
    until(text, async || run(&["status", "--node", &node], b"").await.text().contains(text)).await;
}

/// A region of one node that knows `eu`, and does not run yet.
pub(super) fn beside(eu: &Region, name: &str, options: &str) -> Region {
    let mut region = Region::new(1, options);
    region.name(name, &format!("eu={}", eu.listen[0].grpc));
    region
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_region_is_filled_from_an_old_cluster_and_others_are_refused_with_the_reason() {
    let snapshots = tempfile::tempdir().unwrap();
    let mut eu = Region::new(1, &format!("{SMALL} --snapshot-dir {}", snapshots.path().display()));
    let (mut us, mut apart) = (beside(&eu, "us", SMALL), beside(&eu, "us", SMALL));
    eu.start();
    apart.start();
    eu.ready().await;
    eu.run("SET early 1").await;
    apart.ready().await;
    says(&apart, "regions is not set there").await;
    eu.running[0].signal("TERM");
    eu.running[0].ended().await;
    eu.name("eu", &format!("us={}", us.listen[0].grpc));
    eu.start();
    says(&apart, "differ in hash seed").await;

    us.start();
    us.linked(1).await;
    us.shows("GET early", Some("1")).await;
    eu.linked(1).await;
    for (name, options, secret, reason) in [
        ("us", SMALL, "another secret altogether", "the region secrets differ"),
        ("ap", SMALL, SECRET, "region eu does not list ap"),
        ("us", "--vnodes 16", SECRET, "vnodes is 16 here and 8 there"),
        ("us", SMALL, SECRET, "two clusters have the region name us"),
    ] {
        let mut stranger = beside(&eu, name, options);
        stranger.secret = secret;
        stranger.start();
        says(&stranger, reason).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn regions_link_over_tls() {
    let (authority, folder) = (Authority::new("ours"), tempfile::tempdir().unwrap());
    let (signed, ca) = (authority.sign(LOOPBACK), authority.write(folder.path()).display().to_string());
    let [certificate, key] = [("certificate", signed.certificate), ("key", signed.key)].map(|(name, pem)| {
        fs::write(folder.path().join(name), pem).unwrap();
        folder.path().join(name).display().to_string()
    });
    let options = format!("{SMALL} --tls-cert-file {certificate} --tls-key-file {key} --tls-ca-file {ca}");
    let mut eu = Region::new(1, &options);
    let mut us = beside(&eu, "us", &options);
    eu.name("eu", &format!("us={}", us.listen[0].grpc));
    eu.start();
    us.start();
    until("both are linked", async || {
        [&eu, &us].iter().all(|it| it.running[0].stderr().contains("linked to a region"))
    })
    .await;
}

#[test]
fn settings_that_would_expose_or_break_a_link_are_refused() {
    for (flags, secret, complaint) in [
        ("--region eu --regions us=192.0.2.1:7381", SECRET, "need TLS off loopback"),
        ("--region eu --regions us=127.0.0.1:1", "", "regions need a secret"),
        (
            "--region eu --regions us=127.0.0.1:1",
            "the secret of the cluster",
            "must differ from the cluster secret",
        ),
        ("--region eu --regions eu=127.0.0.1:1", SECRET, "a name of its own"),
        ("--region eu --regions 127.0.0.1:1", SECRET, "a name before each address"),
        ("--regions us=127.0.0.1:1", SECRET, "this region needs a name"),
    ] {
        let mut command = shoal();
        command.args(["check-config", "--bootstrap"]).args(flags.split(' '));
        let output = command
            .envs([("SHOAL_SECRET", "the secret of the cluster"), ("SHOAL_REGION_SECRET", secret)])
            .output()
            .unwrap();
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && said.contains(complaint), "{flags}: {said}");
    }
}
