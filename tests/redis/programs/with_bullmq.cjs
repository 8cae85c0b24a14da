// BullMQ. It asks the Sentinels for a node, and so goes on when that one is killed. ../programs.sh has the rules.
const assert = require('node:assert')
const fs = require('node:fs')
const readline = require('node:readline')
const { Queue, QueueEvents, Worker } = require('bullmq')

const sentinels = process.env.SENTINEL_PORTS?.split(' ').map(port => ({ host: '127.0.0.1', port: Number(port) }))
const local = sentinels ? { sentinels, name: 'mymaster' } : { host: '127.0.0.1', port: Number(process.env.REDIS_PORT) }
const connection = process.env.CONNECTION ? { ...JSON.parse(process.env.CONNECTION), sentinelReconnectStrategy: () => 1000 } : local
const report = error => console.error(error.message)

function work() {
  const run = async job => {
    const { number } = job.data
    if (number % 7 === 0 && job.attemptsMade === 0) throw new Error('the first attempt fails')
    await job.updateProgress(50)
    fs.appendFileSync('done', `${number}\n`)
    return number * 2
  }
  // A job that was taken by a command whose reply got lost comes back when its lock has expired.
  const stalls = { lockDuration: 10000, stalledInterval: 2000, maxStalledCount: 100 }
  new Worker('jobs', run, { connection, concurrency: 4, ...stalls })
    .on('error', report)
    .on('completed', job => fs.appendFileSync('completed', `${job.id}\n`))
}

async function produce() {
  const queue = new Queue('jobs', { connection: { ...connection, maxRetriesPerRequest: null } }).on('error', report)
  const events = new QueueEvents('jobs', { connection }).on('error', report)
  const added = new Map()
  await events.waitUntilReady()
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const number = Number(line)
    const options = { jobId: `job-${number}`, attempts: 5, delay: number % 5 === 0 ? 1000 : 0, priority: number % 3 }
    added.set(number, await queue.add('do', { number }, options))
    console.log(line)
  }
  for (const [number, job] of added) assert.equal(await job.waitUntilFinished(events, 120000), number * 2)
  assert.deepEqual(await queue.getJobCounts('completed', 'failed', 'active'), { completed: added.size, failed: 0, active: 0 })
  await Promise.all([events.close(), queue.close()])
}

process.argv[2] === 'work' ? work() : produce()
