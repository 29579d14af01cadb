// Makes the pictures in docs/console.md from a real cluster under load: make console-pictures

import { test } from 'node:test'
import { fileURLToPath } from 'node:url'
import { start } from './console.mjs'

const cluster = await start()
const light = { viewport: { width: 1100, height: 800 } }
const dark = { ...light, colorScheme: 'dark' }

const save = (page, name) => page.screenshot({ path: fileURLToPath(new URL(`../../../docs/${name}.png`, import.meta.url)) })

test('pictures', async t => {
	for (const bucket of ['carts', 'features', 'orders', 'sessions', 'thumbnails']) await cluster.fill(bucket, [])
	const png = Buffer.concat([Buffer.from('89504e470d0a1a0a0000000d49484452', 'hex'), Buffer.alloc(48_000)]).toString('base64')
	await cluster.fill('users', Array.from({ length: 400 }, (_, i) => [
		{ key: `user/${1000 + i}/avatar`, value_base64: png },
		{ key: `user/${1000 + i}/profile`, fields: { name: ['Ada', 'Grace', 'Edsger'][i % 3], plan: i % 4 ? 'free' : 'team', logins: String(i * 7 % 89) } },
		{ key: `user/${1000 + i}/session`, value: JSON.stringify({ cart: [`A-${i % 40}`], locale: 'en-GB', theme: 'dark' }), ttl: 900 + i * 211 },
	][i % 3]))
	for (let i = 1001; i < 1031; i++) {
		await cluster.manykv('set', 'orders', `europe/${i}`, JSON.stringify({ id: i, customer: `c-${i * 7 % 89}`, items: [{ sku: 'A-17', count: i % 3 + 1 }], paid: i % 4 > 0 }))
	}
	const load = cluster.manykv('bench', '--callers', '1', '--keys', '5000', '--duration', '40s', '--ops', 'mixed,get-many,set-many')
	const page = await cluster.open(t, '/', light)
	await page.waitForTimeout(110_000)
	await save(page, 'console')
	await page.selectOption('#plotted', { label: 'Each node' })
	await page.waitForSelector('#plots section:nth-child(3) canvas')
	await save(page.locator('#load'), 'console-nodes')
	await page.close()
	await load

	const keys = await cluster.open(t, '/keys?bucket=users', { viewport: { width: 1100, height: 510 } })
	await keys.waitForSelector('#keys tr:last-child td:last-child:not(:empty)')
	await save(keys, 'console-keys')

	const value = await cluster.open(t, '/value?bucket=orders&key=europe/1007', { viewport: { width: 1100, height: 510 } })
	await value.waitForSelector('#content:not([hidden])')
	await save(value, 'console-value')

	const batch = await cluster.open(t, '/batch?bucket=orders', { viewport: { width: 1100, height: 690 } })
	await batch.fill('#lines', 'europe/1001\neurope/1002\neurope/2001\neurope/1004')
	await batch.click('#run')
	await batch.waitForSelector('#outcomes td')
	await save(batch, 'console-batch')

	cluster.kill(3)
	const alert = await cluster.open(t, '/', dark)
	await alert.waitForSelector('.alert:has-text("nothing is listening")')
	await alert.waitForSelector('.alert:has-text("no leader")', { state: 'detached' })
	await alert.waitForSelector('#plots canvas')
	await save(alert, 'console-alert')
})
