//! A read follows its write to an owner, however long the write is under way.

use crate::{
    protocols::databases::{ask, check},
    support::cluster::{TestCluster, eventually, for_edits},
};
use futures::future::try_join;
use std::{io, net::SocketAddr, time::Duration};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, copy},
    net::{TcpListener, TcpStream},
    time::sleep,
};

/// A stream that carries this word stalls for [`DELAY`].
const SLOW: &str = "a-slow-value";
const DELAY: Duration = Duration::from_millis(2_500);

async fn relay(near: TcpStream, target: SocketAddr) -> io::Result<()> {
    let ((mut from_near, mut to_near), (mut from_far, mut to_far)) =
        (near.into_split(), TcpStream::connect(target).await?.into_split());
    let requests = async move {
        let mut buffer = vec![0; 64 << 10];
        while let count @ 1.. = from_near.read(&mut buffer).await? {
            if buffer[..count].windows(SLOW.len()).any(|it| it == SLOW.as_bytes()) {
                sleep(DELAY).await;
            }
            to_far.write_all(&buffer[..count]).await?;
        }
        Ok(())
    };
    try_join(requests, copy(&mut from_far, &mut to_near)).await.map(drop)
}

/// Writes through node 0 to a quick and a slow owner, and reads from the slow one after `pause`.
async fn read_after_slow_write(bytes: usize, write_timeout: &str, pause: Duration) {
    let mut cluster = TestCluster::prepare(3, |config| {
        for_edits(config);
        (config.replicas, config.settle_step, config.sampled_reads) = (2, Duration::from_secs(600), 0);
    });
    let (listener, slow) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), &mut cluster.nodes[1].config);
    slow.advertise.grpc = listener.local_addr().unwrap().to_string();
    let (target, slow) = (slow.listen.grpc, slow.node_id.clone());
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(relay(stream, target));
        }
    });
    for node in 0..3 {
        cluster.start_node(node).await;
    }
    cluster.wait_known().await;
    let dialled = || cluster.info(0).links().iter().filter(|link| link.dialled).count();
    eventually("all streams stand", async || dialled() == 4).await;
    let view = cluster.node(0).local().cluster.view();
    let fits = |key: &String| {
        let vnode = view.vnode_of(key.as_bytes()).unwrap();
        !view.is_owner(vnode) && view.member(view.owners(vnode)[0]).node_id == slow
    };
    let key = (0..1_000).map(|number| format!("k{number}")).find(fits).unwrap();
    let (client, value) = (&mut cluster.connect(0).await, format!("{SLOW}{}", "v".repeat(bytes)));
    check(client, &format!("CL ALL SET {key} old; CONFIG SET request_timeout {write_timeout}"), "OK; OK")
        .await;
    assert_eq!(ask(client, &format!("SET {key} {value}")).await, "OK");
    check(client, "CONFIG SET request_timeout 30s", "OK").await;
    sleep(pause).await;
    let read = ask(client, &format!("GET {key}")).await;
    assert!(read == value, "{read:.80}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_stream_does_not_overtake_a_small_write() {
    read_after_slow_write(10, "30s", Duration::from_millis(700)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_stream_does_not_overtake_a_large_write() {
    read_after_slow_write(100_000, "30s", Duration::from_millis(700)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_read_does_not_overtake_a_large_write_that_has_outlasted_its_timeout() {
    read_after_slow_write(100_000, "2s", Duration::from_millis(2_100)).await;
}
