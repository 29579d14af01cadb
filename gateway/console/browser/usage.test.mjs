// Who uses the cluster, and how much: sizes, quotas, the Top view and the audit trail.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { overflows, start } from './console.mjs'

const cluster = await start({ nodes: 1 })
const narrow = { viewport: { width: 360, height: 740 } }
const api = (path, options) => fetch(`${cluster.url()}/v1/buckets/${path}`, options)
const cellsOf = (page, row) => page.locator(row).first().locator('th, td').allTextContents()

const evil = '<img src=x onerror=alert(1)>\u202e'
const evilShown = '<img src=x onerror=alert(1)>\\u202e'
const key = evil + '\n\x1b[2J' + 'w'.repeat(60)
await cluster.fill(evil, [{ key, value: 'v'.repeat(5000) }])
await cluster.fill('many', Array.from({ length: 20 }, (_, i) => ({ key: `k${i + 10}`, value: 'v' })))
await cluster.fill('more', [{ key: 'k', value: 'v'.repeat(1023) }])

// read reads a key of each of two buckets until the test ends.
function read(t) {
	const many = (bucket, key) => api(`${encodeURIComponent(bucket)}:get-many`, { method: 'POST', body: JSON.stringify(Array(200).fill(key)) }).then(answer => answer.text())
	const timer = setInterval(() => Promise.all([many(evil, key), many('many', 'k10')]).catch(() => {}), 100)
	t.after(() => clearInterval(timer))
}

test('buckets have sizes and quotas, and are sorted by a click', async t => {
	assert.equal((await api('more?quota=1KiB', { method: 'PATCH' })).status, 204)
	const page = await cluster.open(t, '/', narrow)
	await page.waitForSelector('#buckets .off:has-text("100% of 1 KiB")')
	await page.click('#buckets thead a:text-is("Keys")')
	await page.waitForSelector('[aria-sort]:has-text("Keys")')
	assert.deepEqual((await cellsOf(page, '#buckets tbody tr')).slice(0, 4), ['many', '20', '80 B', '-'])
	await page.click('#buckets thead a:text-is("Size")')
	await page.waitForSelector('[aria-sort]:has-text("Size")')
	assert.equal((await cellsOf(page, '#buckets tbody tr'))[0], evilShown)
	assert.equal(await overflows(page), false)
	await page.fill('#search', 'e')
	await page.waitForSelector('#buckets a:text-is("many")', { state: 'detached' })
	assert.equal(await page.textContent('[aria-sort]'), 'Size', 'a search keeps the order')
})

test('a full bucket refuses writes, and the editor says why', async t => {
	for (const until = Date.now() + 30_000; (await api('more/keys/k', { method: 'PUT', body: 'v'.repeat(1023) })).status !== 507;) {
		assert(Date.now() < until, 'the quota has no effect')
		await new Promise(done => setTimeout(done, 200))
	}
	const page = await cluster.open(t, '/value?bucket=more&key=k', { expected: /status of 507/ })
	await page.fill('#value', 'v'.repeat(2000))
	await page.click('#save')
	assert.match(await page.locator('#trouble:visible').textContent(), /"more".*quota/)
})

test('the Top view refreshes itself, and shows keys as text', async t => {
	const page = await cluster.open(t, '/top', narrow)
	read(t)
	await page.waitForSelector('#top-keys tr:has-text("onerror")')
	assert.deepEqual((await cellsOf(page, '#top-keys tr:has-text("onerror")')).slice(0, 3), [`${evilShown}\\n\\x1b[2J${'w'.repeat(60)}`, evilShown, 'anonymous'])
	await page.waitForSelector('#top-values tr:has-text("4.9 KiB")')
	assert.equal(await page.locator('img').count(), 0)
	assert.equal(await overflows(page), false)
	await page.click('#top-buckets a:has-text("many")')
	await page.waitForSelector('#top-keys:not(:has-text("onerror")):has-text("k10")')
	await page.goto('/?sort=rate')
	await page.waitForSelector('#buckets tbody tr:first-child:has-text("onerror") td:last-child:has-text("iB")')
})

test('buckets show their cache hits', async t => {
	const page = await cluster.open(t, '/?sort=misses', narrow)
	read(t)
	await page.waitForSelector('#buckets tr:has-text("many") td:text-is("100%")')
	assert.equal((await cellsOf(page, '#buckets tr:has-text("many")'))[(await cellsOf(page, '#buckets tr')).indexOf('Misses/s')], '0')
	assert.match(await cluster.manykv('status'), /^many +\d+ +100% +0$/m)
	assert.equal(await overflows(page), false)
})

test('only admins see who deleted a bucket, and users see only their buckets', async t => {
	read(t)
	const add = async (name, ...roles) => ({ httpCredentials: { username: name, password: /mkv_\S+/.exec(await cluster.manykv('user', 'add', name, '--secret', ...roles))[0] } })
	const admin = await add('client', '--role', 'admin', '--bucket', '*')
	const ann = await add('ann', '--role', 'admin', '--bucket', 'm*')
	const asAnn = { headers: { Authorization: `Bearer ${ann.httpCredentials.password}` } }
	const page = await cluster.open(t, '/', admin)
	assert.equal((await api('more', { ...asAnn, method: 'DELETE' })).status, 204)
	assert.equal((await api(encodeURIComponent(evil), { ...asAnn, method: 'DELETE' })).status, 403)
	await page.waitForSelector('#actions tr:has-text("onerror"):has-text("bucket delete")')
	const rows = await page.locator('#actions tr:has-text("bucket delete")').allInnerTexts()
	assert.equal(rows.length, 2)
	assert.match(rows[0], /bucket delete <img.*\\u202e\s+(refused|denied).*ann\s+127\.0\.0\.1:\d+ http/)
	assert.match(rows[1], /bucket delete more\s.*ann\s+127\.0\.0\.1:\d+ http/)
	assert.equal(await page.locator('img').count(), 0)

	for (const path of ['/', '/top', '/activity']) {
		const hers = await cluster.open(t, path, ann)
		assert.doesNotMatch(await hers.innerText('main'), /onerror|bucket delete/)
		if (path !== '/top') assert.match(await hers.innerText('#events'), /start/)
	}
})
