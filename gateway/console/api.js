
// Shared by the pages: calls of the HTTP API, and the display of keys, values and sizes.
const asked = new URLSearchParams(location.search)
const bucket = asked.get('bucket')
const byId = id => document.getElementById(id)

// ask sends a request about the bucket and returns the result of take(response). Its errors have the code and the
// detail from the API.
async function ask(path, options, take) {
	let answer, said
	try {
		answer = await fetch('/v1/buckets/' + encodeURIComponent(bucket) + path, {
			cache: 'no-store', ...options,
			headers: { 'Manykv-Console': '1', ...options.headers }, // pages of other sites cannot send this header
		})
		said = await (answer.ok ? take(answer) : answer.json())
	} catch {
		if ([414, 431].includes(answer?.status)) throw Object.assign(new Error('The key is too long.'), { code: 'too-large' }) // for a URL
		throw Object.assign(new Error(`Node ${byId('advice').dataset.node}, which serves this page, does not respond. Try again when it is back.`), { lost: true })
	}
	if (answer.ok) return said
	throw Object.assign(new Error(plainly[said.code] ?? said.detail), said)
}

// persist repeats a read until the node and the cluster can serve it, and shows meanwhile why they cannot.
async function persist(load) {
	for (;;) {
		try {
			await load()
			return trouble()
		} catch (err) {
			if (!err.lost && !(err.status >= 500)) throw err
			if (byId('trouble').firstChild?.textContent !== err.message) trouble(err) // otherwise its details would close
			await new Promise(done => setTimeout(done, 2000))
		}
	}
}

// plainly has sentences for errors whose details describe the internals of the cluster or of the API.
const plainly = {
	'no-such-bucket': `The bucket “${byId('bucket').textContent}” does not exist. It may have been deleted or renamed.`,
	unauthenticated: 'You have signed out, or your secret is no longer valid.',
	unavailable: 'The cluster cannot serve this request, probably because nodes are down. The first page shows their state.',
	unknown: 'The cluster did not confirm this change in time, so it may or may not have been applied. Check before you repeat it.',
}

// call is like ask, for JSON. With a body, it is a batch. JavaScript rounds numbers and reorders members, so values
// and versions must never be parsed or encoded as JSON here.
const call = (path, body) => ask(path, body === undefined ? {} : { method: 'POST', body }, answer => answer.json())

// trouble shows an error, or hides the previous one.
function trouble(err) {
	const box = byId('trouble')
	box.hidden = !err
	box.textContent = err?.message ?? ''
	byId('advice').hidden = !err?.lost
	if (err) box.scrollIntoView({ block: 'nearest' }) // Save may be far below
	if (err?.code === 'unauthenticated') { // a reload would lose the input
		box.append(' ', Object.assign(document.createElement('a'), { href: '/', target: '_blank', textContent: 'Sign in again in a new tab' }), ', then repeat this here.')
	}
	if (!['unavailable', 'unknown'].includes(err?.code)) return
	const details = box.appendChild(document.createElement('details'))
	details.append(Object.assign(document.createElement('summary'), { textContent: 'Details' }), err.detail)
}

// invisible matches characters that are invisible, look like a space or an empty box, or change the direction of text.
// That includes U+E080 to U+E0FF, the bytes of binary Redis keys. Joiners and variation selectors are part of emoji and
// of some scripts, so they match only where they have no effect.
const joiner = String.raw`(?:\u200c|\u200d|\ufe0e|\ufe0f)`
const invisible = new RegExp(String.raw`((?! |${joiner})[\p{C}\p{Z}\p{Default_Ignorable_Code_Point}]|(?<=^|[\0-\x7f\p{Script=Latin}])${joiner}(?!\u20e3))`, 'u')
const invisibleInKey = new RegExp(`(^ | $|${invisible.source.slice(1)}`, 'u')

// shown returns text as nodes for the page, with its invisible characters escaped as in JSON, so that Batch accepts them.
function shown(text, marked = invisible) {
	return text.split(marked).map((part, i) => {
		if (i % 2 === 0) return part
		const units = part.split('').map(unit => '\\u' + unit.charCodeAt(0).toString(16).padStart(4, '0'))
		return mark({ '\n': '\\n', '\r': '\\r', '\t': '\\t' }[part] ?? units.join(''))
	})
}

// shownKey also marks a space at either end.
const shownKey = key => key === '' ? [mark('(empty key)')] : shown(key, invisibleInKey)

function mark(text) {
	const span = document.createElement('span')
	span.className = 'mark'
	span.textContent = text
	return span
}

// linkTo returns a link to a key's page.
function linkTo(key) {
	const a = document.createElement('a')
	a.href = '/value?' + new URLSearchParams({ bucket, key })
	a.append(...shownKey(key))
	return a
}

// tableRow returns a row with the nodes of its heading and of its cell.
function tableRow(heading, content) {
	const row = document.createElement('tr'), name = document.createElement('th'), cell = document.createElement('td')
	name.scope = 'row'
	name.append(...heading)
	cell.append(...content)
	row.append(name, cell)
	return row
}

// textOf returns bytes as text, or undefined if they are not UTF-8.
function textOf(bytes) {
	try {
		return new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes)
	} catch {
		return undefined
	}
}

const number = n => n.toLocaleString('en')
const counted = (n, noun) => `${number(n)} ${noun}${n === 1 ? '' : 's'}`

function size(bytes) {
	if (bytes < 1024) return `${bytes} ${bytes === 1 ? 'byte' : 'bytes'}`
	return bytes < 1 << 20 ? (bytes / 1024).toFixed(1) + ' KiB' : (bytes / (1 << 20)).toFixed(1) + ' MiB'
}

// confirmed asks the user to confirm an operation that cannot be undone.
function confirmed(question, yes) {
	const dialog = byId('question')
	byId('asked').replaceChildren(...question)
	byId('yes').textContent = yes
	dialog.returnValue = ''
	dialog.showModal()
	return new Promise(done => dialog.addEventListener('close', () => done(dialog.returnValue === 'yes'), { once: true }))
}
