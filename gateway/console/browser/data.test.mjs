// The pages of a bucket: keys and values.

import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { start } from './console.mjs'

const cluster = await start({ nodes: 1 })
await cluster.manykv('bucket', 'create', 'b')
const api = cluster.url() + '/v1/buckets/b'

// Changes by other programs. They name keys in batches, because "." has no URL path.
const change = async changes => {
	const answer = await fetch(api + ':change', { method: 'POST', body: JSON.stringify(changes) })
	assert.equal(answer.status, 200, await answer.text())
}
const set = (key, value, more) => change([{ key, value, ...more }])
const get = async key => (await (await fetch(api + ':get-many?details=true', { method: 'POST', body: JSON.stringify([key]) })).json())[0]
const pageOf = key => '/value?' + new URLSearchParams({ bucket: 'b', key })
const saved = page => page.waitForSelector('#saved:text-is("Saved")')

// The browser logs responses with these statuses, which the page explains.
const missing = /status of 404/, conflict = /status of 4(12|04)/

const odd = ['', '.', '..', '../x', 'a/b//c', '/', '%2F', '%', 'a b', ' a ', 'a+b&c=d#e?f', '<script>alert(1)</script>', 'two\r\nlines', '👩‍👩‍👧 é', '\u202edlrow', '\\n', 'x'.repeat(4096), '€'.repeat(1365)]

test('every key leads to its value, and can be edited', async t => {
	const page = await cluster.open(t, 'about:blank')
	for (const [i, key] of odd.entries()) await set(key, `value ${i}`)
	await page.goto('/keys?bucket=b')
	await page.waitForSelector('#keys a')
	const links = await page.$$eval('#keys a', links => links.map(a => a.href))
	assert.equal(links.length, odd.length)
	for (const [i, key] of odd.entries()) {
		await page.goto(links.find(link => new URL(link).searchParams.get('key') === key))
		await page.waitForSelector('#content:not([hidden])')
		assert.equal(await page.inputValue('#value'), `value ${i}`, `the value of ${JSON.stringify(key).slice(0, 40)}`)
		await page.fill('#value', `new ${i}`)
		await page.click('#save')
		await saved(page)
		assert.equal((await get(key)).value, `new ${i}`)
	}
	for (const key of odd) await change([{ key, delete: true }])
})

test('a hash becomes a string only after a question', async t => {
	await fetch(api + ':set-many', { method: 'POST', body: JSON.stringify({ key: 'h', fields: { name: 'Ada' } }) })
	const page = await cluster.open(t, pageOf('h'))
	await page.waitForSelector('#about:has-text("hash · ")')
	await page.click('#replace')
	await page.fill('#value', 'text')
	await page.click('#save')
	await page.waitForSelector('#asked:has-text("Replace the hash with a string?")')
	assert.equal((await get('h')).type, 'hash')
	await page.click('#yes')
	await saved(page)
	assert.equal((await get('h')).value, 'text')
	await change([{ key: 'h', delete: true }])
})

test('<script> as key and value stays text', async t => {
	const evil = '<script>document.title = "evil"</script><img src=x onerror="document.title=\'evil\'">'
	await set(evil, evil)
	const page = await cluster.open(t, '/keys?' + new URLSearchParams({ bucket: 'b', prefix: '<script>' }))
	assert.equal(await page.textContent('#keys a'), evil)
	await page.click('#keys a')
	await page.waitForSelector('#content:not([hidden])')
	assert.equal(await page.textContent('#name'), evil)
	assert.equal(await page.inputValue('#value'), evil)
	await page.goto('/batch?bucket=b')
	await page.fill('#lines', evil)
	await page.click('#run')
	assert.equal(await page.textContent('#outcomes td'), evil)
	assert.equal(await page.locator('img').count(), 0)
	assert.doesNotMatch(await page.title(), /^evil/)
})

test('a newer value from another client is not lost', async t => {
	await set('shared', 'one')
	const page = await cluster.open(t, pageOf('shared'), { expected: conflict })
	await page.fill('#value', 'mine')
	await set('shared', 'theirs')
	await page.click('#save')
	await page.waitForSelector('#conflict:has-text("Someone else has changed this value")')
	assert.equal(await page.textContent('#newer'), 'theirs')
	assert.equal((await get('shared')).value, 'theirs')
	await page.click('#again:has-text("Overwrite with mine")')
	await saved(page)
	assert.equal((await get('shared')).value, 'mine')

	await page.fill('#value', 'more')
	await change([{ key: 'shared', delete: true }])
	await page.keyboard.press('Control+s')
	await page.click('#take:has-text("Keep it deleted")')
	assert.equal(await get('shared'), null)
	assert.equal(await page.inputValue('#value'), '')

	await set('shared', 'one')
	await page.reload()
	await page.waitForSelector('#delete:visible')
	await set('shared', 'two', { ttl: 1000 })
	await page.click('#delete')
	await page.click('#yes')
	await page.waitForSelector('#newer:text-is("two")')
	assert.equal((await get('shared')).value, 'two')
	await page.click('#again:has-text("Delete it")')
	await page.waitForSelector('#about:has-text("Deleted")')
	assert.equal(await get('shared'), null)
})

test('a key is made unless it exists, and deleted after a question', async t => {
	await set('taken', 'theirs')
	const page = await cluster.open(t, '/value?bucket=b', { expected: conflict })
	await page.keyboard.type('taken')
	await page.keyboard.press('Enter')
	await page.keyboard.type('mine')
	await page.click('#save')
	await page.waitForSelector('#conflict:has-text("already exists")')
	await page.fill('#key', 'made')
	await page.click('#save')
	await saved(page)
	assert.deepEqual([(await get('taken')).value, (await get('made')).value], ['theirs', 'mine'])
	assert.equal(page.url(), cluster.url() + pageOf('made'))

	await page.click('#delete')
	await page.keyboard.press('Escape')
	assert.equal((await get('made')).value, 'mine')
	await page.click('#delete')
	await page.click('#yes')
	await page.waitForSelector('#about:has-text("Deleted")')
	assert.equal(await get('made'), null)
})

test('JSON is checked, and keeps its numbers and its form', async t => {
	await set('json', '{"big":12345678901234567890,"list":[1.0,{}],"text":"a: {b}, \\"c\\""}\n')
	const page = await cluster.open(t, pageOf('json'))
	await page.waitForSelector('#content:not([hidden])')
	const shown = await page.inputValue('#value')
	assert.equal(shown, '{\n  "big": 12345678901234567890,\n  "list": [\n    1.0,\n    {}\n  ],\n  "text": "a: {b}, \\"c\\""\n}')
	await page.fill('#value', shown.replace('1.0,', '1.0'))
	await page.click('#save')
	assert.match(await page.textContent('#remark'), /Not valid JSON/)
	await page.fill('#value', shown.replace('1.0', '2.50'))
	await page.click('#save')
	await saved(page)
	assert.equal((await get('json')).value, '{"big":12345678901234567890,"list":[2.50,{}],"text":"a: {b}, \\"c\\""}\n')
})

test('bytes stay as they are', async t => {
	await set('windows', 'a\r\nb\r\n')
	const page = await cluster.open(t, pageOf('windows'))
	await page.fill('#value', 'a\nc\n')
	await page.click('#save')
	await saved(page)
	assert.equal((await get('windows')).value, 'a\r\nc\r\n')

	await set('mixed', 'a\r\nb\nc\r')
	await page.goto(pageOf('mixed'))
	await page.waitForSelector('#limit:has-text("hex")')
	assert.equal(await page.isEditable('#value'), false)
	await page.check('[name=mode][value=hex]')
	assert.equal(await page.inputValue('#value'), '61 0d 0a 62 0a 63 0d')
	await page.fill('#value', '61 0d 0a 62 0a 63 0')
	await page.click('#save')
	assert.match(await page.textContent('#remark'), /lacks a digit/)
	await page.fill('#value', 'FF00 0d')
	await page.click('#save')
	await saved(page)
	assert.equal((await get('mixed')).value_base64, '/wAN')
})

test('files of megabytes are uploaded and downloaded', async t => {
	const dir = await mkdtemp(join(tmpdir(), 'manykv-files-'))
	t.after(() => rm(dir, { recursive: true }))
	const photo = join(dir, 'photo.png'), film = join(dir, 'film.mp4'), bytes = randomBytes(8 << 20)
	await writeFile(photo, bytes)
	await writeFile(film, Buffer.alloc((8 << 20) + 1))
	const page = await cluster.open(t, pageOf('large'), { expected: missing })
	await page.setInputFiles('#file', film)
	await page.waitForSelector('#trouble:has-text("at most 8.0 MiB")')
	await page.setInputFiles('#file', photo)
	await page.waitForSelector('#saved:has-text("photo.png (8.0 MiB) is not saved yet")')
	await page.click('#save')
	await saved(page)
	await page.reload()
	await page.waitForSelector('#limit:has-text("of 8.0 MiB")')
	const [download] = await Promise.all([page.waitForEvent('download'), page.click('#download')])
	assert.equal(download.suggestedFilename(), 'large')
	assert(bytes.equals(await readFile(await download.path())))
})

test('a pair keeps its end unless it gets another one', async t => {
	await set('ends', 'one', { ttl: 1000 })
	const page = await cluster.open(t, pageOf('ends'))
	const lasts = async () => (await get('ends')).ttl
	for (const [choice, after, least, most] of [[null, null, 900, 1000], ['after', '2h', 7000, 7200], ['never', null, undefined, undefined]]) {
		if (choice) await page.selectOption('#ends', choice)
		if (after) await page.fill('#after', after)
		await page.fill('#value', String(choice))
		await page.click('#save')
		await saved(page)
		const ttl = await lasts()
		assert(least === undefined ? ttl === undefined : ttl > least && ttl <= most, `${choice}: ${ttl} s`)
	}
})

test('keys are found by their beginning, a page at a time', async t => {
	await fetch(api + ':set-many', { method: 'POST', body: JSON.stringify(Array.from({ length: 140 }, (_, i) => ({ key: `page:${i}`, value: '' }))) })
	const page = await cluster.open(t, '/keys?bucket=b')
	await page.waitForSelector('#keys a')
	await page.keyboard.press('/')
	await page.keyboard.type('page:')
	await page.keyboard.press('Enter')
	await page.waitForURL(/prefix=page/)
	const seen = new Set()
	for (const more of [true, false]) {
		await page.waitForFunction(more => document.getElementById('next').hidden !== more && document.querySelector('#keys a'), more)
		for (const key of await page.$$eval('#keys a', links => links.map(a => a.textContent))) seen.add(key)
		assert.equal(await page.textContent('#found'), more ? 'A sample of 100 keys' : 'The remaining 40 keys')
		assert.equal(await page.isVisible('#sample'), true)
		if (more) {
			await page.click('#count')
			await page.waitForSelector('#count:text-is("140 in total")')
			await page.click('#next')
			await page.waitForURL(/cursor=\w/)
		}
	}
	assert.equal(seen.size, 140)
	await page.goBack()
	assert.doesNotMatch(page.url(), /cursor=\w/)
})

test('a bucket with one slot says so', async t => {
	await fetch(cluster.url() + '/v1/buckets/one-slot?one_slot=true', { method: 'PUT' })
	const page = await cluster.open(t, '/keys?bucket=one-slot')
	await page.waitForSelector('#one-slot:not([hidden])')
})

test('an ordered bucket shows its keys in byte order', async t => {
	await cluster.manykv('bucket', 'create', 'ordered', '--ordered')
	const keys = [...Array.from({ length: 120 }, (_, i) => `k${1000 + i}`), 'k\uff21', 'k😀'] // JavaScript sorts the last two the other way
	await fetch(cluster.url() + '/v1/buckets/ordered:set-many', { method: 'POST', body: JSON.stringify(keys.map(key => ({ key, value: '' }))) })
	const page = await cluster.open(t, '/keys?bucket=ordered&prefix=k')
	const listed = async () => {
		await page.waitForSelector('#ordered:not([hidden])')
		return page.$$eval('#keys a', links => links.map(a => a.textContent))
	}
	assert.deepEqual(await listed(), keys.slice(0, 100))
	assert.equal(await page.textContent('#found'), 'The first 100 keys')
	assert.equal(await page.isVisible('#sample'), false)
	await page.click('#next')
	await page.waitForURL(/cursor=\w/)
	assert.deepEqual(await listed(), keys.slice(100))
})
