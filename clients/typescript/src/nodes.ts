// The nodes, and the one loop that retries.

import { type Call, Outcomes, type Problem } from './call.ts';
import { ManykvError } from './errors.ts';
import { checkOptions, checkSeconds, checkText, parseExactly, show } from './values.ts';

/** A node may be silent this long before the next one gets the request. Each silent attempt doubles the time. */
const FIRST_SILENCE_MS = 2000;
/** A watch has an event every 5 s. */
const WATCH_SILENCE_MS = 12_000;
/** The pause after all nodes have failed doubles from the first of these times to the second. */
export const MIN_PAUSE_MS = 50;
const MAX_PAUSE_MS = 1000;
/** Nodes can finish a resent write for five minutes. */
export const MAX_TIMEOUT = 300;
const IDEMPOTENCY_KEY = 'Idempotency-Key';

export interface ConnectOptions {
  /** The nodes' HTTP addresses, the nearest first, as a list or with commas. Default: MANYKV_URL. */
  urls?: string | readonly string[];
  /** A user's secret. Default: MANYKV_TOKEN. */
  secret?: string;
  /** The seconds for a call with all its retries. A batch gets them for each of its requests. Default: 30. */
  timeout?: number;
  /** Replaces the global fetch, such as with one that trusts a private CA. */
  fetch?: typeof fetch;
}

/** One request to one node. It ends when its signal aborts, or when the node is silent for too long. */
class Attempt {
  readonly #ending = new AbortController();
  readonly #signal: AbortSignal | undefined;
  timeoutMs: () => number;
  response!: Response;
  silent = false;

  constructor(timeoutMs: () => number, signal: AbortSignal | undefined) {
    this.timeoutMs = timeoutMs;
    this.#signal = signal;
  }

  async send(through: typeof fetch, url: string, init: RequestInit): Promise<void> {
    this.response = await this.#within(through(url, { ...init, redirect: 'manual', signal: this.#ending.signal }));
  }

  /** Yields the body in pieces that end with the separator, except perhaps the last. */
  async *pieces(separator: string): AsyncGenerator<string> {
    const reader = this.response.body?.getReader() as ReadableStreamDefaultReader<Uint8Array> | undefined;
    const decoder = new TextDecoder();
    let rest = '';
    for (let chunk; reader && !(chunk = await this.#within(reader.read())).done;) {
      const text = decoder.decode(chunk.value, { stream: true });
      rest += text;
      const end = text.includes('\n') ? rest.lastIndexOf(separator) : -1; // a large value is searched only once
      if (end < 0) continue;
      yield rest.slice(0, end + separator.length);
      rest = rest.slice(end + separator.length);
    }
    if (rest) yield rest;
  }

  /** Closes the connection, which also makes the node cancel a write. */
  end(): void {
    this.#ending.abort();
  }

  async #within<T>(step: Promise<T>): Promise<T> {
    const done = new AbortController();
    const late = sleep(this.timeoutMs(), this.#signal, done.signal).then(() => {
      this.silent = true;
      throw new Error('timed out');
    });
    try {
      return await Promise.race([step, late]);
    } catch (error) {
      this.end();
      throw error;
    } finally {
      done.abort(null); // the default reason costs a stack trace
    }
  }
}

/** Waits, or throws the reason of the first signal that aborts. Guests lack AbortSignal.any. */
export function sleep(ms: number, ...signals: (AbortSignal | undefined)[]): Promise<void> {
  return new Promise<void>(resolve => {
    const wake = (): void => {
      clearTimeout(timer);
      for (const signal of signals) signal?.removeEventListener('abort', wake);
      resolve();
    };
    const timer = setTimeout(wake, signals.some(signal => signal?.aborted) ? 0 : Math.max(ms, 0));
    for (const signal of signals) signal?.addEventListener('abort', wake);
  }).then(() => signals.forEach(signal => signal?.throwIfAborted()));
}

export class Nodes {
  readonly #urls: string[];
  readonly #headers: Record<string, string> = { 'Content-Type': 'application/json' };
  readonly #timeoutMs: number;
  readonly #fetch: typeof fetch;
  /** The index of the node that gets the next request. */
  #preferred = 0;

  constructor(options: ConnectOptions) {
    const env = (globalThis as { process?: { env?: Record<string, string | undefined> } }).process?.env ?? {};
    const { urls = env.MANYKV_URL ?? '', secret = env.MANYKV_TOKEN ?? '', timeout = 30 } =
      checkOptions(options, 'urls', 'secret', 'timeout', 'fetch');
    this.#urls = (typeof urls === 'string' ? urls.split(',').filter(url => url.trim()) : urls).map(parseURL);
    if (!this.#urls.length) throw new TypeError('no address: pass urls such as http://127.0.0.1:9400, or set MANYKV_URL');
    if (/[^ -~]/.test(checkText('secret', secret).trim())) throw new TypeError('the secret has other characters than printable ASCII');
    if (secret.trim()) this.#headers.Authorization = `Bearer ${secret.trim()}`;
    this.#timeoutMs = 1000 * checkSeconds('timeout', timeout, MAX_TIMEOUT);
    this.#fetch = options.fetch ?? ((url, init) => fetch(url, init));
  }

  /** Returns the lines of JSON in the response, and its ETag. The whole body may be too long for a string. */
  async call<T>(call: Call, signal?: AbortSignal): Promise<{ lines: T[]; etag: string | null }> {
    const { attempt, pieces } = await this.#send(call, signal, false);
    try {
      const lines = pieces.flatMap(piece => parseExactly(`[${piece.trimEnd().replaceAll('\n', ',')}]`) as T[]);
      return { lines, etag: attempt.response.headers.get('ETag') };
    } catch {
      call.outcomes?.noteUnknown();
      throw new ManykvError('unknown', `the response is not from manykv's HTTP API: ${show(pieces[0])}`);
    }
  }

  /** Yields blocks of server-sent events. It ends when the node does, and the next request goes to another. */
  async *stream(path: string, signal?: AbortSignal): AsyncGenerator<string> {
    const { attempt, node } = await this.#send({ method: 'GET', path }, signal, true);
    attempt.timeoutMs = () => WATCH_SILENCE_MS;
    try {
      for await (const piece of attempt.pieces('\n\n')) yield* piece.split('\n\n').slice(0, -1);
    } catch {
      signal?.throwIfAborted();
    } finally {
      attempt.end();
    }
    this.#preferred = (node + 1) % this.#urls.length;
  }

  /** Tries one node after the other, until one has a final response or the time is up. */
  async #send(call: Call, signal: AbortSignal | undefined, stream: boolean): Promise<{ attempt: Attempt; pieces: string[]; node: number }> {
    const { method, waitMs = 0 } = call;
    const deadline = performance.now() + this.#timeoutMs + waitMs;
    const reserveMs = Math.min(FIRST_SILENCE_MS, this.#timeoutMs / 4);
    const headers = { ...this.#headers, ...call.headers };
    const write = (call.outcomes = new Outcomes(call));
    if (call.writes || method === 'PUT') headers[IDEMPOTENCY_KEY] = crypto.randomUUID();

    const fail = (code: string, detail: string, cause: unknown): never => {
      if (code === 'aborted' && !call.writes) throw cause; // a write's error must say whether it may be applied
      throw new ManykvError(write.inDoubt ? 'unknown' : code, detail, cause ? { cause } : {});
    };

    let silenceMs = reserveMs, pauseMs = MIN_PAUSE_MS, node = this.#preferred, attempts = 0, untrusted = 0;
    while (!signal?.aborted) {
      const url = this.#urls[node];
      const attempt = new Attempt(() => Math.min(silenceMs + waitMs, deadline - performance.now()), signal);
      let code: string, detail: string, final: boolean, cause: unknown, problem: Problem | undefined;
      try {
        await attempt.send(this.#fetch, url + call.path, { method, headers, body: write.body as RequestInit['body'] });
        const { ok, status } = attempt.response, pieces: string[] = [];
        if (!ok || !stream) for await (const piece of attempt.pieces('\n')) pieces.push(piece);
        if (ok) return { attempt, pieces, node };

        problem = parseProblem(pieces.join(''));
        write.note(problem, status);
        code = problem?.code ?? (status >= 500 ? 'unavailable' : 'invalid');
        detail = problem?.detail ?? `${url}: status ${status}: ${show(pieces.join(''))}`;
        final = status < 500 || code === 'no-space';
      } catch (error) {
        const { reason, unsent, badCertificate } = classify(error);
        if (!unsent) write.noteUnknown();
        if (signal?.aborted) break;
        [code, detail, cause] = ['unavailable', `${url}: ${reason}`, error];
        silenceMs *= attempt.silent ? 2 : 1;
        untrusted += badCertificate ? 1 : 0;
        final = untrusted === attempts + 1 && untrusted === this.#urls.length;
      }

      // A node calls the failed keys of a repeated batch unknown, so those that are not applied go in a new one.
      if (problem?.applied !== undefined && !write.inDoubt) {
        write.renew();
        headers[IDEMPOTENCY_KEY] &&= crypto.randomUUID();
      }
      // Full disks have no room for that key, and only deletions can make some.
      if (code === 'no-space' && call.deletes && !write.inDoubt && headers[IDEMPOTENCY_KEY]) {
        delete headers[IDEMPOTENCY_KEY];
        continue;
      }

      if (final) fail(code, detail, cause);
      node = this.#preferred = (node + 1) % this.#urls.length;
      const restMs = ++attempts % this.#urls.length ? 0 : pauseMs * (1 + Math.random()) / 2;
      // An attempt that the deadline cuts short would only turn known outcomes into unknown ones.
      const tooLate = performance.now() + restMs + reserveMs > deadline;
      const unsafe = write.inDoubt && !headers[IDEMPOTENCY_KEY];
      if (tooLate || unsafe) fail(code, detail, cause);
      if (restMs) {
        await sleep(restMs, signal).catch(() => {});
        pauseMs = Math.min(2 * pauseMs, MAX_PAUSE_MS);
      }
    }
    return fail('aborted', 'the call was aborted', signal.reason);
  }
}

function parseURL(text: string): string {
  try {
    if (/^\s*https?:\/\/[^@?#]+$/.test(text)) return new URL(text).href.replace(/\/+$/, '');
  } catch { /* guests lack URL.parse */ }
  throw new TypeError(`a URL is ${show(String(text).split('@').at(-1))}, want http://HOST:PORT or https://HOST:PORT`);
}

/** Returns nothing for the error page of a proxy. */
function parseProblem(text: string): Problem | undefined {
  try {
    const problem = JSON.parse(text) as Problem;
    return problem.code && problem.detail ? problem : undefined;
  } catch {
    return undefined;
  }
}

/** Reads an error of fetch. Only Node.js says enough to prove that nothing was sent. */
function classify(error: unknown): { reason: string; unsent: boolean; badCertificate: boolean } {
  const cause = ((error as Error | null)?.cause ?? error ?? {}) as { code?: unknown; syscall?: string; message?: string };
  const code = typeof cause.code === 'string' ? cause.code : '';
  const badCertificate = /CERT|UNABLE_TO_VERIFY/.test(code);
  const unsent = badCertificate || code === 'ECONNREFUSED' || cause.syscall === 'connect' || cause.syscall === 'getaddrinfo';
  return { reason: cause.message || code, unsent, badCertificate };
}
