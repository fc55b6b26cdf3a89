//! A slow disk and a slow member delay no request.

use crate::{
    protocols::databases::{ask, check},
    support::{
        child::{diagnosed, run},
        cluster::{PATIENCE, TestCluster, connect, eventually, for_edits, start},
        raw::http_get,
    },
};
use futures::future::try_join;
use parking_lot::{Condvar, Mutex};
use serde_json::{Value, json};
use shoal_membership::{StateError, StateFile};
use shoal_node::coordinator::RequestOptions;
use shoal_proto::types::NodeState;
use std::{
    io,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    time::Duration,
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, copy},
    net::{TcpListener, TcpStream},
    time::sleep,
};

/// Saves wait while it is stalled.
#[derive(Default)]
struct Disk {
    is_stalled: Mutex<bool>,
    resumed: Condvar,
    is_awaited: AtomicBool,
}

impl StateFile for Disk {
    fn load(&self) -> Result<Option<NodeState>, StateError> {
        Ok(None)
    }

    fn save(&self, _state: &NodeState) -> Result<(), StateError> {
        let mut is_stalled = self.is_stalled.lock();
        self.is_awaited.store(*is_stalled, SeqCst);
        self.resumed.wait_while_for(&mut is_stalled, |is_stalled| *is_stalled, PATIENCE);
        self.is_awaited.store(false, SeqCst);
        Ok(())
    }
}

// One thread, as a node has for each core.
#[tokio::test]
async fn requests_are_answered_while_a_vote_waits_for_the_disk() {
    let (config, disk) =
        (TestCluster::prepare(1, for_edits).nodes.remove(0).config, Arc::new(Disk::default()));
    let node = start(config.clone(), disk.clone()).await.unwrap();
    eventually("it is ready", async || node.info().is_ready()).await;
    let (client, mut operator) = (&mut connect(config.listen.resp).await, connect(config.listen.resp).await);
    let epoch = node.info().status().epoch;
    *disk.is_stalled.lock() = true;
    let flush = eventually("the flush is agreed", async || ask(&mut operator, "FLUSHALL").await == "OK");
    let requests = async {
        eventually("a save waits", async || disk.is_awaited.load(SeqCst)).await;
        check(client, "SET k 1; INCR k; GET k", "OK; 2; 2").await;
        assert!(disk.is_awaited.load(SeqCst));
        assert_eq!(node.info().status().epoch, epoch, "a vote counts before it is saved");
        *disk.is_stalled.lock() = false;
        disk.resumed.notify_all();
    };
    tokio::join!(flush, requests);
    assert!(node.info().status().epoch > epoch);
}

#[tokio::test]
async fn a_slow_flush_removes_the_keys_that_are_edited_meanwhile() {
    let (mut config, disk) =
        (TestCluster::prepare(1, for_edits).nodes.remove(0).config, Arc::new(Disk::default()));
    (config.settle_step, config.request_timeout) = (Duration::from_millis(200), Duration::from_secs(1));
    let node = start(config.clone(), disk.clone()).await.unwrap();
    eventually("it is ready", async || node.info().is_ready()).await;
    let (client, local) = (&mut connect(config.listen.resp).await, node.local());
    check(client, "RPUSH list old", "1").await;
    *disk.is_stalled.lock() = true;
    let (everything, options) =
        (Default::default(), RequestOptions { timeout: Some(PATIENCE), ..Default::default() });
    let coordinator = node.coordinator();
    let flush = coordinator.operations().keyspaces.flush(&everything, true, &options);
    let edit = async {
        eventually("a save waits", async || disk.is_awaited.load(SeqCst)).await;
        let began = local.now();
        // Only the bound of a pass moves the clock of an idle node.
        eventually("passes have gone beyond the flush", async || local.clock.latest().0 > began.0 + 500)
            .await;
        check(client, "RPUSH list new", "2").await;
        *disk.is_stalled.lock() = false;
        disk.resumed.notify_all();
    };
    let tag = tokio::join!(flush, edit).0.unwrap().tag;
    check(client, "LRANGE list 0 -1", "[]").await;
    let vnode = local.cluster.view().vnode_of(b"list").unwrap();
    eventually("passes go on", async || local.store.watermarks(vnode).settled > Some(tag)).await;
}

/// How late the slow member gets each request.
const DELAY: Duration = Duration::from_millis(200);
/// Keys with this name are only read.
const READ: &str = "only-read";

/// Delays what peers send, and notes whether they ask for such a key.
async fn relay(near: TcpStream, target: SocketAddr, is_read: Arc<AtomicBool>) -> io::Result<()> {
    let ((mut from_near, mut to_near), (mut from_far, mut to_far)) =
        (near.into_split(), TcpStream::connect(target).await?.into_split());
    let requests = async move {
        let mut buffer = vec![0; 64 << 10];
        while let count @ 1.. = from_near.read(&mut buffer).await? {
            is_read.fetch_or(buffer[..count].windows(READ.len()).any(|it| it == READ.as_bytes()), SeqCst);
            sleep(DELAY).await;
            to_far.write_all(&buffer[..count]).await?;
        }
        Ok(())
    };
    try_join(requests, copy(&mut from_far, &mut to_near)).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_member_is_shown_and_neither_leads_nor_is_read() {
    let mut cluster = TestCluster::prepare(3, for_edits);
    let (listener, slow) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), &mut cluster.nodes[2].config);
    slow.advertise.grpc = listener.local_addr().unwrap().to_string();
    let (target, slow, is_read) = (slow.listen.grpc, slow.node_id.clone(), Arc::new(AtomicBool::new(false)));
    let noted = is_read.clone();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(relay(stream, target, noted.clone()));
        }
    });
    for node in 0..3 {
        cluster.start_node(node).await;
    }
    cluster.wait_known().await;
    let (client, grpc) = (&mut cluster.connect(0).await, cluster.nodes[0].config.listen.grpc.to_string());
    // On a busy machine another node may seem slow or dead for a moment.
    eventually("all know it, itself included", async || {
        (0..3).all(|it| cluster.info(it).slow_members() == [slow.clone()])
    })
    .await;
    eventually("it is shown", async || {
        let page: Value = serde_json::from_str(&http_get(cluster.http(0), "/cluster.json").await.1).unwrap();
        let status = run(&["status", "--json", "--node", &grpc], b"").await.json();
        [page, status].iter().all(|it| it["members_slow"] == json!([slow.as_str()]))
            && cluster.metric(0, "shoal_members_slow") == 1
    })
    .await;
    diagnosed(cluster.nodes[0].config.listen.grpc, "is slow", &format!("--replace {slow}")).await;
    eventually("requests avoid it", async || {
        let led = cluster.metric(2, "shoal_atomic_led_total");
        is_read.store(false, SeqCst);
        for key in 0..24 {
            ask(client, &format!("INCR n{key}; CL QUORUM GET {READ}{key}")).await;
        }
        cluster.metric(2, "shoal_atomic_led_total") == led && !is_read.load(SeqCst)
    })
    .await;
}
