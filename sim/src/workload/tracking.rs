//! A client that caches what it reads, while another one deletes those keys. Like a library, it connects again as soon as a node is back.

use super::{
    World,
    resp::{self, Connections, Timeout, entry},
};
use crate::{
    evidence::Health,
    judges::{Event::Tracking, tracking::Event},
};
use shoal_proto::types::Output;
use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};
use tokio::{
    io::{BufReader, WriteHalf, split},
    net::TcpStream,
    sync::mpsc,
    task::JoinHandle,
    time::{sleep, timeout},
};

const ACTOR: &str = "tracker";
const PATIENCE: Duration = Duration::from_secs(1);
/// So many keys are written ahead of their reads.
const STOCK: usize = 8;

struct Tracker {
    number: u64,
    requests: WriteHalf<BufReader<TcpStream>>,
    replies: mpsc::Receiver<Output>,
    reader: JoinHandle<()>,
}

pub(super) async fn run(world: Arc<World>) {
    let (rng, writer) = (&mut world.options.stream(ACTOR), Connections::default());
    let (mut trackers, mut stock) = (BTreeMap::<usize, Tracker>::new(), VecDeque::new());
    let starting =
        || world.cluster.nodes().into_iter().find(|it| world.cluster.health(*it) == Health::Rebuilding);
    while world.goes_on(ACTOR) {
        for _ in 0..10 {
            sleep(Duration::from_millis(30)).await;
            if starting().is_some() {
                break;
            }
        }
        let Some((node, _)) = world.turn(ACTOR, starting(), rng).await else { continue };
        let other = world.cluster.up().into_iter().find(|it| *it != node).unwrap_or(node);
        let change = async |line: String| {
            let (to, timeout) = ((other, "CL QUORUM"), Timeout::Total(PATIENCE));
            let (entry, reply) = writer.timed(&world.journal, to, &[line], timeout).await.remove(0);
            (entry, reply.is_ok())
        };
        if stock.len() < STOCK {
            let key = format!("tracked:{}", world.number());
            let (entry, is_done) = change(format!("SET {key} 1")).await;
            world.journal.record(entry);
            stock.extend(is_done.then_some(key));
            continue;
        }
        let tracker = match trackers.remove(&node).filter(|it| !it.reader.is_finished()) {
            None => timeout(PATIENCE, Tracker::open(&world, node)).await.ok().flatten(),
            open => open,
        };
        let Some(mut tracker) = tracker else { continue };
        let (line, from) = (format!("GET {}", stock[0]), world.journal.now());
        let Some(reply) = tracker.call(&line).await else {
            invalidate(&world, tracker.number, None);
            continue;
        };
        let cached = Event::Cached(tracker.number);
        trackers.insert(node, tracker);
        let key = stock.pop_front().expect("the stock is full");
        if matches!(reply, Output::Bulk(_)) {
            world.journal.add(entry(node, &line, from..world.journal.now(), &Ok(reply)), Tracking(cached));
            match change(format!("DEL {key}")).await {
                (entry, true) => world.journal.add(entry, Tracking(Event::Deleted)),
                (entry, false) => world.journal.record(entry),
            }
        }
    }
    world.await_audit().await;
    // Its node may learn of the last deletion only by anti-entropy.
    world.await_settled_writes().await;
}

impl Tracker {
    async fn open(world: &Arc<World>, node: usize) -> Option<Self> {
        let mut connection = resp::open((node, "HELLO 3")).await.ok()?;
        resp::write(&mut connection, &["CLIENT TRACKING ON".to_owned()]).await.ok()?;
        resp::read(&mut connection).await.ok().filter(|reply| matches!(reply, Output::Status(_)))?;
        let ((input, requests), (answer, replies)) = (split(connection), mpsc::channel(1));
        let (world, number, mut input) = (world.clone(), world.number(), BufReader::new(input));
        let reader = tokio::spawn(async move {
            while let Ok(message) = resp::read(&mut input).await {
                match &message {
                    Output::Array(push) => match push.last() {
                        Some(Output::Array(keys)) => keys
                            .iter()
                            .for_each(|key| invalidate(&world, number, Some(super::queues::text(key)))),
                        _ => invalidate(&world, number, None),
                    },
                    _ => drop(answer.send(message).await),
                }
            }
            invalidate(&world, number, None);
        });
        Some(Self { number, requests, replies, reader })
    }

    async fn call(&mut self, line: &str) -> Option<Output> {
        resp::write(&mut self.requests, &[line.to_owned()]).await.ok()?;
        timeout(PATIENCE, self.replies.recv()).await.ok()?
    }
}

impl Drop for Tracker {
    fn drop(&mut self) {
        self.reader.abort();
    }
}

fn invalidate(world: &World, connection: u64, key: Option<String>) {
    let what = format!("connection {connection} drops {}", key.as_deref().unwrap_or("all keys"));
    world.journal.add(world.journal.sighting(ACTOR, key, &what), Tracking(Event::Invalidated(connection)));
}
