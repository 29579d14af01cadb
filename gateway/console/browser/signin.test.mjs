// Signing in through the browser's own dialog, and out again, with and without api_tls.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { freePorts, overflows, start } from './console.mjs'

const cluster = await start({ nodes: 1 })
await cluster.fill('thumbnails', [{ key: 'k', value: 'old' }])
const add = async (name, role) => /mkv_\S+/.exec(await cluster.manykv('user', 'add', name, '--secret', '--role', role, '--bucket', '*'))[0]
const admin = await add('client', 'admin'), ann = await add('ann', 'write')
const editor = '/value?bucket=thumbnails&key=k'

// dialog answers a page's sign-in dialogs with the next of its passwords, or cancels them. Unlike Playwright's
// httpCredentials, it leaves it to the browser when to ask, and what to remember.
async function dialog(page) {
	const session = await page.context().newCDPSession(page), user = { passwords: [], asked: [] }
	const send = (method, params) => session.send(method, params).catch(() => {}) // the page may have moved on
	session.on('Fetch.requestPaused', ({ requestId }) => send('Fetch.continueRequest', { requestId }))
	session.on('Fetch.authRequired', ({ requestId, authChallenge }) => {
		user.asked.push(authChallenge.scheme)
		const password = user.passwords.shift()
		send('Fetch.continueWithAuth', { requestId, authChallengeResponse: password ? { response: 'ProvideCredentials', username: 'anyone', password } : { response: 'CancelAuth' } })
	})
	await session.send('Fetch.enable', { handleAuthRequests: true })
	return user
}

async function open(t, options) {
	const page = await cluster.open(t, 'about:blank', { expected: /status of 401/, viewport: { width: 360, height: 740 }, ...options })
	return [page, await dialog(page)]
}

async function signInAndOut(t, options) {
	const [page, user] = await open(t, options)
	assert.equal((await page.goto('/')).status(), 401)
	assert.match(await page.textContent('.alert'), /^Sign in with any name/)

	user.passwords = ['wrong', ann]
	await page.goto(editor)
	assert.equal(await page.textContent('#user'), 'Signed in as ann')
	await page.fill('#value', t.name)
	await page.click('#save')
	await page.waitForSelector('#saved:text-is("Saved")')
	assert.equal(await cluster.manykv('get', 'thumbnails', 'k'), t.name)
	await page.click('nav a:text-is("Batch")')
	await page.fill('#lines', 'k')
	await page.click('h1 a')
	await page.waitForSelector('#plots figure')
	assert.deepEqual(user.asked, ['basic', 'basic', 'basic'], 'the browser asks until the secret is right, and then no more')

	await page.click('a:text-is("Sign out")')
	await page.waitForSelector('h2:text-is("You have signed out")')
	assert.equal(user.asked.length, 3, 'signing out opens no dialog')
	assert.equal(await page.evaluate(() => sessionStorage.length), 0)
	assert.equal(await page.evaluate(async () => (await fetch('/v1/buckets', { headers: { 'Manykv-Console': '1' } })).status), 401)
	assert.equal((await page.goto(editor)).status(), 401)
	assert.match(await page.textContent('.alert'), /^Sign in with any name/)

	user.passwords = [admin]
	await page.goto('/users')
	assert.equal(await page.textContent('#user'), 'Signed in as client')
}

test('a user signs in, edits and signs out', t => signInAndOut(t))

test('every page can sign out, and keeps a bucket’s name whole on a phone', async t => {
	const [page, user] = await open(t)
	user.passwords = [admin]
	for (const path of ['/', '/top', '/top?bucket=thumbnails', '/activity', '/users', '/keys?bucket=thumbnails', editor, '/batch?bucket=thumbnails']) {
		await page.goto(path)
		assert.equal(await page.isVisible('header a[href="/sign-out"]'), true, path)
		assert.equal(await overflows(page), false, path)
		for (const name of await page.locator('header bdi, .head bdi').all()) assert.equal(await name.evaluate(e => e.getClientRects().length), 1, path)
	}
})

test('an edit survives the change of its user’s secret', async t => {
	const [page, user] = await open(t)
	user.passwords = [await add('ben', 'write')]
	await page.goto(editor)
	await page.fill('#value', 'late')
	const renewed = /mkv_\S+/.exec(await cluster.manykv('user', 'set', 'ben', '--secret'))[0]
	await page.click('#save')
	await page.waitForSelector('#trouble a[target=_blank][href="/"]')

	const tab = await page.context().newPage(), again = await dialog(tab)
	again.passwords = [renewed]
	await tab.goto('/')
	await page.click('#save')
	await page.waitForSelector('#saved:text-is("Saved")')
	assert.equal(await cluster.manykv('get', 'thumbnails', 'k'), 'late')
})

test('the same works with api_tls', async t => {
	const address = `127.0.0.1:${await freePorts(1)}`
	await cluster.kill(1)
	await cluster.restart(1, '--api', address, '--api-tls')
	await cluster.manykv('status', '--wait', '2m')
	await signInAndOut(t, { baseURL: `https://${address}`, ignoreHTTPSErrors: true }) // the browser does not know the cluster's CA
})
