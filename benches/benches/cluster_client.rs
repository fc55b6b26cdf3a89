//! An open loop of a cluster client of Redis that other people wrote: `benches/members.sh` asks it what it notices of changes.
//! Goes on for as long as it is told, or until it is interrupted, and prints what it saw as JSON, with the longest wait for each
//! tenth of a second in which requests were due.

use anyhow::{Context as _, ensure};
use clap::Parser;
use hdrhistogram::Histogram;
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use redis::cluster::ClusterClient;
use std::{io, sync::Arc, time::Duration};
use tokio::{
    signal::ctrl_c,
    sync::{Mutex, Semaphore},
    time::{Instant, MissedTickBehavior, interval, timeout},
};

/// Requests under way at once: so many that those which wait for a dead node hold up no others.
const UNDER_WAY: usize = 1 << 16;
/// How long an application waits for an answer: the client would wait for ever for some that a dead master owes.
const PATIENCE: Duration = Duration::from_secs(30);

#[derive(Parser)]
struct Options {
    /// RESP frontends of some nodes
    #[arg(long, value_delimiter = ',')]
    node: Vec<String>,
    /// Requests per second
    #[arg(long, default_value_t = 1_000)]
    rate: u32,
    /// Keys there are, called as `shoal bench` calls them
    #[arg(long, default_value_t = 100_000)]
    keys: u32,
    /// Share of reads
    #[arg(long, default_value_t = 0.95)]
    read_ratio: f64,
    /// Seconds
    #[arg(long, default_value_t = 10)]
    duration: u64,
}

#[derive(Default)]
struct CallCounts {
    hits: u64,
    misses: u64,
    writes: u64,
    errors: Vec<String>,
    /// In milliseconds, by tenths of a second.
    waits: Vec<u64>,
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let Some(options) = shoal_benches::addressed::<Options>() else { return Ok(()) };
    ensure!(options.rate > 0 && options.keys > 0, "a rate and keys are needed");
    let nodes: Vec<String> = options.node.iter().map(|node| format!("redis://{node}")).collect();
    let client = ClusterClient::new(nodes)?.get_async_connection().await.context("cannot connect")?;
    let seen = Arc::new(Mutex::new((CallCounts::default(), Histogram::<u64>::new(3)?)));
    let places = Arc::new(Semaphore::new(UNDER_WAY));
    let mut rng = StdRng::seed_from_u64(1);
    let mut due = interval(Duration::from_secs(1) / options.rate);
    due.set_missed_tick_behavior(MissedTickBehavior::Burst);
    let start = Instant::now();
    let end = start + Duration::from_secs(options.duration);
    let mut interrupted = std::pin::pin!(ctrl_c());
    loop {
        let since = tokio::select! {
            biased;
            _ = &mut interrupted => break,
            since = due.tick() => since,
        };
        if since > end {
            break;
        }
        let (key, is_read) = (rng.random_range(0..options.keys), rng.random_bool(options.read_ratio));
        let place = places.clone().acquire_owned().await?;
        let (mut client, seen) = (client.clone(), seen.clone());
        tokio::spawn(async move {
            let command = if is_read { "GET" } else { "SET" };
            let mut request = redis::cmd(command);
            request.arg(format!("bench:{key}"));
            if !is_read {
                request.arg(value(key));
            }
            let answer = timeout(PATIENCE, request.query_async(&mut client)).await;
            let answer = answer.unwrap_or_else(|_| Err(io::Error::from(io::ErrorKind::TimedOut).into()));
            drop(place);
            let (seen, latencies) = &mut *seen.lock().await;
            let (waited, tenth) = (since.elapsed(), (since - start).as_millis() as usize / 100);
            let _ = latencies.record(waited.as_micros() as u64);
            let tenths = seen.waits.len().max(tenth + 1);
            seen.waits.resize(tenths, 0);
            seen.waits[tenth] = seen.waits[tenth].max(waited.as_millis() as u64);
            match answer {
                Err(error) => seen.errors.push(error.to_string()),
                Ok(_) if !is_read => seen.writes += 1,
                Ok(redis::Value::Nil) => seen.misses += 1,
                Ok(_) => seen.hits += 1,
            }
        });
    }
    let _all = places.acquire_many(UNDER_WAY as u32).await?;
    let (seen, latencies) = &*seen.lock().await;
    let errors = seen.errors.len();
    println!(
        r#"{{"hits":{},"misses":{},"writes":{},"errors":{errors},"p50_us":{},"p99_us":{},"max_us":{},"waits_ms":{:?}}}"#,
        seen.hits,
        seen.misses,
        seen.writes,
        latencies.value_at_quantile(0.5),
        latencies.value_at_quantile(0.99),
        latencies.max(),
        seen.waits,
    );
    seen.errors.iter().take(5).for_each(|error| eprintln!("{error}"));
    Ok(())
}

/// A hundred bytes in which `shoal bench` sees that they belong to the key.
fn value(key: u32) -> Vec<u8> {
    [key, 100].into_iter().chain([key; 23]).flat_map(u32::to_le_bytes).collect()
}
