// Retries, failover and cancellation, against scripted nodes.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { getEventListeners, once } from 'node:events';
import { test } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { promisify } from 'node:util';
import type { Frame } from '../src/frame.js';
import { BatchRequest, Context, RawPutRequest, RawScanRequest, Status } from '../src/generated/kvrpc.js';
import { CallResponse, TxnResponse } from '../src/generated/txnpb.js';
import { Code, FrameKind, Method } from '../src/generated/wirepb.js';
import { AbortError, type Client, UndeterminedError } from '../src/index.js';
import { Session, Write } from '../src/session.js';
import { answer, clientOf, frameOf, hangUp, inTurn, oneNode, type Script, ScriptedNode, until } from './scripted.js';

const done = answer(Code.OK, 2000n);
const silence: Script = () => undefined;
const contextOf = (frame?: Frame) => (frame && RawPutRequest.decode(frame.body).context) ?? Context.create();
const numbersOf = (node: ScriptedNode) => node.requests.map(contextOf).map(({ clientId, seq }) => `${clientId}/${seq}`);
const learnRegion = (db: Client, node: ScriptedNode, key: string) =>
  until(async () => (await db.put(key, ''), contextOf(node.requests.at(-1)).regionId !== 0n));

function splitAtM(node: ScriptedNode): void {
  const boundary = Buffer.from('\0\0\0\x01m');
  node.leader = node.address;
  node.regionOf = (lookup) =>
    lookup.at(-1) === 0x61 ? { id: 7n, endKey: boundary } : { id: 8n, startKey: boundary, unbounded: true };
}

test('a write keeps its number through lost responses and refusals', async (t) => {
  const [db, node] = await oneNode(t, inTurn(hangUp, answer(Code.SERVER_IS_BUSY), answer(Code.UNDETERMINED), done));
  await db.put('k', 'v');
  assert.equal(node.requests.length, 4);
  assert.equal(new Set(numbersOf(node)).size, 1);
  await db.put('k', 'w');
  const { seq, hlc, answered } = contextOf(node.requests[4]);
  assert.deepEqual([seq, hlc, answered], [2001n, 2000n, 2001n]);
});

test('only a response with a timestamp settles a write in doubt', async (t) => {
  for (const last of [answer(Code.PERMISSION_DENIED), answer(Code.SESSION_EXPIRED, 9n), answer(Code.OK)]) {
    const [db] = await oneNode(t, inTurn(hangUp, last));
    await assert.rejects(db.put('k', 'v'), UndeterminedError);
  }
  const [db] = await oneNode(t, inTurn(hangUp, answer(Code.OVERFLOW, 9n)));
  await assert.rejects(db.put('k', 'v'), { code: 'OVERFLOW' });
});

test('a call that gets no turn is refused as busy', async (t) => {
  for (const isInLine of [true, false]) {
    const response = CallResponse.create({ status: { code: Code.CALL_WAITS, backoffMs: 3000 }, hlc: 9n, isInLine });
    const [db] = await oneNode(t, inTurn(CallResponse.encode(response).finish()));
    await assert.rejects(db.call('p', [], { timeout: 2000 }), { code: isInLine ? 'SERVER_IS_BUSY' : 'CALL_WAITS' });
  }
});

test('a number that is too old or too high is replaced', async (t) => {
  const [db, node] = await oneNode(t, inTurn(answer(Code.SESSION_EXPIRED, 5000n), done));
  await db.put('k', 'v');
  assert.deepEqual(
    node.requests.map((frame) => contextOf(frame).seq),
    [1001n, 5001n],
  );

  const ahead = await ScriptedNode.start(t, () => answer(Code.UNAVAILABLE));
  const right = await ScriptedNode.start(t, (frame) =>
    contextOf(frame).seq > 90_000n ? answer(Code.HLC_REFUSED) : done,
  );
  ahead.hello.hlc = 900_000n;
  await (await clientOf(t, [ahead, right])).put('k', 'v');
  assert.notEqual(contextOf(right.requests[0]).clientId, contextOf(right.requests[1]).clientId);
});

test('a write gets a new number after a refusal that the region has recorded', async (t) => {
  const [db, node] = await oneNode(t, inTurn(answer(Code.SERVER_IS_BUSY, 1500n), done));
  await db.put('k', 'v');
  assert.equal(new Set(numbersOf(node)).size, 2);
});

test('a timestamp that leaves no sequence number fails the writes, and damages no other request', async (t) => {
  const node = await ScriptedNode.start(t, () => answer(Code.OK, 2n ** 64n - 1n));
  node.hello.inflightMax = 1;
  const db = await clientOf(t, [node]);
  await Promise.all([db.put('k', 'v'), db.put('k', 'v')]);
  await Promise.all([db.delete('k'), db.put('k', 'v')].map((write) => assert.rejects(write, { code: 'INTERNAL' })));
  const [, queued] = await Promise.allSettled([db.casGet('k'), db.put('k', 'v'), db.casGet('k')]);
  assert.match(queued.status === 'rejected' ? String(queued.reason) : '', /cannot be encoded/);
  assert.deepEqual(node.requests[3]?.body, node.requests[2]?.body);
});

test('a transaction that has used up its time is not committed', async (t) => {
  const [db, node] = await oneNode(t, silence);
  const late = db.transaction((tx) => setTimeout(100).then(() => tx.put('k', 'v')), { timeout: 20 });
  await assert.rejects(late, { name: 'UnavailableError', code: 'DEADLINE_EXCEEDED' });
  assert.equal(node.requests.length, 0);
});

test('a scan has the range that it was called with', async (t) => {
  const [db, node] = await oneNode(t, () => answer(Code.OK));
  const prefix = Buffer.from('a');
  const scans = [db.scan({ prefix }), db.casScan({ prefix })];
  prefix.write('b');
  for (const rows of scans) await rows.next();
  assert.equal(node.requests.map(({ body }) => RawScanRequest.decode(body).startKey).join(), 'a,a');
});

/** A lock is free, and `commits` answers the requests that take and renew it. */
const freeLock =
  (commits: Script): Script =>
  (frame, socket, index) =>
    frame.method === Method.TXN ? commits(frame, socket, index - 1) : answer(Code.OK);
const granted = TxnResponse.encode(TxnResponse.create({ status: {}, hlc: 2000n, version: 5n })).finish();

test('a lease ends while the machine sleeps, and stays lost', async (t) => {
  const [db] = await oneNode(t, freeLock(inTurn(granted)));
  const lease = await db.lease({ ttl: 600_000 });
  assert.ok(lease.left > 0);
  const woken = Date.now() + 600_000;
  const clock = t.mock.method(Date, 'now', () => woken);
  assert.equal(lease.left, 0);
  clock.mock.restore();
  assert.deepEqual([lease.left, lease.signal.aborted], [0, true]);
});

test('a lock whose key may have been written is undetermined after close()', async (t) => {
  const [db, node] = await oneNode(t, freeLock(silence));
  const locking = assert.rejects(db.lock('k'), UndeterminedError);
  await until(() => node.requests.length === 2);
  db.close();
  await locking;
});

test('a slow grant that cannot be renewed is undetermined, because its key exists', async (t) => {
  const later = Date.now() + 400_000;
  const slowly: Script = () => (t.mock.method(Date, 'now', () => later), granted);
  const [db] = await oneNode(t, freeLock(inTurn(slowly, answer(Code.DISK_FULL))));
  await assert.rejects(db.lease({ ttl: 600_000 }), UndeterminedError);
});

test('the signal of a lease is aborted after the machine has slept', { timeout: 30_000 }, async (t) => {
  const [db] = await oneNode(t, freeLock(inTurn(granted)));
  const [asked, { signal }] = [await db.lease({ ttl: 600_000 }), await db.lease({ ttl: 600_000 })];
  const woken = Date.now() + 600_000;
  t.mock.method(Date, 'now', () => woken);
  assert.ok(asked.signal.aborted);
  await once(signal, 'abort');
});

test('a lock is not returned after it has expired during its first renewal', async (t) => {
  let time = Date.now();
  t.mock.method(Date, 'now', () => time);
  const slowly: Script = () => ((time += 700_000), granted);
  const [db] = await oneNode(t, freeLock(slowly));
  await assert.rejects(db.lock('k', { ttl: 600_000, wait: false }), { code: 'LEASE_EXPIRED' });
});

test('a lease can be revoked with its own signal', async (t) => {
  const [db, node] = await oneNode(t, freeLock(inTurn(granted)));
  const lease = await db.lease({ ttl: 600_000 });
  await lease.revoke({ signal: lease.signal });
  assert.equal(node.requests.length, 3);
});

test('a transaction does not run again after its commit has got INTERNAL', async (t) => {
  const [db] = await oneNode(t, inTurn(done, answer(Code.INTERNAL), answer(Code.CONFLICT), done));
  const committed = db.transaction((tx) => tx.get('k').then(() => tx.put('k', 'v')));
  await assert.rejects(committed, UndeterminedError);
});

test('a client has few ids, and neither calls nor large batches share one with a pending write', () => {
  const session = new Session();
  const numbered = (numbers: number, pool: Write['pool'] = 'writes') => {
    const write = Object.assign(new Write(numbers), { pool });
    session.number(write, 0n);
    return write;
  };
  const calls = new Set(Array.from({ length: 20_000 }, () => numbered(1, 'calls').clientId));
  const [pending, batch] = [numbered(1), numbered(300)];
  assert.deepEqual([calls.size, calls.add(pending.clientId).add(batch.clientId).size], [16, 18]);
  assert.equal(session.lower(batch, 0n), false); // only other writes have raised its number
});

test('a client id gives only as many numbers after a pending write as a region remembers', async (t) => {
  const [db, node] = await oneNode(t, inTurn(silence, done));
  const controller = new AbortController();
  const pending = assert.rejects(db.put('k', 'v', controller), UndeterminedError);
  for (let count = 0; count < 500; count++) await db.put('k', 'w');
  controller.abort();
  await pending;
  const [first, ...later] = node.requests.map(contextOf);
  const same = later.filter(({ clientId }) => clientId === first?.clientId);
  assert.ok(same.length < 256 && same.every(({ answered }) => answered === first?.seq));
  assert.equal(new Set(later.map(({ clientId }) => clientId)).size, 2);
});

test('writes to other regions do not use up the ids of a region that does not answer', async (t) => {
  const keyOf = (frame: Frame) => String(RawPutRequest.decode(frame.body).key);
  const [db, node] = await oneNode(t, (frame) => (keyOf(frame) === 'lost' ? undefined : done));
  splitAtM(node);
  for (const key of ['a', 'z']) await learnRegion(db, node, key);
  const putMany = (key: string) => Promise.all(Array.from({ length: 300 }, () => db.put(key, '')));
  const pending = [];
  for (let round = 0; round < 16; round++) {
    pending.push(assert.rejects(db.put('lost', '', { timeout: 60_000 }), UndeterminedError));
    await putMany('z');
  }
  await putMany('a');
  db.close();
  await Promise.all(pending);
  const idsOf = (key: string) => node.requests.filter((r) => keyOf(r) === key).map((r) => contextOf(r).clientId);
  const lost = idsOf('lost').at(-1);
  const later = idsOf('a').filter((id) => id === lost).length;
  assert.ok(later < 256, `${later} results displace that of the write in doubt`);
});

test('a write in doubt keeps its id and number in another region', async (t) => {
  const current = [{ id: 9n, unbounded: true, epoch: { confVer: 1n, version: 2n } }];
  const moved = answer({ code: Code.EPOCH_NOT_MATCH, epochNotMatch: { current } });
  const answers: Uint8Array[] = [];
  const [db, node] = await oneNode(t, () => answers.shift() ?? done);
  node.leader = node.address;
  await learnRegion(db, node, 'k');
  answers.push(answer(Code.UNDETERMINED), moved);
  await db.put('k', 'v');
  assert.equal(contextOf(node.requests.at(-1)).regionId, 9n);
  assert.equal(new Set(numbersOf(node).slice(-3)).size, 1);
});

test('each part of a batch has consecutive numbers, which a region records as one run', async (t) => {
  const [db, node] = await oneNode(t, () => answer(Code.DISK_FULL));
  splitAtM(node);
  await assert.rejects(db.batch(['a', 'z', 'a', 'z'].map((key) => ({ op: 'delete', key }))), { code: 'DISK_FULL' });
  const parts = node.requests.map(({ body }) =>
    BatchRequest.decode(body).commands.map((c) => c.rawDelete?.context?.seq),
  );
  assert.equal(parts.join(' '), '1001,1002 1003,1004');
});

test('an abort is undetermined only for a write that was sent', async (t) => {
  const node = await ScriptedNode.start(t, silence);
  node.hello.inflightMax = 2;
  const db = await clientOf(t, [node]);
  const controller = new AbortController();
  const { signal } = controller;
  const checks = [
    assert.rejects(db.put('sent', 'v', { signal }), UndeterminedError),
    assert.rejects(db.get('sent', { signal }), { name: 'AbortError', cause: 'enough' }),
    assert.rejects(db.put('queued', 'v', { signal }), AbortError),
  ];
  await until(() => node.requests.length === 2);
  controller.abort('enough');
  await Promise.all(checks);
  await assert.rejects(db.put('late', 'v', { signal }), AbortError);
  assert.equal(getEventListeners(signal, 'abort').length, 0);
});

test('a timeout is undetermined only for a write', async (t) => {
  const [db] = await oneNode(t, silence);
  await assert.rejects(db.get('k', { timeout: 50 }), { name: 'UnavailableError', code: 'DEADLINE_EXCEEDED' });
  await assert.rejects(db.put('k', 'v', { timeout: 50 }), UndeterminedError);
});

test('a write that a stopping node has not executed is not in doubt', async (t) => {
  const refusal = frameOf(FrameKind.ERROR, 0, 0, Status.encode(Status.create({ code: Code.UNAVAILABLE })).finish());
  const [db] = await oneNode(
    t,
    inTurn((_, socket) => void socket.end(refusal), answer(Code.DISK_FULL)),
  );
  await assert.rejects(db.put('k', 'v'), { code: 'DISK_FULL' });
});

test('a hung node is left, and the write keeps its number', async (t) => {
  const hung = await ScriptedNode.start(t, () => void (hung.isHung = true));
  const other = await ScriptedNode.start(t, () => done);
  await (await clientOf(t, [hung, other], { timeout: 60_000 })).put('k', 'v');
  assert.deepEqual(numbersOf(other), numbersOf(hung));
});

test('the client remembers a leader, and follows a redirect', async (t) => {
  const second = await ScriptedNode.start(t, () => done);
  const redirect = answer({ code: Code.NOT_LEADER, notLeader: { leaderAddress: Buffer.from(second.address) } });
  const first = await ScriptedNode.start(t, (frame) => (contextOf(frame).regionId ? redirect : done));
  first.leader = first.address;
  const db = await clientOf(t, [first]);
  await until(async () => (await db.put('k', 'v'), second.requests.length > 0));
  const before = first.requests.length;
  await db.put('other', 'v');
  assert.equal(first.requests.length, before);
  assert.equal(contextOf(second.requests.at(-1)).regionId, 7n);
});

test('nothing keeps the process alive after close()', async (t) => {
  const node = await ScriptedNode.start(t, inTurn(answer({ code: Code.SERVER_IS_BUSY, backoffMs: 59_000 }), silence));
  const program = `require(process.argv[1]).connect({ endpoints: process.argv[2], timeout: 1e6 }).then(async (db) => {
    const paused = db.get('k').catch((error) => error.code);
    await db.get('k', { timeout: 200 }).catch(() => {});
    const sent = db.put('k', 'v').catch((error) => error.code);
    db.close();
    console.log(await paused, await sent);
  })`;
  const args = ['-e', program, require.resolve('../src/index.js'), node.address];
  const { stdout } = await promisify(execFile)(process.execPath, args, { timeout: 30_000 });
  assert.equal(stdout, 'CANCELLED UNDETERMINED\n');
});
