// What programs do with node-redis: see common.js.
const { createClient, RESP_TYPES, WatchError } = require('redis');
const { address, tls, run, check, pipelined, heard, sleep } = require('./common.js');

const open = async options => {
	const redis = createClient({
		socket: { ...address, ...tls && { tls: true, ...tls } },
		username: process.env.REDIS_USER, password: process.env.REDIS_SECRET, ...options,
	});
	redis.on('error', () => { }); // it connects again
	return await redis.connect();
};

async function everything(redis, other) {
	await redis.set('node:a', 'ä');
	check('get', await redis.get('node:a'), 'ä');
	const bytes = Buffer.from('node:\0\xff\r\n\x80', 'latin1');
	await redis.set(bytes, bytes);
	check('bytes', (await redis.withTypeMapping({ [RESP_TYPES.BLOB_STRING]: Buffer }).get(bytes)).equals(bytes), true);
	await redis.mSet({ 'node:b': '1', 'node:c': '2', 'node:d': '3' });
	check('mget', await redis.mGet(['node:b', 'node:none', 'node:d']), ['1', null, '3']);

	// Commands of one turn of the event loop are a pipeline.
	const answers = [];
	for (let i = 0; i < 1000; i++) answers.push(redis.set(`node:many:${i}`, i));
	for (let i = 0; i < 1000; i++) answers.push(redis.get(`node:many:${i}`));
	check('pipeline', await Promise.all(answers), pipelined);

	const found = [];
	for await (const keys of redis.scanIterator({ MATCH: 'node:many:*', COUNT: 100 })) found.push(...keys);
	check('scan', [found.length, new Set(found).size], [1000, 1000]);

	await redis.watch('node:a');
	await other.set('node:a', 'changed');
	check('lost lock', await redis.multi().set('node:a', 'mine').exec().catch(err => err instanceof WatchError), true);
	await redis.watch('node:a');
	check('lock', await redis.multi().set('node:a', 'mine').get('node:a').exec(), ['OK', 'mine']);
	check('several keys', await redis.multi().setEx('node:x', 60, '1').incr('node:y').incr('node:x').exec(), ['OK', 1, 2]);

	check('hset', await redis.hSet('node:hash', { a: 'ä', b: '2' }), 2);
	check('hmget', await redis.hmGet('node:hash', ['b', 'none']), ['2', null]);
	check('hgetall', await redis.hGetAll('node:hash'), { a: 'ä', b: '2' });
	check('hdel', await redis.hDel('node:hash', ['a', 'b']), 2);

	const messages = [], subscriber = await redis.duplicate().connect();
	await subscriber.pSubscribe('__keyspace@0__:node:t*', (text, channel) => messages.push([channel, text]));
	await redis.set('node:told', '1');
	await redis.del('node:told');
	await heard(messages, 'node:told');
	await subscriber.close();
	await caches(other);

	await redis.set('node:brief', '1', { expiration: { type: 'PX', value: 60_000 } });
	check('ttl', await redis.pTTL('node:brief').then(ms => ms > 0 && ms <= 60_000), true);
	await redis.pExpire('node:brief', 100);
	while (await redis.exists('node:brief')) await sleep(20); // the test's deadline ends it
	await redis.del([...found, bytes, 'node:x', 'node:y']);
}

// caches reads a value from the memory of this process until another client changes it.
async function caches(other) {
	const redis = await open({ clientSideCache: { ttl: 0, maxEntries: 0, evictPolicy: 'LRU', recordStats: true } });
	await other.set('node:cached', '1');
	const hits = () => redis.clientSideCache.stats().hitCount;
	for (let n = 0; n < 1000 && hits() < 10; n++) check('cached', await redis.get('node:cached'), '1');
	check('hits', hits(), 10);
	await other.set('node:cached', '2');
	for (let n = 0; n < 200 && await redis.get('node:cached') === '1'; n++) await new Promise(done => setTimeout(done, 50));
	check('changed', await redis.get('node:cached'), '2');
	await redis.close();
}

run({
	open, everything,
	versions: [{}, { RESP: 2 }], // 3 is the default
	close: redis => redis.close(),
	once: {}, // what it does anyway
	swap: async (redis, key) => {
		await redis.watch(key);
		const n = Number(await redis.get(key));
		return await redis.multi().set(key, String(n + 1)).exec().then(() => true, err => {
			if (err instanceof WatchError) return false;
			throw err;
		});
	},
});
