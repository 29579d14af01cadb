
// The beginnings of values, which the node cuts and decodes.

// previews returns a preview for each key; null if it does not exist.
const previews = keys => call(':preview', JSON.stringify(keys))

// beginning returns the value in a preview as nodes for the page.
function beginning({ start, field_count, first_fields }) {
	if (start) return [...start.hex ? [mark('binary'), ' '] : [], ...excerpt(start)]
	return [
		mark(`hash, ${counted(field_count, 'field')}`),
		...first_fields.flatMap((field, i) => [i ? ', ' : ' ', ...excerpt(field.name), ': ', ...excerpt(field.value)]),
		...field_count > first_fields.length ? [mark(', …')] : [],
	]
}

function excerpt({ text, hex, truncated }) {
	const start = hex ? [hex.match(/../g).join(' ')] : text ? shown(text) : [mark('(empty)')]
	return truncated ? [...start, mark('…')] : start
}
