/**
 * Real clusters for tests, which fail on request.
 *
 *     test('credit', async t => {
 *       const cluster = await startCluster(t);
 *       await cluster.fault('lose-next-answer');
 *     });
 * @module
 */
import { execFile, spawn } from 'node:child_process';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';

/** The time for a start or a fault on a busy machine. */
const TIMEOUT_MS = 120_000;

export interface Cluster {
  /** The nodes' HTTP addresses. */
  urls: string[];
  /** The nodes' Redis addresses. */
  redis: string[];
  /** The directory with the nodes' files. */
  dir: string;
  /** Runs `manykv fault`, as in fault('lose-next-answer') or fault('stop', 'n1'). */
  fault(name: string, ...args: (string | number)[]): Promise<void>;
}

/**
 * Starts a new cluster of `manykv up` on free ports, and removes it after a test. For a whole file, pass `{ after }`
 * from node:test. `binary` defaults to MANYKV_BINARY, or else manykv on the PATH.
 */
export async function startCluster(
  test: { after(cleanUp: () => Promise<void>): void },
  { nodes = 3, binary = process.env.MANYKV_BINARY || 'manykv' }: { nodes?: number; binary?: string } = {},
): Promise<Cluster> {
  if (typeof test?.after !== 'function') throw new TypeError("startCluster needs the test's context, as in test(name, t => startCluster(t))");
  const dir = await mkdtemp(join(tmpdir(), 'manykv-'));
  const flags = [`--dir=${dir}`, `--nodes=${nodes}`, '--port=auto', '--http=auto', '--redis=auto', '--json'];
  const up = spawn(binary, ['up', ...flags], { stdio: ['ignore', 'pipe', 'pipe'] });
  let log = '';
  up.stderr.on('data', (text: Buffer) => (log += text.toString()));
  up.on('error', error => (log += `${error.message}: put manykv on the PATH, or name it in MANYKV_BINARY`));
  const closed = new Promise<void>(resolve => up.once('close', () => resolve()));

  const stop = (): boolean => up.kill(); // up itself kills a node that does not stop
  process.once('exit', stop);
  test.after(async () => {
    process.off('exit', stop);
    [up, up.stdout, up.stderr].forEach(handle => process.ref(handle));
    stop();
    await closed;
    await rm(dir, { recursive: true, force: true });
  });

  const late = setTimeout(stop, TIMEOUT_MS);
  const line = await Promise.race([closed, new Promise<string>(resolve => createInterface(up.stdout).once('line', resolve))]);
  clearTimeout(late);
  if (!line) throw new Error(`the cluster has not started:\n${log}`);
  [up, up.stdout, up.stderr].forEach(handle => process.unref(handle)); // a file's hooks run only once nothing else is pending

  const addresses = (JSON.parse(line) as { nodes: { url: string; redis: string }[] }).nodes;
  return {
    urls: addresses.map(node => node.url),
    redis: addresses.map(node => node.redis),
    dir,
    fault: (name, ...args) => new Promise((resolve, reject) => {
      execFile(binary, ['fault', `--dir=${dir}`, '--', name, ...args.map(String)], { timeout: TIMEOUT_MS }, (error, _, stderr) =>
        (error ? reject(new Error(stderr.trim() || error.message)) : resolve()));
    }),
  };
}
