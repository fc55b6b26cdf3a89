//! When the replies ahead of a slow command leave.

use crate::resp::{
    pipeline::hold::LONGEST,
    testing::{
        client::{Client, within},
        cluster::Cluster,
    },
};
use std::time::Duration;
use tokio::time::Instant;

/// Sends a read that this node answers and one that waits, runs `then`, and returns when the first reply has come.
async fn first_reply(cluster: &Cluster, then: impl AsyncFn(&Cluster, &mut Client)) -> Duration {
    cluster.pause();
    let mut client = Client::connect(&cluster.frontend);
    // A miss would join the batch of the slow read, and be answered with it.
    client.ask("SET a 1", "+OK\r\n").await;
    let began = Instant::now();
    client.request("GET a\r\nGET far1").await;
    cluster.reached("far1").await;
    then(cluster, &mut client).await;
    client.expect("$1\r\n1\r\n").await;
    let took = began.elapsed();
    cluster.resume("far1");
    client.expect("$-1\r\n").await;
    took
}

/// A busy machine may delay any one attempt.
async fn ends_the_hold(then: impl AsyncFn(&Cluster, &mut Client)) {
    let cluster = Cluster::paused().await;
    within(async { while first_reply(&cluster, &then).await >= LONGEST {} }).await;
}

#[tokio::test]
async fn a_reply_waits_for_those_behind_it_but_not_for_a_slow_owner() {
    assert!(first_reply(&Cluster::paused().await, async |_, _| ()).await >= LONGEST);
}

#[tokio::test]
async fn the_last_answer_ends_the_hold() {
    ends_the_hold(async |cluster, _| cluster.resume("far1")).await;
}

#[tokio::test]
async fn a_client_that_goes_on_sending_gets_each_reply_when_it_is_known() {
    ends_the_hold(async |_, client| client.request("GET b").await).await;
}
