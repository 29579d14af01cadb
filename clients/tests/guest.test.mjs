import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { test } from 'node:test';

import { startCluster } from '../typescript/src/testing.ts';

async function serveGuest(t, cluster) {
  const allowed = cluster.urls.map(url => `--allow-http=${new URL(url).host}`);
  const guest = `${import.meta.dirname}/../../bin/guests/client.wasm`;
  const host = spawn(process.env.MANYKV_BINARY, ['wasm', 'serve', guest, '--memory', '--listen=127.0.0.1:0', ...allowed]);
  t.after(() => host.kill('SIGKILL'));
  for await (const line of createInterface(host.stderr)) {
    if (line.includes('msg=serving')) return line.match(/http:\/\/[\d.:]+/)[0];
    t.diagnostic(line);
  }
  assert.fail('the host has ended');
}

test('a guest counts exactly while nodes fail', { timeout: 600_000 }, async t => {
  const cluster = await startCluster(t);
  const url = await serveGuest(t, cluster);
  let visits = 0n;
  for (const fault of [['heal'], ['lose-next-answer', 'visits'], ['pause', 'n1'], ['stop', 'n1']]) {
    await cluster.fault(...fault);
    const response = await fetch(`${url}/?urls=${cluster.urls}`);
    visits += 2n ** 53n + 1n;
    assert.equal(await response.text(), JSON.stringify(['é', [255], 'text', String(visits), 'conflict']), fault.join(' '));
  }
  await cluster.fault('require-fired');
});
