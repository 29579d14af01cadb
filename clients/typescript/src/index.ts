/**
 * The client of manykv, a replicated, sharded key-value store whose calls take many keys.
 *
 *     const prices = connect({ urls: 'http://127.0.0.1:9400' }).bucket('prices');
 *     await prices.setMany({ a: '1', b: '2' });
 *     const [a, c] = await prices.getMany(['a', 'c']);
 *
 * Calls fail over to other nodes, and a resent write is applied once. The client needs only `fetch`.
 * @module
 */
export { connect } from './bucket.ts';
export type { Bucket, CallOptions, Client, Conditional, Expiring, PartialRead, WatchEvent } from './bucket.ts';
export { BatchError, ManykvError } from './errors.ts';
export type { ConnectOptions } from './nodes.ts';
export type { Change, Entry, Value } from './values.ts';
