
// Reads and writes of a pair: its bytes, whether it is a hash, its version (0: it does not exist), and its TTL in ms (0: no expiry).

// Browsers remove "." and ".." from a URL's path, even if escaped, and the empty key cannot be in a path.
const pathOf = key => (['', '.', '..'].includes(key) ? '/keys/?key=' : '/keys/') + encodeURIComponent(key)

async function read(key) {
	try {
		return await ask(pathOf(key), {}, async answer => ({
			bytes: new Uint8Array(await answer.arrayBuffer()),
			hash: answer.headers.get('Manykv-Type') === 'hash',
			version: versionOf(answer), lasts: Number(answer.headers.get('Manykv-TTL')) * 1000,
		}))
	} catch (err) {
		if (err.code === 'no-such-key') return null
		throw err
	}
}

const versionOf = answer => Number(answer.headers.get('ETag')?.match(/\d+/)) // the tag is quoted

// write sets the value of a key, or deletes the key if there are no bytes. It fails if the key no longer has the given
// version, and returns the new one.
async function write(key, { bytes, version, lasts = 0 }) {
	const headers = version ? { 'If-Match': `"${version}"` } : { 'If-None-Match': '*' }
	if (lasts) headers['Manykv-TTL'] = String(lasts / 1000)
	return ask(pathOf(key), { method: bytes ? 'PUT' : 'DELETE', body: bytes && new Blob([bytes]), headers }, versionOf)
}
