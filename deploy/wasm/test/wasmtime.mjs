// usage: node wasmtime.mjs DIR
//
// Puts the adapters into the guests of examples/conformance and one for Spin, as `wac plug` does, and runs them
// in DIR/wasmtime: on the cluster that the environment names, then on a server that fails.

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { readFile, writeFile } from 'node:fs/promises';
import { createRequire } from 'node:module';
import { resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { promisify } from 'node:util';
import { Worker } from 'node:worker_threads';
import { proxy } from './hosts.mjs';

const dir = resolve(process.argv[2]);
const { parse, print } = await import(pathToFileURL(createRequire(`${dir}/`).resolve('@bytecodealliance/jco')));
const read = async (path) => print(await readFile(new URL(path, import.meta.url)));

// plug writes NAME.plugged.wasm, a component that imports what an adapter does, and has it and a guest in it.
async function plug(name, adapterPath, guestPath, functions) {
  const [adapter, guest] = [await read(adapterPath), await read(guestPath)];
  const imports = (text) => [...text.matchAll(/^  \(import "([^"]+)".*$/gm)];
  const last = imports(adapter).at(-1);
  const named = (text, id) => text.replace('(component', `(component ${id}`);
  const component = await parse(`${adapter.slice(0, last.index + last[0].length)}
    ${named(adapter, '$adapter')}
    ${named(guest, '$guest')}
    (instance $store (instantiate $adapter ${imports(adapter).map(([, of]) => `(with "${of}" (instance $${of}))`).join('\n')}))
    (instance $app (instantiate $guest ${imports(guest).map(([, of]) => `(with "${of}" (instance $store "${of}"))`).join('\n')}))
    ${functions.map((of) => `(export "${of}" (func $app "${of}"))`).join('\n')})`);
  await writeFile(`${dir}/${name}.plugged.wasm`, component);
}

// call returns what functions of a guest print.
async function call(name, env, ...functions) {
  const { stdout } = await promisify(execFile)(`${dir}/wasmtime`, [`${dir}/${name}.plugged.wasm`, ...functions], {
    env: { ...process.env, ...env },
    timeout: 120_000,
  });
  return stdout.trim();
}

const cluster = { MANYKV_URL: await proxy(process.env.MANYKV_URL) };
for (const draft of ['draft', 'draft2']) {
  await plug(draft, '../manykv-keyvalue.wasm', `../../../examples/conformance/${draft}.wasm`, ['run', 'hello', 'clean']);
  const text = await call(draft, cluster, 'run', 'clean');
  console.log(`${draft} in wasmtime: ${text}`);
  assert.match(text, /^\d{3} checks passed$/);
}

await plug('spin', '../manykv-keyvalue-spin.wasm', '../../../wasi/testdata/components/spin.wasm', ['found']);
const authorization = `Bearer ${process.env.MANYKV_TOKEN}`;
await fetch(`${process.env.MANYKV_URL}/v1/buckets/adapted/keys/a`, { method: 'PUT', body: '1', headers: { authorization } });
assert.equal(await call('spin', cluster, 'found'), 'a=1 none');
console.log('a guest for Spin in wasmtime: get-many has the type of Spin');

const mock = new Worker(new URL('mock.mjs', import.meta.url));
const [port] = await once(mock, 'message');
const failing = await proxy(`http://127.0.0.1:${port}`);
const failures = {
  cut: /^other: outcome unknown: no answer from manykv: /,
  half: /^other: outcome unknown: the answer is not one of manykv, or broke off$/,
  some: /^other: keys written: 2; so it is$/,
  early: /^access-denied$/,
};
for (const [bucket, want] of Object.entries(failures)) {
  assert.match(await call('draft2', { MANYKV_URL: failing, MANYKV_BUCKETS: `=${bucket}` }, 'hello'), want, bucket);
}
assert.match(await call('draft', { MANYKV_URL: 'manykv:9400' }, 'hello'), /^other: MANYKV_URL is "manykv:9400", want /);
console.log('failures of the server are errors in wasmtime, too');
process.exit();
