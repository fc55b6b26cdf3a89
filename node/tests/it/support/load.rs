//! Requests at QUORUM whose answers are checked while they come.

use crate::support::cluster::{at, connect_by, eventually};
use redis::{RedisResult, aio::MultiplexedConnection};
use shoal_proto::types::Consistency;
use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};
use tokio::{sync::watch, task::JoinSet, time::Instant};

const QUORUM: Consistency = Consistency::Quorum;
const KEYS_PER_CONNECTION: usize = 10;
/// What a connection rests after each request, which leaves the processor to the nodes.
pub(crate) const PACE: Duration = Duration::from_millis(5);

/// What is known of a key that one connection alone writes, with ever larger values.
#[derive(Debug, Clone, Default)]
pub(crate) struct Cell {
    key: String,
    /// The last value written, acknowledged or not.
    tried: u64,
    /// The least value a read may return: acknowledged, or read before.
    floor: u64,
}

impl Cell {
    pub(crate) async fn write(&mut self, client: &mut MultiplexedConnection) -> RedisResult<()> {
        self.tried += 1;
        let () = at(QUORUM, "SET").arg(&self.key).arg(self.tried).query_async(client).await?;
        self.floor = self.tried;
        Ok(())
    }

    /// Reads and checks that nothing acknowledged is missing and nothing is made up.
    pub(crate) async fn read(&mut self, client: &mut MultiplexedConnection) -> RedisResult<()> {
        let value: Option<u64> = at(QUORUM, "GET").arg(&self.key).query_async(client).await?;
        let value = value.unwrap_or(0);
        assert!((self.floor..=self.tried).contains(&value), "{self:?} was read as {value}");
        self.floor = value;
        Ok(())
    }

    pub(crate) fn was_acknowledged(&self) -> bool {
        self.floor > 0
    }
}

/// Connections at work.
pub(crate) struct Load {
    write_every: usize,
    stop: watch::Sender<bool>,
    workers: JoinSet<LoadResults>,
    /// How many requests each connection has made.
    made: Vec<Arc<AtomicUsize>>,
}

/// What they saw.
#[derive(Default)]
pub(crate) struct LoadResults {
    pub(crate) cells: Vec<Cell>,
    pub(crate) requests: usize,
    pub(crate) errors: Vec<(Instant, String)>,
}

impl Load {
    /// Connects `connections` times, to each frontend in turn. One request in `write_every` is a write.
    pub(crate) fn start(frontends: &[SocketAddr], connections: usize, write_every: usize) -> Self {
        let (stop, stopped) = watch::channel(false);
        let (mut workers, mut made) = (JoinSet::new(), Vec::new());
        for (worker, frontend) in frontends.iter().cycle().take(connections).enumerate() {
            let count = Arc::new(AtomicUsize::new(0));
            workers.spawn(work(worker, *frontend, write_every, count.clone(), stopped.clone()));
            made.push(count);
        }
        Self { write_every, stop, workers, made }
    }

    /// Waits until every connection has written each of its keys once more.
    pub(crate) async fn goes_on(&self) {
        let more = self.write_every * (KEYS_PER_CONNECTION + 1);
        for made in &self.made {
            let enough = made.load(Ordering::Relaxed) + more;
            eventually("requests are made", async || made.load(Ordering::Relaxed) >= enough).await;
        }
    }

    pub(crate) async fn stop(self) -> LoadResults {
        self.stop.send(true).unwrap();
        let mut all = LoadResults::default();
        for seen in self.workers.join_all().await {
            all.cells.extend(seen.cells);
            all.requests += seen.requests;
            all.errors.extend(seen.errors);
        }
        all.errors.sort();
        all
    }
}

async fn work(
    worker: usize,
    frontend: SocketAddr,
    write_every: usize,
    made: Arc<AtomicUsize>,
    stop: watch::Receiver<bool>,
) -> LoadResults {
    let cells = (0..KEYS_PER_CONNECTION)
        .map(|n| Cell { key: format!("key {worker} {n}"), ..Cell::default() })
        .collect();
    let mut seen = LoadResults { cells, ..LoadResults::default() };
    while !*stop.borrow() {
        // Over and over, while the node is away.
        let error = match connect_by(&format!("redis://{frontend}/")).await {
            Ok(mut client) => match requests(&mut seen, &mut client, write_every, &made, &stop).await {
                Ok(()) => break,
                Err(error) => error,
            },
            Err(error) => error,
        };
        seen.errors.push((Instant::now(), error.to_string()));
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    seen
}

/// Works until stopped or disconnected.
async fn requests(
    seen: &mut LoadResults,
    client: &mut MultiplexedConnection,
    write_every: usize,
    made: &AtomicUsize,
    stop: &watch::Receiver<bool>,
) -> RedisResult<()> {
    while !*stop.borrow() {
        seen.requests += 1;
        let round = seen.requests / write_every;
        let result = if seen.requests.is_multiple_of(write_every) {
            seen.cells[round % KEYS_PER_CONNECTION].write(client).await
        } else {
            seen.cells[(seen.requests + round) % KEYS_PER_CONNECTION].read(client).await
        };
        match result {
            Err(error) if error.is_io_error() || error.is_connection_dropped() => return Err(error),
            Err(error) => seen.errors.push((Instant::now(), error.to_string())),
            Ok(()) => {}
        }
        made.fetch_add(1, Ordering::Relaxed);
        tokio::time::sleep(PACE).await;
    }
    Ok(())
}
