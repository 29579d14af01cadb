// What users can see and do with their roles.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { test } from 'node:test'
import { start } from './console.mjs'

const cluster = await start({ nodes: 1 })
await cluster.manykv('bucket', 'create', 'hers')
await cluster.manykv('bucket', 'create', 'others')
await cluster.manykv('set', 'hers', 'k', 'old')

// add adds a user and returns the options with which a browser signs in.
async function add(name, ...roles) {
	const secret = /mkv_\S+/.exec(await cluster.manykv('user', 'add', name, '--secret', ...roles))[0]
	return { httpCredentials: { username: 'anyone', password: secret } }
}

// 'manykv up' creates its client certificate with this name, so the commands here remain allowed.
const admin = await add('client', '--role', 'admin', '--bucket', '*')
const writer = await add('writer', '--role', 'write', '--bucket', 'hers')
const reader = await add('reader', '--role', 'read', '--bucket', 'hers')

const refused = /status of 40[13]/

test('a writer can edit a value', async t => {
	const page = await cluster.open(t, '/value?bucket=hers&key=k', writer)
	await page.fill('#value', 'new')
	await page.click('#save')
	await page.waitForSelector('#saved:text-is("Saved")')
	assert.equal(await cluster.manykv('get', 'hers', 'k'), 'new')
	assert.equal(await page.textContent('#user'), 'Signed in as writer')
	assert.equal(await page.locator('[href="/users"]').count(), 0)
})

test('a reader sees no buttons for writing, and the node refuses writes', async t => {
	const page = await cluster.open(t, '/keys?bucket=hers', { ...reader, expected: refused })
	await page.waitForSelector('#keys a')
	assert.equal(await page.locator('main :is(button, .button):visible').allTextContents().then(String), 'Show')
	await page.click('#keys a')
	await page.waitForSelector('#content:not([hidden])')
	assert.equal(await page.locator('main :is(button, .button):visible').allTextContents().then(String), 'Download')
	assert.equal(await page.isEditable('#value'), false)
	assert.equal(await page.textContent('#user'), 'Signed in as reader (read-only in this bucket)')
	const status = await page.evaluate(async () => {
		const sent = { method: 'PUT', body: 'evil', headers: { 'Manykv-Console': '1' } }
		return (await fetch('/v1/buckets/hers/keys/k', sent)).status
	})
	assert.equal(status, 403)
	await page.goto('/batch?bucket=hers')
	assert.equal(await page.locator('[name=do]').count(), 1)
	for (const path of ['/keys?bucket=others', '/users']) {
		assert.equal((await page.goto(path)).status(), 403)
		assert.match(await page.textContent('.alert'), /access denied/)
	}
})

test('admins see the users, but no secrets', async t => {
	const page = await cluster.open(t, '/users', admin)
	const rows = await page.$$eval('#users tbody tr', rows => rows.map(row => row.innerText.replace(/\s+/g, ' ').trim()))
	assert.deepEqual(rows, ['client admin all buckets certificate or secret', 'reader read hers certificate or secret', 'writer write hers certificate or secret'])
	const text = await page.content()
	for (const { httpCredentials } of [admin, writer, reader]) assert(!text.includes(httpCredentials.password))
})

test('the page reports a removed secret', async t => {
	const page = await cluster.open(t, '/value?bucket=hers&key=k', { ...await add('gone', '--role', 'write', '--bucket', 'hers'), expected: refused })
	await page.fill('#value', 'late')
	await cluster.manykv('user', 'remove', 'gone')
	await page.click('#save')
	await page.waitForSelector('#trouble:has-text("your secret is no longer valid")')
})

test('pages of other sites cannot use the secret added by the browser', async t => {
	const other = createServer((_, answer) => answer.setHeader('Content-Type', 'text/html').end('<title>other</title>')).listen(0, '127.0.0.1')
	await once(other, 'listening')
	t.after(() => other.close())
	const page = await cluster.open(t, '/keys?bucket=hers', { ...writer, expected: /^request: http:..127|Failed to load/ })
	await page.waitForSelector('#keys a')
	// A request that browsers send to other sites without a preflight.
	const remove = () => page.evaluate(async url => {
		await fetch(url, { method: 'POST', mode: 'no-cors', credentials: 'include', body: '["k"]' }).catch(() => {})
	}, cluster.url() + '/v1/buckets/hers:delete-many')
	await page.goto(`http://127.0.0.1:${other.address().port}/`)
	await remove()
	assert.notEqual(await cluster.manykv('get', 'hers', 'k'), '')
})
