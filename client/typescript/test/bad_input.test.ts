// What nodes and callers must not send.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { BatchResponse, RawScanResponse } from '../src/generated/kvrpc.js';
import { WatchResponse } from '../src/generated/txnpb.js';
import { Code, FrameKind } from '../src/generated/wirepb.js';
import { connect, UndeterminedError } from '../src/index.js';
import { answer, clientOf, frameOf, hangUp, inTurn, oneNode, type Script, ScriptedNode } from './scripted.js';

const done = answer(Code.OK, 2000n);

const damages: [RegExp, (frame: Buffer) => Buffer][] = [
  [/in the middle of a frame/, (frame) => frame.subarray(0, -1)],
  [/wrong checksum/, (frame) => frame.fill(0x55, frame.length - 1)],
  [/too large/, (frame) => frame.fill(0xff, 0, 4)],
  [/less than a header/, (frame) => frame.fill(0, 0, 4)],
  [/unknown version 2/, (frame) => frame.fill(2, 4, 5)],
  [/belongs to no request/, () => frameOf(FrameKind.RESPONSE, 1, 999, done)],
  [/unexpected kind 9/, () => frameOf(9, 0, 0, done)],
];

test('a bad frame gives a clear error, and a write keeps its number', async (t) => {
  const checks = damages.map(async ([message, damage]) => {
    const bad: Script = ({ method, id }, socket) =>
      void socket.end(damage(frameOf(FrameKind.RESPONSE, method, id, done)));
    const [db] = await oneNode(t, bad);
    await Promise.all([
      assert.rejects(db.get('k', { timeout: 3000 }), { name: 'UnavailableError', message }),
      assert.rejects(db.put('k', 'v', { timeout: 3000 }), { name: 'UndeterminedError', message }),
    ]);
    const [recovering, node] = await oneNode(t, inTurn(bad, done));
    await recovering.put('k', 'v');
    assert.deepEqual(node.requests[1]?.body, node.requests[0]?.body);
  });
  await Promise.all(checks);
});

test('a response that cannot be understood is never a success', async (t) => {
  const cases = [
    [answer(63), 'UNKNOWN', /unknown status code 63/],
    [Buffer.alloc(0), 'INTERNAL', /status is missing/],
    [Buffer.of(0x0a, 0x7f), 'INTERNAL', /malformed/],
    [Buffer.of(0x0a, 0x01, 0x00), 'INTERNAL', /malformed/],
    [Buffer.of(0x0a, 0x00, 0x00), 'INTERNAL', /malformed/],
  ] as const;
  for (const [body, code, message] of cases) {
    const [db, node] = await oneNode(t, () => body);
    await assert.rejects(db.get('k'), { code, message });
    await assert.rejects(db.put('k', 'v'), { name: 'UndeterminedError', message });
    assert.equal(node.requests.length, 2);
  }
});

test('a batch without results is undetermined', async (t) => {
  const node = await ScriptedNode.start(t, () => answer(Code.OK));
  node.leader = node.address;
  await assert.rejects((await clientOf(t, [node])).batch([{ op: 'delete', key: 'k' }]), UndeterminedError);
});

test('a write of a batch is undetermined after INTERNAL', async (t) => {
  const response = BatchResponse.create({ status: {}, results: [{ status: { code: Code.INTERNAL } }] });
  const node = await ScriptedNode.start(t, () => BatchResponse.encode(response).finish());
  node.leader = node.address;
  await assert.rejects((await clientOf(t, [node])).batch([{ op: 'delete', key: 'k' }]), UndeterminedError);
});

test('a port that sends no hello is named', async (t) => {
  const node = await ScriptedNode.start(t, hangUp);
  node.isHung = true;
  const message = new RegExp(`no hello has come from ${node.address}: is that the HTTP or Redis port`);
  await assert.rejects(clientOf(t, [node], { timeout: 2000 }), { name: 'UnavailableError', message });
});

test('a server before release 0.7 gets no request', async (t) => {
  const node = await ScriptedNode.start(t, () => done);
  Object.assign(node.hello, { identity: Buffer.from('flotilla/0.6.0') });
  await assert.rejects(clientOf(t, [node]), { code: 'UPGRADE_REQUIRED', message: /runs flotilla\/0\.6, .* 0\.7/ });
  Object.assign(node.hello, { identity: Buffer.from('flotilla/0.10.0') });
  await (await clientOf(t, [node])).put('k', 'v');
  assert.equal(node.requests.length, 1);
});

test('unknown options, and leases that were not awaited, send nothing', async (t) => {
  /* eslint-disable @typescript-eslint/no-unsafe-never -- these arguments are wrong on purpose */
  const [db, node] = await oneNode(t, () => done);
  const calls = [
    (options: never) => db.scan(options).next(),
    (options: never) => db.watch(options),
    (options: never) => db.get('k', options),
    (options: never) => db.put('k', 'v', options),
    (options: never) => db.call('p', [], options),
    (options: never) => db.lease(options),
    (options: never) => db.lock('k', options),
    (options: never) => db.transaction((tx) => tx.scan(options)),
    (options: never) => db.transaction((tx) => tx.put('k', 'v', options)),
  ];
  for (const call of calls)
    for (const options of ['zzz', 5, Buffer.from('zzz'), { prefx: 'zzz' }, { ttlMs: 5 }])
      await assert.rejects(async () => call(options as never), { name: 'TypeError', message: /option/ });
  await assert.rejects(db.batch([{ op: 'put', key: 'k', value: 'v', ttl: 5 } as never]), /no option "ttl"/);
  await assert.rejects(clientOf(t, [node], { endpoint: node.address } as never), /no option "endpoint"/);
  const lease = Promise.resolve() as never;
  await assert.rejects(db.put('k', 'v', { lease }), /awaited result/);
  await assert.rejects(
    db.transaction((tx) => tx.checkLease(lease)),
    /awaited result/,
  );
  assert.equal(node.requests.length, 0);
});

test('a page or a watch that does not advance is an error', async (t) => {
  const page = RawScanResponse.create({ status: {}, more: true, nextKey: Buffer.from('a') });
  const [db] = await oneNode(t, () => RawScanResponse.encode(page).finish());
  await assert.rejects(db.scan({ start: 'a' }).next(), /does not advance/);
  const poll = WatchResponse.create({ status: {}, mark: 5n, nextKey: Buffer.from('a') });
  const [watching] = await oneNode(t, () => WatchResponse.encode(poll).finish());
  await assert.rejects(watching.watch({ start: 'a' }), /invalid mark, range or event/);
});

test('nodes of another cluster get no request', async (t) => {
  const [ours, theirs] = [await ScriptedNode.start(t, hangUp), await ScriptedNode.start(t, () => done)];
  theirs.hello.clusterId = Buffer.alloc(16, 2);
  const refusal = { code: 'FAILED_PRECONDITION', message: /different cluster/ };
  await assert.rejects(clientOf(t, [ours, theirs]), refusal);
  await assert.rejects(clientOf(t, [theirs], { clusterId: '01'.repeat(16) }), refusal);

  const db = await clientOf(t, [ours]);
  ours.hello.clusterId = theirs.hello.clusterId;
  await assert.rejects(db.put('k', 'v'), { name: 'UndeterminedError', message: /different cluster/ });
  await assert.rejects(db.get('k'), refusal);
  assert.deepEqual([ours.requests.length, theirs.requests.length], [1, 0]);
});

test('wrong arguments send nothing', async (t) => {
  const [db, node] = await oneNode(t, () => done);
  await assert.rejects(db.put('k', Buffer.alloc(1 << 20)), { code: 'TOO_LARGE' });
  await assert.rejects(db.put('k', 7 as never), TypeError);
  await assert.rejects(db.put('k', 'v', { ttl: 0 }), RangeError);
  await assert.rejects(db.get('k', { timeout: NaN }), RangeError);
  await assert.rejects(db.casPut('k', 1 as never, 'v'), TypeError);
  await assert.rejects(db.casPut('k', -1n, 'v'), RangeError);
  await assert.rejects(db.call('p', [new Date() as never]), TypeError);
  await assert.rejects(db.batch([{ op: 'swap', key: 'k' } as never]), TypeError);
  assert.throws(() => db.scan({ prefix: 'a', end: 'b' }), TypeError);
  const prefix = undefined;
  assert.throws(() => db.scan({ prefix, limit: 5 }), /prefix is undefined/);
  await assert.rejects(
    db.transaction((tx) => tx.scan({ prefix })),
    /prefix is undefined/,
  );
  await assert.rejects(db.watch({ key: undefined }), /key is undefined/);
  await assert.rejects(db.lease({ ttl: 1 }), RangeError);
  await assert.rejects(connect('no port'), /is no endpoint/);
  await assert.rejects(connect({ endpoints: node.address, user: 'u', password: 'p' }), /need TLS/);
  assert.equal(node.requests.length, 0);
});
