// Makes the pictures in docs/console.md from a real cluster under load: make console-pictures

import { test } from 'node:test'
import { fileURLToPath } from 'node:url'
import { start } from './console.mjs'

const cluster = await start()
const addUser = async (name, ...roles) => /mkv_\S+/.exec(await cluster.manykv('user', 'add', name, '--secret', ...roles))[0]
const callAs = (secret, method, path, body) => fetch(`${cluster.url()}/v1/buckets/${path}`, {
	method, body: JSON.stringify(body), headers: { Authorization: `Bearer ${secret}` },
}).then(answer => answer.text())

const save = (page, name, options) => page.screenshot({ ...options, path: fileURLToPath(new URL(`../../../docs/${name}.png`, import.meta.url)) })

test('pictures', async t => {
	for (const bucket of ['carts', 'features', 'orders', 'sessions', 'staging']) await cluster.fill(bucket, [])
	await cluster.fill('thumbnails', Array.from({ length: 900 }, (_, i) => ({ key: `small/${i}.png`, value: 'x'.repeat(10_000) })))
	await cluster.fill('features', [{ key: 'flags', value: 'x'.repeat(900) }])
	const png = Buffer.concat([Buffer.from('89504e470d0a1a0a0000000d49484452', 'hex'), Buffer.alloc(48_000)]).toString('base64')
	await cluster.fill('users', Array.from({ length: 400 }, (_, i) => [
		{ key: `user/${1000 + i}/avatar`, value_base64: png },
		{ key: `user/${1000 + i}/profile`, fields: { name: ['Ada', 'Grace', 'Edsger'][i % 3], plan: i % 4 ? 'free' : 'team', logins: String(i * 7 % 89) } },
		{ key: `user/${1000 + i}/session`, value: JSON.stringify({ cart: [`A-${i % 40}`], locale: 'en-GB', theme: 'dark' }), ttl: 900 + i * 211 },
	][i % 3]))
	for (let i = 1001; i < 1031; i++) {
		await cluster.manykv('set', 'orders', `europe/${i}`, JSON.stringify({ id: i, customer: `c-${i * 7 % 89}`, items: [{ sku: 'A-17', count: i % 3 + 1 }], paid: i % 4 > 0 }))
	}

	const httpCredentials = { username: '', password: await addUser('client', '--role', 'admin', '--bucket', '*') }
	const sized = height => ({ httpCredentials, viewport: { width: 1100, height } })
	const shop = await addUser('shop', '--role', 'write', '--bucket', '*')
	const ann = await addUser('ann', '--role', 'admin', '--bucket', 'staging')
	await cluster.manykv('bucket', 'set', 'thumbnails', '--quota', '10MiB')
	await cluster.manykv('bucket', 'set', 'sessions', '--quota', '64MiB')
	const some = (count, element) => Array.from({ length: count }, () => element(Math.floor(Math.random() * 1e6)))
	const shopping = setInterval(() => Promise.all([
		callAs(shop, 'POST', 'features:get-many', some(200, () => 'flags')),
		callAs(shop, 'POST', 'users:get-many', some(20, n => `user/${1000 + n % 2 * 3}/avatar`)),
		callAs(shop, 'POST', 'sessions:set-many', some(100, n => ({ key: `session/${n}`, value: 'x'.repeat(200) }))),
	]).catch(() => {}), 100)
	t.after(() => clearInterval(shopping))
	const load = cluster.manykv('bench', '--callers', '1', '--keys', '5000', '--duration', '40s', '--ops', 'mixed,get-many,set-many')
	const page = await cluster.open(t, '/', sized(790))
	await page.waitForTimeout(100_000)
	await callAs(ann, 'DELETE', 'orders')
	await callAs(ann, 'DELETE', 'staging')
	await page.goto('/?sort=bytes')
	await page.waitForTimeout(5000)
	await save(page, 'console')
	await save(page.locator('section[aria-labelledby=h-activity]'), 'console-activity')
	await page.selectOption('#plotted', { label: 'Each node' })
	await page.waitForSelector('#plots section:nth-child(3) canvas')
	await save(page.locator('#load'), 'console-nodes')
	await page.goto('/top')
	await save(page, 'console-top', { fullPage: true })
	await page.close()
	await load
	clearInterval(shopping)

	const keys = await cluster.open(t, '/keys?bucket=users', sized(510))
	await keys.waitForSelector('#keys tr:last-child td:last-child:not(:empty)')
	await save(keys, 'console-keys')

	const value = await cluster.open(t, '/value?bucket=orders&key=europe/1007', sized(510))
	await value.waitForSelector('#content:not([hidden])')
	await save(value, 'console-value')

	const batch = await cluster.open(t, '/batch?bucket=orders', sized(690))
	await batch.fill('#lines', 'europe/1001\neurope/1002\neurope/2001\neurope/1004')
	await batch.click('#run')
	await batch.waitForSelector('#outcomes td')
	await save(batch, 'console-batch')

	cluster.kill(3)
	const alert = await cluster.open(t, 'about:blank', { ...sized(800), colorScheme: 'dark' })
	await alert.route('/', async route => { // hides the test's temporary directory
		const response = await route.fetch()
		await route.fulfill({ response, body: (await response.text()).replaceAll(cluster.file(''), '/home/ann/cluster') })
	})
	await alert.goto('/')
	await alert.waitForSelector('.alert:has-text("nothing is listening")')
	await alert.waitForSelector('.alert:has-text("no leader")', { state: 'detached' })
	await alert.waitForSelector('#plots canvas')
	await save(alert, 'console-alert')
	await alert.unrouteAll({ behavior: 'wait' })
})
