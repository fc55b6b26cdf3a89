//! Regions whose members run a release.

use super::{SMALL, refusals::beside, world::Region};
use crate::upgrades::previous;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs node/tests/released/previous.sh"]
async fn a_region_of_c36f59f_exchanges_changes_with_one_of_today() {
    let mut eu = Region::new(1, SMALL);
    let mut us = beside(&eu, "us", SMALL);
    eu.name("eu", &format!("us={}", us.listen[0].grpc));
    eu.running = vec![eu.serve(0, Some(&previous()))];
    eu.ready().await;
    eu.run("SET early 1").await;
    us.start();
    us.linked(1).await;
    us.shows("GET early", Some("1")).await;
    for (from, to, name) in [(&eu, &us, "eu"), (&us, &eu, "us")] {
        for (change, read, expected) in [
            (format!("SET {name} v"), format!("GET {name}"), Some("v")),
            (format!("DEL {name}"), format!("GET {name}"), None),
            (format!("HSET hash {name} v"), format!("HGET hash {name}"), Some("v")),
            (format!("XADD log:{name} MAXLEN 1 * f v"), format!("XLEN log:{name}"), Some("1")),
        ] {
            from.run(&change).await;
            to.shows(&read, expected).await;
        }
    }
}
