// usage: node guest.mjs DIR NAME run      calls the function run
//        node guest.mjs DIR NAME serve    answers HTTP, with a new instance for each request
//
// Runs a component that `jco transpile --instantiation sync` has written to DIR/NAME: on
// the store of host.mjs, and on jco's WASI 0.2, which is found in DIR/node_modules.

import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { resolve } from 'node:path';
import { pathToFileURL } from 'node:url';

import { newHost } from './host.mjs';

const [folder, name, action] = process.argv.slice(2);
const dir = resolve(folder);
const { resolve: find } = createRequire(`${dir}/`);
const shim = (part) => import(pathToFileURL(find(`@bytecodealliance/preview2-shim/${part}`)));
const { WASIShim } = await shim('instantiation');
const { instantiate } = await import(pathToFileURL(`${dir}/${name}/${name}.js`));

const host = newHost('draft2');
const compiled = new Map();

function compile(file) {
  if (!compiled.has(file)) compiled.set(file, new WebAssembly.Module(readFileSync(`${dir}/${name}/${file}`)));
  return compiled.get(file);
}

const proposals = {
  'wasi:logging/logging': { log: (level, context, message) => console.error(level, context, message) },
  'wasi:config/store': { get: () => undefined },
};

// These guests use the current get-many, which returns every key. host.mjs has the original one.
function keyvalue() {
  const imports = host.imports();
  const batch = imports['wasi:keyvalue/batch'];
  const getMany = (bucket, keys) => batch.getMany(bucket, keys).map((pair, i) => pair ?? [keys[i], undefined]);
  return { ...imports, 'wasi:keyvalue/batch': { ...batch, getMany } };
}

const start = () => instantiate(compile, { ...new WASIShim().getImportObject(), ...proposals, ...keyvalue() });

if (action === 'run') {
  console.log(start().run());
  process.exit();
}

const { HTTPServer } = await shim('http');
const server = new HTTPServer({ handle: (request, response) => start().incomingHandler.handle(request, response) });
server.listen(0, '127.0.0.1');
console.log(`http://127.0.0.1:${server.address().port}`);
