//! Redis clients that produce, consume, block, publish and subscribe.

use super::promises::{Jobs, Messages, Stream, ensure};
use crate::{
    SimCluster, Simulation,
    driver::Ended,
    ending,
    fault::FaultKind,
    invariants::Violation,
    journal::{Journal, Request},
    options::Options,
    scripts::{Script, situations::DEATH_AFTER_POP},
    timeline::{Entry, Fate},
    workload::resp::{Connections, Endpoint, Failure, Subscription, entry, fate},
};
use futures::{
    FutureExt as _,
    future::{join, join_all, try_join_all},
};
use parking_lot::Mutex;
use rand::{RngExt as _, rngs::StdRng};
use shoal_membership::hooks::sometimes;
use shoal_proto::types::Output;
use std::{
    collections::BTreeSet,
    net::SocketAddr,
    path::Path,
    process::ExitCode,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::time::{Instant, sleep};

/// How long clients work under drawn faults.
const WORK: Duration = Duration::from_secs(12);
/// The longest pause of a client between two calls.
const THINK_MS: u64 = 160;
/// Longer than any pause of a node. A client that gave up earlier could drop a job that has arrived.
const PATIENCE: Duration = Duration::from_secs(30);
/// Within this time jobs have returned, and nodes know each other's subscribers again.
const AFTERMATH: Duration = Duration::from_secs(6);
/// A wake-up or a message takes less. The check for lost wake-ups comes once a second.
const PROMPT: Duration = Duration::from_millis(200);
/// The lists of jobs, which lie in different slots.
const LISTS: [&str; 2] = ["urgent", "later"];
/// The keys under which the timeline shows the calls. A pop names both lists, so they count as one.
const JOBS: &str = "jobs";
const STREAM: &str = "events";
const CHANNEL: &str = "news";
const BELL: &str = "bell";

/// What happens in a run.
#[derive(Clone, Copy)]
enum Plan {
    /// All clients work under drawn faults.
    Drawn { redelivers: bool },
    /// One job is popped, and the node of that client dies.
    DeathAfterPop,
}

struct Run {
    cluster: SimCluster,
    rng: Mutex<StdRng>,
    numbers: AtomicU64,
    is_over: AtomicBool,
    stream: Mutex<Stream>,
    jobs: Mutex<Jobs>,
    /// The messages that the subscriber of each node has got.
    heard: Mutex<BTreeSet<(usize, u64)>>,
}

/// A client that stays with one node until a call fails.
struct Client<'a> {
    run: &'a Run,
    redis: Connections,
    node: usize,
    /// Differs for each of its connections.
    connection: u64,
}

/// Makes the run with the seed of `drawn`, and tells of it. See [`run_scenario`](crate::run_scenario) for what must not come before.
pub fn run(drawn: &Options, page: Option<&Path>, replay: &str) -> ExitCode {
    ending::tell_all(&drive(drawn), page, replay)
}

pub(crate) fn drive(drawn: &Options) -> Ended {
    let redelivers = drawn.stream("redelivery").random_ratio(1, 3);
    let faults = drawn.faults.iter().copied().chain([FaultKind::Repeat]).filter(|_| !redelivers);
    let simulation = Simulation::with_nodes(drawn.nodes).faults(faults);
    run_plan(Plan::Drawn { redelivers }, &simulation, drawn)
}

/// Runs `script`, if it is one of this workload.
pub(crate) fn drive_script(script: &Script, options: &Options) -> Option<Ended> {
    (script.name == DEATH_AFTER_POP.name)
        .then(|| run_plan(Plan::DeathAfterPop, &Simulation::with_nodes(options.nodes), options))
}

fn run_plan(plan: Plan, simulation: &Simulation, drawn: &Options) -> Ended {
    let options = Options { old_nodes: drawn.old_nodes.clone(), ..simulation.options(drawn.clone()) };
    let rng = drawn.stream("queues").into();
    simulation.run_seed(options, async move |cluster| {
        let (numbers, is_over, stream, jobs, heard) = Default::default();
        let run = Arc::new(Run { cluster, rng, numbers, is_over, stream, jobs, heard });
        let subscribers = try_join_all((0..run.nodes()).map(|node| run.subscribe(node)));
        let play = match plan {
            Plan::Drawn { redelivers } => run.play(redelivers).boxed_local(),
            Plan::DeathAfterPop => run.kill_after_a_pop().boxed_local(),
        };
        tokio::select! {
            biased;
            Err(violation) = subscribers => Err(violation.into()),
            verdict = play => Ok(verdict?),
        }
    })
}

impl Run {
    async fn play(&self, redelivers: bool) -> Result<(), Violation> {
        let mut client = self.client();
        while client
            .call("XGROUP CREATE events group 0 MKSTREAM")
            .await
            .is_err_and(|it| !it.error.starts_with("BUSYGROUP"))
        {
            self.think().await;
        }
        let faults = async {
            if redelivers {
                self.fail_one_at_a_time().await
            } else {
                sleep(WORK).await
            }
            self.is_over.store(true, Relaxed);
            self.cluster.recover().await;
        };
        if redelivers {
            self.turn_on_redelivery().await?;
        }
        let pair =
            [0, 1].into_iter().flat_map(|it| [self.consume(it).boxed_local(), self.pop(it).boxed_local()]);
        let senders = [self.produce().boxed_local(), self.push().boxed_local(), self.publish().boxed_local()];
        join(faults, join_all(pair.chain(senders))).await;
        sleep(AFTERMATH).await;
        self.audit_stream().await?;
        self.audit_jobs(redelivers).await?;
        self.check_promptness().await
    }

    /// Kills a node that has just delivered a job. Nobody knows that the job has arrived, so it returns to its list.
    async fn kill_after_a_pop(&self) -> Result<(), Violation> {
        let (mut client, job) = (self.client(), self.numbers.fetch_add(1, Relaxed));
        self.turn_on_redelivery().await?;
        // Every node hears of the setting meanwhile.
        sleep(AFTERMATH).await;
        client.expect(&format!("RPUSH {} {job}", LISTS[0])).await?;
        self.jobs.lock().pushed.insert(job, Fate::Done);
        let popped = client.expect(&format!("BLPOP {} 1", LISTS[0])).await?;
        self.jobs.lock().popped.extend(numbers(&popped));
        self.cluster.kill(client.node).await;
        // Its subscriber finds it gone meanwhile.
        sleep(2 * PROMPT).await;
        self.cluster.recover().await;
        sleep(AFTERMATH).await;
        self.audit_jobs(true).await?;
        self.check_promptness().await
    }

    async fn turn_on_redelivery(&self) -> Result<(), Violation> {
        let set = self.cluster.client().await.set_setting("redeliver_pops", Some("true")).await;
        set.map(drop).map_err(|error| Violation::new("service", error.to_string()))
    }

    async fn fail_one_at_a_time(&self) {
        let mut rng = self.cluster.0.world.options.stream("faults");
        for _ in 0..3 {
            sleep(Duration::from_millis(rng.random_range(0..THINK_MS))).await;
            let (node, kind, millis) =
                (rng.random_range(0..self.nodes()), rng.random_range(0..5), rng.random_range(0..3_000));
            if !self.journal().steps.fault("faults").await {
                sleep(Duration::from_millis(millis) + AFTERMATH).await;
                continue;
            }
            match kind {
                0 => self.cluster.stop(node).await,
                1 => self.cluster.pause(node).await,
                2 => self.cluster.partition(&[node]).await,
                _ => self.cluster.kill(node).await,
            }
            sleep(Duration::from_millis(millis)).await;
            self.cluster.recover().await;
            sleep(AFTERMATH).await;
        }
    }

    async fn produce(&self) {
        let mut client = self.client();
        while let Some(entry) = client.next_turn("producer", STREAM).await {
            let fate = fate(&client.call(&format!("XADD events * number {entry}")).await);
            self.stream.lock().added.insert(entry, fate);
        }
    }

    /// Leaves some entries unacknowledged, and claims those of others.
    async fn consume(&self, name: usize) {
        let mut client = self.client();
        while client.next_turn(&format!("consumer-{name}"), STREAM).await.is_some() {
            let entries = if self.draw(8) == 0 {
                let claimed = entries(
                    client.call(&format!("XAUTOCLAIM events group {name} 1000 0 COUNT 5")).await.ok(),
                );
                claimed.iter().for_each(|_| sometimes("pending entry claimed"));
                claimed
            } else {
                let line = format!("XREADGROUP GROUP group {name} COUNT 3 BLOCK 700 STREAMS events >");
                let new = entries(client.call(&line).await.ok());
                self.stream.lock().delivered.extend(new.iter().map(|(_, entry)| entry));
                new
            };
            for (id, entry) in entries.into_iter().filter(|_| self.draw(5) > 0) {
                let fate = fate(&client.call(&format!("XACK events group {id}")).await);
                self.stream.lock().acknowledged.push((entry, fate));
            }
        }
    }

    async fn push(&self) {
        let mut client = self.client();
        while let Some(job) = client.next_turn("pusher", JOBS).await {
            let fate =
                fate(&client.call(&format!("RPUSH {} {job}", LISTS[job as usize % LISTS.len()])).await);
            self.jobs.lock().pushed.insert(job, fate);
        }
    }

    async fn pop(&self, name: usize) {
        let mut client = self.client();
        while client.next_turn(&format!("popper-{name}"), JOBS).await.is_some() {
            let popped = client.call(&format!("BLPOP {} 0.7", LISTS.join(" "))).await;
            let mut jobs = self.jobs.lock();
            jobs.pops_in_doubt += usize::from(fate(&popped) == Fate::InDoubt);
            jobs.popped.extend(popped.ok().as_ref().map(numbers).unwrap_or_default());
        }
    }

    async fn publish(&self) {
        let mut client = self.client();
        while let Some(message) = client.next_turn("publisher", CHANNEL).await {
            drop(client.call(&format!("PUBLISH news {}-{message}", client.connection)).await);
        }
    }

    /// Subscribes at one node, and again whenever that connection ends.
    async fn subscribe(&self, node: usize) -> Result<(), Violation> {
        for connection in 0_u32.. {
            while let Ok(mut subscription) = Subscription::open(self.address(node), "news").await {
                let mut messages = Messages::default();
                while let Ok(Output::Array(parts)) = subscription.next().await {
                    let text = parts.last().map(text).unwrap_or_default();
                    let numbers =
                        text.split_once('-').and_then(|(from, it)| from.parse().ok().zip(it.parse().ok()));
                    let (from, message) =
                        numbers.ok_or_else(|| Violation::new("messages in order", &text))?;
                    let (row, now) = (format!("subscriber {node}"), self.journal().now());
                    let request = Request {
                        row,
                        from: now,
                        key: Some(CHANNEL.to_owned()),
                        writes: false,
                        text: format!("message at node {node}"),
                    };
                    self.journal()
                        .record(Entry { values: vec![message], ..request.answered(now, &text, Fate::Done) });
                    messages.receive(from, message).map_err(|it| self.blame(it, CHANNEL))?;
                    self.heard.lock().insert((node, message));
                    (0..connection.min(1)).for_each(|_| sometimes("subscriber connected again"));
                }
            }
            sleep(PROMPT).await;
        }
        Ok(())
    }

    async fn audit_stream(&self) -> Result<(), Violation> {
        let mut client = self.client();
        let all = client.expect("CL QUORUM XRANGE events - +").await?;
        let rest = client.expect("XREADGROUP GROUP group audit STREAMS events >").await?;
        let pending = client.expect("XAUTOCLAIM events group audit 0 0 COUNT 10000").await?;
        let [all, rest, pending] =
            [all, rest, pending].map(|it| Vec::from_iter(entries(Some(it)).into_iter().map(|it| it.1)));
        let mut stream = self.stream.lock();
        stream.delivered.extend(rest);
        stream.check(&all, &pending.into_iter().collect()).map_err(|it| self.blame(it, STREAM))
    }

    async fn audit_jobs(&self, redelivers: bool) -> Result<(), Violation> {
        for list in LISTS {
            let rest = self.client().expect(&format!("LPOP {list} 10000")).await?;
            self.jobs.lock().popped.extend(numbers(&rest));
        }
        if self.jobs.lock().check(redelivers).map_err(|it| self.blame(it, JOBS))? {
            sometimes("job redelivered");
        }
        Ok(())
    }

    /// In a healthy cluster, a push wakes a client of any node at once, and a message reaches the subscribers of all.
    async fn check_promptness(&self) -> Result<(), Violation> {
        for node in 0..self.nodes() {
            let [mut blocked, mut other] =
                [node, (node + 1) % self.nodes()].map(|node| Client { node, ..self.client() });
            let message = self.numbers.fetch_add(1, Relaxed);
            let wait = async { blocked.expect("BLPOP bell 5").await.map(|_| Instant::now()) };
            let ring = async {
                sleep(PROMPT).await;
                other.expect(&format!("PUBLISH news {}-{message}", other.connection)).await?;
                other.expect(&format!("RPUSH bell {message}")).await.map(|_| Instant::now())
            };
            let (woken, rung) = join(wait, ring).await;
            let late = woken?.saturating_duration_since(rung?);
            ensure(late < PROMPT, "wake-ups", || format!("a client of node {node} was woken after {late:?}"))
                .map_err(|it| self.journal().blame(it, BELL, Some(message)))?;
            sleep(PROMPT).await;
            let deaf = (0..self.nodes()).find(|it| !self.heard.lock().contains(&(*it, message)));
            ensure(deaf.is_none(), "messages arrive", || {
                format!("node {deaf:?} has missed message {message}")
            })
            .map_err(|it| self.journal().blame(it, CHANNEL, Some(message)))?;
        }
        Ok(())
    }

    /// Adds the calls on `key` that have to do with the number that a violation is about.
    fn blame(&self, violation: Violation, key: &str) -> Violation {
        let number = violation.what.split(|it: char| !it.is_ascii_digit()).find_map(|word| word.parse().ok());
        self.journal().blame(violation, key, number)
    }

    fn journal(&self) -> &Journal {
        &self.cluster.0.world.journal
    }

    async fn think(&self) {
        sleep(Duration::from_millis(self.draw(THINK_MS))).await;
    }

    fn client(&self) -> Client<'_> {
        let (node, connection) =
            (self.draw(self.nodes() as u64) as usize, self.numbers.fetch_add(1, Relaxed));
        Client { run: self, redis: Connections::default(), node, connection }
    }

    fn draw(&self, bound: u64) -> u64 {
        self.rng.lock().random_range(0..bound)
    }

    fn nodes(&self) -> usize {
        self.cluster.0.world.cluster.size()
    }

    fn address(&self, node: usize) -> SocketAddr {
        self.cluster.0.world.cluster.resp_address(node)
    }
}

impl Client<'_> {
    /// Waits for the next step of `actor`, and returns a new number for it, unless the clients are done.
    async fn next_turn(&mut self, actor: &str, key: &str) -> Option<u64> {
        let (run, steps) = (self.run, &self.run.journal().steps);
        // The pauses come from a stream that all clients share. A shrunk run has the time of each step instead.
        if !steps.is_shrunk() {
            run.think().await;
        }
        while !run.is_over.load(Relaxed) && steps.has_more(actor) != Some(false) {
            let Some((node, _)) = steps.call_via(actor, self.node).await else { continue };
            steps.name_key(key);
            if node != self.node {
                *self = Self { node, ..run.client() };
            }
            return Some(run.numbers.fetch_add(1, Relaxed));
        }
        None
    }

    async fn call(&mut self, line: &str) -> Result<Output, Failure> {
        let (journal, from) = (self.run.journal(), self.run.journal().now());
        let answer =
            self.redis.call(Endpoint::new(self.run.address(self.node)), &[line.to_owned()], PATIENCE).await;
        let key = [STREAM, CHANNEL, BELL].into_iter().find(|key| line.contains(key)).unwrap_or(JOBS);
        let sends = ["XADD", "RPUSH", "PUBLISH"].iter().any(|command| line.starts_with(command));
        let sent = line.rsplit([' ', '-']).next().filter(|_| sends).and_then(|number| number.parse().ok());
        let values = answer.iter().flat_map(numbers).chain(sent).collect();
        journal.record(Entry {
            key: Some(key.to_owned()),
            values,
            ..entry(self.node, line, from..journal.now(), &answer)
        });
        if answer.is_err() {
            *self = self.run.client();
        }
        answer
    }

    /// The same in a healthy cluster.
    async fn expect(&mut self, line: &str) -> Result<Output, Violation> {
        self.call(line)
            .await
            .map_err(|failure| Violation::new("service", format!("{line}: {}", failure.error)))
    }
}

/// All words of an answer.
fn text(output: &Output) -> String {
    match output {
        Output::Bulk(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        Output::Array(items) => Vec::from_iter(items.iter().map(text)).join(" "),
        other => format!("{other:?}"),
    }
}

fn numbers(output: &Output) -> Vec<u64> {
    text(output).split(' ').filter_map(|word| word.parse().ok()).collect()
}

/// The ids and the numbers of the entries in an answer.
fn entries(output: Option<Output>) -> Vec<(String, u64)> {
    let text = output.as_ref().map(text).unwrap_or_default();
    let words = Vec::from_iter(text.split(' '));
    let entries = words.windows(3).filter(|entry| entry[1] == "number");
    entries.filter_map(|entry| Some((entry[0].to_owned(), entry[2].parse().ok()?))).collect()
}
