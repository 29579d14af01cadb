// The page Batch.

import assert from 'node:assert/strict'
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
const open = t => cluster.open(t, '/batch?bucket=b', { expected: /status of (400|503)/ })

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

test('an expired pair is not called set', async t => {
	await cluster.fill('b', [{ key: 'old', value: 'kept' }])
	const page = await open(t)
	assert.deepEqual(await run(page, 'set', expired, pair('fresh')), [['old', 'skipped: already expired'], ['fresh', 'set']])
	assert.equal(await page.textContent('#sum'), '1 key set; 1 had already expired')
	assert.equal(await stored('old'), 'kept')
})

test('a failed batch tells the outcome of each key', async t => {
	const page = await open(t)
	await page.route('**/*:set-many', route => route.fulfill({
		status: 503, contentType: 'application/problem+json',
		json: { status: 503, code: 'unavailable', detail: 'no leader', applied: 2, expired: 1, failed: [{ key: 'b', outcome: 'unknown' }] },
	}))
	assert.deepEqual(await run(page, 'set', expired, ...[...'abcd'].map(pair)), [
		['old', 'skipped: already expired'], ['a', 'applied'], ['b', 'unknown'], ['c', 'applied'], ['d', 'not applied'],
	])
})
