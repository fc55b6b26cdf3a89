//! Regions whose members run a release that knows no regions.

use super::{
    SMALL,
    refusals::{beside, says},
    world::Region,
};
use crate::upgrades::{FIRST_RELEASE, command_of};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the releases in SHOAL_RELEASED"]
async fn regions_begin_when_every_member_is_upgraded() {
    let folder = tempfile::tempdir().unwrap();
    let old = command_of(FIRST_RELEASE, &folder);
    let mut eu = Region::new(2, SMALL);
    let mut us = beside(&eu, "us", SMALL);
    let released = eu.serve(1, Some(&old));
    eu.name("eu", &format!("us={}", us.listen[0].grpc));
    eu.running = vec![eu.serve(0, None), released];
    eu.ready().await;
    eu.run("CL ALL SET early 1").await;
    us.start();
    says(&us, "runs an older release").await;
    eu.running[1].kill();
    eu.running[1] = eu.serve(1, None);
    us.shows("GET early", Some("1")).await;
}
