// Why a node is slow: background tasks, and writes that are held back.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { pipeline } from 'node:stream/promises'
import { test } from 'node:test'
import { overflows, start } from './console.mjs'

const cluster = await start({ nodes: 1 })
await cluster.fill('prices', [{ key: 'k', value: 'v' }])

// Large values are cheap to parse, so the import outruns the node even on a busy machine.
const value = 'v'.repeat(64_000)
const maxPairs = 30_000 // ends a failing test after 2 GB

test('an import beside a service is shown as held back, and says so', { timeout: 120_000 }, async t => {
	const page = await cluster.open(t, '/', { viewport: { width: 360, height: 740 } })
	const top = await cluster.open(t, '/top', { viewport: { width: 360, height: 740 } })
	assert.equal(await page.locator('#held-back').count(), 0)
	const service = setInterval(() => fetch(`${cluster.url()}/v1/buckets/prices/keys/k`).then(answer => answer.text()).catch(() => {}), 50)
	t.after(() => clearInterval(service))

	const load = cluster.spawn('import', 'nightly', '-', '--create', '--replace')
	const ended = once(load, 'close')
	t.after(() => load.kill())
	const note = /slowing this import down/
	let said = ''
	let shown = false
	load.stderr.on('data', text => said += text)
	function* input() {
		for (let i = 0; i < maxPairs && !(shown && note.test(said)); i++) yield `{"key":"k${i}","value":"${value}"}\n`
	}
	pipeline(input(), load.stdin).catch(() => {}) // the exit code shows a failure

	await page.waitForSelector('#held-back tr:has-text("nightly.load-"):has-text("n1")')
	await page.waitForSelector('#buckets tbody th:has-text("nightly.load-"):has-text("held back")')
	await page.waitForSelector('#held:has-text("Writes to 1 bucket are held back")')
	await top.waitForSelector('#top-buckets tbody th:has-text("nightly.load-"):has-text("held back")')
	await top.waitForSelector('#held-back tr:has-text("nightly.load-"):has-text("n1")')
	assert.equal(await overflows(top), false)
	await page.waitForSelector('#tasks tr:has-text("bulk-writes")')
	await page.waitForSelector('#pacing:has-text("This is normal")')
	assert.equal(await page.locator('main > :last-child').getAttribute('id'), 'pacing', 'nothing moves when its height changes')
	assert.equal(await overflows(page), false)
	assert.match(await cluster.manykv('status'), /^n1 +bulk-writes +\d+%/m)
	shown = true
	assert.deepEqual(await ended, [0, null], said)
	assert.match(said, note)
})
