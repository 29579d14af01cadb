// The page Batch.

import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { test } from 'node:test'
import { start } from './console.mjs'

const cluster = await start({ nodes: 1 })
await cluster.fill('b', [])
const api = cluster.url() + '/v1/buckets/b'
const stored = async key => {
	const answer = await fetch(`${api}/keys/?key=${encodeURIComponent(key)}`)
	return answer.ok ? Buffer.from(await answer.arrayBuffer()).toString() : null
}
const count = async () => (await (await fetch(api + ':count')).json()).count
const open = t => cluster.open(t, '/batch?bucket=b', { expected: /status of (400|404|412|503)|ERR_FAILED/ })

async function submit(page, what, lines) {
	await page.check(`[name=do][value=${what}]`)
	await page.fill('#lines', lines.join('\n'))
	await page.keyboard.press('Control+Enter')
}

// run runs a batch, and returns the cells of its outcomes.
async function run(page, what, ...lines) {
	await submit(page, what, lines)
	if (what === 'delete') await page.click('#yes')
	await page.waitForSelector('#outcomes:not([hidden])')
	return page.$$eval('#outcomes tbody tr', rows => rows.map(row => [...row.cells].map(cell => cell.textContent)))
}

// refusal runs a batch, and returns its error.
async function refusal(page, what, ...lines) {
	await submit(page, what, lines)
	await page.waitForSelector('#trouble')
	return page.textContent('#trouble')
}

test('values are stored and shown as they were entered', async t => {
	const page = await open(t)
	const values = {
		numbers: '{"id":9007199254740993,"p":1.10,"e":1e400,"z":-0}',
		counter: '9223372036854775807',
		members: '{"b":1,"2":2,"b":3,"__proto__":4}',
		escapes: '["\\u00e9\\/"]',
	}
	const lines = Object.entries(values).map(([key, value]) => `{"key": "${key}", "value": ${value}}`)
	assert.deepEqual(await run(page, 'set', ...lines), Object.keys(values).map(key => [key, 'set']))
	for (const [key, value] of Object.entries(values)) assert.equal(await stored(key), value)
	assert.deepEqual(await run(page, 'get', ...Object.keys(values)), Object.entries(values))

	await run(page, 'set', '[{"key":"y z","value":"a\\r\\n<b>"},', '{"key":"bin","value_base64":"/w=="},', '{"key":"{x}h","fields":{"b":1.10,"2":9007199254740993}}]')
	assert.equal(await stored('y z'), 'a\r\n<b>')
	assert.deepEqual(await run(page, 'get', '{x}h', '', '"y z"', 'bin', 'none'), [
		['{x}h', 'hash, 2 fields b: 1.10, 2: 9007199254740993'], ['y z', 'a\\r\\n<b>'], ['bin', 'binary ff'], ['none', 'does not exist'],
	])
	assert.equal(await page.textContent('#sum'), '4 keys, 1 of them missing')
})

test('a malformed line is named, and nothing is written', async t => {
	const page = await open(t), before = await count()
	for (const line of ['{"key": "a b", "value": "1"', '{"key": 5, "value": "five"}', ' a 1', 'a 1', '{"key":"a","value":1,"value":2}', '{"key":"a","value":1,"tll":5}']) {
		assert.match(await refusal(page, 'set', '{"key":"good","value":"1"}', '', line), /^Nothing was done: line 3: /, line)
	}
	assert.equal(await count(), before)
	assert.match(await refusal(page, 'delete', 'a', '"b'), /^Nothing was done: line 2: /)
	assert.match(await refusal(page, 'get', '{"key": "a b", "value": "1"'), /^Nothing was done: line 1: /)
	assert.equal(await refusal(page, 'get', ' '), 'Enter at least one key.')
})

test('only keys that existed are called deleted', async t => {
	const page = await open(t), fill = () => cluster.fill('b', [{ key: 'x', value: '' }, { key: 'x y', value: '' }])
	await fill()
	assert.deepEqual(await run(page, 'delete', 'none', 'x', '"x y"', 'x'), [['none', 'did not exist'], ['x', 'deleted'], ['x y', 'deleted'], ['x', 'did not exist']])
	assert.equal(await page.textContent('#sum'), '2 keys deleted; the others did not exist')
	assert.deepEqual([await stored('x'), await stored('x y')], [null, null])

	await page.route('**/*:delete-many', route => fill().then(() => route.continue())) // after the page has looked
	assert.deepEqual(await run(page, 'delete', 'none', 'x'), [['none', 'deleted, if it existed'], ['x', 'deleted, if it existed']])
})

const expired = '{"key":"old","value":"new","expires":"2020-01-01T00:00:00Z"}'
const pair = key => `{"key":"${key}","value":""}`

test('an expired pair deletes its key, and is not called set', async t => {
	await cluster.fill('b', [{ key: 'old', value: 'older' }])
	const page = await open(t)
	assert.deepEqual(await run(page, 'set', expired, pair('fresh')), [['old', 'deleted: already expired'], ['fresh', 'set']])
	assert.equal(await page.textContent('#sum'), '1 key set; 1 had already expired')
	assert.equal(await stored('old'), null)
})

test('a failed batch tells the outcome of each key', async t => {
	const page = await open(t)
	await page.route('**/*:set-many', route => route.fulfill({
		status: 503, contentType: 'application/problem+json',
		json: { status: 503, code: 'unavailable', detail: 'no leader', applied: 2, expired: 1, failed: [{ key: 'b', outcome: 'unknown' }] },
	}))
	assert.deepEqual(await run(page, 'set', expired, ...[...'abcd'].map(pair)), [
		['old', 'deleted: already expired'], ['a', 'applied'], ['b', 'unknown'], ['c', 'applied'], ['d', 'not applied'],
	])
})

test('an edited hash does not overwrite the fields of other clients', async t => {
	const page = await open(t), fields = async () => (await (await fetch(api + ':get-many', { method: 'POST', body: '["cart"]' })).json())[0].fields
	const edited = async () => {
		await page.goto('/value?bucket=b&key=cart')
		await page.waitForSelector('#fields td')
		const [download] = await Promise.all([page.waitForEvent('download'), page.click('#download')])
		const line = await readFile(await download.path(), 'utf8')
		await page.click('#fields a')
		return line.replace('"a":"1"', '"a":"9"')
	}
	await cluster.fill('b', [{ key: 'cart', fields: { a: '1', b: '2' } }])
	const outdated = await edited()
	await cluster.fill('b', [{ key: 'cart', fields: { a: '1', b: '2', c: '3' } }])
	assert.deepEqual(await run(page, 'set', outdated, pair('beside')), [['cart', 'conflict: not set'], ['beside', 'applied']])
	assert.match(await page.textContent('#trouble'), /^The keys with a conflict have changed/)
	assert.deepEqual(await fields(), { a: '1', b: '2', c: '3' })

	await submit(page, 'delete', [outdated])
	await page.click('#yes')
	await page.waitForSelector('#trouble:has-text("Nothing was done: Delete cannot check")')

	const current = await edited()
	assert.deepEqual(await run(page, 'set', current, current.replace('"9"', '"8"')), [['cart', 'applied'], ['cart', 'conflict: not set']])
	assert.deepEqual(await fields(), { a: '9', b: '2', c: '3' })

	const deleted = await edited()
	await fetch(api + '/keys/cart', { method: 'DELETE' })
	assert.deepEqual(await run(page, 'set', deleted), [['cart', 'conflict: not set']])
})

test('the input and the outcomes survive a visit to a key, and a reload', async t => {
	await cluster.fill('b', [{ key: '<img src=x>\r\n', value: '<b>\n' }])
	const page = await open(t), lines = ['"<img src=x>\\r\\n"', 'none']
	await run(page, 'get', ...lines)
	const state = async () => [await page.inputValue('#lines'), await page.textContent('#run'), await page.textContent('#sum'), await page.innerHTML('#outcomes tbody')]
	const before = await state()
	await page.click('#outcomes a')
	await page.waitForSelector('#content')
	await page.goBack()
	await page.waitForSelector('#earlier:has-text("at ")')
	assert.deepEqual(await state(), before)

	const warnings = []
	page.on('dialog', dialog => warnings.push(dialog.type()) && dialog.accept())
	await page.check('[name=do][value=set]')
	await page.fill('#lines', pair('unsent'))
	await page.click('nav a:text-is("Keys")')
	await page.click('nav a:text-is("Batch")')
	await page.click('#lines')
	assert.deepEqual(warnings, [], 'a link loses nothing')
	await page.reload()
	assert.deepEqual(warnings, ['beforeunload'], 'closing the tab would')
	assert.deepEqual((await state()).slice(0, 2), [pair('unsent'), 'Set'])
})

test('errors are in the user’s terms', async t => {
	const page = await open(t)
	for (const line of ['{“key”: “a”, “value”: “1”}', '{"key": "a", "value": “1”}']) {
		assert.match(await refusal(page, 'set', line), /got '“'.*JSON needs straight quotes/)
	}
	await page.route('**/*:set-many', route => route.abort())
	assert.match(await refusal(page, 'set', pair('a')), /does not respond.*may or may not have been changed/)
})
