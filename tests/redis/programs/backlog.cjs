// A backlog of BullMQ, with jobs of 4 kB. ../programs.sh says what happens meanwhile.
//
//   node backlog.cjs add|drain|clean|obliterate JOBS
const assert = require('node:assert')
const crypto = require('node:crypto')
const { FlowProducer, Queue } = require('bullmq')
const Redis = require('ioredis')

const sentinels = process.env.SENTINEL_PORTS.split(' ').map(port => ({ host: '127.0.0.1', port: Number(port) }))
const report = error => console.error(error.message)
const connection = new Redis({ sentinels, name: 'mymaster', maxRetriesPerRequest: null }).on('error', report)
const queue = new Queue('jobs', { connection }).on('error', report)
const step = process.argv[2], jobs = Number(process.argv[3])

const steps = {
  async add() {
    const producer = new FlowProducer({ connection }).on('error', report) // it adds them in one MULTI
    const data = () => crypto.randomBytes(3000).toString('base64')
    const job = number => ({ name: 'do', queueName: 'jobs', data: data(), opts: { jobId: `job-${number}` } })
    for (let first = 0; first < jobs; first += 500) {
      await producer.addBulk(Array.from({ length: Math.min(500, jobs - first) }, (_, i) => job(first + i)))
    }
  },
  drain: () => queue.drain(),
  clean: () => queue.clean(0, 0, 'wait'),
  obliterate: () => queue.obliterate(),
}

async function main() {
  await queue.waitUntilReady()
  console.log('begins')
  await steps[step]()
  let stored = 0
  for await (const keys of connection.scanStream({ match: 'bull:jobs:job-*', count: 1000 })) stored += keys.length
  const expected = step === 'add' ? jobs : 0
  assert.deepEqual({ waiting: await queue.count(), stored }, { waiting: expected, stored: expected })
  await queue.close()
  connection.disconnect()
}

main().catch(error => {
  report(error)
  process.exit(1)
})
