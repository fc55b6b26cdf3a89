//! Batches of reads through streams of gRPC, as many at once as are answered: `benches/peers.sh` asks it what they cost a node.
//! Writes the keys first, and prints reads per second and how long batches took, in ms: p50, p99, p99.9.

#![expect(clippy::disallowed_methods, reason = "it measures real time")]

use anyhow::{Context as _, bail, ensure};
use clap::Parser;
use hdrhistogram::Histogram;
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use shoal_proto::wire::kv::v1::{
    BatchSetRequest, GetRequest, Operation, PipelineRequest, batch_set_request::Entry, kv_client::KvClient,
    operation::Op, operation_result::Result as Answer,
};
use std::{collections::VecDeque, time::Instant};
use tokio::{sync::mpsc, task::JoinSet};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;

/// Different batches that a stream sends in turn.
const BATCHES: usize = 256;
/// Keys that are written together.
const WRITTEN: u32 = 500;

#[derive(Parser)]
struct Options {
    /// gRPC frontend of a node
    #[arg(long)]
    node: String,
    /// Streams, all over one connection
    #[arg(long, default_value_t = 8)]
    streams: u64,
    /// Reads in a message
    #[arg(long, default_value_t = 64)]
    batch: usize,
    /// Messages of a stream that are under way at once
    #[arg(long, default_value_t = 4)]
    depth: usize,
    /// Reads, all streams together
    #[arg(long, default_value_t = 10_000_000)]
    requests: u64,
    /// Keys there are
    #[arg(long, default_value_t = 100_000)]
    keys: u32,
    /// Bytes of each value
    #[arg(long, default_value_t = 100)]
    value_size: usize,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let Some(options) = shoal_benches::addressed::<Options>() else { return Ok(()) };
    ensure!(
        options.streams > 0 && options.batch > 0 && options.depth > 0 && options.keys > 0,
        "nothing to do"
    );
    let mut client = KvClient::connect(format!("http://{}", options.node)).await.context("cannot connect")?;
    write(&mut client, &options).await?;
    let rounds = options.requests / (options.streams * options.batch as u64);
    let (began, mut streams) = (Instant::now(), JoinSet::new());
    for seed in 0..options.streams {
        streams.spawn(read(client.clone(), batches(seed, &options), options.depth, rounds));
    }
    let mut waits = Histogram::<u64>::new(3)?;
    while let Some(done) = streams.join_next().await {
        waits.add(done??)?;
    }
    let reads = waits.len() * options.batch as u64;
    let ms = |quantile| waits.value_at_quantile(quantile) as f64 / 1_000.0;
    println!("{:.0} {} {} {}", reads as f64 / began.elapsed().as_secs_f64(), ms(0.5), ms(0.99), ms(0.999));
    Ok(())
}

fn key(number: u32) -> String {
    format!("key:{number:012}")
}

async fn write(client: &mut KvClient<Channel>, options: &Options) -> anyhow::Result<()> {
    let value = "x".repeat(options.value_size);
    for first in (0..options.keys).step_by(WRITTEN as usize) {
        let numbers = first..options.keys.min(first + WRITTEN);
        let entry =
            |number| Entry { key: key(number).into(), value: value.clone().into(), ..Entry::default() };
        client
            .batch_set(BatchSetRequest { entries: numbers.map(entry).collect(), ..Default::default() })
            .await?;
    }
    Ok(())
}

fn batches(seed: u64, options: &Options) -> Vec<PipelineRequest> {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut operation = |id| {
        let key = key(rng.random_range(0..options.keys)).into();
        Operation { id, op: Some(Op::Get(GetRequest { key, ..GetRequest::default() })) }
    };
    let mut batch = || PipelineRequest {
        operations: (0..options.batch as u64).map(&mut operation).collect(),
        sent_ms: 0,
    };
    (0..BATCHES).map(|_| batch()).collect()
}

/// Reads all batches over and over, `depth` of them at a time; returns how long each took, in microseconds.
async fn read(
    mut client: KvClient<Channel>,
    batches: Vec<PipelineRequest>,
    depth: usize,
    rounds: u64,
) -> anyhow::Result<Histogram<u64>> {
    let (requests, outgoing) = mpsc::channel(depth);
    let mut replies = client.pipeline(ReceiverStream::new(outgoing)).await?.into_inner();
    let size = batches[0].operations.len();
    let mut batches = batches.iter().cycle();
    let (mut waits, mut sent, mut answers) = (Histogram::new(3)?, VecDeque::new(), 0);
    for round in 0..rounds + depth as u64 {
        if round >= depth as u64 {
            while answers < size {
                let Some(reply) = replies.message().await? else { bail!("the node has ended a stream") };
                let hits = reply
                    .results
                    .iter()
                    .filter(|result| matches!(&result.result, Some(Answer::Get(get)) if get.value.is_some()));
                ensure!(hits.count() == reply.results.len(), "a key was not found");
                answers += reply.results.len();
            }
            answers -= size;
            let began: Instant = sent.pop_front().context("an answer without a question")?;
            waits.record(began.elapsed().as_micros() as u64)?;
        }
        if round < rounds {
            sent.push_back(Instant::now());
            requests.send(batches.next().context("no batch")?.clone()).await?;
        }
    }
    Ok(waits)
}
