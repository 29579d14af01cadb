// What the programs in this folder share: the environment says whom to connect to, one
// node or several, the argument what to do.
//
//	check  everything that a client is used for, once with each version of the protocol
//	count  increments until the standard input ends, prints the kind of each increment, and then their sums

exports.nodes = process.env.REDIS_ADDR.split(',').map(address => {
	const [host, port] = address.split(':');
	return { host, port: Number(port) };
});
exports.address = exports.nodes[0];
exports.tls = process.env.REDIS_CA && { ca: require('node:fs').readFileSync(process.env.REDIS_CA) };

let checks = 0;
const check = exports.check = (what, got, want) => {
	checks++;
	require('node:assert').deepStrictEqual(JSON.stringify(got), JSON.stringify(want), `${what}: got ${JSON.stringify(got)}, want ${JSON.stringify(want)}`);
};

// rejects wants a call to fail with an error that has a word in it, perhaps as its cause.
exports.rejects = async (what, word, call) => {
	const answer = await call().catch(err => [err, err.previousErrors, err.replies].join());
	check(what, String(answer).includes(word) || String(answer), true);
};

// pipelined is what 1,000 SETs and as many GETs of these values answer.
exports.pipelined = [...Array(1000).fill('OK'), ...Array.from({ length: 1000 }, (_, i) => String(i))];

// heard waits until a subscriber has been told of a key that was set and deleted.
exports.heard = async (messages, key) => {
	for (let n = 0; messages.length < 2 && n < 200; n++) await sleep(50);
	check('notifications', messages, [[`__keyspace@0__:${key}`, 'set'], [`__keyspace@0__:${key}`, 'del']]);
};

const sleep = exports.sleep = ms => new Promise(done => setTimeout(done, ms));

exports.run = async client => {
	try {
		await (process.argv[2] === 'count' ? count(client) : checkAll(client));
	} catch (err) {
		console.error(err);
		process.exit(1);
	}
};

async function checkAll({ open, everything, versions, close }) {
	for (const version of versions) {
		const [redis, other] = [await open(version), await open(version)];
		await everything(redis, other);
		await Promise.all([close(redis), close(other)]);
	}
	console.log(`${checks} checks passed`);
}

const keys = 12; // as counters in redis_test.go

// count increments the same counters as other clients, by INCR and under an optimistic lock.
async function count({ open, close, once, swap }) {
	const until = new Promise(done => process.stdin.resume().on('end', done));
	let ended = false;
	until.then(() => ended = true);
	const made = {};
	const worker = async (kind, increment) => {
		const redis = await open(process.env.REDIS_ONCE ? once : {});
		let said;
		const sums = made[kind] = { made: 0, unknown: 0, failed: 0 };
		for (let n = 0; !ended; n++) {
			try {
				if (await increment(redis, `${process.env.REDIS_KEYS}:${kind}:${n % keys}`)) {
					sums.made++;
					console.log(kind);
				}
			} catch (err) {
				sums[certain(err) ? 'failed' : 'unknown']++;
				if (said !== String(err)) console.error(`${kind}: ${said = String(err)}`);
				await sleep(50);
			}
			await sleep(2);
		}
		await close(redis);
	};
	await Promise.all([worker('incr', (redis, key) => redis.incr(key)), worker('lock', swap)]);
	console.log(JSON.stringify(made));
}

// certain says whether nothing was applied.
const certain = err => /TRYAGAIN|LOADING|EXECABORT|ECONNREFUSED|offline|writeable|WATCH/i.test(err);
