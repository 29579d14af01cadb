
// Reads and writes of a pair: its bytes, whether it is a hash, its version ('': it does not exist), and when it
// expires, in ms since 1970 (0: never). A version is a string, because a number would round it.

// Browsers remove "." and ".." from a URL's path, even if escaped, and the empty key cannot be in a path.
const pathOf = key => (['', '.', '..'].includes(key) ? '/keys/?key=' : '/keys/') + encodeURIComponent(key)

async function read(key) {
	try {
		return await ask(pathOf(key), {}, async answer => ({
			end: answer.headers.has('Manykv-TTL') ? Date.now() + answer.headers.get('Manykv-TTL') * 1000 : 0,
			hash: answer.headers.get('Manykv-Type') === 'hash',
			version: versionOf(answer),
			bytes: new Uint8Array(await answer.arrayBuffer()),
		}))
	} catch (err) {
		if (err.code === 'no-such-key') return null
		throw err
	}
}

const versionOf = answer => answer.headers.get('ETag')?.match(/\d+/)[0] ?? '' // the tag is quoted

// write sets the value of a key, or deletes the key if there are no bytes. It fails if the key no longer has the given
// version, and returns the new one.
async function write(key, { bytes, version, end = 0 }) {
	const headers = version ? { 'If-Match': `"${version}"` } : { 'If-None-Match': '*' }
	if (end) headers['Manykv-TTL'] = String(Math.max(end - Date.now(), 1) / 1000)
	return ask(pathOf(key), { method: bytes ? 'PUT' : 'DELETE', body: bytes && new Blob([bytes]), headers }, versionOf)
}

// exported returns a pair as a line that set-many accepts, with its remaining TTL.
const exported = key => ask(':get-many?details=true', {
	method: 'POST', body: JSON.stringify([key]), headers: { Accept: 'application/x-ndjson' },
}, answer => answer.blob())
