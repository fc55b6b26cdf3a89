// Caches, locks and rate limiters for Node.js, from clients of different nodes.
const assert = require('node:assert/strict');
const { test } = require('node:test');
const { createKeyv } = require('@keyv/redis');
const Redis = require('ioredis');
const { RedisStore } = require('rate-limit-redis');
const gcra = require('redis-gcra');
const { default: Redlock, ExecutionError } = require('redlock');

const HOUR = 3_600_000;

function clients(t) {
  const all = [6379, 6360, 7379].map((port) => new Redis(port, '127.0.0.1'));
  t.after(() => all.forEach((client) => client.disconnect()));
  return all;
}

const tenTimesEach = (items, work) => Promise.all(Array(10).fill(items).flat().map(work));

test('@keyv/redis writes, finds and deletes many keys', async (t) => {
  const keyv = createKeyv('redis://127.0.0.1:6379/2', { namespace: 'app', throwOnErrors: true });
  t.after(() => keyv.disconnect());
  await keyv.setMany([{ key: 'a', value: 1 }, { key: 'b', value: [2], ttl: HOUR }, { key: 'c', value: 3 }]);
  assert.deepEqual(await keyv.hasMany(['a', 'none', 'b']), [true, false, true]);
  assert.equal(await keyv.deleteMany(['a', 'c']), true);
  assert.deepEqual(await keyv.getMany(['a', 'b', 'c']), [undefined, [2], undefined]);
});

test('redlock has one holder, who extends and releases', async (t) => {
  const managers = clients(t).map((client) => new Redlock([client], { retryCount: 0 }));
  const keys = ['{order}:a', '{order}:b'];
  const tries = await Promise.allSettled(managers.map((manager) => manager.acquire(keys, HOUR)));
  const held = tries.filter((each) => each.status === 'fulfilled');
  assert.equal(held.length, 1);
  const extended = await held[0].value.extend(2 * HOUR);
  await assert.rejects(managers[0].acquire([keys[1]], HOUR), ExecutionError);
  await extended.release();
  await managers[1].acquire(keys, HOUR);
});

test('rate-limit-redis counts every hit once', async (t) => {
  const stores = clients(t).map((client) => new RedisStore({ sendCommand: (...words) => client.call(...words) }));
  await Promise.all(stores.map((store) => store.init({ windowMs: HOUR })));
  const hits = await tenTimesEach(stores, (store) => store.increment('user'));
  assert.equal(new Set(hits.map((hit) => hit.totalHits)).size, 30);
  await stores[0].decrement('user');
  assert.equal((await stores[1].get('user')).totalHits, 29);
  await stores[0].resetKey('user');
  assert.equal((await stores[2].increment('user')).totalHits, 1);
});

test('redis-gcra admits the burst and no more', async (t) => {
  const limiters = clients(t).map((redis) => gcra({ redis, burst: 7, rate: 1, period: HOUR }));
  // Requests carry the client's time, so the first one must be the earliest.
  assert.equal((await limiters[0].limit({ key: 'bucket' })).remaining, 6);
  const results = await tenTimesEach(limiters, (limiter) => limiter.limit({ key: 'bucket' }));
  assert.equal(results.filter((result) => !result.limited).length, 6);
});
