// bullmq_app.js work | produce COUNT: BullMQ, whose scripts name the keys of jobs themselves.
const { appendFileSync } = require('node:fs');
const { setTimeout: sleep } = require('node:timers/promises');
const { Queue, Worker } = require('bullmq');

const { URL: url, SENTINELS, PASSWORD: password } = process.env;
const sentinels = SENTINELS?.split(',').map((host) => ({ host, port: 26379 }));
const options = { connection: sentinels ? { sentinels, name: 'mymaster', password } : { url } };

async function produce(count) {
  const queue = new Queue('jobs', options).on('error', console.error);
  for (let number = 0; number < count; ) {
    // Some jobs wait in the set of delayed ones.
    const terms = { removeOnComplete: 100, delay: number % 10 ? 0 : 50 };
    await queue.add('finish', number, terms).then(
      () => number++,
      (error) => sleep(100, console.error(error)),
    );
  }
  await queue.close();
}

if (process.argv[2] === 'work') {
  const finish = async (job) => appendFileSync(process.env.DONE, `${job.data}\n`);
  new Worker('jobs', finish, { ...options, concurrency: 4 }).on('error', console.error);
} else {
  produce(Number(process.argv[3]));
}
