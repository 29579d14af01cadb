// Shared by the console's tests: a cluster of real nodes, and a browser.
//
//	const cluster = await start({ nodes: 3 })
//	test('…', async t => {
//		const page = await cluster.open(t, '/')   // a Playwright page, closed after the test
//	})
//
// Both end with the test file. The browser is Debian's chromium, or the program in CHROMIUM.

import assert from 'node:assert/strict'
import { execFile, spawn } from 'node:child_process'
import { accessSync, constants, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { createRequire } from 'node:module'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { delimiter, join } from 'node:path'
import { after } from 'node:test'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'

const bin = fileURLToPath(new URL('../../../bin/', import.meta.url))
const manykv = process.env.MANYKV ?? join(bin, 'manykv')
const { chromium } = createRequire(join(bin, 'browser/'))('playwright-core')

const startTime = 180_000 // far more than a start needs, even on a busy machine

const sleep = ms => new Promise(done => setTimeout(done, ms))

// start starts a cluster and a browser. flags are additional arguments of 'manykv up'.
export async function start({ nodes = 3, flags = [] } = {}) {
	const dir = mkdtempSync(join(tmpdir(), 'manykv-console-'))
	const port = await freePorts(2 * nodes)
	const up = spawn(manykv, ['up', '--dir', dir, '--nodes', nodes, '--port', port + nodes, '--http', port, ...flags], { stdio: ['ignore', 'pipe', 'pipe'] })
	let said = ''
	for (const out of [up.stdout, up.stderr]) out.on('data', text => said += text)
	const ended = new Promise(done => up.on('close', done))
	const atExit = () => up.kill()
	process.on('exit', atExit) // if a test ends the process
	let browser
	after(async () => {
		await browser?.close()
		up.kill()
		await ended
		process.off('exit', atExit)
		rmSync(dir, { recursive: true })
	})
	for (const until = Date.now() + startTime; !said.includes('The cluster is ready'); await sleep(50)) {
		assert(up.exitCode === null && Date.now() < until, `the cluster did not start: ${said}`)
	}
	browser = await chromium.launch({ executablePath: findChromium(), args: quiet })
	return new Cluster(dir, port, browser)
}

class Cluster {
	#dir
	#port
	#browser
	constructor(dir, port, browser) {
		[this.#dir, this.#port, this.#browser] = [dir, port, browser]
	}

	// url returns the address of a node's console. The first node is 1.
	url(node = 1) {
		return `http://127.0.0.1:${this.#port + node - 1}`
	}

	// manykv runs a command on the cluster and returns its output.
	async manykv(...args) {
		const { stdout } = await promisify(execFile)(manykv, [...args, '--config', join(this.#dir, 'client.toml')])
		return stdout
	}

	// spawn starts a command on the cluster, and returns its process.
	spawn(...args) {
		return spawn(manykv, [...args, '--config', join(this.#dir, 'client.toml')])
	}

	// fill creates a bucket with pairs in the format of set-many.
	async fill(bucket, pairs) {
		const api = `${this.url()}/v1/buckets/${encodeURIComponent(bucket)}`
		const check = async answer => assert(answer.ok, await answer.text())
		await check(await fetch(api, { method: 'PUT' }))
		if (pairs.length) await check(await fetch(api + ':set-many', { method: 'POST', body: JSON.stringify(pairs) }))
	}

	// kill kills a node, like a crash.
	kill(node) {
		process.kill(Number(readFileSync(join(this.#dir, `n${node}.pid`), 'utf8')), 'SIGKILL')
	}

	// open returns a new page at a path of the console. The test fails if the page contacts another server or logs an
	// error, unless that is expected. The options are those of Playwright's newContext.
	async open(t, path, { node = 1, expected = /^$/, ...options } = {}) {
		const context = await this.#browser.newContext({ baseURL: this.url(node), ...options })
		const page = await context.newPage()
		const faults = []
		const fault = text => expected.test(text) || faults.push(text)
		page.on('pageerror', err => faults.push(`error: ${err.stack}`))
		page.on('console', said => {
			if (['error', 'warning'].includes(said.type())) fault(`${said.type()}: ${said.text()}`)
		})
		page.on('request', request => {
			if (!/^(data|blob):/.test(request.url()) && new URL(request.url()).origin !== this.url(node)) fault(`request: ${request.url()}`)
		})
		t.after(async () => {
			await context.close()
			assert.deepEqual(faults, [], 'the page is quiet and stays with its node')
		})
		await page.goto(path)
		return page
	}
}

// overflows reports whether a page is wider than its window.
export const overflows = page => page.evaluate(() => document.documentElement.scrollWidth > innerWidth)

// quiet keeps the browser from checking for updates and the like.
const quiet = [
	'--disable-gpu', '--disable-quic', '--no-first-run', '--disable-background-networking', '--disable-component-update', '--disable-sync',
	'--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1',
]

function findChromium() {
	if (process.env.CHROMIUM) return process.env.CHROMIUM
	for (const name of ['chromium', 'chromium-browser', 'google-chrome']) {
		for (const folder of process.env.PATH.split(delimiter)) {
			const file = join(folder, name)
			try {
				accessSync(file, constants.X_OK)
				return file
			} catch {} // not in this folder
		}
	}
	throw new Error('chromium is missing: install it, or name a program like it in CHROMIUM')
}

// freePorts returns the first of n consecutive ports that were free a moment ago, below the range from which the
// system assigns ports.
async function freePorts(n) {
	const free = port => new Promise(done => {
		const server = createServer().on('error', () => done(false))
		server.listen(port, '127.0.0.1', () => server.close(() => done(true)))
	})
	for (let first = 12_000 + process.pid % 1000 * n; first < 30_000; first += n) {
		const all = await Promise.all(Array.from({ length: n }, (_, i) => free(first + i)))
		if (all.every(Boolean)) return first
	}
	throw new Error('no free ports')
}
