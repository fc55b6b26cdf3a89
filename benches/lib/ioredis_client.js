#!/usr/bin/env node
// An open loop of ioredis in cluster mode, for benches/failover.py. It reports its start on standard error. In the end it prints JSON:
// counts, and the longest wait for each tenth of a second in which requests were due. IOREDIS may hold the cluster's options as JSON.
'use strict';

const { setTimeout: sleep } = require('node:timers/promises');
const { parseArgs } = require('node:util');
const Redis = require('ioredis');

// ioredis would wait for ever for a frozen server.
const TIMEOUT_MS = 30000;
const VALUE = 'v'.repeat(100);

function withTimeout(request) {
  let timer;
  const timeout = new Promise((_, reject) => {
    timer = setTimeout(reject, TIMEOUT_MS, new Error('timed out'));
  });
  return Promise.race([request, timeout]).finally(() => clearTimeout(timer));
}

async function main() {
  const names = ['node', 'rate', 'keys', 'read-ratio', 'duration'];
  const { values } = parseArgs({ options: Object.fromEntries(names.map((name) => [name, { type: 'string' }])) });
  const { node, rate = 1000, keys = 100000, 'read-ratio': readRatio = 0.95, duration = 10 } = values;
  const addresses = node.split(',').map((address) => `redis://${address}`);
  const cluster = new Redis.Cluster(addresses, JSON.parse(process.env.IOREDIS ?? '{}'));
  await new Promise((resolve, reject) => cluster.once('ready', resolve).on('error', reject));

  const seen = { hits: 0, misses: 0, writes: 0, errors: 0, max_us: 0, waits_ms: Array(duration * 10).fill(0) };
  console.error('started');
  const start = performance.now();
  async function send(due) {
    const key = `bench:${Math.floor(Math.random() * keys)}`;
    const isRead = Math.random() < readRatio;
    try {
      const answer = await withTimeout(isRead ? cluster.get(key) : cluster.set(key, VALUE));
      if (!isRead) seen.writes++;
      else if (answer === null) seen.misses++;
      else seen.hits++;
    } catch (error) {
      if (seen.errors++ < 5) console.error(error.message);
    }
    const waited = performance.now() - start - due;
    const tenth = Math.floor(due / 100);
    seen.waits_ms[tenth] = Math.max(seen.waits_ms[tenth], Math.round(waited));
    seen.max_us = Math.max(seen.max_us, Math.round(waited * 1000));
  }

  const requests = [];
  for (let i = 0; i < rate * duration; i++) {
    const due = (i * 1000) / rate;
    while (performance.now() - start < due) await sleep(1);
    requests.push(send(due));
  }
  await Promise.all(requests);
  // A connection to a frozen server would keep the process alive.
  process.stdout.write(`${JSON.stringify(seen)}\n`, () => process.exit());
}

main();
