// The load of bench/waiters.sh, which describes the arguments and the output.
import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from 'flotilla-client';

const [what, count, seconds] = [process.argv[2], Number(process.argv[3]), Number(process.argv[4])];
const db = await connect({ namespace: 'app' });
let handovers = 0;

async function takeTurns(): Promise<void> {
  for (; ; handovers++) await (await db.lock(`lock/${process.pid}`)).revoke();
}

for (let i = 0; i < count; i++) {
  if (what === 'lock') void takeTurns();
  else void (await db.watch({ key: `idle/${i}` })).next();
}
await sleep(1000);
const [before, cpu] = [handovers, process.cpuUsage()];
await sleep(seconds * 1000);
const { user, system } = process.cpuUsage(cpu);
console.log(handovers - before, (user + system) / 1e6, handovers);
process.exit();
