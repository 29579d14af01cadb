// What programs do with ioredis: see common.js.
const Redis = require('ioredis');
const { address, nodes, tls, run, check, rejects, pipelined, heard, sleep } = require('./common.js');

const { REDIS_USER: username, REDIS_SECRET: password } = process.env;
const server = !process.env.REDIS_SENTINELS ? address : {
	name: 'mymaster', sentinels: nodes, sentinelUsername: username, sentinelPassword: password, sentinelTLS: tls, enableTLSForSentinelMode: !!tls,
};

const open = options => {
	const redis = new Redis({ ...server, tls, username, password, ...options });
	redis.on('error', () => { }); // it connects again
	return redis;
};

async function everything(redis, other) {
	await redis.set('io:a', 'ä');
	check('get', await redis.get('io:a'), 'ä');
	const bytes = Buffer.from('io:\0\xff\r\n\x80', 'latin1');
	await redis.set(bytes, bytes);
	check('bytes', (await redis.getBuffer(bytes)).equals(bytes), true);
	await redis.mset({ 'io:b': 1, 'io:c': 2, 'io:d': 3 });
	check('mget', await redis.mget('io:b', 'io:none', 'io:d'), ['1', null, '3']);

	const pipeline = redis.pipeline();
	for (let i = 0; i < 1000; i++) pipeline.set(`io:many:${i}`, i);
	for (let i = 0; i < 1000; i++) pipeline.get(`io:many:${i}`);
	const answers = await pipeline.exec();
	check('pipeline', answers.map(([err, got]) => err ?? got), pipelined);

	const found = [];
	for await (const keys of redis.scanStream({ match: 'io:many:*', count: 100 })) found.push(...keys);
	check('scan', [found.length, new Set(found).size], [1000, 1000]);

	await redis.watch('io:a');
	await other.set('io:a', 'changed');
	check('lost lock', await redis.multi().set('io:a', 'mine').exec(), null);
	await redis.watch('io:a');
	check('lock', await redis.multi().set('io:a', 'mine').get('io:a').exec(), [[null, 'OK'], [null, 'mine']]);
	check('several keys', await redis.multi().set('io:x', 1, 'EX', 60).incr('io:y').incr('io:x').exec(), [[null, 'OK'], [null, 1], [null, 2]]);

	check('hset', await redis.hset('io:hash', { a: 'ä', b: 2 }), 2);
	check('hmget', await redis.hmget('io:hash', 'b', 'none'), ['2', null]);
	check('hgetall', await redis.hgetall('io:hash'), { a: 'ä', b: '2' });
	check('hdel', await redis.hdel('io:hash', 'a', 'b'), 2);

	const messages = [], subscriber = redis.duplicate();
	subscriber.on('message', (...message) => messages.push(message));
	await subscriber.subscribe('__keyspace@0__:io:told');
	await redis.set('io:told', 1);
	await redis.del('io:told');
	await heard(messages, 'io:told');
	await subscriber.unsubscribe();
	check('after unsubscribing', await subscriber.get('io:told'), null);
	await rejects('an ordinary channel', 'there is no PUBLISH', () => subscriber.subscribe('news'));
	await subscriber.quit();

	await redis.set('io:brief', 1, 'PX', 60_000);
	check('ttl', await redis.pttl('io:brief').then(ms => ms > 0 && ms <= 60_000), true);
	await redis.pexpire('io:brief', 100);
	while (await redis.exists('io:brief')) await sleep(20); // the test's deadline ends it
	await redis.del(...found, bytes, 'io:x', 'io:y');
}

run({
	open, everything,
	versions: [{}, { protocol: 2 }], // 3 is the default
	close: redis => redis.quit(),
	// Commands that were under way when a connection broke are not sent again.
	once: { autoResendUnfulfilledCommands: false },
	swap: async (redis, key) => {
		await redis.watch(key);
		const n = Number(await redis.get(key));
		return await redis.multi().set(key, n + 1).exec() !== null;
	},
});
