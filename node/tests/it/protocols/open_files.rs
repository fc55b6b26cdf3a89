//! A node that may open few files.

use crate::{
    members::processes::serve,
    support::{
        child::Process,
        cluster::eventually,
        ports::free_addresses,
        raw::{Raw, http_get, metric},
    },
};
use std::{net::SocketAddr, process::Command};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};

/// A client that has been answered; `None` if the node closed its connection instead.
async fn client(address: SocketAddr) -> Option<TcpStream> {
    let (mut stream, mut answer) = (TcpStream::connect(address).await.unwrap(), [0; 7]);
    stream.write_all(b"PING\r\n").await.ok()?;
    stream.read_exact(&mut answer).await.ok()?;
    assert_eq!(&answer, b"+PONG\r\n");
    Some(stream)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux's /proc")]
async fn a_node_without_a_file_for_one_more_client_still_says_that_it_lives() {
    let (listen, directory) = (free_addresses(), tempfile::tempdir().unwrap());
    let serve = serve(&[listen], listen, directory.path());
    let mut limited = Command::new("/bin/sh");
    limited.args(["-c", "ulimit -S -n 300 && ulimit -H -n 400 && exec \"$0\" \"$@\""]);
    limited.arg(serve.get_program()).args(serve.get_args()).env_clear();
    let node = Process::start("node", &mut limited);
    eventually("the node is ready", async || http_get(listen.http, "/health/ready").await.0 == 200).await;
    let (_, metrics) = http_get(listen.http, "/metrics").await;
    assert_eq!(metric(&metrics, "process_max_fds"), 400, "as many as the system allows");

    let mut first = Raw::connect(listen.resp).await;
    let refused = first.ask(&[b"CONFIG", b"SET", b"maxclients", b"20000"]).await;
    let expected = "The operating system is not able to handle the specified number of clients, try with 144";
    assert!(refused.starts_with("-ERR CONFIG SET failed") && refused.ends_with(expected), "{refused}");

    let mut clients = Vec::new();
    while let Some(client) = client(listen.resp).await {
        clients.push(client);
    }
    assert!((200..400).contains(&clients.len()), "{}", clients.len());
    for _ in 0..10 {
        assert!(client(listen.resp).await.is_none());
        assert_eq!(http_get(listen.http, "/health/live").await.0, 200);
    }
    assert_eq!(first.ask(&[b"PING"]).await, "+PONG");
    let said = node.stderr();
    let complaints = said.matches("too few files may be open").count();
    assert!((1..5).contains(&complaints), "of eleven refusals {complaints} are logged");
    clients.truncate(100);
    eventually("there is room again", async || client(listen.resp).await.is_some()).await;
}
