
// The keys of a bucket, one page at a time, with the size, TTL and beginning of each value.
const pageKeys = 100
const previewKeys = 10 // per request, so that the first rows fill quickly
// The node reads whole values to preview them. After this many bytes, the page asks before it reads more.
const previewBytes = 64 << 20
const prefix = asked.get('prefix') ?? ''
const rows = new Map() // by key
const pending = [] // keys without a preview
let allowance = previewBytes

async function list() {
	const keys = []
	let next = asked.get('cursor') ?? ''
	const first = !next
	showOptions()
	do {
		const page = await call('/keys?' + new URLSearchParams({ prefix, cursor: next, limit: pageKeys - keys.length }))
		keys.push(...page.keys)
		next = page.next
		show(page.sorted ? keys : keys.sort(), first, next, page.sorted)
		if (page.sorted) byId('ordered').hidden = false
		await preview()
	} while (next && keys.length < pageKeys)
}

async function showOptions() {
	const options = await call('').catch(() => ({})) // the keys are shown anyway
	byId('indexing').hidden = !options.indexing
	byId('one-slot').hidden = !options.one_slot
}

// summary says which of the bucket's keys the page shows.
function summary(count, first, next, sorted) {
	if (!count) return next ? 'Searching…' : !first ? 'No more keys' : prefix ? 'No keys' : 'This bucket is empty'
	const some = counted(count, 'key')
	if (first && !next) return some
	if (!next) return `The ${sorted ? 'last' : 'remaining'} ${some}`
	if (sorted) return `The ${first ? 'first' : 'next'} ${some}`
	return `${first ? 'A' : 'Another'} sample of ${some}`
}

function show(keys, first, next, sorted) {
	byId('keys').tBodies[0].replaceChildren(...keys.map(rowOf))
	byId('keys').hidden = !keys.length
	byId('found').textContent = summary(keys.length, first, next, sorted)
	byId('sample').hidden = sorted || !keys.length || first && !next
	byId('count').hidden = first && !next
	byId('next').hidden = !next
	byId('exact').hidden = !next || !prefix || keys.includes(prefix)
	byId('exact').href = linkTo(prefix).href
	byId('exact').replaceChildren('Open the key ', ...shownKey(prefix))
	if (next) byId('next').href = '/keys?' + new URLSearchParams({ bucket, prefix, cursor: next })
}

function rowOf(key) {
	if (!rows.has(key)) {
		const row = byId('row').content.firstElementChild.cloneNode(true)
		row.cells[0].append(linkTo(key))
		rows.set(key, row)
		pending.push(key)
	}
	return rows.get(key)
}

// preview fills the pending rows, as far as the allowance permits.
let previewing = false
async function preview() {
	if (previewing) return
	previewing = byId('paused').hidden = true
	try {
		while (pending.length && allowance > 0) {
			const keys = pending.slice(0, previewKeys)
			for (const [i, pair] of (await previews(keys)).entries()) {
				describe(rows.get(keys[i]), pair)
				allowance -= pair?.size ?? 0
			}
			pending.splice(0, keys.length)
		}
	} finally {
		previewing = false
	}
	byId('paused').hidden = !pending.length
}

function describe(row, pair) {
	const [, bytes, ttl, value] = row.cells
	if (!pair) return value.append(mark('deleted or expired'))
	bytes.textContent = size(pair.size)
	ttl.append(pair.ttl ? duration(pair.ttl) : mark('none'))
	if (pair.ttl) ttl.title = `Expires ${new Date(Date.now() + pair.ttl * 1000).toLocaleString()}`
	value.append(...beginning(pair))
}

// duration formats seconds in their two largest units, such as "2 h 5 min".
function duration(seconds) {
	const s = Math.ceil(seconds)
	const parts = [[s / 86400, 'd'], [s / 3600 % 24, 'h'], [s / 60 % 60, 'min'], [s % 60, 's']].map(([n, unit]) => n >= 1 && `${number(Math.floor(n))} ${unit}`)
	return parts.slice(parts.findIndex(Boolean)).slice(0, 2).filter(Boolean).join(' ')
}

byId('resume').onclick = () => {
	allowance = previewBytes
	preview().catch(trouble)
}

byId('count').onclick = async () => {
	byId('count').disabled = true
	byId('count').textContent = 'Counting…'
	try {
		const { count } = await call(':count?' + new URLSearchParams({ prefix }))
		byId('count').textContent = `${number(count)} in total`
	} catch (err) {
		byId('count').disabled = false
		byId('count').textContent = 'Count all'
		trouble(err)
	}
}

addEventListener('keydown', event => {
	if (event.key !== '/' || event.ctrlKey || event.metaKey || event.altKey || event.target.matches('input, textarea')) return
	event.preventDefault()
	byId('prefix').select()
})

persist(list).catch(err => {
	if (!rows.size) byId('found').textContent = ''
	trouble(err)
})
