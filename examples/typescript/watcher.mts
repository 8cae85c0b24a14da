// Prints each change of the keys with a prefix, by default the bank's. Ctrl-C prints the mark to resume from.
//
//   node watcher.mts [PREFIX [MARK]]
import { connect } from 'flotilla-client';

const db = await connect({ namespace: 'app' });

const [prefix = 'bank/', mark = '0'] = process.argv.slice(2);
const changes = await db.watch({ prefix, mark: BigInt(mark) });
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => changes.close());
console.log('watching');

for await (const { kind, key, value } of changes) console.log(kind, String(key), String(value ?? ''));

console.log(`mark ${changes.mark}`);
db.close();
