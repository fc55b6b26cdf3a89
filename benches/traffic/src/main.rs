//! One turn of load on RESP, HTTP or memcached servers of this machine, from one thread that sleeps whenever it can. It mixes hits, misses and writes
//! in a pipeline, and fails at the first wrong reply. `benches/peers.sh` runs it.
//!
//! It prints one line of numbers:
//!
//! | Field | |
//! |---|---|
//! | 1 | microseconds of the servers' processor time per request |
//! | 2 | requests per second |
//! | 3, 4 | percent of a core that the servers took, and the generator |
//! | 5 to 7, 8 to 10, 11 to 13 | with `--rate` or `--latency`: p50, p99 and p99.9 in microseconds of hits, of misses and of writes |
//! | 14 | with `--rate`: p99 of how late the generator sent, in microseconds |
//! | 15 | only with `--cache-aside`: percent of the requests that missed |
//!
//! With `--timeline`, a second line has the p99 of the hits of each tenth of a second.

#![expect(clippy::disallowed_methods, reason = "it measures real time, and is never simulated")]
#![cfg_attr(not(target_os = "linux"), allow(unused, reason = "turns need epoll and timerfd"))]

mod connection;
mod http;
mod keys;
mod memcached;
mod mix;
mod resp;
#[cfg(target_os = "linux")]
mod turn;
mod usage;

use crate::{
    connection::{Connection, Latencies},
    keys::{Keys, Share},
    mix::Mix,
    usage::Usage,
};
use clap::Parser;
use std::{
    num::{NonZeroU32, NonZeroUsize},
    rc::Rc,
    time::{Duration, Instant},
};

#[derive(Parser)]
#[command(about, args_override_self = true)]
struct Options {
    /// Ports on 127.0.0.1; the connections are spread over them
    #[arg(long, required = true, value_delimiter = ',')]
    ports: Vec<u16>,
    /// The processes whose processor time counts
    #[arg(long, required = true, value_delimiter = ',')]
    pids: Vec<u32>,
    /// Connections to all ports together
    #[arg(long, default_value = "50")]
    connections: NonZeroUsize,
    /// Requests that a connection sends at once
    #[arg(long, default_value = "1")]
    pipeline: NonZeroU32,
    /// How long requests are sent
    #[arg(long, default_value = "1000")]
    milliseconds: u64,
    /// Write every key once instead, no faster than --rate
    #[arg(long)]
    fill: bool,
    /// Requests per second, in evenly spaced pipelines that wait for no reply; latency counts from when they are due
    #[arg(long)]
    rate: Option<NonZeroU32>,
    /// Count latency from when a request is sent, which leaves out the generator's timer
    #[arg(long, requires = "rate")]
    from_send: bool,
    /// Also print the p99 of hits over time
    #[arg(long, requires = "rate")]
    timeline: bool,
    /// Measure latency without a rate too
    #[arg(long)]
    latency: bool,
    /// The consistency level of the connections, for Shoal only
    #[arg(long)]
    level: Option<String>,
    /// Stored keys; as many are missing
    #[arg(long, default_value = "100000", value_parser = clap::value_parser!(u32).range(1..=100_000_000))]
    keys: u32,
    /// Which of the keys a port is asked for
    #[arg(long, default_value = "all")]
    share: Share,
    #[command(flatten)]
    mix: mix::Options,
}

#[cfg(not(target_os = "linux"))]
fn main() -> anyhow::Result<()> {
    anyhow::bail!("shoal-traffic needs Linux")
}

#[cfg(target_os = "linux")]
fn main() -> anyhow::Result<()> {
    let options = Options::parse();
    let mut turn = turn::Turn::new(connect(&options)?, Mix::new(&options.mix), options.pipeline.get())?;
    let length = Duration::from_millis(options.milliseconds);
    turn.latencies = options.latency.then(Latencies::default);

    let servers_before = Usage::once_quiet(&options.pids)?;
    let (own_before, began) = (usage::own(), Instant::now());
    match options.rate {
        rate if options.fill => turn.fill(rate)?,
        Some(rate) => turn.open_loop(length, rate.get(), options.from_send)?,
        None => turn.closed_loop(length)?,
    }
    let (seconds, own) = (began.elapsed().as_secs_f64(), (usage::own() - own_before).as_secs_f64());
    let servers = Usage::once_quiet(&options.pids)?.since(&servers_before).as_secs_f64();

    let (requests, loads) = (turn.requests as f64, turn.loads());
    print!("{:.3} {:.0}", servers * 1e6 / requests, requests / seconds);
    print!(" {:.1} {:.1}", 100.0 * servers / seconds, 100.0 * own / seconds);
    let Latencies { mut hits, misses, writes, mut sends, tenths } = turn.latencies.unwrap_or_default();
    let timeline =
        Vec::from_iter(tenths.windows(2).map(|it| percentile(&mut hits[it[0]..it[1]], 990).to_string()));
    for mut samples in [hits, misses, writes] {
        for permille in [500, 990, 999] {
            print!(" {}", percentile(&mut samples, permille));
        }
    }
    print!(" {}", percentile(&mut sends, 990));
    if options.mix.cache_aside {
        print!(" {:.2}", 100.0 * loads as f64 / requests);
    }
    println!();
    if options.timeline {
        println!("{}", timeline.join(" "));
    }
    Ok(())
}

fn connect(options: &Options) -> anyhow::Result<Vec<Connection>> {
    let keys = options
        .ports
        .iter()
        .map(|&port| Keys::of(port, &options.ports, options.keys, options.share).map(Rc::new));
    let keys = keys.collect::<anyhow::Result<Vec<_>>>()?;
    let each = options.ports.iter().zip(keys).cycle().take(options.connections.get());
    // After a reply the server has accepted the connection, so that is not measured.
    let greeting = match &options.level {
        _ if options.mix.http || options.mix.memcached => vec![],
        Some(level) => vec!["CL", level],
        None => vec!["PING"],
    };
    each.map(|(&port, keys)| Connection::open(port, keys, &greeting)).collect()
}

/// In microseconds; 0 without samples.
fn percentile(samples: &mut [Duration], permille: usize) -> u128 {
    if samples.is_empty() {
        return 0;
    }
    samples.select_nth_unstable(samples.len() * permille / 1000).1.as_micros()
}
