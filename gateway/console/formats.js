
// Conversions between a value's bytes and its representations.

// fault returns why a text is not valid JSON, or ''.
function fault(text) {
	try {
		JSON.parse(text)
		return ''
	} catch (err) {
		return `Not valid JSON: ${err.message}`
	}
}

const maxIndents = 40 // otherwise the text would grow with the square of the depth

// layOut changes only the white space of JSON. JSON.parse would round large numbers.
function layOut(json, gap, indent) {
	const tokens = json.match(/"(?:[^"\\]+|\\.)*"|[{}[\],:]|[^\s{}[\],:"]+/g)
	let out = '', depth = 0
	const next = () => indent ? '\n' + indent.repeat(Math.min(depth, maxIndents)) : ''
	tokens.forEach((token, i) => {
		const empty = /[{[]/.test(tokens[i - 1]?.[0]) && /^[}\]]/.test(token)
		if (/^[}\]]/.test(token)) {
			depth--
			out += empty ? token : next() + token
		} else if (/^[{[]/.test(token)) {
			depth++
			out += token + (/^[}\]]/.test(tokens[i + 1]) ? '' : next())
		} else if (token === ',') out += ',' + (next() || gap)
		else out += token === ':' ? ':' + gap : token
	})
	return out
}

// indented returns a line of JSON with indentation, and the function that turns it back into a line. It returns
// nothing unless that restores every byte, because an edit must change only what the user changed.
function indented(line) {
	if (fault(line)) return undefined
	const text = layOut(line, ' ', '  '), tail = line.slice(line.trimEnd().length)
	const gap = ['', ' '].find(gap => layOut(line, gap, '') + tail === line)
	if (gap === undefined || !text.includes('\n')) return undefined
	return { text, flatten: json => !json.includes('\n') || fault(json) ? json : layOut(json, gap, '') + tail }
}

// fieldsOf returns the bytes of each name and value of a hash, which is a RESP array of bulk strings. It returns
// nothing if the hash is malformed.
function fieldsOf(bytes) {
	const parts = []
	for (let at = bytes.indexOf(0x0a) + 1; at < bytes.length;) {
		const [header, length] = /^\$(\d+)\r\n/.exec(String.fromCharCode(...bytes.subarray(at, at + 16))) ?? []
		if (!header) return undefined
		const start = at + header.length, end = start + Number(length)
		parts.push(bytes.subarray(start, end))
		at = end + 2
	}
	if (!parts.length || parts.length % 2) return undefined
	return Array.from({ length: parts.length / 2 }, (_, i) => parts.slice(2 * i, 2 * i + 2))
}

// isBinary reports whether bytes are better shown as hex. Small integers, for example, are valid UTF-8.
const isBinary = bytes => /[\x00-\x08\x0b\x0c\x0e-\x1f]/.test(textOf(bytes) ?? '\0') // eslint-disable-line no-control-regex -- it looks for them

// toHex returns bytes as hex, with perLine bytes on each line.
function toHex(bytes, perLine) {
	const lines = []
	for (let i = 0; i < bytes.length; i += perLine) {
		lines.push(Array.from(bytes.subarray(i, i + perLine), byte => byte.toString(16).padStart(2, '0')).join(' '))
	}
	return lines.join('\n')
}

function fromHex(text) {
	const digits = text.replace(/\s+/g, ''), wrong = /[^0-9a-f]/iu.exec(digits)
	if (wrong) throw new Error(`“${wrong[0]}” is not a hex digit: use 0 to 9 and a to f`)
	if (digits.length % 2) throw new Error('The last byte lacks a digit: each byte has two')
	return Uint8Array.from({ length: digits.length / 2 }, (_, i) => parseInt(digits.substr(2 * i, 2), 16))
}
