// Moves money between ten accounts with concurrent transactions, and checks that the total stays the same.
//
//   node bank.mts [TRANSFERS]
import { randomInt } from 'node:crypto';
import { connect } from 'flotilla-client';

const ACCOUNTS = 10;
const TELLERS = 4;

const db = await connect({ namespace: 'app', timeout: 30_000 });

await db.transaction(async (tx) => {
  if (await tx.get('bank/transfers')) return;
  tx.put('bank/transfers', '0');
  for (let account = 0; account < ACCOUNTS; account++) tx.put(`bank/account/${account}`, '100');
});

async function transfer(from: number, to: number, wanted: number): Promise<void> {
  await db.transaction(async (tx) => {
    const balance = Number(String(await tx.get(`bank/account/${from}`)));
    const amount = Math.min(wanted, balance);
    tx.put(`bank/account/${from}`, String(balance - amount));
    tx.add(`bank/account/${to}`, amount);
    tx.add('bank/transfers', 1);
  });
}

let left = Number(process.argv[2] ?? 1000);
async function teller(): Promise<void> {
  while (left-- > 0) await transfer(randomInt(ACCOUNTS), randomInt(ACCOUNTS), randomInt(1, 20));
}
await Promise.all(Array.from({ length: TELLERS }, teller));

const accounts = await db.transaction((tx) => tx.scan({ prefix: 'bank/account/' }));
const total = accounts.reduce((sum, { value }) => sum + Number(String(value)), 0);
console.log(`${String(await db.get('bank/transfers'))} transfers, total ${total}`);
db.close();
