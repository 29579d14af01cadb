// The first page: the state of the cluster.

import assert from 'node:assert/strict'
import { statfsSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { test } from 'node:test'
import { start } from './console.mjs'

const cluster = await start()

test('the page shows the cluster, and is small and fast', async t => {
	const page = await cluster.open(t, 'about:blank')
	const loaded = new Map() // by URL, because the page reloads itself to stay current
	page.on('requestfinished', async request => {
		const { responseHeadersSize, responseBodySize } = await request.sizes()
		loaded.set(request.url(), responseHeadersSize + responseBodySize)
	})
	await page.goto('/', { waitUntil: 'networkidle' })
	await page.waitForSelector('#summary:has-text("1 node may fail; all 3 nodes are serving")')
	const bytes = [...loaded.values()].reduce((sum, size) => sum + size, 0)
	assert(bytes > 1000 && bytes < 200_000, `${bytes} bytes were loaded, want 200 kB at most`)

	const paints = []
	for (let i = 0; i < 5; i++) {
		await page.reload()
		paints.push(await page.evaluate(() => new Promise(done => {
			new PerformanceObserver(list => done(list.getEntries()[0].startTime)).observe({ type: 'paint', buffered: true })
		})))
	}
	t.diagnostic(`${bytes} bytes; first paint after ${paints.map(Math.round).join(', ')} ms`)
})

test('plots show what was served before the page was opened', async t => {
	await cluster.manykv('set', 'b', 'key', 'value', '--create')
	const told = 10_000 // nodes exchange their load every 5 s
	await new Promise(done => setTimeout(done, told))
	const page = await cluster.open(t, '/')
	await page.waitForSelector('#plots canvas')
	await page.waitForSelector('#of:text-is("the last hour: 3 nodes together")', { timeout: 3 * told }) // a report may be late
	assert.equal(await page.locator('#plots canvas').count(), 4)
	await page.hover('#plots .u-over >> nth=1')
	assert.match(await page.textContent('#of'), /^at \d\d:\d\d:\d\d UTC: /)
	const history = await page.evaluate(() => fetch('/history').then(answer => answer.json()))
	assert(history.writes.keys.some(n => n > 0), `got ${history.writes.keys}, want the key that was written`)
})

test('each node has its own plots', async t => {
	const page = await cluster.open(t, '/')
	await page.selectOption('#plotted', { label: 'Each node' })
	await page.waitForFunction(() => document.querySelectorAll('#plots canvas').length === 12)
	assert.deepEqual(await page.locator('#plots h3').allTextContents(), ['n1 ', 'n2 ', 'n3 '])
	await page.selectOption('#plotted', 'n2')
	await page.reload()
	await page.waitForSelector('#plots figcaption:has-text("log and data") :text-matches("^[0-9.]+ ([KM]i)?B$")')
	assert.deepEqual(await page.locator('#plots h3').allTextContents(), ['n2 '])
	assert.doesNotMatch(await page.innerText('main'), /\d [kMGT]B/, 'all sizes have binary units')

	const written = async node => (await (await fetch(`${cluster.url()}/history?node=${node}`)).json()).writes.keys.some(n => n > 0)
	assert.equal((await Promise.all(['n1', 'n2', 'n3'].map(written))).filter(Boolean).length, 1, 'one node led the key that was written')
})

test('without scripts there are tables only', async t => {
	const page = await cluster.open(t, '/', { javaScriptEnabled: false })
	assert.equal(await page.locator('#nodes tbody tr').count(), 3)
	assert.equal(await page.locator('#load').isVisible(), false)
})

test('the nodes show their free disk space', async t => {
	const page = await cluster.open(t, '/', { javaScriptEnabled: false })
	const column = (await page.locator('#nodes thead th').allTextContents()).indexOf('Free') + 1
	const cells = await page.locator(`#nodes tbody tr > :nth-child(${column})`).allTextContents()
	assert.equal(cells.length, 3)
	const { bavail, bsize } = statfsSync(tmpdir()) // the nodes' file system
	const free = bavail * bsize
	for (const cell of cells) {
		const [, number, unit] = cell.match(/^([\d.]+) ([MGT]iB)$/) ?? assert.fail(`got "${cell}", want a size`)
		const shown = number * { MiB: 2 ** 20, GiB: 2 ** 30, TiB: 2 ** 40 }[unit]
		assert(shown > free / 2 && shown < free * 2, `got ${cell}, want about ${free} bytes`) // other programs write too
	}
})

test('a killed node turns red', async t => {
	const page = await cluster.open(t, '/')
	const colour = () => page.locator('#nodes tr', { hasText: 'n3' }).locator('.state').evaluate(state => getComputedStyle(state).color)
	const calm = await colour()
	cluster.kill(3)
	const killed = Date.now()
	await page.waitForSelector('#nodes tr.bad:has-text("n3")')
	t.diagnostic(`it took ${Date.now() - killed} ms`)
	assert.notEqual(await colour(), calm)
	assert.match(await page.textContent('#alerts'), /n3 is unreachable/)
	assert.match(await page.title(), /^⚠/)
	await page.waitForSelector('#alerts p:text-is("node n3 is unreachable: nothing is listening at its address")')
	await page.waitForSelector('#alerts:has-text("already hold")')
	assert.doesNotMatch(await page.textContent('#alerts'), /node add/)

	await page.selectOption('#plotted', 'n3')
	await page.waitForSelector('#plots h3:has-text("has not reported since")', { timeout: 60_000 })
	assert.equal(await page.locator('#plots canvas').count(), 4)
})

test('without a majority, the pages explain what is wrong', async t => {
	const page = await cluster.open(t, '/', { expected: /status of 503|ERR_/ })
	await page.waitForSelector('#buckets tbody a')
	cluster.kill(2)
	await page.waitForSelector('#buckets:has-text("This list may be out of date")')
	assert.doesNotMatch(await page.innerText('main'), /dial|tcp|transport|context/)

	const keys = await cluster.open(t, '/keys?bucket=b', { expected: /status of 503/ })
	await keys.waitForSelector('#trouble')
	assert.match(await keys.innerText('#trouble'), /^The cluster cannot serve this request[^:]*Details$/)
	assert.match(await keys.textContent('#trouble details'), /longer than 10s/)

	cluster.kill(1)
	await page.waitForSelector('#lost')
	assert.equal(await page.title(), '⚠ no response')
	assert.equal(await page.textContent('#summary'), 'no response')
})
