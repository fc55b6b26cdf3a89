// node.js LIBRARY WAY: a client of table.py.
const { setTimeout: sleep } = require('node:timers/promises');

const { NAME, HOSTS, PASSWORD: password } = process.env;
const at = (port) => HOSTS.split(',').map((host) => ({ host, port }));

function ioredis(way) {
  const Redis = require('ioredis');
  const watchful = { failoverDetector: true, sentinelCommandTimeout: 1000, disconnectTimeout: 200 };
  const address = way === 'sentinel' ? { sentinels: at(26379), name: 'mymaster', ...watchful } : at(7379)[0];
  return new Redis({ ...address, password }).on('error', () => {});
}

async function nodeRedis(way) {
  const { createClient, createCluster, createSentinel } = require('redis');
  const create = {
    sentinel: () => createSentinel({ name: 'mymaster', sentinelRootNodes: at(26379), nodeClientOptions: { password } }),
    cluster: () => createCluster({ rootNodes: at(7379).map((socket) => ({ socket })), defaults: { password } }),
    one: () => createClient({ socket: at(7379)[0], password }),
    haproxy: () => createClient({ socket: at(7379)[0], password, maintNotifications: 'disabled' }),
  };
  const client = create[way]().on('error', () => {});
  await client.connect();
  return client;
}

async function main(library, way) {
  const client = await (library === 'ioredis' ? ioredis(way) : nodeRedis(way));
  for (let step = 0; ; step++) {
    try {
      await client.set(`${NAME}:${step}`, String(step));
      console.log((await client.get(`${NAME}:${step}`)) === String(step) ? `ok ${step}` : 'another value');
    } catch (error) {
      console.log(String(error));
    }
    await sleep(100);
  }
}

main(...process.argv.slice(2));
