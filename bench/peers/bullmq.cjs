// Passes jobs through BullMQ: 32 producers add them one by one, while a worker does 32 at a time.
// Prints a line like redis-benchmark --csv, with the jobs per second and the latencies of adding one.
//
//   node bullmq.cjs PORT JOBS
const { Queue, Worker } = require('bullmq');

const [port, jobs] = process.argv.slice(2).map(Number);
const AT_ONCE = 32;
const connection = { host: '127.0.0.1', port };

function fail(error) {
  console.error(error);
  process.exit(1);
}

async function main() {
  const name = `bench-${process.pid}`;
  const queue = new Queue(name, { connection }).on('error', fail);
  const worker = new Worker(name, async (job) => job.data.number, { connection, concurrency: AT_ONCE });
  worker.on('error', fail).on('failed', (_, error) => fail(error));
  await Promise.all([queue.waitUntilReady(), worker.waitUntilReady()]);
  setTimeout(fail, 300_000, 'the jobs are not done after five minutes').unref();

  let added = 0, completed = 0;
  const latencies = [], began = performance.now();
  const allDone = new Promise((resolve) => worker.on('completed', () => ++completed === jobs && resolve()));
  async function produce() {
    while (added < jobs) {
      const sent = performance.now();
      await queue.add('job', { number: added++, text: 'x'.repeat(100) }, { removeOnComplete: 1000 });
      latencies.push(performance.now() - sent);
    }
  }
  await Promise.all([allDone, ...Array.from({ length: AT_ONCE }, produce)]);
  const rate = jobs / (performance.now() - began) * 1000;

  latencies.sort((a, b) => a - b);
  console.log(['jobs', rate, '', ...[0, 0.5, 0.95, 0.99].map((part) => latencies[Math.floor(part * jobs)])].join());
  await Promise.all([worker.close(), queue.close()]);
}

main().catch(fail);
