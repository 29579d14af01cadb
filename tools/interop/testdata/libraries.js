// What programs do with libraries that run scripts, and with a second database: see common.js.
const Redis = require('ioredis');
const Redlock = require('redlock');
const { createClient } = require('redis');
const { RateLimiterRedis } = require('rate-limiter-flexible');
const { nodes, run, check } = require('./common.js');

// open connects to the next node each time, as a load balancer does.
let opened = 0;
const open = async () => new Redis(nodes[opened++ % nodes.length]);

async function everything(redis, other) {
	await locks(redis, other);
	await limits('lib:ioredis', [redis, other]);
	const clients = [await nodeRedis(0), await nodeRedis(0)];
	await limits('lib:node-redis', clients, { useRedisPackage: true });
	await Promise.all(clients.map(client => client.close()));
	await databases(redis);
}

async function locks(redis, other) {
	const [mine, theirs] = [redis, other].map(client => new Redlock([client], { retryCount: 0 }));
	const lock = await mine.lock('lib:job', 60_000);
	check('a lock that another has', await theirs.lock('lib:job', 60_000).catch(err => err.name), 'LockError');
	const extended = await lock.extend(600_000);
	check('an extended lock', await other.pttl('lib:job') > 60_000, true);
	await extended.unlock();
	await (await theirs.lock(['lib:job:1', 'lib:job:2'], 60_000)).unlock();

	let inside = 0, most = 0;
	const patient = [redis, other].map(client => new Redlock([client], { retryCount: 1000, retryDelay: 10, retryJitter: 10 }));
	await Promise.all(Array.from({ length: 10 }, async (_, i) => {
		const lock = await patient[i % 2].lock('lib:section', 60_000);
		most = Math.max(most, ++inside);
		await new Promise(setImmediate);
		inside--;
		await lock.unlock();
	}));
	check('holders at once', most, 1);
}

// limits has clients of several nodes share one limit.
async function limits(keyPrefix, clients, options) {
	const limiters = clients.map(storeClient => new RateLimiterRedis({ storeClient, keyPrefix, points: 5, duration: 600, ...options }));
	const got = await Promise.all(Array.from({ length: 20 }, (_, i) =>
		limiters[i % 2].consume('ann').then(() => 'allowed', err => err.message ?? 'refused')));
	check(`calls under the limit of ${keyPrefix}`, got.sort(), [...Array(5).fill('allowed'), ...Array(15).fill('refused')]);
}

const nodeRedis = database => createClient({ socket: nodes[opened++ % nodes.length], database }).connect();

async function databases(orders) {
	const cache = new Redis({ ...nodes[0], db: 1 }), same = await nodeRedis(1);
	await orders.set('lib:order', 'paid');
	await cache.set('lib:order', 'cached');
	check('database 1 at another node', await same.get('lib:order'), 'cached');
	await same.flushDb();
	check('after FLUSHDB in database 1', [await cache.get('lib:order'), await orders.get('lib:order')], [null, 'paid']);
	await Promise.all([cache.quit(), same.close()]);
}

run({ open, everything, versions: [{}], close: redis => redis.quit() });
