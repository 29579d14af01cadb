
// The page of one value, shown as text, JSON or hex. It never overwrites a change that its user has not seen.
const most = 8 << 20 // maximum size of a value
const shows = { text: 64 << 10, json: 64 << 10, hex: 16 << 10 } // more would make the page slow
const area = byId('value'), may = byId('save') !== null

let key = asked.get('key') // null: a new key without a name
let version = 0 // 0: the key does not exist
let end = 0 // when the pair expires, in ms since 1970; 0: never
let hash = false // the stored value is a hash, which this page cannot write
let bytes = new Uint8Array() // the value, without unconverted input
let typed = false // there is unconverted input
let changed = false // there are unsaved changes
let mode = 'text'
let restore // converts the area's text to bytes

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
	byId('name').replaceChildren(...shown(key))
	byId('name').hidden = false
	if (may) byId('naming').hidden = true
	document.title = `${key || '(empty key)'} – ${bucket} – manykv`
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
	version = pair?.version ?? 0
	end = pair?.lasts ? Date.now() + pair.lasts : 0
}

// take shows a pair that was read; none if the key does not exist.
function take(pair) {
	know(pair)
	put(pair?.bytes ?? new Uint8Array())
	changed = false
	describe()
}

// put shows a new value, in the most suitable mode.
function put(value) {
	bytes = value
	const text = textOf(bytes)
	mode = text === undefined ? 'hex' : 'text'
	if (bytes.length <= shows.json && /^\s*[{[]/.test(text) && !fault(text)) mode = 'json'
	show()
}

function describe() {
	const when = end && new Date(end).toLocaleString()
	byId('about').textContent = version ? `${hash ? 'hash · ' : ''}${size(bytes.length)} · version ${version} · ${end ? `expires ${when}` : 'never expires'}` : ''
	if (!may) return
	byId('ends').options[0].hidden = !end
	byId('ends').options[0].textContent = `${when} (unchanged)`
	byId('ends').value = end ? 'keep' : 'never'
	byId('after').hidden = true
	byId('delete').hidden = !version
}

// show puts the value into the area. It is editable only if its text converts back to exactly these bytes.
function show() {
	const text = textOf(bytes), long = bytes.length > shows[mode]
	for (const input of document.querySelectorAll('[name=mode]')) {
		input.checked = input.value === mode
		input.disabled = input.value !== 'hex' && text === undefined
	}
	const perLine = innerWidth < 600 ? 8 : 16 // bytes per line of hex
	const some = long ? bytes.subarray(0, shows[mode]) : bytes
	let why = long ? `These are the first ${size(shows[mode])} of ${size(bytes.length)}. ${may ? 'To edit the value, download it and upload the changed file.' : 'Download it to see the rest.'}` : ''
	if (mode === 'hex') {
		area.value = toHex(some, perLine)
		area.cols = 3 * perLine - 1
		restore = fromHex
	} else {
		const unix = (long ? new TextDecoder().decode(some, { stream: true }) : text).replaceAll('\r\n', '\n')
		const back = text.includes('\r\n') ? text => text.replaceAll('\n', '\r\n') : text => text
		const laid = mode === 'json' && !long && !fault(unix) && !unix.trim().includes('\n')
		area.value = laid ? layOut(unix, ' ', '  ') : unix
		const gap = /": /.test(unix) ? ' ' : '', tail = unix.slice(unix.trimEnd().length)
		restore = typed => new TextEncoder().encode(back(laid && !fault(typed) ? layOut(typed, gap, '') + tail : typed))
		if (!long && !laid && back(area.value) !== text) why = 'A text field would change some line breaks or other characters of this value. Edit it as hex.'
	}
	typed = false
	area.readOnly = !may || why !== ''
	area.dataset.mode = mode
	byId('limit').textContent = why
	byId('limit').hidden = !why
	byId('remark').textContent = ''
	if (!why) check()
	beside()
}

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

// lasting returns the pair's new TTL in ms; 0: no expiry.
function lasting() {
	const ends = byId('ends').value
	if (ends !== 'after') return ends === 'keep' && end ? Math.max(end - Date.now(), 1) : 0
	const [, count, unit] = /^\s*(\d+(?:\.\d+)?)\s*([smhd]?)\s*$/i.exec(byId('after').value) ?? []
	const ms = count * { '': 1e3, s: 1e3, m: 60e3, h: 3600e3, d: 86400e3 }[unit?.toLowerCase()]
	if (ms > 0) return ms
	byId('after').focus()
	throw new Error('Enter the time until the value expires, such as 90s, 15m, 2h or 7d.')
}

// save writes the value if the key still has the version that was read.
async function save() {
	byId('saved').textContent = ''
	byId('conflict').hidden = true
	if (typed && check()) return area.focus() // invalid JSON can be saved as text
	if (hash && !await confirmed(['“', ...shown(key ?? byId('key').value), '” is a hash, and this page saves only strings. Replace the hash with a string?'], 'Replace')) return
	keep()
	const lasts = lasting(), own = key ?? byId('key').value, value = bytes
	byId('saved').textContent = 'Saving…'
	try {
		version = await write(own, { bytes, version, lasts })
	} catch (err) {
		byId('saved').textContent = ''
		if (err.code !== 'conflict') throw err
		return differ(own, save, 'Overwrite with mine')
	}
	hash = false
	if (byId('ends').value !== 'keep') end = lasts && Date.now() + lasts
	changed = typed || bytes !== value // changed again while saving
	become(own)
	describe()
	byId('saved').textContent = 'Saved'
}

// differ shows another client's change of the key. The user can accept it, or repeat the operation on the new version.
async function differ(own, again, label) {
	const pair = await read(own), box = byId('conflict')
	const now = !pair ? 'Someone else has deleted this key.' : version ? 'Someone else has changed this value. It is now:' : 'This key already exists. Its value:'
	byId('changed').textContent = 'Nothing was changed. ' + now
	byId('newer').hidden = !pair
	if (pair) {
		const text = textOf(pair.bytes), some = text === undefined ? toHex(pair.bytes.subarray(0, 256), 16) : text.slice(0, 4096)
		byId('newer').textContent = some.length < text?.length || pair.bytes.length > 4096 ? some + '…' : some
	}
	byId('take').textContent = pair ? 'Use this value' : 'Keep it deleted'
	byId('take').onclick = () => {
		box.hidden = true
		become(own)
		take(pair)
	}
	byId('again').textContent = pair ? label : 'Save my value'
	byId('again').onclick = () => {
		box.hidden = true
		know(pair)
		attempt(pair ? again : save)
	}
	box.hidden = false
	byId('take').focus()
}

async function remove() {
	try {
		await write(key, { version })
	} catch (err) {
		if (err.code !== 'conflict') throw err
		return differ(key, remove, 'Delete it')
	}
	version = end = 0
	changed = false
	describe()
	byId('saved').textContent = ''
	byId('about').textContent = hash ? 'Deleted.' : 'Deleted. To restore it, save it again.'
}

function download() {
	keep()
	const a = document.createElement('a')
	a.href = URL.createObjectURL(new Blob([bytes], { type: 'application/octet-stream' })) // without a type, the browser adds a file extension
	a.download = (key ?? '').split('/').pop() || 'value'
	a.click()
	setTimeout(() => URL.revokeObjectURL(a.href), 60_000) // the browser may ask where to put it
}

async function upload(file) {
	if (file.size > most) throw new Error(`${file.name} has ${size(file.size)}, but values can have at most ${size(most)}.`)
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
		if (await confirmed(['Delete “', ...shown(key), '”?'], 'Delete')) attempt(remove)
	}
	byId('file').onchange = event => {
		const [file] = event.target.files
		if (file) attempt(() => upload(file))
		event.target.value = ''
	}
	byId('ends').onchange = () => {
		byId('after').hidden = byId('ends').value !== 'after'
		if (!byId('after').hidden) byId('after').focus()
	}
	byId('key').oninput = () => byId('about').replaceChildren(...invisible.test(byId('key').value) ? shown(byId('key').value) : [])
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
		if (changed) event.preventDefault()
	})
}

attempt(() => open().catch(err => {
	byId('about').textContent = ''
	throw err
}))
