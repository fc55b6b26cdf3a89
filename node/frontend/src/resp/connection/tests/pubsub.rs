//! Connections that subscribe.

use crate::resp::testing::{client::Client, frontend};
use shoal_node_base::{limits, metrics::Ending};
use shoal_proto::types::{Message, MessageKind};

/// Arrays (`*`) or pushes (`>`) of words; those that begin with `:` or `$` stand as they are.
fn frames(sign: char, lines: &[&str]) -> String {
    let word = |word: &str| match word.starts_with([':', '$']) {
        true => format!("{word}\r\n"),
        false => format!("${}\r\n{word}\r\n", word.len()),
    };
    let frame = |line: &&str| {
        format!("{sign}{}\r\n{}", line.split(' ').count(), String::from_iter(line.split(' ').map(word)))
    };
    lines.iter().map(frame).collect()
}

#[tokio::test]
async fn a_subscriber_in_resp2_gets_the_answers_of_redis() {
    let frontend = frontend();
    let [mut client, mut other] = [(); 2].map(|()| Client::connect(&frontend));
    let arrays = |lines: &[&str]| frames('*', lines);
    client.ask("SET k v", "+OK\r\n").await;
    client.ask("CLIENT REPLY SKIP\r\nUNSUBSCRIBE", &arrays(&["unsubscribe $-1 :0"])).await;
    client.ask("SUBSCRIBE a b a", &arrays(&["subscribe a :1", "subscribe b :2", "subscribe a :2"])).await;
    client.ask("PSUBSCRIBE a*\r\nSSUBSCRIBE a", &arrays(&["psubscribe a* :3", "ssubscribe a :1"])).await;
    other.ask("PUBLISH a x\r\nSPUBLISH a y\r\nPUBLISH c z", ":2\r\n:1\r\n:0\r\n").await;
    client.expect(&arrays(&["message a x", "pmessage a* a x", "smessage a y"])).await;
    other
        .ask("PUBSUB CHANNELS\r\nPUBSUB CHANNELS b*\r\nPUBSUB SHARDCHANNELS", &arrays(&["a b", "b", "a"]))
        .await;
    other.ask("PUBSUB NUMSUB a c\r\nPUBSUB NUMPAT", &(arrays(&["a :1 c :0"]) + ":1\r\n")).await;
    other.request("CLIENT LIST TYPE pubsub").await;
    other.until("flags=P db=0 sub=2 psub=1 ssub=1").await;
    client.ask("PING\r\nPING x", &arrays(&["pong ", "pong x"])).await;
    client.ask("GET k", "-ERR Can't execute 'get': only").await;
    client.until("\r\n").await;
    client.ask("UNSUBSCRIBE", &arrays(&["unsubscribe a :2", "unsubscribe b :1"])).await;
    client.ask("RESET\r\nPUBLISH a x\r\nSPUBLISH a x\r\nPING", "+RESET\r\n:0\r\n:0\r\n+PONG\r\n").await;
}

#[tokio::test]
async fn messages_in_resp3_follow_whole_answers_and_precede_the_end_of_their_subscription() {
    let mut client = Client::connect(&frontend());
    client.request("HELLO 3\r\nSUBSCRIBE c").await;
    client.until(&frames('>', &["subscribe c :1"])).await;
    client.ask("MULTI\r\nPUBLISH c x\r\nINCR n", "+OK\r\n+QUEUED\r\n+QUEUED\r\n").await;
    client.ask("EXEC\r\nUNSUBSCRIBE c\r\nPING", "*2\r\n:1\r\n:1\r\n").await;
    client.expect(&(frames('>', &["message c x", "unsubscribe c :0"]) + "+PONG\r\n")).await;
}

#[tokio::test]
async fn a_subscriber_that_does_not_read_is_disconnected() {
    let frontend = frontend();
    let mut client = Client::connect(&frontend);
    client.ask("SUBSCRIBE c", &frames('*', &["subscribe c :1"])).await;
    let message = Message::new(MessageKind::Plain, b"c", &vec![0; limits::PUBSUB_QUEUE_BYTES / 32]);
    for _ in 0..64 {
        frontend.publish(&message);
        tokio::task::yield_now().await;
    }
    assert_eq!(frontend.counters.connections.ended(Ending::OutputLimit), 1);
    assert_eq!((frontend.publish(&message), frontend.counters.subscriptions()), (0, 0));
}

#[tokio::test]
async fn a_message_counts_once_however_many_subscribers_wait_for_it() {
    let (frontend, payload) = (frontend(), "x".repeat(200_000));
    frontend.live.set(&[("client_memory", "1MiB")]).unwrap();
    let publish = |channel| frontend.publish(&Message::new(MessageKind::Plain, channel, payload.as_bytes()));
    let (mut clients, mut stalled) =
        ([(); 20].map(|()| Client::connect(&frontend)), Client::connect(&frontend));
    for client in &mut clients {
        client.ask("SUBSCRIBE c", &frames('*', &["subscribe c :1"])).await;
    }
    stalled.ask("SUBSCRIBE d", &frames('*', &["subscribe d :1"])).await;
    assert_eq!(publish(b"c"), clients.len());
    while publish(b"d") > 0 {
        tokio::task::yield_now().await;
    }
    for client in &mut clients {
        client.expect(&frames('*', &[&format!("message c {payload}")])).await;
    }
    assert_eq!(frontend.counters.connections.ended(Ending::ClientMemory), 1);
}
