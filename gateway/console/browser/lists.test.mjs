// The lists of buckets and keys.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { overflows, start } from './console.mjs'

const cluster = await start({ nodes: 1 })
const narrow = { viewport: { width: 360, height: 740 } }
const evil = '<img src=x onerror=alert(1)>'
const rowsOf = page => page.$$eval('#keys tbody tr', rows => rows.map(row => [...row.cells].map(cell => cell.textContent)))
const previewed = (page, count) => page.waitForFunction(count => document.querySelectorAll('#keys td:last-child:not(:empty)').length === count, count)

test('each key has a size, a TTL and a preview', async t => {
	await cluster.fill('kinds', [
		{ key: 'binary', value_base64: Buffer.alloc(2048, 0xfe).toString('base64') },
		{ key: 'empty', value: '' },
		{ key: 'hash', fields: { [evil]: evil, b: '2', c: '3', d: '4', e: '5', f: '', g: '7' } },
		{ key: 'long', value: 'é'.repeat(1 << 20) },
		{ key: 'markup', value: evil + '\n\u202e' },
		{ key: 'session', value: 'x', ttl: 7 * 86400 + 5400 },
		{ key: 'w'.repeat(300), value: '1' },
	])
	const page = await cluster.open(t, '/keys?bucket=kinds', narrow)
	await previewed(page, 7)
	assert.deepEqual((await rowsOf(page)).slice(0, 6), [
		['binary', '2.0 KiB', 'none', `binary ${Array(24).fill('fe').join(' ')}…`],
		['empty', '0 bytes', 'none', '(empty)'],
		['hash', '158 bytes', 'none', `hash, 7 fields ${evil}: ${evil}, b: 2, c: 3, d: 4, e: 5, f: (empty), …`],
		['long', '2.0 MiB', 'none', 'é'.repeat(60) + '…'],
		['markup', '32 bytes', 'none', evil + '\\n\\u202e'],
		['session', '1 byte', '7 d 1 h', 'x'],
	])
	assert.equal(await page.locator('img').count(), 0)
	assert.equal(await page.textContent('#found'), '7 keys')
	assert.equal(await page.isVisible('#sample'), false)
	assert.equal(await overflows(page), false)
})

test('keys that look alike are shown apart, as Batch accepts them', async t => {
	const keys = {
		'bin\ue0ff\ue0fe': 'bin\\ue0ff\\ue0fe', 'bin\ue0fe\ue0ff': 'bin\\ue0fe\\ue0ff', // binary Redis keys
		'a b': 'a b', 'a\u00a0b': 'a\\u00a0b', 'a b ': 'a b\\u0020', 'a\u200db': 'a\\u200db', 'a\u3164': 'a\\u3164', 'a\u{e0041}': 'a\\udb40\\udc41',
		'👩‍👧 ❤️ 1️⃣ é': '👩‍👧 ❤️ 1️⃣ é',
	}
	await cluster.fill('odd\u202e', Object.keys(keys).map(key => ({ key, value: 'v' })))
	const page = await cluster.open(t, '/keys?bucket=odd%E2%80%AE')
	await previewed(page, Object.keys(keys).length)
	assert.deepEqual((await rowsOf(page)).map(row => row[0]).sort(), Object.values(keys).sort())
	assert.equal(await page.textContent('#bucket'), 'odd\\u202e')

	await page.click('#keys a:has-text("ue0ff") >> nth=0')
	await page.waitForSelector('#content')
	assert.equal(await page.title(), 'bin\\ue0fe\\ue0ff – odd\\u202e – manykv')
	await page.click('nav a:text-is("Batch")')
	await page.fill('#lines', Object.values(keys).map(key => `"${key}"`).join('\n'))
	await page.click('#run')
	await page.waitForSelector('#sum:text-is("9 keys")')
})

test('previews of large values pause', async t => {
	await cluster.fill('large', Array.from({ length: 25 }, (_, i) => ({ key: `k${i}`, value: '' })))
	const page = await cluster.open(t, 'about:blank')
	await page.route('**/*:preview', route => route.fulfill({ // storing 200 MiB would take too long
		json: route.request().postDataJSON().map((key, i) => i ? { key, size: 8 << 20, start: { text: 'v', truncated: true } } : null),
	}))
	await page.goto('/keys?bucket=large')
	for (const count of [10, 20]) {
		await page.waitForSelector('#resume')
		assert.equal((await rowsOf(page)).filter(row => row[3]).length, count)
		await page.click('#resume')
	}
	await previewed(page, 25)
	assert.equal(await page.isVisible('#resume'), false)
	assert.deepEqual((await rowsOf(page))[0], ['k0', '', '', 'deleted or expired'])
})

test('buckets come first, and are searched while typing', async t => {
	for (let i = 100; i < 160; i++) await cluster.fill(`shop-${i}`, [])
	await cluster.fill(evil + 'w'.repeat(200), [])
	const page = await cluster.open(t, '/', narrow)
	const names = () => page.locator('#buckets tbody a').allTextContents()
	assert.deepEqual(await page.locator('h2').allTextContents(), ['Buckets', 'Nodes', 'Load', 'Activity', 'Shards'])
	assert.equal((await names())[0], evil + 'w'.repeat(200))
	await page.waitForSelector('#plots canvas')
	assert.equal(await overflows(page), false)

	await page.click('#search')
	await page.keyboard.type('SHOP-')
	await page.waitForSelector('#pages:has-text("1–10 of 60")')
	await page.keyboard.type('15') // the field has kept its focus
	await page.waitForSelector('#pages:empty', { state: 'attached' })
	assert.deepEqual(await names(), Array.from({ length: 10 }, (_, i) => `shop-15${i}`))

	await page.fill('#search', 'shop')
	await page.click('#pages a[href*="search=shop&"]:text("Next")')
	await page.waitForSelector('#pages:has-text("11–20 of 60")')
	await page.waitForResponse(response => response.request().resourceType() === 'fetch' && response.url() === page.url())
	assert.equal((await names())[0], 'shop-110', 'a refresh keeps the page')
	assert.equal(await page.inputValue('#search'), 'shop')

	await page.fill('#search', evil + '!')
	await page.waitForSelector('#buckets:has-text("No bucket that you may read")')
	assert.equal(await page.textContent('#buckets q'), evil + '!')
	assert.equal(await page.locator('img').count(), 0)
})

test('buckets are searched without scripts', async t => {
	await cluster.fill('needle', [])
	const page = await cluster.open(t, '/', { javaScriptEnabled: false })
	await page.fill('#search', 'eedl')
	await page.press('#search', 'Enter')
	await page.waitForURL(/search=eedl/)
	assert.deepEqual(await page.locator('#buckets tbody a').allTextContents(), ['needle'])
})
