// What only the TypeScript client has.
import assert from 'node:assert/strict';
import { getEventListeners } from 'node:events';
import { after, test } from 'node:test';

import { BatchError, connect } from '../typescript/src/index.ts';
import { startCluster } from '../typescript/src/testing.ts';

const cluster = await startCluster({ after }, { nodes: 1 });
const bucket = connect({ urls: cluster.urls, timeout: 300 }).bucket('b');
await bucket.create();

test('all kinds of bytes and pairs', async () => {
  const view = Buffer.from('a\xffb', 'latin1').subarray(1, 2);
  await bucket.setMany(new Map([['view', view], ['buffer', new Uint8Array([1, 2]).buffer], ['json', '{"n":1}']]));
  const [a, b, c] = await bucket.getMany(new Set(['view', 'buffer', 'json']));
  assert.deepEqual([a.bytes, b.bytes, c.json()], [new Uint8Array([255]), new Uint8Array([1, 2]), { n: 1 }]);
  assert.equal(typeof a.version, 'bigint');
  await assert.rejects(bucket.increment('n', 2 ** 53), /want a bigint/);
  await assert.rejects(bucket.set('k', 'v', 60), /want an object with ttl/);
});

test('a call leaves no listener on its signal', async () => {
  const { signal } = new AbortController();
  await bucket.set('k', 'v', { signal });
  assert.deepEqual(getEventListeners(signal, 'abort'), []);
});

test('a write that is aborted before it begins is not applied', async () => {
  const signal = AbortSignal.abort();
  await assert.rejects(bucket.setMany({ never: 'v' }, { signal }), { code: 'aborted', notApplied: ['never'], cause: signal.reason });
  assert.equal(await bucket.get('never'), null);
});

test('a signal ends calls to a node that hangs', { timeout: 60_000 }, async t => {
  const aborting = new AbortController(), { signal } = aborting;
  const watch = bucket.watch({ prefix: 'nothing', signal });
  assert.equal((await watch.next()).value.type, 'start');
  await cluster.fault('pause', 'n1');
  t.after(() => cluster.fault('heal'));

  const calls = [
    assert.rejects(Array.fromAsync(watch), error => error === signal.reason),
    assert.rejects(bucket.get('k', { signal }), error => error === signal.reason),
    assert.rejects(bucket.increment('n', 1n, { signal }), { code: 'unknown' }),
    assert.rejects(bucket.deleteMany(['k'], { signal }), error => error instanceof BatchError && error.unknown[0] === 'k'),
  ];
  aborting.abort();
  await Promise.all(calls);
});

test('the helper says what is wrong', async t => {
  await assert.rejects(cluster.fault('stop', 'n2'), /want n1 to n1/);
  await assert.rejects(startCluster(t, { binary: 'no-such-program' }), /MANYKV_BINARY/);
  await assert.rejects(startCluster(t, { nodes: 99 }), /--nodes 99, want 1 to 16/);
  await assert.rejects(startCluster(), /context/);
});
