// The editor changes only what its user changed, and says truthfully what has become of a key.

import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { test } from 'node:test'
import { overflows, start } from './console.mjs'

const cluster = await start({ nodes: 1 })
await cluster.fill('b', [])
const api = cluster.url() + '/v1/buckets/b'

const set = (key, value, more) => cluster.fill('b', [{ key, value, ...more }])
const remove = key => fetch(`${api}/keys/${key}`, { method: 'DELETE' })
const get = async key => (await (await fetch(api + ':get-many?details=true', { method: 'POST', body: JSON.stringify([key]) })).json())[0]
const pageOf = key => '/value?' + new URLSearchParams({ bucket: 'b', key })
const loaded = page => page.waitForSelector('#content:not([hidden])')
const saved = page => page.waitForSelector('#saved:text-is("Saved")')
const shownExpiry = page => page.$eval('#ends', ends => ends.selectedOptions[0].textContent)

async function open(t, key, options) {
	const page = await cluster.open(t, pageOf(key), { expected: /status of 4(12|04)|ERR_FAILED/, ...options })
	await loaded(page)
	return page
}

// hasTTL checks that a key has a TTL that began at this many seconds.
async function hasTTL(key, seconds) {
	const { ttl } = await get(key)
	assert(ttl > seconds / 2 && ttl <= seconds + 60, `got a TTL of ${ttl} s, want about ${seconds}`)
}

test('an edit of one byte changes one byte', async t => {
	const page = await cluster.open(t, 'about:blank')
	for (const value of [
		'{"msg":"he said \\"hi\\": ok","n":7}', '["a", "b", 7]', '{"a": 1, "b":[7 ,2]}', ' {"a":7}\r\n', '{ }\n7', '{\r\n\t"a": 7\r\n}',
		'{"id":9009199254940993,"p":1.10,"e":1e400,"p":"\\u00e9\\/","n":7}', '\ufeff[7]', '['.repeat(3000) + '7' + ']'.repeat(3000),
	]) {
		await set('json', value)
		await page.goto(pageOf('json'))
		await loaded(page)
		await page.$eval('#value', area => {
			area.value = area.value.replace('7', '8')
			area.dispatchEvent(new Event('input'))
		})
		await page.click('#save')
		await saved(page)
		assert.equal((await get('json')).value, value.replace('7', '8'))
	}
})

test('JSON that is entered on one line is stored as it is', async t => {
	await set('line', '{"a":1}')
	const page = await open(t, 'line')
	await page.fill('#value', '{ "a": 1.0,  "a": 2 }')
	await page.click('#save')
	await saved(page)
	assert.equal((await get('line')).value, '{ "a": 1.0,  "a": 2 }')
})

test('a version keeps all its digits', async t => {
	const version = '4611686018427387901', page = await cluster.open(t, 'about:blank')
	let condition
	await page.route('**/keys/huge', route => {
		condition = route.request().headers()['if-match']
		return route.fulfill({ body: 'v', headers: { ETag: `"${version}"` } })
	})
	await page.goto(pageOf('huge'))
	await page.waitForSelector(`#about:has-text("version ${version} ")`)
	await page.click('#save')
	await saved(page)
	assert.equal(condition, `"${version}"`)
})

test('a key that expired during the edit is saved as the form shows', async t => {
	await set('session', 'one', { ttl: 10_000 })
	const page = await open(t, 'session')
	await page.fill('#value', 'two')
	await remove('session') // as the page sees it, that and a later clock are an expiry
	await page.clock.setSystemTime(Date.now() + 20_000_000)
	await page.click('#save')
	await page.waitForSelector('#conflict:has-text("This key expired")')
	assert.equal(await shownExpiry(page), 'after …')
	const seconds = parseInt(await page.inputValue('#after'))
	assert(seconds > 5000 && seconds <= 10_000, `the form shows ${seconds} s`)
	await page.click('#again')
	await saved(page)
	assert.equal((await get('session')).value, 'two')
	await hasTTL('session', seconds)
})

test('overwriting and restoring keep the expiry', async t => {
	await set('shared', 'one')
	const page = await open(t, 'shared')
	await page.fill('#value', 'mine')
	await set('shared', 'one', { ttl: 10_000 })
	await page.click('#save')
	await page.waitForSelector('#conflict:has-text("It expires")')
	assert.match(await shownExpiry(page), /\(unchanged\)$/)
	await page.click('#again')
	await saved(page)
	await hasTTL('shared', 10_000)

	await page.click('#delete')
	await page.click('#yes')
	await page.waitForSelector('#about:has-text("Deleted")')
	await page.click('#save')
	await saved(page)
	await hasTTL('shared', 10_000)

	await remove('shared')
	await page.click('#save')
	await page.waitForSelector('#conflict:has-text("Someone else has deleted")')
	await page.click('#again')
	await saved(page)
	await hasTTL('shared', 10_000)

	await page.selectOption('#ends', 'never') // the user's own choice wins
	await set('shared', 'theirs', { ttl: 500 })
	await page.click('#save')
	await page.click('#again')
	await saved(page)
	const { value, ttl } = await get('shared')
	assert.deepEqual([value, ttl], ['mine', undefined])
})

test('a blank name needs a confirmation', async t => {
	const page = await cluster.open(t, '/value?bucket=b')
	await page.fill('#value', 'v')
	for (const [name, question] of [[' ', 'only white space'], ['', 'no name']]) {
		await page.fill('#key', name)
		await page.click('#save')
		await page.waitForSelector(`#asked:has-text("${question}")`)
		await page.keyboard.press('Escape')
		await page.waitForSelector('#key:focus')
		assert.equal(await get(name), null)
	}
	await page.click('#save')
	await page.click('#yes')
	await saved(page)
	assert.equal((await get('')).value, 'v')
})

test('a write whose response was lost is not taken for someone else’s', async t => {
	await set('lost', 'one')
	const page = await open(t, 'lost')
	const lose = async (...clicks) => {
		await page.route('**/keys/lost', route => route.fetch().then(() => route.abort()), { times: 1 })
		for (const button of clicks) await page.click(button)
		await page.waitForSelector('#trouble:has-text("Try again")')
	}
	for (const [first, second] of [['two', 'two'], ['three', 'edited meanwhile']]) {
		await page.fill('#value', first)
		await lose('#save')
		assert.equal((await get('lost')).value, first)
		await page.fill('#value', second)
		await page.click('#save')
		await saved(page)
		assert.equal((await get('lost')).value, second)
	}

	await page.fill('#value', 'four')
	await lose('#save')
	await set('lost', 'theirs')
	await page.click('#save')
	await page.waitForSelector('#newer:text-is("theirs")')
	await page.click('#take')

	await lose('#delete', '#yes')
	await page.click('#delete')
	await page.click('#yes')
	await page.waitForSelector('#about:has-text("Deleted")')
	assert.equal(await page.isVisible('#conflict'), false)
})

test('a hash shows its fields', async t => {
	const fields = [['b', '1.10'], ['2', '9007199254740993'], ['<img src=x>', '$1\r\n<b>'], ['', Buffer.of(0xff, 0)], ['b\n', '']]
	const encoded = fields.map(field => field.map(part => `"${Buffer.from(part).toString('base64')}"`).join(':')).join()
	await fetch(api + ':set-many', { method: 'POST', body: `{"key":"h","fields_base64":{${encoded}}}` })
	const page = await open(t, 'h', { viewport: { width: 360, height: 740 } })
	assert.deepEqual(await page.$$eval('#fields tbody tr', rows => rows.map(row => [...row.cells].map(cell => cell.textContent))), [
		['b', '1.10'], ['2', '9007199254740993'], ['<img src=x>', '$1\\r\\n<b>'], ['(empty)', 'binary ff 00'], ['b\\n', '(empty)'],
	])
	assert.deepEqual(await page.locator('main :is(button, .button, textarea):visible').allTextContents(), ['Download', 'Replace with a string', 'Delete'])
	assert.equal(await overflows(page), false)
	const [download] = await Promise.all([page.waitForEvent('download'), page.click('#download')])
	assert((await readFile(await download.path(), 'utf8')).startsWith(`{"key":"h","type":"hash","fields_base64":{${encoded}}`))
})

test('a conflict shows a hash by its fields', async t => {
	await set('becomes', 'one')
	const page = await open(t, 'becomes')
	await cluster.fill('b', [{ key: 'becomes', fields: { name: 'Ada' } }])
	await page.click('#save')
	await page.waitForSelector('#newer:text-is("name: Ada")')
	await page.click('#take')
	assert.equal(await page.textContent('#fields td'), 'Ada')
})

test('invalid JSON is saved only as text', async t => {
	await set('strict', '{"a":1}')
	const page = await open(t, 'strict')
	await page.fill('#value', '{"a":')
	for (const mode of ['text', 'json']) await page.check(`[name=mode][value=${mode}]`)
	await page.click('#save')
	await page.waitForSelector('#saved:has-text("Not saved")')
	assert.equal((await get('strict')).value, '{"a":1}')

	await page.check('[name=mode][value=text]')
	await page.click('#save')
	await saved(page)
	assert.equal((await get('strict')).value, '{"a":')
	await page.check('[name=mode][value=json]')
	assert.match(await page.textContent('#remark'), /^Not valid JSON/)
	assert.equal(await page.textContent('#saved'), '')
})

test('no change is dropped without a question, or called saved too early', async t => {
	await set('busy', 'one')
	const page = await open(t, 'busy')
	const warns = () => page.evaluate(() => !dispatchEvent(new Event('beforeunload', { cancelable: true })))
	assert.equal(await warns(), false)
	await page.selectOption('#ends', 'after')
	await page.fill('#after', '1h')
	assert.equal(await warns(), true, 'the expiry is an edit too')

	for (const [input, text] of [['#after', '2h'], ['#value', 'two']]) {
		await page.route('**/keys/busy', route => page.fill(input, text).then(() => route.continue()), { times: 1 })
		await page.click('#save')
		await page.waitForSelector('#saved:has-text("not saved yet")')
		assert.equal(await warns(), true)
	}
	await hasTTL('busy', 7200)

	await page.setInputFiles('#file', { name: 'f', mimeType: 'text/plain', buffer: Buffer.from('file') })
	await page.waitForSelector('#asked:has-text("Replace your unsaved changes")')
	await page.keyboard.press('Escape')
	assert.equal(await page.inputValue('#value'), 'two')
})

test('errors name the bucket, the expiry and the key', async t => {
	await cluster.fill('doomed', [{ key: 'k', value: 'v' }])
	const page = await cluster.open(t, '/value?bucket=doomed&key=k', { expected: /status of 4(04|31)/ })
	await page.selectOption('#ends', 'after')
	await page.fill('#after', '99999d')
	await page.click('#save')
	await page.waitForSelector('#trouble:has-text("at most 36500d")')
	await page.fill('#after', '36500d')
	await page.click('#save')
	await saved(page)

	await fetch(cluster.url() + '/v1/buckets/doomed', { method: 'DELETE' })
	await page.click('#save')
	await page.waitForSelector('#trouble:has-text("The bucket “doomed” does not exist")')
	assert.equal(await page.inputValue('#value'), 'v')

	await page.goto('/value?bucket=b')
	await page.fill('#key', 'k'.repeat(30_000))
	await page.click('#save')
	await page.waitForSelector('#trouble:text-is("The key is too long.")')
})
