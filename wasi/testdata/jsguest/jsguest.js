// Tests a host of wasi:keyvalue from JavaScript: what it answers, beside what it should.
import { open } from 'wasi:keyvalue/store@0.2.0-draft2';
import { deleteMany, getMany, setMany } from 'wasi:keyvalue/batch@0.2.0-draft2';
import { Cas, increment, swap } from 'wasi:keyvalue/atomics@0.2.0-draft2';

const prefix = 'conformance-js/'; // of all keys of this guest
const encode = (text) => new TextEncoder().encode(text);

let passed = 0;
let differences = [];

function check(what, got, want) {
  if (show(got) === show(want)) passed++;
  else differences.push(`${what}: got ${show(got).slice(0, 200)}, want ${show(want).slice(0, 200)}`);
}

// show writes a value as text, bytes as a string. The host's arrays are of another realm, so
// they are no instances of this one's Uint8Array.
function show(value) {
  return JSON.stringify(value ?? null, (_, v) => {
    if (typeof v === 'bigint') return `${v}n`;
    return ArrayBuffer.isView(v) ? new TextDecoder().decode(v) : v;
  });
}

// failure returns the case of the error that a call ends with.
function failure(call) {
  try {
    return `no error, but ${show(call())}`;
  } catch (error) {
    return error.payload?.tag ?? String(error);
  }
}

export function run() {
  [passed, differences] = [0, []];
  const bucket = open('');
  clean(bucket);
  store(bucket);
  batch(bucket);
  counters(bucket);
  swaps(bucket);
  identifiers();
  clean(bucket);
  if (differences.length > 0) throw differences.join('\n');
  return `${passed} checks passed`;
}

function own(bucket) {
  const keys = [];
  let cursor;
  do {
    const page = bucket.listKeys(cursor);
    keys.push(...page.keys.filter((key) => key.startsWith(prefix)));
    cursor = page.cursor;
  } while (cursor !== undefined);
  return keys;
}

function clean(bucket) {
  deleteMany(bucket, own(bucket));
  check('keys after all were deleted', own(bucket), []);
}

function store(bucket) {
  for (const [name, text] of [['plain', 'value'], ['empty', ''], ['ключ/键/🔑', 'значение\0']]) {
    const key = prefix + name;
    bucket.set(key, encode(text));
    check(`get ${name}`, bucket.get(key), text);
    check(`exists ${name}`, bucket.exists(key), true);
    check(`list-keys with ${name}`, own(bucket), [key]);
    bucket.delete(key);
    bucket.delete(key); // a missing key is no error
    check(`get ${name} after delete`, bucket.get(key), undefined);
    check(`exists ${name} after delete`, bucket.exists(key), false);
  }
  check('set of a long key', failure(() => bucket.set('k'.repeat(5000), encode(''))), 'other');
}

function batch(bucket) {
  const keys = ['a', 'b', 'c'].map((name) => prefix + name);
  const [a, b, c] = keys;
  setMany(bucket, [[a, encode('1')], [c, encode('2')], [a, encode('3')]]);
  check('get-many', getMany(bucket, [c, b, a, c]), [[c, '2'], [b, undefined], [a, '3'], [c, '2']]);
  deleteMany(bucket, [b, c]);
  check('get-many after delete-many', getMany(bucket, keys), [[a, '3'], [b, undefined], [c, undefined]]);
  check('get-many of nothing', getMany(bucket, []), []);

  const many = Array.from({ length: 2500 }, (_, i) => [`${prefix}many/${i}`, encode(`value ${i}`)]);
  setMany(bucket, many);
  check('get-many of 2,500 keys', getMany(bucket, many.map(([key]) => key)), many);
  check('list-keys of several pages', own(bucket).sort(), [a, ...many.map(([key]) => key)].sort());
}

// Without numbers below 0, which end a guest of componentize-js 0.23 in its own bindings.
function counters(bucket) {
  const key = `${prefix}counter`;
  const sums = [5n, 0n, 2n ** 60n].map((delta) => increment(bucket, key, delta));
  check('increment', sums, [5n, 5n, 2n ** 60n + 5n]);
  check('get of a counter', bucket.get(key), String(2n ** 60n + 5n));
  bucket.set(key, encode('text'));
  check('increment of a text', failure(() => increment(bucket, key, 1n)), 'other');
}

function swaps(bucket) {
  const key = `${prefix}swapped`;
  const [first, late] = [Cas.new(bucket, key), Cas.new(bucket, key)];
  check('current of a missing key', first.current(), undefined);
  swap(first, encode('first'));
  let again;
  try {
    swap(late, encode('late'));
  } catch (error) {
    check('swap that comes late', error.payload.tag, 'cas-failed');
    again = error.payload.val;
  }
  check('current after a failed swap', again?.current(), 'first');
  if (again) swap(again, encode('second'));
  check('get after swaps', bucket.get(key), 'second');
}

function identifiers() {
  check('open of nothing', failure(() => open('nowhere')), 'no-such-store');
  check('open of what is forbidden', failure(() => open('forbidden')), 'access-denied');
  const bucket = open('readonly');
  check('get from a bucket for reading', bucket.get(`${prefix}swapped`), 'second');
  check('set in a bucket for reading', failure(() => bucket.set(`${prefix}x`, encode(''))), 'access-denied');
  check('set-many in a bucket for reading', failure(() => setMany(bucket, [[`${prefix}x`, encode('')]])), 'access-denied');
}
