// Makes the calls that arrive on standard input with the TypeScript client. README.md has the protocol.
import { createInterface } from 'node:readline';

import { BatchError, connect, ManykvError } from '../typescript/src/index.ts';

const clients = new Map();
const camelCase = name => name.replace(/_(.)/g, (_, letter) => letter.toUpperCase());
const renamed = fields => Object.fromEntries(Object.entries(fields).map(([name, value]) => [camelCase(name), value]));

function decode(name, value, { source }) {
  if (Number.isInteger(value) && (name === 'if_version' || !Number.isSafeInteger(value))) return BigInt(source);
  return value?.base64 === undefined ? value : Uint8Array.fromBase64(value.base64);
}

function encode(_, value) {
  if (typeof value === 'bigint') return JSON.rawJSON(value);
  if (typeof value?.text !== 'function') return value ?? null;
  let text = null;
  try {
    text = value.text();
  } catch { /* it is not UTF-8 */ }
  return { ...value, text, bytes: value.bytes.toBase64() };
}

const send = message => process.stdout.write(JSON.stringify(message, encode) + '\n');

async function run({ id, connect: settings, bucket, method, args, options }) {
  delete settings.ca_file; // NODE_EXTRA_CA_CERTS names it
  const client = clients.getOrInsertComputed(JSON.stringify(settings), () => connect(settings));
  if (method === 'change') args = [args[0].map(renamed)];
  if (method === 'increment') args = [args[0], args[1]];
  const result = client.bucket(bucket)[camelCase(method)](...args, renamed(options));

  if (method === 'watch') for await (const event of result) send({ id, event: { key: null, entry: null, ...event } });
  return method === 'keys' ? Array.fromAsync(result) : result;
}

async function serve(call) {
  try {
    send({ id: call.id, result: await run(call) });
  } catch (error) {
    const misuse = error instanceof TypeError || error instanceof RangeError;
    const code = error instanceof ManykvError ? error.code : misuse ? 'misuse' : 'bug';
    const outcomes = error instanceof BatchError && { applied: error.applied, not_applied: error.notApplied, unknown: error.unknown };
    send({ id: call.id, error: { code, message: error.message, ...outcomes } });
  }
}

for await (const line of createInterface(process.stdin)) serve(JSON.parse(line, decode));
process.exit();
