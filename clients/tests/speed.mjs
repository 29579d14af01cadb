// The rows of speed.py for TypeScript, as JSON.
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { createRequire } from 'node:module';

import { connect } from '../typescript/src/index.ts';

const { createClient, RESP_TYPES } = createRequire(`${import.meta.dirname}/../../bin/interop/`)('redis');
const [url, redis, seconds, kind] = process.argv.slice(2);
const KEYS = 1000, VALUE_BYTES = 256, ROUNDS = 3;

async function measure(call, seconds) {
  const began = performance.now(), cpu = process.cpuUsage();
  let calls = 0;
  for (; performance.now() - began < 1000 * seconds; calls++) await call();
  const { user, system } = process.cpuUsage(cpu);
  return [calls, (performance.now() - began) / 1000, (user + system) / 1e6];
}

async function compare(calls) {
  const totals = calls.map(() => [0, 0, 0]);
  for (const call of calls) await measure(call, seconds / ROUNDS / 2); // warms up
  for (let round = 0; round < ROUNDS; round++) {
    for (const [i, call] of calls.entries()) (await measure(call, seconds / ROUNDS)).forEach((n, column) => (totals[i][column] += n));
  }
  return totals;
}

const text = kind === 'text';
const pairs = Array.from({ length: KEYS }, (_, n) => [`key:${n}`, text ? randomBytes(VALUE_BYTES / 2).toString('hex') : randomBytes(VALUE_BYTES)]);
const keys = pairs.map(([key]) => key);
const connection = await createClient({ url: `redis://${redis}` }).connect();
const theirs = text ? connection : connection.withTypeMapping({ [RESP_TYPES.BLOB_STRING]: Buffer });
const ours = connect({ urls: url }).bucket('speed');
await ours.create();
const read = async () => (await ours.getMany(keys)).map(entry => (text ? entry.text() : entry.bytes));

const writes = await compare([() => ours.setMany(pairs), () => theirs.mSet(pairs)]);
for (const values of [await read(), await theirs.mGet(keys)]) {
  assert.deepEqual(values.map(value => Buffer.from(value)), pairs.map(([, value]) => Buffer.from(value)));
}
console.log(JSON.stringify([['write', writes], ['read', await compare([read, () => theirs.mGet(keys)])]]));
await connection.close();
