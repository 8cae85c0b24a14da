// redlock. In a job, three connections compete for a lock, and each then adds 1 to a counter with GET and SET.
const assert = require('node:assert')
const fs = require('node:fs')
const readline = require('node:readline')
const Redis = require('ioredis')
const Redlock = require('redlock')

const clients = [1, 2, 3].map(() => new Redis(Number(process.env.REDIS_PORT), '127.0.0.1'))

async function count(client) {
  const lock = await new Redlock([client], { retryCount: -1, retryDelay: 20, retryJitter: 10 }).lock(['lock:a', 'lock:z'], 300000)
  const counter = Number(await client.get('counter'))
  await lock.extend(600000)
  await client.set('counter', counter + 1)
  await lock.unlock()
}

async function produce() {
  for await (const line of readline.createInterface({ input: process.stdin })) {
    await Promise.all(clients.map(count))
    assert.equal(Number(await clients[0].get('counter')), Number(line) * clients.length)
    fs.appendFileSync('done', `${line}\n`)
    console.log(line)
  }
  await Promise.all(clients.map(client => client.quit()))
}

produce()
