
// Changes or reads many keys with one call, and shows the outcome of each.
const help = {
	get: 'One key per line. Quote keys with special characters as in JSON: "a\\nb"',
	set: 'One key, a space and its value per line, or a line from ‘manykv export’: {"key": "a b", "value": "1"}',
	delete: 'One key per line. Quote keys with special characters as in JSON: "a\\nb"',
}
const chosen = () => document.querySelector('[name=do]:checked').value

function choose() {
	const what = chosen()
	byId('format').textContent = help[what]
	byId('lines').placeholder = what === 'set' ? 'user:1 Ann\nuser:2 Ben' : 'user:1\nuser:2'
	byId('run').textContent = what[0].toUpperCase() + what.slice(1)
	byId('run').classList.toggle('danger', what === 'delete')
}

// parse parses a line: a pair in JSON, or a key, which may be quoted, and its value.
function parse(line, valued) {
	if (line[0] === '{') { // could also be a key with a hash tag
		try {
			const pair = JSON.parse(line)
			if (typeof pair.key === 'string') return pair
		} catch {}
	}
	let key = valued ? line.split(/[ \t]/, 1)[0] : line
	let rest = line.slice(key.length)
	const quoted = /^"(?:[^"\\]|\\.)*"(?=[ \t]|$)/.exec(line)?.[0]
	if (quoted && (valued || quoted === line)) {
		try {
			key = JSON.parse(quoted)
			rest = line.slice(quoted.length)
		} catch {}
	}
	if (valued && !rest) throw new Error('lacks a value: enter a key, a space and a value')
	return { key, value: rest.slice(1) }
}

function parseAll(what) {
	const pairs = []
	byId('lines').value.split('\n').forEach((line, i) => {
		if (!line) return
		try {
			pairs.push(parse(line, what === 'set'))
		} catch (err) {
			throw new Error(`Line ${i + 1} ${err.message}. Nothing was done.`)
		}
	})
	if (!pairs.length) throw new Error('Enter at least one line.')
	return pairs
}

// outcomesOf returns the outcome for each key of a failed batch of writes. The first keys were applied, except those
// named in the error, and the rest was not touched.
function outcomesOf(keys, err) {
	const failed = new Map()
	for (const { key, outcome } of err.failed ?? []) failed.set(key, [...failed.get(key) ?? [], outcome])
	const reached = err.applied + (err.failed?.length ?? 0)
	return keys.map((key, i) => i < reached ? failed.get(key)?.shift() ?? 'applied' : 'not applied')
}

// valueCell shows the beginning of a value.
function valueCell(pair) {
	if (!pair) return [mark('does not exist')]
	if (pair.type) return [mark(pair.type), ' ', ...pair.fields ? valueCell({ value: JSON.stringify(pair.fields) }) : [mark('binary')]]
	if (pair.value === undefined) return [mark(`binary, ${size(atob(pair.value_base64).length)}`)]
	const some = pair.value.slice(0, 200)
	return some === pair.value ? [some] : [some, mark(`… ${size(new TextEncoder().encode(pair.value).length)}`)]
}

function show(keys, cells, bad = () => false) {
	document.querySelector('#outcomes tbody').replaceChildren(...keys.map((key, i) => {
		const row = document.createElement('tr'), name = document.createElement('th'), cell = document.createElement('td')
		name.scope = 'row'
		name.append(linkTo(key))
		cell.append(...cells[i])
		row.classList.toggle('bad', bad(i))
		row.append(name, cell)
		return row
	}))
	byId('outcomes').hidden = false
}

const count = n => `${number(n)} ${n === 1 ? 'key' : 'keys'}`

async function run(what) {
	const pairs = parseAll(what), keys = pairs.map(pair => pair.key)
	if (what === 'delete' && !await confirmed([`Delete ${count(keys.length)}?`], 'Delete')) return
	byId('sum').textContent = 'Running…'
	if (what === 'get') {
		const found = await call(':get-many', keys), missing = found.filter(pair => !pair).length
		show(keys, found.map(valueCell))
		byId('sum').textContent = count(keys.length) + (missing ? `, ${number(missing)} of them missing` : '')
		return
	}
	try {
		const done = await call(`:${what}-many`, what === 'set' ? pairs : keys)
		show(keys, keys.map(() => [what === 'set' ? 'set' : 'deleted']))
		byId('sum').textContent = what === 'set' ? `${count(done.applied)} set` : `${count(done.removed)} deleted${done.removed < keys.length ? '; the others did not exist' : ''}`
		if (done.expired) byId('sum').textContent += `; ${number(done.expired)} had already expired`
	} catch (err) {
		if (err.applied === undefined) throw err
		const outcomes = outcomesOf(keys, err)
		show(keys, outcomes.map(outcome => [outcome]), i => outcomes[i] !== 'applied')
		byId('sum').textContent = `${number(err.applied)} of ${count(keys.length)} written`
		trouble(err)
	}
}

let busy = false
byId('batch').onsubmit = async event => {
	event.preventDefault()
	if (busy) return
	busy = true
	trouble()
	byId('sum').textContent = ''
	byId('outcomes').hidden = true
	try {
		await run(chosen())
	} catch (err) {
		byId('sum').textContent = ''
		trouble(err)
	}
	busy = false
}
byId('lines').onkeydown = event => {
	if (event.key !== 'Enter' || !(event.ctrlKey || event.metaKey)) return
	event.preventDefault()
	byId('batch').requestSubmit()
}
for (const input of document.querySelectorAll('[name=do]')) input.onchange = choose
choose()
byId('lines').focus()
