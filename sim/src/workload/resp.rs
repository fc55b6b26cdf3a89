//! A Redis client. It sends arrays over lasting connections, as real ones do.
//!
//! It has a connection for each node and level or database, and closes it after a timeout or a break. The network may still deliver what
//! was sent on it.

use crate::{
    cluster::resp_address,
    history::SimTime,
    journal::{Journal, Request},
    timeline::{Entry, Fate, shown},
};
use futures::FutureExt as _;
use parking_lot::Mutex;
use shoal_membership::hooks::sometimes;
use shoal_proto::types::Output;
use std::{collections::BTreeMap, io, ops::Range, time::Duration};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::TcpStream,
    time::{Instant, timeout},
};

/// How long after the node's timeout the client waits for its error.
const GRACE: Duration = Duration::from_millis(100);

type Connection = BufReader<TcpStream>;

/// Which connection a call takes: its node, and its first command unless that is empty. A level or a database stays with its connection.
pub(crate) type Endpoint<'a> = (usize, &'a str);
pub(crate) type Reply = Result<Output, Failure>;

/// How long a client waits.
#[derive(Clone, Copy)]
pub(crate) enum Timeout {
    /// For all replies together, and [`GRACE`] more.
    Total(Duration),
    /// For each reply.
    Each(Duration),
}

/// An error as a reply, or no reply.
#[derive(Debug, Clone)]
pub(crate) struct Failure {
    /// The command may have taken effect, or may yet.
    pub(crate) maybe: bool,
    pub(crate) error: String,
}

/// A command through the node `via`, as the timeline shows it. Its first argument counts as its key.
pub(crate) fn entry(via: usize, line: &str, time: Range<SimTime>, reply: &Reply) -> Entry {
    const READS: [&str; 8] = ["KEYS", "SCAN", "GET", "MGET", "LRANGE", "SMEMBERS", "HKEYS", "XRANGE"];
    // Only padding makes a word so long.
    let short = |word: &str| match word.get(..40) {
        Some(head) => format!("{}...", head.trim_end_matches('.')),
        None => word.to_owned(),
    };
    let words = Vec::from_iter(line.split(' ').map(short));
    let (key, writes) = (words.get(1).cloned(), !words.iter().any(|word| READS.contains(&word.as_str())));
    let (row, text) = (format!("via node {via}"), format!("node {via}: {}", words.join(" ")));
    let request = Request { row, from: time.start, key, writes, text };
    match reply {
        Ok(output) => request.answered(time.end, &shown(output), Fate::Done),
        Err(Failure { maybe, error }) => request.answered(time.end, error, Fate::of_failure(*maybe)),
    }
}

/// The connections of one client.
#[derive(Default)]
pub(crate) struct Connections {
    // Held to take one out or put it back; never across an await.
    idle: Mutex<BTreeMap<(usize, String), Connection>>,
}

impl Connections {
    /// Sends commands, and returns the last reply.
    pub(crate) async fn call(&self, to: Endpoint<'_>, lines: &[String], timeout: Duration) -> Reply {
        self.pipeline(to, lines, Timeout::Total(timeout)).await.pop().expect("a call has a command")
    }

    /// Sends commands whose words are separated by spaces, all at once, and returns the reply to each. A connection that fails or
    /// times out is closed: its late replies would pass for those of the next commands.
    pub(crate) async fn pipeline(&self, to: Endpoint<'_>, lines: &[String], timeout: Timeout) -> Vec<Reply> {
        let start = Instant::now();
        let deadline = || match timeout {
            Timeout::Total(timeout) => start + timeout + GRACE,
            Timeout::Each(timeout) => Instant::now() + timeout,
        };
        let (mut replies, mut is_sent) = (Vec::new(), false);
        let exchange = async {
            let (mut connection, is_reused) = match self.take(to) {
                Some(connection) => (connection, true),
                None => (within(deadline(), open(to)).await?, false),
            };
            is_sent = true;
            write(&mut connection, lines).await?;
            for _ in lines {
                replies.push(match within(deadline(), read(&mut connection)).await? {
                    Output::Error(error) => Err(Failure { maybe: is_in_doubt(&error), error }),
                    output => Ok(output),
                });
            }
            if is_reused && lines.len() > 1 && replies.iter().all(Result::is_ok) {
                sometimes("pipeline answered on a lasting connection");
            }
            io::Result::Ok(connection)
        };
        match exchange.await {
            Ok(connection) => drop(self.idle.lock().insert((to.0, to.1.to_owned()), connection)),
            Err(error) => {
                replies.resize(lines.len(), Err(Failure { maybe: is_sent, error: error.to_string() }))
            }
        }
        replies
    }

    /// The same, with an entry for the timeline beside each reply.
    pub(crate) async fn timed(
        &self,
        journal: &Journal,
        to: Endpoint<'_>,
        lines: &[String],
        timeout: Timeout,
    ) -> Vec<(Entry, Reply)> {
        let from = journal.now();
        let replies = if lines.is_empty() { Vec::new() } else { self.pipeline(to, lines, timeout).await };
        lines
            .iter()
            .zip(replies)
            .map(|(line, it)| (entry(to.0, line, from..journal.now(), &it), it))
            .collect()
    }

    /// The idle connection, unless the node has closed it meanwhile.
    fn take(&self, to: Endpoint<'_>) -> Option<Connection> {
        let mut connection = self.idle.lock().remove(&(to.0, to.1.to_owned()))?;
        let Some(unread) = connection.fill_buf().now_or_never() else { return Some(connection) };
        let unread = unread.unwrap_or_default();
        assert!(unread.is_empty(), "a node has sent more replies than commands: {}", unread.escape_ascii());
        None
    }
}

/// Whether a command that has failed with `error` may take effect.
pub(super) fn is_in_doubt(error: &str) -> bool {
    ["may still take effect", "may have taken effect"].iter().any(|doubt| error.contains(doubt))
}

async fn within<T>(deadline: Instant, step: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    timeout(deadline.saturating_duration_since(Instant::now()), step)
        .await
        .unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

pub(super) async fn open((node, setup): Endpoint<'_>) -> io::Result<Connection> {
    let mut connection = BufReader::new(TcpStream::connect(resp_address(node)).await?);
    if !setup.is_empty() {
        write(&mut connection, &[setup.to_owned()]).await?;
        if let Output::Error(error) = read(&mut connection).await? {
            return Err(io::Error::other(error));
        }
    }
    Ok(connection)
}

pub(super) async fn write(connection: &mut (impl AsyncWriteExt + Unpin), lines: &[String]) -> io::Result<()> {
    let mut request = String::new();
    for line in lines {
        request += &format!("*{}\r\n", line.split(' ').count());
        request.extend(line.split(' ').map(|word| format!("${}\r\n{word}\r\n", word.len())));
    }
    connection.write_all(request.as_bytes()).await?;
    connection.flush().await
}

/// Reads one reply. The maps and pushes of RESP3 become arrays.
pub(super) async fn read(stream: &mut (impl AsyncBufReadExt + Unpin)) -> io::Result<Output> {
    let (kind, mut line) = (stream.read_u8().await?, String::new());
    stream.read_line(&mut line).await?;
    let line = line.strip_suffix("\r\n").ok_or(io::ErrorKind::UnexpectedEof)?;
    Ok(match (kind, line.parse::<i64>()) {
        (b'+', _) => Output::Status(line.to_owned()),
        (b'-', _) => Output::Error(line.to_owned()),
        (b':', Ok(number)) => Output::Integer(number),
        (b'$' | b'*', Ok(-1)) | (b'_', _) => Output::Nil,
        (b'$', Ok(length @ 0..)) => {
            let mut bytes = vec![0; length as usize];
            stream.read_exact(&mut bytes).await?;
            stream.read_exact(&mut [0; 2]).await?;
            Output::Bulk(bytes.into())
        }
        (b'*' | b'>' | b'%', Ok(length @ 0..)) => {
            let mut items = Vec::new();
            for _ in 0..length * (1 + i64::from(kind == b'%')) {
                items.push(Box::pin(read(stream)).await?);
            }
            Output::Array(items)
        }
        _ => panic!("no command of the workload has the answer {}{line}", char::from(kind)),
    })
}
