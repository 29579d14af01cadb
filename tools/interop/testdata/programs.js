// Ordinary programs for Node. They must print the same with a cluster as with Redis: see programs_test.go.
const Redis = require('ioredis');
const Redlock = require('redlock');
const { createClient, WatchError } = require('redis');
const { RateLimiterRedis, RateLimiterUnion } = require('rate-limiter-flexible');
const { nodes } = require('./common.js');

const times = (n, work) => Promise.all(Array.from({ length: n }, (_, i) => work(i)));

// together has all clients do some rounds at the same time.
const together = (clients, rounds, work) => times(clients.length, async i => {
	for (let round = 0; round < rounds; round++) await work(clients[i], i, round);
});

async function ioredis(clients) {
	const [one, two] = clients;
	let mixtures = 0;
	for (let round = 0; round < 100; round++) {
		await together(clients, 1, (redis, i) => i ? redis.mset({ 'io:left': i, 'io:right': i }) : redis.multi().del('io:left').del('io:right').exec());
		mixtures += new Set(await one.mget('io:left', 'io:right')).size - 1;
	}
	console.log('ioredis, mixtures:', mixtures);

	await together(clients, 20, async redis => {
		for (let done = null; !done;) {
			await redis.watch('io:next', 'io:log');
			const id = Number(await redis.get('io:next')) + 1;
			done = await redis.multi().set('io:next', id).append('io:log', `${id} `).exec();
		}
	});
	console.log('a log without gaps:', await two.get('io:log'));

	for (const redis of clients) {
		redis.defineCommand('move', { numberOfKeys: 2, lua: `redis.call('decrby', KEYS[1], ARGV[1]) return redis.call('incrby', KEYS[2], ARGV[1])` });
	}
	await together(clients, 20, (redis, i) => redis.multi().move('io:from', 'io:to', i + 1).move('io:to', 'io:fees', 1).exec());
	console.log('scripts in transactions:', await one.pipeline().mget('io:from', 'io:to', 'io:fees').rename('io:fees', 'io:paid').get('io:paid').exec());
}

async function nodeRedis(clients) {
	// Commands of one turn of the event loop are a pipeline, and each depends on the one before.
	const [one, two] = clients;
	await Promise.all([one.set('node:step:0', 'baton'), times(100, i => one.rename(`node:step:${i}`, `node:step:${i + 1}`))]);
	console.log('node-redis, a chain of renames:', await two.mGet(['node:step:0', 'node:step:99', 'node:step:100']));

	let booked = 0;
	await together(clients, 20, async (redis, i, round) => {
		if (await redis.mSetNX({ [`node:seat:${round}:a`]: `${i}`, [`node:seat:${round}:b`]: `${i}` })) booked++;
		for (let done = false; !done;) {
			await redis.watch(['node:here', 'node:there']);
			const [here, there] = (await redis.mGet(['node:here', 'node:there'])).map(Number);
			done = await redis.multi().set('node:here', `${there + 1}`).set('node:there', `${here}`).exec().catch(err => {
				if (!(err instanceof WatchError)) throw err;
			});
		}
	});
	console.log('pairs of seats:', booked, 'swaps:', await two.mGet(['node:here', 'node:there']));
}

// philosophers lock two of three forks at a time, and count their meals in a way that is only right under the lock.
async function philosophers(clients) {
	await together(clients, 10, async (redis, i) => {
		const forks = [i, (i + 1) % 3].map(fork => `fork:${fork}`);
		const lock = await new Redlock([redis], { retryCount: 10_000, retryDelay: 10, retryJitter: 10 }).lock(forks, 60_000);
		await redis.set('meals', Number(await redis.get('meals')) + 1);
		await (await lock.extend(60_000)).unlock();
	});
	console.log('redlock, meals:', await clients[0].get('meals'), 'forks in use:', await clients[0].exists('fork:0', 'fork:1', 'fork:2'));
}

async function limits(name, clients, options) {
	const limiter = (storeClient, points) => new RateLimiterRedis({ storeClient, keyPrefix: `${name}:${points}`, points, duration: 600, ...options });
	const unions = clients.map(client => new RateLimiterUnion(limiter(client, 7), limiter(client, 100)));
	const allowed = await times(30, i => unions[i % 3].consume('ann').then(() => true, refusals => {
		const failure = Object.values(refusals).find(refusal => refusal instanceof Error);
		if (failure) throw failure;
	}));
	const other = limiter(clients[1], 100);
	console.log(`rate-limiter-flexible with ${name}:`, allowed.filter(Boolean).length,
		(await other.reward('ann', 5)).consumedPoints, (await other.get('ann')).remainingPoints, await other.delete('ann'));
}

async function main() {
	const io = nodes.map(node => new Redis(node));
	const node = await Promise.all(nodes.map(socket => createClient({ socket }).connect()));
	await ioredis(io);
	await nodeRedis(node);
	await philosophers(io);
	await limits('ioredis', io);
	await limits('node-redis', node, { useRedisPackage: true });
	await Promise.all([...io.map(redis => redis.quit()), ...node.map(redis => redis.close())]);
}

main();
