// Open pages outlive the node that serves them.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { overflows, start, until } from './console.mjs'

const cluster = await start()
await cluster.fill('b', [{ key: 'k', value: 'old' }])

const down = { expected: /status of 50[34]|ERR_/, viewport: { width: 360, height: 740 } }
const slow = { timeout: 120_000 } // for elections on a busy machine
const healthy = page => page.waitForSelector('#summary:has-text("all 3 nodes are serving")', slow)
const linksOf = page => page.$$eval('#links a:not([hidden] *)', links => links.map(a => a.href))
const states = page => page.locator('#nodes .state').allTextContents()

// stepsOf returns the number of steps in which a node has reported, according to the history of n1.
const stepsOf = async node => ((await (await fetch(`${cluster.url()}/history?node=${node}`)).json()).nodes ?? []).filter(Boolean).length

test('pages say what to do when their node dies, and continue when it is back', async t => {
	const paths = ['/?sort=keys', '/top', '/activity', '/value?bucket=b&key=k', '/batch?bucket=b'], pages = []
	for (const path of paths) pages.push(await cluster.open(t, path, down))
	const [first, top, activity, editor, batch] = pages
	await editor.fill('#value', 'mine')
	await batch.check('[name=do][value=set]')
	await batch.fill('#lines', '{"key":"more","value":"v"}')
	await until('n1 has a history of n2', async () => await stepsOf('n2') >= 2)

	await cluster.kill(1)
	await editor.click('#save')
	await batch.click('#run')
	for (const [i, page] of pages.entries()) {
		await page.waitForSelector('.alert:visible:has-text("Node n1, which serves this page, does not respond")')
		assert.equal(await page.locator('main code:visible').first().textContent(), `manykv server --config ${cluster.file('n1.toml')}`)
		assert.deepEqual(await linksOf(page), [2, 3].map(node => cluster.url(node) + paths[i]))
		assert.equal(await overflows(page), false)
	}
	assert.deepEqual(await states(first), ['no response', 'unknown', 'unknown'])

	const [other] = await Promise.all([first.context().waitForEvent('page'), first.click('#links a')])
	await other.waitForSelector(`#alerts .alert:has-text("n1 is unreachable") code:text-is("manykv server --config ${cluster.file('n1.toml')}")`)
	await other.close()

	await cluster.restart(1)
	await healthy(first)
	assert.deepEqual(await states(first), ['serving', 'serving', 'serving'])
	for (const page of [first, top, activity]) await page.waitForSelector('#lost', { state: 'hidden' })
	await editor.click('#save')
	await editor.waitForSelector('#saved:text-is("Saved")')
	assert.equal(await editor.isVisible('#advice'), false)
	await batch.click('#run')
	await batch.waitForSelector('#sum:text-is("1 key set")')
	assert.deepEqual([await cluster.manykv('get', 'b', 'k'), await cluster.manykv('get', 'b', 'more')], ['mine', 'v'])

	await until('n1 has the history of n2 from before its start', async () => {
		const [{ nodes: all }, { nodes: n2 }] = await Promise.all(['', 'n2'].map(async node => (await fetch(`${cluster.url()}/history?node=${node}`)).json()))
		return all?.[0] > 0 && n2?.slice(0, 2).some(Boolean) // the nodes' steps begin at different times
	})
})

test('pages recover from the restart of the whole cluster', async t => {
	const first = await cluster.open(t, '/', down)
	await healthy(first)
	for (const node of [1, 2, 3]) await cluster.kill(node)
	await cluster.restart(1)
	await first.waitForSelector('#alerts:has-text("n2 is unreachable")', slow)

	// A node refuses all pages for the first seconds, which a test can miss. This one stays refused without a majority.
	const refusal = await first.request.get('/users')
	assert.equal(refusal.status(), 503)
	const refuse = (page, path) => page.route(cluster.url() + path, route => route.fulfill({ response: refusal }))
	await refuse(first, '/')
	await first.waitForSelector('#lost:has-text("cannot show the cluster: The list of users is not available")')
	assert.equal(await first.isVisible('#start'), false)
	await first.unrouteAll({ behavior: 'wait' })

	const shows = { '/': '#nodes', '/keys?bucket=b': '#keys a', '/users': 'h2:text-is("Users")' }, pages = []
	for (const path in shows) {
		const page = await cluster.open(t, 'about:blank', down)
		await refuse(page, path)
		await page.goto(path)
		await page.waitForSelector('.alert:has-text("This page keeps trying")')
		await page.unrouteAll({ behavior: 'wait' })
		pages.push(page)
	}

	await Promise.all([cluster.restart(2), cluster.restart(3)])
	await healthy(first)
	assert.equal(await first.isVisible('#lost'), false)
	for (const [i, selector] of Object.values(shows).entries()) await pages[i].waitForSelector(selector, slow)
})

test('a page whose first requests fail fills itself later', async t => {
	for (const [path, request, selector] of [['/keys?bucket=b', '**/keys?prefix*', '#keys a'], ['/value?bucket=b&key=k', '**/keys/k', '#content'], ['/', '**/plots.js?*', '#plots figure']]) {
		const page = await cluster.open(t, 'about:blank', down)
		await page.route(request, route => route.abort(), { times: 1 })
		await page.goto(path)
		await page.waitForSelector(selector)
		await page.waitForSelector('#trouble', { state: 'hidden' })
	}
})
