//! When the replies ahead of a slow command leave. Keys that begin with `r` wait until the test lets them go on.

use super::tests::{Client, held, within};
use crate::frontend::resp::{
    pipeline::hold::LONGEST,
    testing::{MapBackend, frontend},
};
use std::time::Duration;
use tokio::time::Instant;

/// Sends a read that this node answers and one that waits, runs `then`, and returns when the first reply has come.
async fn first_reply(then: impl AsyncFn(&MapBackend, &mut Client)) -> Duration {
    let backend = MapBackend::remote();
    let (mut client, began) = (Client::connect(&frontend(backend.clone())), Instant::now());
    client.send(b"GET a\r\nGET r\r\n").await;
    held(&backend, &["r"]).await;
    then(&backend, &mut client).await;
    client.expect("$-1\r\n").await;
    began.elapsed()
}

/// A busy machine may delay any one attempt.
async fn ends_the_hold(then: impl AsyncFn(&MapBackend, &mut Client)) {
    within(async { while first_reply(&then).await >= LONGEST {} }).await;
}

#[tokio::test]
async fn a_reply_waits_for_those_behind_it_but_not_for_a_slow_owner() {
    assert!(first_reply(async |_, _| ()).await >= LONGEST);
}

#[tokio::test]
async fn the_last_answer_ends_the_hold() {
    ends_the_hold(async |backend, _| backend.release(0)).await;
}

#[tokio::test]
async fn a_client_that_goes_on_sending_gets_each_reply_when_it_is_known() {
    ends_the_hold(async |_, client| client.send(b"GET b\r\n").await).await;
}
