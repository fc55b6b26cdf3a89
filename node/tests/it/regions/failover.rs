//! The client's failover between regions. The clusters are independent, so a value shows where a call went.

use crate::{
    members::processes::serve,
    regions::cells::{QUORUM, independent, key, value},
    support::{
        child::Process,
        cluster::{eventually, patient},
    },
};
use shoal_client::{CallOptions, Client, ClientError, Failover, Regions};
use std::{cell::Cell, time::Duration};
use tokio::time::Instant;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_leave_a_frozen_or_dead_region_and_return() {
    let ([mut home, _away], [eu, us]) = independent().await;
    let list = [("eu", vec![eu]), ("us", vec![us])];
    let failover = Failover { back_after: Duration::from_millis(200), ..Failover::default() };
    for bad in [vec![], vec![("eu", vec![])], vec![list[0].clone(); 2]] {
        assert!(matches!(Regions::connect(&bad, patient(), failover).await, Err(ClientError::Invalid(_))));
    }
    let us = Client::connect(&list[1].1, patient()).await.unwrap();
    let older = us.set(key("place"), value("us"), None, QUORUM).await.unwrap().outcome.tag;
    let regions = Regions::connect(&list, patient(), failover).await.unwrap();
    let eu = regions.client();
    let is_newer =
        async || eu.set(key("place"), value("eu"), None, QUORUM).await.unwrap().outcome.tag > older;
    eventually("home has the newer version", is_newer).await;
    let increment =
        |client: Client, options| async move { client.increment(key("count"), 1, None, &options).await };

    // An increment takes effect, and its region freezes before the answer arrives.
    let (attempts, frozen) = (Cell::new(0), Instant::now());
    let unanswered = regions.call(QUORUM, |_, options: CallOptions| {
        attempts.set(attempts.get() + 1);
        let (eu, home) = (eu.clone(), &home);
        async move {
            increment(eu, options).await?;
            home.running.iter().for_each(|node| node.signal("STOP"));
            Err::<(), _>(ClientError::Disconnected { maybe: true })
        }
    });
    assert!(unanswered.await.unwrap_err().maybe());
    assert_eq!(attempts.get(), 1);
    let is_away = async || regions.get(key("place"), QUORUM).await.unwrap().value == Some(value("us"));
    eventually("reads go to the next region", is_away).await;
    eprintln!("failover from a frozen region after {:?}", frozen.elapsed());
    assert!(regions.get(key("place"), QUORUM).await.unwrap().outcome.stale);
    home.running.iter().for_each(|node| node.signal("CONT"));
    eventually("calls return", async || regions.active() == "eu").await;

    home.running.iter_mut().for_each(Process::kill);
    let killed = Instant::now();
    let is_refused = async || matches!(eu.get(key("place"), QUORUM).await, Err(ClientError::Connect { .. }));
    eventually("the client has no connection left", is_refused).await;
    assert_eq!(regions.call(QUORUM, increment).await, Ok(1), "what was never sent goes to the next region");
    eprintln!("failover from a dead region after {:?}", killed.elapsed());
    let newcomer = Regions::connect(&list, patient(), failover).await.unwrap();
    assert_eq!(newcomer.active(), "us");

    // Without its state files it is a new cluster.
    let empty = tempfile::tempdir().unwrap();
    let mut command = serve(&home.listen[..1], home.listen[0], empty.path());
    let _node = Process::start("eu", command.args(["--replicas", "1", "--vnodes", "64"]));
    eventually("calls return", async || [regions.active(), newcomer.active()] == ["eu"; 2]).await;
}
