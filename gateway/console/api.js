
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
		throw new Error('This node does not respond, or its response broke off. Try again, or open the console of another node.')
	}
	if (answer.ok) return said
	if (answer.status === 401) said.detail = 'Your secret is no longer valid. Reload the page to sign in again.'
	throw Object.assign(new Error(plainly[said.code] ?? said.detail), said)
}

// plainly has sentences for errors whose details describe the cluster's internals.
const plainly = {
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
	if (!plainly[err?.code]) return
	const details = box.appendChild(document.createElement('details'))
	details.append(Object.assign(document.createElement('summary'), { textContent: 'Details' }), err.detail)
}

// invisible matches characters that are invisible or change the direction of text.
const invisible = /([\x00-\x1f\x7f-\x9f\xad\u200b\u200e\u200f\u2028-\u202e\u2060-\u2069\ufeff])/

// shown returns a key as nodes for the page, with names for its invisible characters.
function shown(key) {
	if (key === '') return [mark('(empty key)')]
	return key.split(invisible).map((part, i) => {
		if (i % 2 === 0) return part
		return mark({ '\n': '\\n', '\r': '\\r', '\t': '\\t' }[part] ?? '\\u' + part.charCodeAt(0).toString(16).padStart(4, '0'))
	})
}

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
	a.append(...shown(key))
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
