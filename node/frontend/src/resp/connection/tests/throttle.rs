//! Connections of a node that has much under way.

use crate::{
    Command,
    resp::testing::{
        client::{Client, within},
        cluster::{Cluster, NEAR},
    },
};
use futures::StreamExt as _;
use shoal_node_base::{
    limits::{INITIAL_WINDOW, NODE_WINDOW, RESP_CHUNK_BYTES},
    testing::eventually,
};
use shoal_node_coordinator::{CoordinatorError, Need, Permit, RequestOptions};
use shoal_proto::types::{Consistency, Key};
use std::time::Duration;

/// Takes so much of the window, as other clients would.
fn occupy(cluster: &Cluster, weight: usize) -> Permit {
    let mut permit = cluster.frontend.dispatcher.as_ref().unwrap().coordinator.admission.permit();
    permit.hold(weight);
    permit
}

#[tokio::test]
async fn pipelines_share_one_window_and_all_get_their_answers() {
    let (cluster, depth) = (Cluster::paused().await, 500);
    let mut clients = [(); 10].map(|()| Client::connect_by(&cluster.frontend, 1 << 20));
    for client in &mut clients {
        client.request(&"GET far1\r\n".repeat(depth)).await;
    }
    cluster.reached("far1").await;
    // Each may have one command under way, and the next one parsed.
    let taken = cluster.frontend.counters.commands() as usize;
    assert!(taken <= INITIAL_WINDOW + 2 * clients.len(), "{taken}");
    cluster.resume("far2");
    Client::connect(&cluster.frontend).ask("INCR far2", ":1\r\n").await;
    cluster.resume("far1");
    for client in &mut clients {
        client.expect(&"$-1\r\n".repeat(depth)).await;
    }
}

#[tokio::test]
async fn a_full_window_queues_a_write_and_lets_reads_and_operators_pass() {
    let cluster = Cluster::start(1, &["far1"]).await;
    let others = occupy(&cluster, 2 * NODE_WINDOW);
    let [mut writer, mut reader] = [(); 2].map(|()| Client::connect(&cluster.frontend));
    writer.request("INCR far1").await;
    reader.ask("PING\r\nGET far1\r\nKEYS *", "+PONG\r\n$-1\r\n*0\r\n").await;
    assert_eq!(cluster.atomic_operations(), 0);
    drop(others);
    writer.expect(":1\r\n").await;
}

/// Has work with this `need` end late, twice: the first time makes the core look at needs.
async fn be_late(cluster: &Cluster, need: Need) {
    let live = &cluster.frontend.live;
    let timeout = format!("{}ms", live.request_timeout().as_millis());
    live.set(&[("request_timeout", "1ms")]).unwrap();
    for _ in 0..2 {
        let mut permit = occupy(cluster, 0);
        permit.choose(|| need);
        permit.hold(1);
        tokio::time::sleep(Duration::from_millis(1)).await;
        permit.finish(1);
    }
    live.set(&[("request_timeout", &timeout)]).unwrap();
}

#[tokio::test]
async fn work_that_waits_for_one_owner_or_vnode_is_bounded_and_leaves_others_their_window() {
    const CLIENTS: usize = 40;
    let keys = String::from_iter((0..100).map(|number| format!(" {{far1}}{number}")));
    for (line, level, is_atomic, is_bounded) in [
        ("EVAL return 1 far1".to_owned(), Consistency::Quorum, true, true),
        (format!("CL ALL DEL{keys}"), Consistency::All, false, true),
        (format!("MGET{keys}"), Consistency::All, false, false),
    ] {
        let cluster = Cluster::start(3, &["far1"]).await;
        let dispatcher = cluster.frontend.dispatcher.as_ref().unwrap();
        be_late(&cluster, dispatcher.coordinator.need(b"far1", level, is_atomic)).await;
        let allowance = occupy(&cluster, 0).allowance();
        cluster.pause();
        cluster.resume(NEAR);
        let mut clients = [(); CLIENTS].map(|()| Client::connect_by(&cluster.frontend, 1 << 20));
        for client in &mut clients {
            client.ask(&format!("CL {level}"), "+OK\r\n").await;
            client.request(&format!("{line}\r\nPING")).await;
        }
        eventually(|| cluster.frontend.counters.commands() as usize >= 2 * CLIENTS).await;
        assert_eq!(occupy(&cluster, 0).allowance(), allowance, "{line:.20}");
        Client::connect(&cluster.frontend).ask("INCR near", ":1\r\n").await;
        let delete = Command::Delete(Key::new(NEAR).unwrap());
        within(dispatcher.execute(delete, &RequestOptions::default())).await.unwrap();
        // A client that queues has not parsed its `PING`.
        assert_eq!((cluster.frontend.counters.commands() as usize) < 3 * CLIENTS, is_bounded, "{line:.20}");
        cluster.resume("far1");
        for client in &mut clients {
            client.until("+PONG\r\n").await;
        }
    }
}

#[tokio::test]
async fn other_protocols_are_refused_before_their_requests_begin() {
    let cluster = Cluster::paused().await;
    let (_others, dispatcher) =
        (occupy(&cluster, 2 * NODE_WINDOW), cluster.frontend.dispatcher.as_ref().unwrap());
    let options = RequestOptions { timeout: Some(Duration::from_millis(10)), ..RequestOptions::default() };
    let delete = || Command::Delete(Key::new("far1").unwrap());
    let batch = dispatcher.execute_each(vec![(0, delete(), options), (1, delete(), options)]);
    let mut answers: Vec<_> = batch.map(|(_, answer)| answer).collect().await;
    answers.push(dispatcher.execute(delete(), &options).await);
    assert_eq!(answers.iter().filter(|it| matches!(it, Err(CoordinatorError::Overloaded(_)))).count(), 3);
    cluster.expect_waiting(&[]).await;
}

#[tokio::test]
async fn clients_that_block_or_do_not_read_hold_nothing_of_the_window() {
    let cluster = Cluster::start(1, &["far1", "far2"]).await;
    let [mut loader, mut waiter, mut blocked, mut lazy] =
        [(); 4].map(|()| Client::connect(&cluster.frontend));
    lazy.ask(&format!("SETRANGE far1 {RESP_CHUNK_BYTES} x"), &format!(":{}\r\n", RESP_CHUNK_BYTES + 1)).await;
    lazy.ask("GET far1\r\nGET far1\r\nGET far1", "$").await;
    loader.ask("SHOAL.LEASE far2 FOR 60000", "*").await;
    waiter.request("SHOAL.LEASE far2 WAIT 60000").await;
    blocked.request("BLPOP queue 0").await;
    eventually(|| cluster.frontend.counters.blocked() == 1).await;
    assert_eq!((occupy(&cluster, 0).allowance(), waiter.arrived()), (INITIAL_WINDOW, String::new()));
}

#[tokio::test]
async fn a_client_that_is_gone_gets_no_reads_and_no_late_writes() {
    for (lines, timeout) in
        [("PING\r\nINCR far1\r\nPING\r\nGET far2", "60s"), ("PING\r\nINCR far1\r\nPING\r\nINCR far2", "1ms")]
    {
        let cluster = Cluster::paused().await;
        // Its socket is too small for the first reply, so the node learns at once that it has left.
        let mut client = Client::connect_by(&cluster.frontend, 4);
        client.request(lines).await;
        cluster.reached("far1").await;
        cluster.frontend.live.set(&[("request_timeout", timeout)]).unwrap();
        drop(client.stream);
        // The second time starts after the node has noticed, however late that is.
        for _ in 0..2 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        cluster.resume("far1");
        assert!(within(client.server).await.unwrap().is_err());
        cluster.expect_waiting(&[]).await;
    }
}
