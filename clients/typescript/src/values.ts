// Values, and how the HTTP API encodes them.

/** Text is stored as UTF-8. */
export type Value = string | Uint8Array | ArrayBuffer;

/** A part of Bucket.change. It sets or deletes a key, changes only its TTL (0: none), or only checks its version. */
export interface Change {
  key: string;
  value?: Value;
  delete?: boolean;
  ttl?: number;
  ifVersion?: bigint;
}

/** A pair in a response. */
export interface Found {
  key: string;
  value?: string;
  value_base64?: string;
  type?: string;
  version: number | string;
  ttl?: number;
  unread?: string;
}

/** A key's value. */
export class Entry {
  readonly key: string;
  readonly version: bigint;
  /** The seconds until the key expires, if it does. */
  readonly ttl: number | undefined;
  readonly #found: Found;

  constructor(found: Found) {
    this.key = found.key;
    this.version = BigInt(found.version);
    this.ttl = found.ttl;
    this.#found = found;
  }

  get bytes(): Uint8Array<ArrayBuffer> {
    const { type, value, value_base64 } = this.#found;
    if (type) throw new TypeError(`key ${show(this.key)} holds a hash, which only Redis, HTTP and Go clients can read`);
    return value_base64 === undefined ? new TextEncoder().encode(value) : Uint8Array.fromBase64(value_base64);
  }

  /** Returns the value as text. It throws a TypeError unless that is UTF-8. */
  text(): string {
    return this.#found.value ?? new TextDecoder('utf-8', { fatal: true }).decode(this.bytes);
  }

  json(): unknown {
    return JSON.parse(this.text());
  }
}

/** Parses a response. Versions and sums become strings if JSON.parse might round them. */
export function parseExactly(text: string): unknown {
  return JSON.parse(text.replace(/"(version|value)":(-?(?:\d{17,}|9\d{15}))/g, '"$1":"$2"')); // within a string, a quote has a backslash
}

export function show(given: unknown): string {
  if (typeof given === 'string') return JSON.stringify(given.slice(0, 80));
  return typeof given === 'object' && given !== null ? `of type ${given.constructor?.name}` : String(given);
}

export function checkText(what: string, text: string): string {
  if (typeof text !== 'string') throw new TypeError(`${what} is ${show(text)}, want a string`);
  if (!text.isWellFormed()) throw new TypeError(`${what} has a lone surrogate, which UTF-8 cannot encode`);
  return text;
}

export function checkSeconds(what: string, seconds: number, limit = 100 * 365 * 86400): number {
  if (typeof seconds === 'number' && seconds > 0 && seconds <= limit) return seconds;
  throw new RangeError(`${what} is ${show(seconds)}, want seconds: more than 0, and at most ${limit}`);
}

export function checkInteger(what: string, n: bigint | number): bigint {
  if (typeof n === 'bigint' || Number.isSafeInteger(n)) return BigInt(n);
  throw new TypeError(`${what} is ${show(n)}, want a bigint or a safe integer`);
}

export function toBytes(value: Value): Uint8Array {
  if (typeof value === 'string') return new TextEncoder().encode(value);
  if (value instanceof Uint8Array) return value;
  if (value instanceof ArrayBuffer) return new Uint8Array(value);
  throw new TypeError(`a value is ${show(value)}, want a string or bytes: use String() or JSON.stringify()`);
}

export function encodeKey(key: string): string {
  return JSON.stringify(checkText('a key', key));
}

export function encodePair(key: string, value: Value): string {
  if (typeof value === 'string') return `{"key":${encodeKey(key)},"value":${JSON.stringify(checkText('a value', value))}}`;
  return `{"key":${encodeKey(key)},"value_base64":"${toBytes(value).toBase64()}"}`;
}

export function encodeChange(change: Change): string {
  const { key, value, ttl, ifVersion } = checkOptions(change, 'key', 'value', 'delete', 'ttl', 'ifVersion');
  let fields = value === undefined ? `{"key":${encodeKey(key)}` : encodePair(key, value).slice(0, -1);
  if (change.delete) fields += ',"delete":true';
  if (ttl !== undefined) fields += `,"ttl":${ttl === 0 ? 0 : checkSeconds('ttl', ttl)}`;
  if (ifVersion !== undefined) fields += `,"if_version":${checkInteger('ifVersion', ifVersion)}`;
  return fields + '}';
}

/** Refuses unknown options. In JavaScript, a misspelt condition or TTL would otherwise be ignored. */
export function checkOptions<T extends object>(options: T, ...allowed: (keyof T & string)[]): T {
  const known = (name: string): boolean => (allowed as string[]).includes(name);
  const wrong = typeof options === 'object' && options !== null ? Object.keys(options).find(name => !known(name)) : options;
  if (wrong !== undefined) throw new TypeError(`got the option ${show(wrong)}, want an object with ${allowed.join(', ')}`);
  return options;
}
