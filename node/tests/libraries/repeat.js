// Does with the Node.js example what those in Java and Go do with --repeat. The arguments are the nodes.
'use strict';

const { setTimeout: pause } = require('node:timers/promises');
const { Cache } = require('../../../client/examples/node/cache');

const KEY = Buffer.from('greeting:node');

async function greet(cache) {
  await cache.set(KEY, Buffer.from('hello'), { ttl: 60 });
  const { value, outcome } = await cache.get(KEY);
  console.log(`${value} at ${outcome.reached}`);
  await cache.delete(KEY);
  console.log('found after the deletion:', (await cache.get(KEY)).value !== null);
}

async function main(cache) {
  for (;;) {
    await greet(cache).catch((error) => console.log('failed:', error.message));
    await pause(200);
  }
}

main(new Cache(process.argv.slice(2)));
