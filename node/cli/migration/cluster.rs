//! Sends pipelines to a Shoal cluster at one level, through one node at a time.

use super::connection::{Access, Connection, Interrupted, Reply, command};
use crate::{
    contact::Contact,
    diagnosis,
    key_commands::Target,
    output,
    remote::Remote,
    settings::{self, HostPort},
};
use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use clap::Args;
use shoal_client::Status;
use shoal_node::limits;
use shoal_proto::types::{Consistency, UnixMillis};
use std::collections::VecDeque;
use tokio::time::{Instant, sleep};

/// How to reach the cluster.
#[derive(Debug, Args)]
pub(super) struct ClusterOptions {
    /// Where nodes serve Redis clients; the keys travel there [default: what the nodes advertise]
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', value_parser = settings::read::<HostPort>)]
    resp: Vec<HostPort>,
    /// The user to whom the token belongs
    #[arg(long, value_name = "NAME", default_value = "default")]
    pub(super) user: String,
    #[command(flatten)]
    pub(super) target: Target,
}

impl ClusterOptions {
    pub(super) async fn connect(&self) -> Result<(Remote, Status, Cluster)> {
        self.connect_at(Consistency::Quorum).await
    }

    pub(super) async fn connect_at(&self, level: Consistency) -> Result<(Remote, Status, Cluster)> {
        let remote = Remote::connect(&self.target, None).await?;
        let status = remote.status().await?;
        ensure!(status.vnodes > 0, "the node has not joined a cluster yet");
        if level.required(status.replicas as usize) > 1 && status.nodes.iter().any(|it| it.member && !it.live)
        {
            Box::pin(diagnosis::check_quorum(remote.client())).await?;
        }
        let mut addresses: VecDeque<_> = self.resp.iter().map(HostPort::to_string).collect();
        if addresses.is_empty() {
            let (asked, others): (Vec<_>, Vec<_>) =
                status.nodes.iter().partition(|node| node.node_id == status.node_id);
            addresses.extend(asked.iter().chain(&others).map(|node| node.resp_address.clone()));
        }
        let Contact { tls, secret, .. } = Contact::of(&self.target)?;
        let password = secret.map(|secret| secret.reveal().into());
        let access = Access { tls: tls.connector()?, user: self.user.clone().into(), password };
        let mut cluster = Cluster::new(addresses, access, level);
        cluster.connection = Some(cluster.dial().await?);
        Ok((remote, status, cluster))
    }
}

/// An encoded command.
pub(super) struct Request {
    pub(super) bytes: Vec<u8>,
    /// To run it twice does no harm.
    pub(super) is_idempotent: bool,
    /// It is repeated after `NOQUORUM`, as after any transient failure. Otherwise that is its reply.
    waits_for_quorum: bool,
}

impl Request {
    pub(super) fn idempotent(words: &[&[u8]]) -> Self {
        Self { is_idempotent: true, ..Self::once(command(words)) }
    }

    pub(super) fn once(bytes: Vec<u8>) -> Self {
        Self { bytes, is_idempotent: false, waits_for_quorum: true }
    }
}

/// Takes the place of a request and its reply.
type OnReply<'a> = &'a mut dyn FnMut(usize, Reply) -> Result<()>;

pub(super) struct Cluster {
    /// The node in use comes first.
    addresses: VecDeque<String>,
    access: Access,
    level: Consistency,
    connection: Option<Connection>,
    /// Requests in one pipeline. It shrinks when the cluster does not keep up.
    window: usize,
    /// Until then, no quorum is asked to confirm a miss.
    confirms_from: Instant,
}

impl Cluster {
    fn new(addresses: VecDeque<String>, access: Access, level: Consistency) -> Self {
        Self {
            addresses,
            access,
            level,
            connection: None,
            window: limits::RESP_BATCH,
            confirms_from: Instant::now(),
        }
    }

    pub(super) fn has_password(&self) -> bool {
        self.access.password.is_some()
    }

    /// Another connection, which begins at the next node.
    pub(super) fn fork(&self, number: usize) -> Self {
        let mut addresses = self.addresses.clone();
        addresses.rotate_left(number % addresses.len());
        Self { addresses, access: self.access.clone(), connection: None, ..*self }
    }

    /// Runs requests in any order. It repeats idempotent ones after a transient failure; the others get an error as their reply.
    pub(super) async fn run(
        &mut self,
        database: u64,
        requests: &[&Request],
        on_reply: OnReply<'_>,
    ) -> Result<()> {
        let (mut waiting, mut progressed) = ((0..requests.len()).collect::<VecDeque<_>>(), Instant::now());
        while !waiting.is_empty() {
            let mut bytes = 0;
            let fitting = waiting.iter().take(self.window).take_while(|place| {
                bytes += requests[**place].bytes.len();
                bytes <= limits::MIGRATION_PIPELINE_BYTES
            });
            let count = fitting.count().max(1);
            let mut unanswered: VecDeque<_> = waiting.drain(..count).collect();
            let result = self.pipeline(database, requests, &mut unanswered, on_reply).await;
            if unanswered.len() < count {
                progressed = Instant::now();
            }
            let Err(error) = result else {
                self.window = limits::RESP_BATCH.min(self.window + self.window / 8 + 1);
                continue;
            };
            let why = output::one_line(&error);
            // A silent node may wake up, and overwrite what has gone through another one since.
            let may_pass = error.downcast_ref::<Interrupted>().is_some_and(|it| !it.is_silent);
            ensure!(may_pass && progressed.elapsed() < limits::MIGRATION_PATIENCE, "{why}");
            self.window = count.div_ceil(2);
            sleep(limits::MIGRATION_RETRY_PAUSE).await;
            for place in unanswered {
                match requests[place].is_idempotent {
                    true => waiting.push_front(place),
                    false => on_reply(place, Reply::Error(why.clone()))?,
                }
            }
        }
        Ok(())
    }

    /// Sends the requests at `places`, and leaves those without a final reply there.
    async fn pipeline(
        &mut self,
        database: u64,
        requests: &[&Request],
        places: &mut VecDeque<usize>,
        on_reply: OnReply<'_>,
    ) -> Result<()> {
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => self.dial().await?,
        };
        let node = || format!("node {}", self.addresses[0]);
        // By itself, lest the requests reach another database if it fails.
        connection.ask(&format!("SELECT {database}")).await.and_then(|it| it.text()).with_context(node)?;
        let commands: Vec<_> = places.iter().map(|place| &requests[*place].bytes[..]).collect();
        connection.output.send(&commands.concat()).await.with_context(node)?;
        let mut failure = Reply::Nil;
        for _ in 0..places.len() {
            let reply = connection.input.reply().await.with_context(node)?;
            if reply.is_transient() && (requests[places[0]].waits_for_quorum || !reply.lacks_quorum()) {
                failure = reply;
                places.rotate_left(1);
            } else if let Some(place) = places.pop_front() {
                on_reply(place, reply)?;
            }
        }
        self.connection = Some(connection);
        failure.checked().map(drop).with_context(node)
    }

    async fn dial(&mut self) -> Result<Connection> {
        let mut untried = self.addresses.len();
        loop {
            let address = self.addresses.front().context("the cluster names no node")?;
            let opened = async {
                let mut connection = Connection::open(address, &self.access).await?;
                connection.ask(&format!("CL {}", self.level)).await?.checked()?;
                anyhow::Ok(connection)
            };
            let opened = opened.await.with_context(|| format!("node {address} (see --resp and --user)"));
            untried -= 1;
            if opened.is_ok() || untried == 0 {
                return opened;
            }
            self.addresses.rotate_left(1);
        }
    }

    /// Runs one idempotent command, which must succeed.
    pub(super) async fn ask(&mut self, database: u64, words: &[&[u8]]) -> Result<Reply> {
        let reply = self.reply(database, &Request::idempotent(words)).await?;
        reply.checked()?;
        Ok(reply)
    }

    /// Whether [`Self::read`] confirms a miss. At ONE, a read may miss a key only because the owner that holds it is slow.
    pub(super) fn confirms_misses(&self) -> bool {
        self.level == Consistency::One && Instant::now() >= self.confirms_from
    }

    /// Reads one key. A quorum confirms a miss at ONE, unless a key has lacked one just before.
    pub(super) async fn read(&mut self, database: u64, words: &[&[u8]]) -> Result<Reply> {
        let reply = self.ask(database, words).await?;
        if reply != Reply::Nil || !self.confirms_misses() {
            return Ok(reply);
        }
        let at_quorum = Request::idempotent(&[&[b"CL", &b"QUORUM"[..]], words].concat());
        let began = Instant::now();
        let reply = self.reply(database, &Request { waits_for_quorum: false, ..at_quorum }).await?;
        if reply.lacks_quorum() {
            // That answer may take seconds, and thousands of keys may expire during a backup. So it gets a tenth of the time at most.
            self.confirms_from = began + began.elapsed() * 10;
            return Ok(Reply::Nil);
        }
        reply.checked()?;
        Ok(reply)
    }

    /// Runs one request, whose reply may be an error.
    async fn reply(&mut self, database: u64, request: &Request) -> Result<Reply> {
        let mut answer = Reply::Nil;
        let mut keep = |_, reply| {
            answer = reply;
            Ok(())
        };
        self.run(database, &[request], &mut keep).await?;
        Ok(answer)
    }

    pub(super) async fn now(&mut self) -> Result<UnixMillis> {
        self.ask(0, &[b"TIME"]).await?.time()
    }
}

/// A walk over the keys of one database.
pub(super) struct Scan {
    database: u64,
    cursor: Option<Bytes>,
    /// Whether an owner that was not heard may hold further keys. `None` if the walk does not ask, or a node cannot tell.
    pub(super) may_lack_keys: Option<bool>,
}

impl Scan {
    /// A walk after which the keys that it has not shown stay gone.
    pub(super) fn new(database: u64) -> Self {
        Self { database, cursor: Some("0".into()), may_lack_keys: None }
    }

    /// A walk that leaves an absent owner its keys, and notes that it may lack them.
    pub(super) fn with_gaps(database: u64) -> Self {
        Self { may_lack_keys: Some(false), ..Self::new(database) }
    }

    /// At least one key; `None` at the end.
    pub(super) async fn page(&mut self, cluster: &mut Cluster) -> Result<Option<Vec<Bytes>>> {
        while let Some(cursor) = &self.cursor {
            let mut words: Vec<&[u8]> = vec![b"CLUSTERSCAN", cursor, b"COUNT", b"1000"];
            words.extend(self.may_lack_keys.map(|_| &b"WITHGAPS"[..]));
            let page = cluster.reply(self.database, &Request::idempotent(&words)).await?;
            // Nodes up to 0.1.4 lack the option.
            if page == Reply::Error("ERR syntax error".into()) && self.may_lack_keys.take().is_some() {
                continue;
            }
            page.checked()?;
            if let Some(may_lack_keys) = &mut self.may_lack_keys {
                *may_lack_keys |= page.at(2)?.number()? != 0;
            }
            self.cursor = Some(page.at(0)?.text()?).filter(|cursor| cursor != "0");
            let keys = page.at(1)?.items()?;
            if !keys.is_empty() {
                return keys.iter().map(Reply::text).collect::<Result<_>>().map(Some);
            }
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{cell::Cell, time::Duration};
    use tokio::{
        io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader},
        net::TcpListener,
    };

    /// Answers as a node that has no keys and no quorum. Counts the requests at QUORUM.
    async fn serve_alone(listener: TcpListener, at_quorum: &Cell<usize>) {
        let (input, mut output) = listener.accept().await.unwrap().0.into_split();
        let mut lines = BufReader::new(input).lines();
        while let Some(header) = lines.next_line().await.unwrap() {
            let mut request = Vec::new();
            for _ in 0..2 * header[1..].parse::<usize>().unwrap() {
                request.extend(lines.next_line().await.unwrap().filter(|line| !line.starts_with('$')));
            }
            let reply = match &*request.join(" ") {
                "CL QUORUM SHOAL.DUMP key" => {
                    at_quorum.set(at_quorum.get() + 1);
                    sleep(Duration::from_millis(50)).await;
                    "-NOQUORUM no other owner answers\r\n"
                }
                "SHOAL.DUMP key" => "$-1\r\n",
                _ => "+OK\r\n",
            };
            output.write_all(reply.as_bytes()).await.unwrap();
        }
    }

    #[tokio::test]
    async fn misses_at_one_do_not_each_wait_for_a_quorum_that_is_gone() {
        const READS: usize = 100;
        let (listener, at_quorum) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), Cell::new(0));
        let address = listener.local_addr().unwrap().to_string();
        let reads = async {
            let mut cluster = Cluster::new([address].into(), Access::default(), Consistency::One);
            for _ in 0..READS {
                assert_eq!(cluster.read(0, &[b"SHOAL.DUMP", b"key"]).await.unwrap(), Reply::Nil);
            }
        };
        tokio::join!(serve_alone(listener, &at_quorum), reads);
        assert!((1..READS / 2).contains(&at_quorum.get()), "{} misses have waited", at_quorum.get());
    }
}
