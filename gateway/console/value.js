
// The page of one value, shown as text, JSON or hex. It never overwrites a change that its user has not seen.
const most = 8 << 20 // maximum size of a value
const shows = { text: 64 << 10, json: 64 << 10, hex: 16 << 10 } // more would make the page slow
const maxFields = 1000, maxFieldBytes = 4 << 10 // shown of a hash, for the same reason
const area = byId('value'), may = byId('save') !== null

let key = asked.get('key') // null: a new key without a name
let version = '' // '': the key does not exist
let hash = false // the stored value is a hash, which this page cannot write
let bytes = new Uint8Array() // the value, without unconverted input
let typed = false // there is unconverted input
let changed = false // there are unsaved changes
let unconfirmed = [] // values that were sent since the last confirmed save, and may have been written
let mode = 'text'
let restore // converts the area's text to bytes

const unsaved = () => changed || endChosen

async function open() {
	const pair = key === null ? null : await read(key)
	take(pair)
	if (key !== null) name()
	if (!pair && !may) byId('about').textContent = 'This key does not exist.'
	else byId('content').hidden = false
	if (pair || !may) return
	if (key !== null) byId('about').textContent = 'This key does not exist. Save to create it.'
	else {
		byId('naming').hidden = false
		byId('key').focus()
	}
}

// name shows the key as the page's heading.
function name() {
	byId('name').replaceChildren(...shownKey(key))
	byId('name').hidden = false
	if (may) byId('naming').hidden = true
	document.title = `${byId('name').textContent} – ${byId('bucket').textContent} – manykv`
}

// become names a new key, and updates the page's URL.
function become(own) {
	if (key !== null) return
	key = own
	history.replaceState(null, '', linkTo(key).href)
	name()
}

// know sets the type, version and expiry from a pair that was read; none if the key does not exist.
function know(pair) {
	hash = pair?.hash ?? false
	version = pair?.version ?? ''
	unconfirmed = []
	if (pair) setEnd(pair.end)
}

// take shows a pair that was read; none if the key does not exist.
function take(pair) {
	know(pair)
	resetEnd(pair?.end ?? 0)
	const fields = hash && fieldsOf(pair.bytes)
	put(pair && !fields ? pair.bytes : new Uint8Array())
	if (fields) showFields(fields)
	changed = false
	describe(pair?.bytes.length)
}

// put shows a new value, in the most suitable mode.
function put(value) {
	byId('content').classList.remove('fields')
	bytes = value
	const text = textOf(bytes)
	mode = text === undefined ? 'hex' : 'text'
	if (bytes.length <= shows.json && /^\s*[{[]/.test(text) && !fault(text)) mode = 'json'
	show()
}

function describe(length) {
	byId('about').textContent = version ? `${hash ? 'hash · ' : ''}${size(length)} · version ${version} · ${expiry(end)}` : ''
	if (may) byId('delete').hidden = !version
}

const showsFields = () => byId('content').classList.contains('fields')

// showFields shows the fields of a hash in place of the editor.
function showFields(fields) {
	const some = fields.slice(0, maxFields)
	byId('fields').querySelector('tbody').replaceChildren(...some.map(([name, value]) => tableRow(fieldPart(name), fieldPart(value))))
	byId('content').classList.add('fields')
	byId('limit').textContent = `These are the first ${number(some.length)} of ${counted(fields.length, 'field')}. Download the hash to see the rest.`
	byId('limit').hidden = some.length === fields.length
}

// fieldPart returns the name or the value of a field as nodes for the page.
function fieldPart(part) {
	if (!part.length) return [mark('(empty)')]
	const binary = isBinary(part), limit = binary ? maxFieldBytes / 4 : maxFieldBytes
	const start = binary ? [mark('binary'), ' ', toHex(part.subarray(0, limit), limit)] : shown(startOf(part, limit))
	return part.length > limit ? [...start, mark(`… ${size(part.length)}`)] : start
}

// startOf returns the whole characters within the first bytes of a text.
const startOf = (text, limit) => new TextDecoder('utf-8', { ignoreBOM: true }).decode(text.subarray(0, limit), { stream: true })

// show puts the value into the area. It is editable only if its text converts back to exactly these bytes.
function show() {
	const text = textOf(bytes), long = bytes.length > shows[mode]
	for (const input of document.querySelectorAll('[name=mode]')) {
		input.checked = input.value === mode
		input.disabled = input.value !== 'hex' && text === undefined
	}
	const perLine = innerWidth < 600 ? 8 : 16 // bytes per line of hex
	let laid
	let why = long ? `These are the first ${size(shows[mode])} of ${size(bytes.length)}. ${may ? 'To edit the value, download it and upload the changed file.' : 'Download it to see the rest.'}` : ''
	if (mode === 'hex') {
		area.value = toHex(bytes.subarray(0, shows.hex), perLine)
		area.cols = 3 * perLine - 1
		restore = fromHex
	} else {
		const unix = startOf(bytes, shows[mode]).replaceAll('\r\n', '\n')
		const back = text.includes('\r\n') ? text => text.replaceAll('\n', '\r\n') : text => text
		laid = mode === 'json' && !long && indented(unix)
		area.value = laid ? laid.text : unix
		restore = typed => new TextEncoder().encode(back(laid ? laid.flatten(typed) : typed))
		if (!long && !same(restore(area.value), bytes)) why = 'A text field would change some line breaks or other characters of this value. Edit it as hex.'
	}
	typed = false
	area.readOnly = !may || why !== ''
	area.dataset.mode = mode
	byId('limit').textContent = why
	byId('limit').hidden = !why
	byId('indented').hidden = !laid
	byId('remark').textContent = ''
	if (!why) check()
	beside()
}

const same = (a, b) => a.length === b.length && a.every((byte, i) => byte === b[i])

// beside shows the printable characters next to each line of hex.
function beside() {
	byId('aside').hidden = mode !== 'hex'
	if (mode !== 'hex') return
	const lines = area.value.split('\n')
	area.rows = lines.length
	byId('aside').textContent = lines.map(line => line.replace(/\s*([0-9a-f]{2})/gi, (_, digits) => {
		const code = parseInt(digits, 16)
		return code > 0x20 && code < 0x7f ? String.fromCharCode(code) : '·'
	})).join('\n')
}

// check shows what is wrong with the input, and returns whether there is an error.
function check() {
	let says = ''
	if (mode === 'json') says = fault(area.value)
	if (mode === 'hex') {
		try {
			fromHex(area.value)
		} catch (err) {
			says = err.message
		}
	}
	byId('remark').textContent = says
	return says !== ''
}

// keep converts the input to bytes.
function keep() {
	if (typed) bytes = restore(area.value)
	typed = false
}

// refusesInput reports whether the input is not valid in its mode, and then says so.
function refusesInput() {
	if (area.readOnly || !check()) return false
	byId('saved').textContent = mode === 'json' ? 'Not saved. To save it anyway, switch to Text.' : 'Not saved'
	area.focus()
	return true
}

// save writes the value if the key still has the version that was read.
async function save() {
	if (showsFields()) return
	byId('saved').textContent = ''
	byId('conflict').hidden = true
	if (refusesInput()) return
	const own = key ?? byId('key').value
	if (key === null && !own.trim()) {
		const question = own ? 'The key has only white space. Save the value under this key?' : 'The key has no name. Save the value under the empty key?'
		if (!await confirmed([question], 'Save')) return byId('key').focus()
	}
	await saveAs(own)
}

async function saveAs(own) {
	if (hash && !await confirmed(['“', ...shownKey(own), '” is a hash, and this page saves only strings. Replace the hash with a string?'], 'Replace')) return
	if (!version && renewEnd()) throw new Error('The old expiry has passed. Check the new one, and save again.')
	keep()
	const value = bytes, newEnd = chosenEnd(), entered = formEnd()
	byId('saved').textContent = 'Saving…'
	try {
		version = await write(own, { bytes, version, end: newEnd })
	} catch (err) {
		byId('saved').textContent = ''
		if (!err.code || err.code === 'unknown') unconfirmed.push({ own, value })
		if (err.code !== 'conflict') throw err
		const pair = await read(own)
		// Browsers also repeat a request on their own if its connection breaks, so this attempt may have been applied too.
		const sent = [...unconfirmed, ...keepsEnd() ? [{ own, value }] : []]
		if (!pair || pair.hash || !sent.some(was => was.own === own && same(was.value, pair.bytes))) return differ(own, pair, save, 'Overwrite with mine')
		know(pair)
		return refusesInput() || saveAs(own) // the user may have typed meanwhile
	}
	hash = false
	unconfirmed = []
	changed = typed || bytes !== value // changed again while saving
	become(own)
	if (entered === formEnd()) resetEnd(newEnd)
	else setEnd(newEnd)
	describe(value.length)
	byId('saved').textContent = unsaved() ? 'Your latest changes are not saved yet' : 'Saved'
}

// differ shows what has become of the key. The user can accept that, or repeat the operation on the new version.
function differ(own, pair, again, label) {
	const box = byId('conflict')
	byId('changed').textContent = 'Nothing was changed. ' + difference(pair)
	byId('newer').hidden = !pair
	if (pair) byId('newer').replaceChildren(...glimpse(pair))
	if (!pair) renewEnd()
	else if (key !== null) setEnd(pair.end) // a new key may still get another name
	byId('take').textContent = pair ? 'Use this value' : 'Keep it deleted'
	byId('take').onclick = () => {
		box.hidden = true
		become(own)
		take(pair)
	}
	byId('again').textContent = pair ? label : 'Save my value'
	byId('again').onclick = () => {
		box.hidden = true
		become(own)
		know(pair)
		attempt(again)
	}
	box.hidden = false
	byId('take').focus()
}

function difference(pair) {
	if (pair) return `${version ? 'Someone else has changed this value' : 'This key already exists'}. It ${expiry(pair.end)}, and is now${pair.hash ? ' this hash' : ''}:`
	return `${hasEnded() ? `This key expired on ${dateOf(end)}` : 'Someone else has deleted this key'}. Saving creates it again, with the expiry that is shown below.`
}

// glimpse returns the beginning of a pair's value as nodes for the page.
function glimpse({ bytes, hash }) {
	const fields = hash && fieldsOf(bytes)
	if (fields) return [...fields.slice(0, 20).flatMap(([name, value]) => [...fieldPart(name), ': ', ...fieldPart(value), '\n']), fields.length > 20 ? '…' : '']
	const binary = isBinary(bytes), limit = binary ? 256 : 4096
	return [binary ? toHex(bytes.subarray(0, limit), 16) : startOf(bytes, limit), bytes.length > limit ? '…' : '']
}

async function remove() {
	byId('conflict').hidden = true
	try {
		await write(key, { version })
	} catch (err) {
		if (err.code !== 'conflict') throw err
		const pair = await read(key) // none if it has expired, or an unconfirmed attempt has deleted it
		if (pair) return differ(key, pair, remove, 'Delete it')
	}
	const restorable = !hash && !showsFields()
	if (showsFields()) take(null)
	else know(null)
	changed = false
	describe()
	byId('saved').textContent = ''
	byId('about').textContent = restorable ? 'Deleted. To restore it, save it again.' : 'Deleted.'
}

async function download() {
	keep()
	const content = showsFields() ? await exported(key) : bytes
	const a = document.createElement('a')
	a.href = URL.createObjectURL(new Blob([content], { type: 'application/octet-stream' })) // without a type, the browser adds a file extension
	a.download = (key ?? '').split('/').pop() || 'value'
	a.click()
	setTimeout(() => URL.revokeObjectURL(a.href), 60_000) // the browser may ask where to put it
}

async function upload(file) {
	if (file.size > most) throw new Error(`${file.name} has ${size(file.size)}, but values can have at most ${size(most)}.`)
	if (changed && !await confirmed(['Replace your unsaved changes with “', ...shown(file.name), '”?'], 'Replace')) return
	put(new Uint8Array(await file.arrayBuffer()))
	changed = true
	byId('saved').textContent = `${file.name} (${size(bytes.length)}) is not saved yet`
}

// attempt runs one operation at a time, and shows its error.
let busy = false
async function attempt(what) {
	if (busy) return
	busy = true
	trouble()
	try {
		await what()
	} catch (err) {
		trouble(err)
	}
	busy = false
}

byId('modes').onchange = event => {
	if (mode === 'hex' && typed && check()) { // invalid hex cannot be converted
		document.querySelector('[name=mode][value=hex]').checked = true
		return
	}
	keep()
	mode = event.target.value
	show()
	if (may) byId('saved').textContent = '' // it was about the previous mode
}
byId('download').onclick = () => attempt(download)
area.oninput = () => {
	typed = changed = true
	if (may) byId('saved').textContent = ''
	check()
	beside()
}
byId('editor').onsubmit = event => {
	event.preventDefault()
	if (may) attempt(save)
}
if (may) {
	byId('delete').onclick = async () => {
		if (await confirmed(['Delete “', ...shownKey(key), '”?'], 'Delete')) attempt(remove)
	}
	byId('file').onchange = event => {
		const [file] = event.target.files
		if (file) attempt(() => upload(file))
		event.target.value = ''
	}
	byId('replace').onclick = () => {
		put(new Uint8Array())
		area.focus()
	}
	byId('key').oninput = () => byId('about').replaceChildren(...invisibleInKey.test(byId('key').value) ? shownKey(byId('key').value) : [])
	byId('key').onkeydown = event => { // only Shift+Enter adds a line break to a key
		if (event.key !== 'Enter' || event.shiftKey || event.isComposing) return
		event.preventDefault()
		area.focus()
	}
	addEventListener('keydown', event => {
		if (event.key !== 's' || !(event.ctrlKey || event.metaKey)) return
		event.preventDefault()
		attempt(save)
	})
	addEventListener('beforeunload', event => {
		if (unsaved()) event.preventDefault()
	})
}

attempt(() => persist(open).catch(err => {
	byId('about').textContent = ''
	throw err
}))
