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
import { once } from 'node:events'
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

// until waits for a condition.
export async function until(what, holds) {
	for (const end = Date.now() + startTime; !await holds(); await sleep(50)) assert(Date.now() < end, `timed out before ${what}`)
}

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
	let browser, cluster
	after(async () => {
		await browser?.close()
		up.kill()
		await Promise.all([ended, cluster?.killRestarted()])
		process.off('exit', atExit)
		rmSync(dir, { recursive: true })
	})
	for (const end = Date.now() + startTime; !said.includes('The cluster is ready'); await sleep(50)) {
		assert(up.exitCode === null && Date.now() < end, `the cluster did not start: ${said}`)
	}
	browser = await chromium.launch({ executablePath: findChromium(), args: quiet })
	cluster = new Cluster(dir, port, browser)
	return cluster
}

class Cluster {
	#dir
	#port
	#browser
	#restarted = [] // the processes that 'manykv up' does not know, each with a promise of its end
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

	// file returns the path of a file in the cluster's directory.
	file(name) {
		return join(this.#dir, name)
	}

	// kill kills a node, like a crash. The result resolves when its process is gone.
	async kill(node) {
		const pid = Number(readFileSync(this.file(`n${node}.pid`), 'utf8'))
		process.kill(pid, 'SIGKILL')
		await until(`n${node} has ended`, () => {
			try {
				process.kill(pid, 0)
			} catch {
				return true
			}
		})
	}

	// restart starts a node that was killed, with additional flags, and waits until it has opened.
	async restart(node, ...flags) {
		const server = spawn(manykv, ['server', '--config', this.file(`n${node}.toml`), ...flags], { stdio: ['ignore', 'ignore', 'pipe'] })
		let said = ''
		server.stderr.on('data', text => said += text)
		this.#restarted.push([server, once(server, 'close')])
		process.on('exit', () => server.kill('SIGKILL')) // if a test ends the process
		await until(`n${node} has started`, () => {
			assert.equal(server.exitCode, null, said)
			return said.includes('serving the HTTP API')
		})
	}

	killRestarted() {
		for (const [server] of this.#restarted) server.kill('SIGKILL')
		return Promise.all(this.#restarted.map(([, ended]) => ended))
	}

	// open returns a new page at a path of the console. The test fails if the page contacts another server or logs an
	// error, unless that is expected. The options are those of Playwright's newContext.
	async open(t, path, { node = 1, expected = /^$/, ...options } = {}) {
		const { baseURL = this.url(node) } = options
		const context = await this.#browser.newContext({ baseURL, ...options })
		const page = await context.newPage()
		const faults = []
		const fault = text => expected.test(text) || faults.push(text)
		page.on('pageerror', err => faults.push(`error: ${err.stack}`))
		page.on('console', said => {
			if (['error', 'warning'].includes(said.type())) fault(`${said.type()}: ${said.text()}`)
		})
		page.on('request', request => {
			if (!/^(data|blob):/.test(request.url()) && new URL(request.url()).origin !== baseURL) fault(`request: ${request.url()}`)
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
			} catch { /* not in this folder */ }
		}
	}
	throw new Error('chromium is missing: install it, or name a program like it in CHROMIUM')
}

// freePorts returns the first of n consecutive ports that were free a moment ago, below the range from which the
// system assigns ports.
export async function freePorts(n) {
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
