// A cache handler for Next.js, called as Next.js calls it.
const assert = require('node:assert/strict');
const { test } = require('node:test');
const { default: createHandler } = require('@fortedigital/nextjs-cache-handler/redis-strings');
const { createClient } = require('@redis/client');

test('pages stay until their tag or their path is revalidated', async (t) => {
  const client = await createClient({ url: 'redis://127.0.0.1:6379' }).connect();
  t.after(() => client.destroy());
  const handler = createHandler({ client, timeoutMs: 60_000, revalidateTagQuerySize: 20 });
  const lifespan = { expireAt: Math.floor(Date.now() / 1000) + 3600 };
  const page = (n) => ({ value: { kind: 'PAGES', html: `${n}` }, lastModified: 1, tags: [n % 2 ? 'odd' : 'even'], lifespan });
  const numbers = [...Array(200).keys()];
  const cached = () => Promise.all(numbers.map((n) => handler.get(`/${n}`, { implicitTags: [`_N_T_/${n}`] })));

  await Promise.all(numbers.map((n) => handler.set(`/${n}`, page(n))));
  assert.deepEqual(await cached(), numbers.map(page));
  await handler.revalidateTag('odd');
  await handler.revalidateTag('_N_T_/0');
  await handler.delete('/2');
  assert.deepEqual(await cached(), numbers.map((n) => (n % 2 || n <= 2 ? null : page(n))));
});
