
// Changes or reads many keys, and shows the outcome of each. The node gets the text as it was typed, and parses it as
// it does for every other client.
const keysHelp = 'One key per line. Quote keys with special characters as in JSON: "a\\nb"'
const pairsHelp = 'One pair per line in JSON, as ‘manykv export’ writes it. A pair can have a "ttl" in seconds, and "value_base64" or a hash’s "fields" in place of "value". With a "version", it is set only if its key still has that version.'
const chosen = () => document.querySelector('[name=do]:checked').value

function choose() {
	const what = chosen()
	byId('format').textContent = what === 'set' ? pairsHelp : keysHelp
	byId('lines').placeholder = what === 'set' ? '{"key": "user:1", "value": "Ann"}\n{"key": "user:2", "value": "Ben", "ttl": 3600}' : 'user:1\nuser:2'
	byId('run').textContent = what[0].toUpperCase() + what.slice(1)
	byId('run').classList.toggle('danger', what === 'delete')
}

// entriesOf returns the key of each element of a batch, and for pairs, whether each has already expired.
async function entriesOf(text, pairs) {
	byId('sum').textContent = 'Running…'
	const entries = text.trim() ? await call(`:parse?pairs=${pairs}`, text).catch(err => {
		if (!['invalid', 'too-large'].includes(err.code)) throw err
		let hint = pairs && err.code === 'invalid' ? ' A pair looks like this: {"key": "user:1", "value": "Ann"}' : ''
		if (/got '[“”„‘’]'/.test(err.detail)) hint = ' JSON needs straight quotes (") in place of curly ones.'
		throw new Error(`Nothing was done: ${err.detail.replace(/^element \d+, /, '')}.${hint}`)
	}) : []
	if (!entries.length) throw new Error(`Enter at least one ${pairs ? 'pair' : 'key'}.`)
	return entries
}

const keysOf = entries => entries.map(entry => entry.key)
const keyCount = n => counted(n, 'key')
const expiredOutcome = 'deleted: already expired'

// show shows a summary, and the nodes of each entry's outcome.
function show(summary, entries, outcomes, bad = () => false) {
	const rows = document.createDocumentFragment()
	entries.forEach(({ key }, i) => rows.appendChild(tableRow([linkTo(key)], outcomes[i])).classList.toggle('bad', bad(i)))
	document.querySelector('#outcomes tbody').replaceChildren(rows)
	byId('outcomes').hidden = false
	byId('sum').textContent = summary
}

// showFailure shows the outcomes of a failed batch of writes. The first keys were applied, except those named in the
// error, and the rest was not touched.
function showFailure(entries, err) {
	const failed = new Map()
	const conflict = err.code === 'conflict'
	for (const { key, outcome } of err.failed ?? []) failed.set(key, [...failed.get(key) ?? [], conflict ? 'conflict: not set' : outcome])
	const reached = entries.slice(0, err.applied + (err.expired ?? 0) + (err.failed?.length ?? 0))

	// If only some lines of a key have failed, the error does not say which. With equal versions, they are the last.
	const outcomes = entries.map(() => 'not applied')
	for (let i = reached.length - 1; i >= 0; i--) outcomes[i] = failed.get(entries[i].key)?.pop() ?? (entries[i].expired ? expiredOutcome : 'applied')
	show(`${number(err.applied)} of ${keyCount(entries.length)} written`, entries, outcomes.map(outcome => [outcome]), i => outcomes[i] !== 'applied')
	trouble(conflict ? new Error(conflictHelp) : err)
}

const conflictHelp = 'The keys with a conflict have changed since their lines were downloaded. Download them again, and repeat your edit. ' +
	'To overwrite them anyway, or to copy lines from another bucket, remove "version".'

// write sends a batch of writes. It returns the response, or an error that accounts for the keys.
const write = (path, text) => call(path, text).catch(err => {
	if (err.lost) err.message += ' Any of these keys may or may not have been changed.'
	if (err.detail?.includes('cannot check versions')) err.message = 'Nothing was done: Delete cannot check a "version". Enter only the keys.'
	if (err.applied === undefined) throw err
	return err
})

async function getMany(text) {
	const entries = await entriesOf(text, false), found = await previews(keysOf(entries))
	const missing = found.filter(pair => !pair).length
	const summary = keyCount(entries.length) + (missing ? `, ${number(missing)} of them missing` : '')
	show(summary, entries, found.map(valueCell))
}

function valueCell(pair) {
	if (!pair) return [mark('does not exist')]
	return [...beginning(pair), ...pair.start?.truncated ? [mark(` ${size(pair.size)}`)] : []]
}

async function setMany(text) {
	let entries = await entriesOf(text, true)
	const done = await write(':set-many', text)
	if (done.expired > entries.filter(entry => entry.expired).length) entries = await entriesOf(text, true) // more have expired since
	if (done instanceof Error) return showFailure(entries, done)
	written = text
	const summary = `${keyCount(done.applied)} set` + (done.expired ? `; ${number(done.expired)} had already expired` : '')
	show(summary, entries, entries.map(entry => [entry.expired ? expiredOutcome : 'set']), i => entries[i].expired === true)
}

// deleteMany looks the keys up first, because the response only counts those that existed.
async function deleteMany(text) {
	const entries = await entriesOf(text, false), keys = keysOf(entries)
	byId('sum').textContent = ''
	if (!await confirmed([`Delete ${keyCount(keys.length)}?`], 'Delete')) return
	byId('sum').textContent = 'Running…'
	const found = await previews(keys).catch(() => []) // a key that cannot be read must not keep the others from being deleted
	const existing = new Set(keys.filter((_, i) => found[i]))
	const done = await write(':delete-many', text)
	if (done instanceof Error) return showFailure(entries, done)
	const certain = existing.size === done.removed // otherwise the lookup has failed, or is out of date
	const outcomes = keys.map(key => [!certain ? 'deleted, if it existed' : existing.delete(key) ? 'deleted' : mark('did not exist')])
	show(`${keyCount(done.removed)} deleted${done.removed < keys.length ? '; the others did not exist' : ''}`, entries, outcomes)
}

const operations = { get: getMany, set: setMany, delete: deleteMany }

let busy = false
let written = '' // the latest input that was set completely
let ran = 0 // when the outcomes were shown, in ms since 1970
byId('batch').onsubmit = async event => {
	event.preventDefault()
	if (busy) return
	busy = true
	trouble()
	byId('sum').textContent = byId('earlier').textContent = ''
	byId('outcomes').hidden = true
	try {
		await operations[chosen()](byId('lines').value)
	} catch (err) {
		byId('sum').textContent = ''
		trouble(err)
	}
	ran = Date.now()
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
