// wasi:keyvalue with checked arguments. rolldown.config.js puts this module in place of the original ones.
//
// The bindings of componentize-js take anything without a length for an empty list, so they would store a string as
// an empty value. The host cannot tell that from a value that is meant to be empty.
import { Bucket } from 'wasi:keyvalue/store@0.2.0-draft2';
import * as batch from 'wasi:keyvalue/batch@0.2.0-draft2';
import * as atomics from 'wasi:keyvalue/atomics@0.2.0-draft2';

export { Bucket, open } from 'wasi:keyvalue/store@0.2.0-draft2';
export { Cas, increment } from 'wasi:keyvalue/atomics@0.2.0-draft2';

const { set } = Bucket.prototype;
Bucket.prototype.set = function (key, value) {
  return set.call(this, key, bytesOf(value));
};

export const getMany = (bucket, keys) => batch.getMany(bucket, listOf(keys, 'keys'));
export const deleteMany = (bucket, keys) => batch.deleteMany(bucket, listOf(keys, 'keys'));
export const setMany = (bucket, pairs) => batch.setMany(bucket, listOf(pairs, '[key, value] pairs').map(pairOf));
export const swap = (cas, value) => atomics.swap(cas, bytesOf(value));

function bytesOf(value) {
  if (typeof value === 'string') return new TextEncoder().encode(value);
  if (ArrayBuffer.isView(value)) return new Uint8Array(value.buffer, value.byteOffset, value.byteLength);
  if (value instanceof ArrayBuffer) return new Uint8Array(value);
  throw new TypeError(`got ${kindOf(value)} as a value, want a string or bytes; JSON.stringify makes a string`);
}

function pairOf(pair) {
  if (!Array.isArray(pair) || pair.length !== 2) throw new TypeError(`got ${kindOf(pair)} as a pair, want [key, value]`);
  return [pair[0], bytesOf(pair[1])];
}

// listOf also accepts a Set or a Map, but not a string, whose characters would become keys.
function listOf(items, want) {
  if (typeof items === 'string' || !items?.[Symbol.iterator]) throw new TypeError(`got ${kindOf(items)}, want a list of ${want}`);
  return Array.from(items);
}

const kindOf = (value) => value?.constructor?.name ?? String(value === null ? value : typeof value);
