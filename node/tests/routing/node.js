// node.js LIBRARY KIND ADDRESSES: a reader, as readers.py describes it.
const { once } = require('node:events');
const { createInterface } = require('node:readline');

const [library, kind, addresses] = process.argv.slice(2);
const urls = addresses.split(',').map((address) => `redis://${address}`);
const log = (error) => console.error(`${library} ${kind}: ${error}`);

async function ioredis() {
  const { Cluster } = require('ioredis');
  const client = new Cluster(urls).on('error', log);
  await once(client, 'ready');
  return {
    strings: async ([key]) => [await client.get(key)],
    hashes: async ([key]) => [(await client.hgetall(key)).field],
    pipelines: async (keys) => (await client.pipeline(keys.map((key) => ['get', key])).exec()).map(([error, value]) => error ?? value),
  };
}

async function nodeRedis() {
  const { createCluster } = require('redis');
  const client = createCluster({ rootNodes: urls.map((url) => ({ url })) }).on('error', log);
  await client.connect();
  return {
    strings: async ([key]) => [await client.get(key)],
    hashes: async ([key]) => [(await client.hGetAll(key)).field],
    // The commands of one tick are a pipeline.
    pipelines: (keys) => Promise.all(keys.map((key) => client.get(key))),
  };
}

async function main() {
  const read = (await (library === 'ioredis' ? ioredis() : nodeRedis()))[kind];
  console.log('connected');
  for await (const line of createInterface({ input: process.stdin })) {
    const [number, ...keys] = line.split(' ');
    read(keys).then(
      (values) => console.log(`${number} ${values.join(' ')}`),
      (error) => console.log(`${number} ${error.constructor.name}: ${error.message}`.replaceAll('\n', ' ')),
    );
  }
}

main();
