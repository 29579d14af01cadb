// The functions of wit/world.wit in JavaScript.
import { open } from 'wasi:keyvalue/store@0.2.0-draft2';
import * as batch from 'wasi:keyvalue/batch@0.2.0-draft2';
import { increment } from 'wasi:keyvalue/atomics@0.2.0-draft2';

const batches = 20;
const newKeys = () => Array.from({ length: 100 }, (_, i) => `key-${i}`);

function valueBytes(bucket, keys) {
  return batch.getMany(bucket, keys).reduce((sum, [, value]) => sum + value.length, 0);
}

export function request() {
  const bucket = open('');
  increment(bucket, 'requests', 1n);
  return String(valueBytes(bucket, newKeys()));
}

export function getMany() {
  const bucket = open('');
  const keys = newKeys();
  let sum = 0;
  for (let i = 0; i < batches; i++) sum += valueBytes(bucket, keys);
  return String(sum);
}

export function setMany() {
  const bucket = open('');
  const pairs = newKeys().map((key) => [key, new Uint8Array(100).fill(120)]);
  for (let i = 0; i < batches; i++) batch.setMany(bucket, pairs);
  return String(batches * pairs.length);
}

export function arithmetic() {
  let n = 0;
  for (let i = 0; i < 100_000; i++) n = (n * 31 + i) % 1_000_003;
  return String(n);
}
