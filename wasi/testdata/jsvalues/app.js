// Replaces app.js in the project of `manykv wasm init js`, and passes it all kinds of values. It responds with "ok", or
// with what went wrong.
import { open } from 'wasi:keyvalue/store@0.2.0-draft2';
import * as batch from "wasi:keyvalue/batch@0.2.0-draft2";
import { Cas, swap } from 'wasi:keyvalue/atomics@0.2.0-draft2';

addEventListener('fetch', (event) => event.respondWith(new Response(`${run().join('\n') || 'ok'}\n`)));

function run() {
  const bucket = open(''), failures = [];
  const encode = (text) => new TextEncoder().encode(text);
  const read = (key) => bucket.exists(key) ? new TextDecoder().decode(bucket.get(key)) : 'missing';

  // A call must either leave the wanted value, or throw a TypeError and leave the old one.
  function check(what, call, want) {
    bucket.set('k', encode('old'));
    let got = '';
    try {
      call();
    } catch (error) {
      got = `${error.name}, `;
    }
    got += read('k');
    if (got !== want) failures.push(`${what}: got "${got}", want "${want}"`);
  }
  const refused = 'TypeError, old';

  const writes = {
    set: (value) => bucket.set('k', value),
    setMany: (value) => batch.setMany(bucket, [['k', value]]),
    swap: (value) => swap(Cas.new(bucket, 'k'), value),
  };
  const values = [
    ['grüß 😀', 'grüß 😀'], ['', ''], ['3', '3'], [encode('bytes'), 'bytes'], [encode('a part').subarray(2), 'part'],
    [encode('buffer').buffer, 'buffer'], [new DataView(encode('a view').buffer, 2), 'view'],
    ...[17, 17n, true, null, undefined, { a: 1 }, [1, 2], Promise.resolve('a'), new Blob(['a'])].map((value) => [value, refused]),
  ];
  for (const [name, write] of Object.entries(writes)) {
    values.forEach(([value, want], i) => check(`${name} of value ${i}`, () => write(value), want));
  }

  check('setMany of a Map', () => batch.setMany(bucket, new Map([['k', 'new']])), 'new');
  check('setMany of an object', () => batch.setMany(bucket, { k: 'new' }), refused);
  check('setMany of one pair', () => batch.setMany(bucket, ['kv', 'kv']), refused);
  check('setMany with a wrong value', () => batch.setMany(bucket, [['k', 'new'], ['j', 1]]), refused);
  check('deleteMany of a Set', () => batch.deleteMany(bucket, new Set(['k'])), 'missing');
  check('deleteMany of a string', () => batch.deleteMany(bucket, 'key'), refused);
  check('getMany of a string', () => batch.getMany(bucket, 'key'), refused);
  return failures;
}
