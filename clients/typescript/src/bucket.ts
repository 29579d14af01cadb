import type { Call, Problem } from './call.ts';
import { BatchError, ManykvError } from './errors.ts';
import { type ConnectOptions, MAX_TIMEOUT, MIN_PAUSE_MS, Nodes, sleep } from './nodes.ts';
import {
  type Change, checkInteger, checkOptions, checkSeconds, checkText, encodeChange, encodeKey, encodePair, Entry, type Found,
  parseExactly, show, toBytes, type Value,
} from './values.ts';

/** The limits of a request with an Idempotency-Key: 10,000 keys, and 8 MiB even if each character takes three bytes. */
const MAX_KEYS = 10_000;
const MAX_CHARACTERS = Math.floor((8 << 20) / 3) - 1;

export interface CallOptions {
  /** A read then throws the signal's reason. A write throws a ManykvError, which says whether it may be applied. */
  signal?: AbortSignal;
}

export interface Expiring extends CallOptions {
  /** The seconds until the keys expire. Without it, they never do. */
  ttl?: number;
}

export interface Conditional extends CallOptions {
  /** The version that the key must have, or 0n if it must not exist. Otherwise the error has the code "conflict". */
  ifVersion?: bigint;
}

/** The keys in `unread` may exist. */
export interface PartialRead {
  found: Entry[];
  missing: string[];
  unread: string[];
}

/** After "reset", discard your copy: all pairs follow, and then "ready". "start" and "progress" only carry a token. */
export type WatchEvent = { token: string } & (
  | { type: 'set'; key: string; entry: Entry }
  | { type: 'delete'; key: string }
  | { type: 'start' | 'reset' | 'ready' | 'progress' }
);

export interface Client {
  /** Returns a bucket, without checking that it exists. */
  bucket(name: string): Bucket;
}

/** Returns a client, without contacting a node yet. Share it. It need not be closed. */
export function connect(options: ConnectOptions = {}): Client {
  const nodes = new Nodes(options);
  return { bucket: name => new Bucket(nodes, name) };
}

/** A named set of keys. */
export class Bucket {
  readonly name: string;
  readonly #nodes: Nodes;
  readonly #path: string;

  constructor(nodes: Nodes, name: string) {
    if (!checkText('the name of a bucket', name)) throw new TypeError('the name of a bucket is empty');
    this.name = name;
    this.#nodes = nodes;
    this.#path = `/v1/buckets/${encodeURIComponent(name)}`;
  }

  /** Creates the bucket unless it exists. `change` needs `hashTags` or `oneSlot` for several keys. */
  async create(options: CallOptions & { hashTags?: boolean; oneSlot?: boolean; ordered?: boolean } = {}): Promise<void> {
    const { hashTags, oneSlot, ordered, signal } = checkOptions(options, 'hashTags', 'oneSlot', 'ordered', 'signal');
    const chosen = Object.entries({ hash_tags: hashTags, one_slot: oneSlot, ordered }).filter(([, on]) => on);
    await this.#nodes.call({ method: 'PUT', path: `${this.#path}?${chosen.map(([name]) => `${name}=true`).join('&')}` }, signal);
  }

  async get(key: string, options: CallOptions = {}): Promise<Entry | null> {
    return (await this.getMany([key], options))[0];
  }

  /** Returns an entry for each key, in order, or null if it is missing. */
  async getMany(keys: Iterable<string>, options: CallOptions = {}): Promise<(Entry | null)[]> {
    const all = await this.#read(many(keys), 0, checkOptions(options, 'signal').signal);
    return all.map(found => found && new Entry(found));
  }

  /** Returns what a node can read within `wait` seconds, even while a shard is down. */
  async getPartial(keys: Iterable<string>, options: CallOptions & { wait: number }): Promise<PartialRead> {
    const { wait, signal } = checkOptions(options ?? {}, 'wait', 'signal');
    const asked = many(keys), read: PartialRead = { found: [], missing: [], unread: [] };
    for (const [i, found] of (await this.#read(asked, checkSeconds('wait', wait, MAX_TIMEOUT), signal)).entries()) {
      if (!found) read.missing.push(asked[i]);
      else if (found.unread) read.unread.push(asked[i]);
      else read.found.push(new Entry(found));
    }
    return read;
  }

  async #read(keys: string[], wait: number, signal: AbortSignal | undefined): Promise<(Found | null)[]> {
    const path = `${this.#path}:get-many?details=true${wait ? `&partial_after=${wait}` : ''}`;
    const headers = { Accept: 'application/x-ndjson' }, parts: (Found | null)[][] = [];
    for (const { elements } of split(keys, keys.map(encodeKey))) {
      const body = `[${elements.join()}]`;
      parts.push((await this.#nodes.call<Found | null>({ method: 'POST', path, body, headers, waitMs: 1000 * wait }, signal)).lines);
    }
    return parts.flat();
  }

  /** Returns the new version. That may be 0n for a value above 256 KiB that had to be sent again. */
  async set(key: string, value: Value, options: Expiring & Conditional = {}): Promise<bigint> {
    const { ttl, ifVersion, signal } = checkOptions(options, 'ttl', 'ifVersion', 'signal');
    const body = encodeChange({ key, value: value ?? toBytes(value), ifVersion }); // without a value, it would only check
    if (body.length > MAX_CHARACTERS) {
      const { etag } = await this.#nodes.call(this.#put(key, value, ttl, ifVersion), signal);
      return BigInt(etag?.replace(/\D/g, '') ?? 0);
    }
    const changed = await this.#post(':change', { body, headers: ttlHeader(ttl), writes: [key] }, signal);
    return BigInt(changed.version ?? 0);
  }

  /** Returns a request for a value that is too large as JSON. */
  #put(key: string, value: Value, ttl?: number, ifVersion?: bigint): Call {
    const headers = { ...ttlHeader(ttl), 'Content-Type': 'application/octet-stream' };
    if (ifVersion !== undefined) Object.assign(headers, ifVersion ? { 'If-Match': `"${ifVersion}"` } : { 'If-None-Match': '*' });
    const body = new Uint8Array(toBytes(value)); // a copy, because every attempt must send the same
    return { method: 'PUT', path: `${this.#path}/keys/?key=${encodeURIComponent(key)}`, body, headers, writes: [key] };
  }

  /** Sets any number of keys, not atomically, or throws a BatchError. The last value of a key wins. */
  async setMany(pairs: Iterable<readonly [string, Value]> | Readonly<Record<string, Value>>, options: Expiring = {}): Promise<void> {
    const { ttl, signal } = checkOptions(options, 'ttl', 'signal');
    const values = toMap(pairs), headers = ttlHeader(ttl);
    const parts = split([...values.keys()], Array.from(values, ([key, value]) => encodePair(key, value)));
    await this.#write(parts.map(({ keys, elements }) => elements[0].length < MAX_CHARACTERS
      ? { method: 'POST', path: `${this.#path}:set-many`, body: elements, headers, writes: keys }
      : this.#put(keys[0], values.get(keys[0])!, ttl)), signal);
  }

  /** Returns whether the key existed. */
  async delete(key: string, options: Conditional = {}): Promise<boolean> {
    const { ifVersion, signal } = checkOptions(options, 'ifVersion', 'signal');
    return Boolean((await this.#change([{ key, delete: true, ifVersion }], signal)).deleted);
  }

  /** Deletes any number of keys, not atomically, or throws a BatchError. */
  async deleteMany(keys: Iterable<string>, options: CallOptions = {}): Promise<void> {
    const { signal } = checkOptions(options, 'signal');
    const distinct = [...new Set(many(keys))], path = `${this.#path}:delete-many`;
    const parts = split(distinct, distinct.map(encodeKey));
    await this.#write(parts.map(({ keys, elements }) => ({ method: 'POST', path, body: elements, writes: keys, deletes: true })), signal);
  }

  /** Sends the requests of a batch in order, until one fails. */
  async #write(calls: Call[], signal: AbortSignal | undefined): Promise<void> {
    let done = 0;
    try {
      for (; done < calls.length; done++) await this.#nodes.call(calls[done], signal);
    } catch (error) {
      if (!(error instanceof ManykvError)) throw error;
      const keys = (outcome?: string): string[] =>
        calls.flatMap((call, i) => call.writes!.filter(key => (i < done ? 'applied' : call.outcomes?.byKey.get(key)) === outcome));
      throw new BatchError(error, keys('applied'), keys(), keys('unknown'));
    }
  }

  /** Returns the sum. A missing key counts as 0, and only such a key gets the TTL. */
  async increment(key: string, delta: bigint | number = 1n, options: Expiring = {}): Promise<bigint> {
    const { ttl, signal } = checkOptions(options, 'ttl', 'signal');
    const body = `{"key":${encodeKey(key)},"delta":${checkInteger('delta', delta)}}`;
    return BigInt((await this.#post(':increment', { body, headers: ttlHeader(ttl), writes: [key] }, signal)).value!);
  }

  /** Applies all changes or none, to keys that share a slot. Returns the version of the keys that were set. */
  async change(changes: Iterable<Change>, options: CallOptions = {}): Promise<bigint> {
    return BigInt((await this.#change([...changes], checkOptions(options, 'signal').signal)).version ?? 0);
  }

  #change(changes: Change[], signal: AbortSignal | undefined): Promise<Written> {
    const body = `[${changes.map(encodeChange).join()}]`;
    return this.#post(':change', { body, writes: changes.map(one => one.key), deletes: changes.every(one => one.delete) }, signal);
  }

  async #post(verb: string, call: Omit<Call, 'method' | 'path'>, signal: AbortSignal | undefined): Promise<Written> {
    return (await this.#nodes.call<Written>({ method: 'POST', path: this.#path + verb, ...call }, signal)).lines[0];
  }

  /** Yields each key once, unless it changes meanwhile. Only an ordered bucket sorts them. */
  async *keys(options: CallOptions & { prefix?: string } = {}): AsyncGenerator<string, void> {
    const { prefix = '', signal } = checkOptions(options, 'prefix', 'signal');
    for (let cursor: string | undefined = ''; cursor !== undefined;) {
      const path: string = `${this.#path}/keys?${new URLSearchParams({ prefix: checkText('prefix', prefix), cursor }).toString()}`;
      const [page] = (await this.#nodes.call<{ keys: string[]; next?: string }>({ method: 'GET', path }, signal)).lines;
      yield* page.keys;
      cursor = page.next;
    }
  }

  /**
   * Yields each key's changes in order and at least once, through any outage once it has begun.
   * It begins with the first `next`, or resumes `after` an event's token. With `present`, existing pairs come first.
   */
  async *watch(options: CallOptions & { prefix?: string; present?: boolean; after?: string } = {}): AsyncGenerator<WatchEvent, void> {
    const { prefix = '', present, after = '', signal } = checkOptions(options, 'prefix', 'present', 'after', 'signal');
    const query = { prefix: checkText('prefix', prefix), present: String(Boolean(present)), progress: 'true' };
    for (let token = checkText('after', after), begun = false; ; await sleep(MIN_PAUSE_MS, signal)) {
      try {
        const path = `${this.#path}/events?${new URLSearchParams({ ...query, from: token }).toString()}`;
        for await (const block of this.#nodes.stream(path, signal)) {
          signal?.throwIfAborted();
          const field = (name: string): string | undefined => block.split('\n').find(line => line.startsWith(`${name}: `))?.slice(name.length + 2);
          const type = field('event'), data = parseExactly(field('data')!) as Found & Problem;
          if (type === 'end' && data.status < 500) throw new ManykvError(data.code, data.detail);
          if (type === 'end') continue;
          [token, begun] = [field('id') ?? token, true];
          yield { type, token, ...(data.key !== undefined && { key: data.key }), ...(type === 'set' && { entry: new Entry(data) }) } as WatchEvent;
        }
      } catch (error) {
        const temporary = error instanceof ManykvError && ['unavailable', 'busy', 'unknown'].includes(error.code);
        if (!begun || !temporary) throw error;
      }
    }
  }
}

/** The responses to all writes. */
interface Written {
  version?: number | string;
  value?: number | string;
  deleted?: number;
}

function many(keys: Iterable<string>): string[] {
  if (typeof keys === 'string' || !keys?.[Symbol.iterator]) throw new TypeError(`keys is ${show(keys)}, want an array of keys`);
  return [...keys];
}

function toMap(pairs: Iterable<readonly [string, Value]> | Readonly<Record<string, Value>>): Map<string, Value> {
  const wrong = (given: unknown): never => { throw new TypeError(`got ${show(given)}, want an object, or pairs such as [[key, value]]`); };
  if (typeof pairs !== 'object' || pairs === null || pairs instanceof Promise) wrong(pairs);
  if (!(Symbol.iterator in pairs)) return new Map(Object.entries(pairs));
  return new Map(Array.from(pairs, pair => (Array.isArray(pair) && pair.length === 2 ? pair : wrong(pair))));
}

function ttlHeader(ttl: number | undefined): Record<string, string> {
  return ttl === undefined ? {} : { 'Manykv-TTL': String(checkSeconds('ttl', ttl)) };
}

/** Returns the parts that each fit into a request. An element that does not fit is alone in its part. */
function split(keys: string[], elements: string[]): { keys: string[]; elements: string[] }[] {
  const parts = [];
  for (let start = 0, end = 0; start < keys.length; start = end) {
    let size = elements[end++].length + 2;
    while (end < keys.length && end - start < MAX_KEYS && (size += elements[end].length + 1) <= MAX_CHARACTERS) end++;
    parts.push({ keys: keys.slice(start, end), elements: elements.slice(start, end) });
  }
  return parts;
}
