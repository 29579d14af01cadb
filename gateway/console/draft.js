
// Keeps the input and the outcomes of Batch for as long as the tab lives, because its users open a key and come back.
// Browsers don't keep such a page themselves: it must not be cached.
const draftName = JSON.stringify(['batch', document.querySelector('#user b')?.textContent, bucket])

// A cell is stored as a list of texts, in which a mark is a list of one text.
const packed = cell => [...cell.childNodes].map(node => node.nodeType === Node.TEXT_NODE ? node.data : [node.textContent])
const unpacked = parts => parts.map(part => Array.isArray(part) ? mark(part[0]) : part)

// storeDraft returns whether the browser had room for the input. The outcomes matter less.
function storeDraft() {
	const rows = byId('outcomes').hidden ? [] : [...document.querySelectorAll('#outcomes tbody tr')].map(row => ({
		key: new URL(row.querySelector('a').href).searchParams.get('key'), outcome: packed(row.cells[1]), bad: row.classList.contains('bad'),
	}))
	const text = byId('lines').value
	const input = { what: chosen(), text, isWritten: text === written, interrupted: busy && chosen() !== 'get' && !byId('question').open }
	for (const draft of [{ ...input, rows, ran, sum: byId('sum').textContent }, input]) {
		try {
			sessionStorage.removeItem(draftName)
			sessionStorage.setItem(draftName, JSON.stringify(draft))
			return true
		} catch { /* too large, or storage is turned off */ }
	}
	return false
}

function restoreDraft() {
	let draft
	try {
		draft = JSON.parse(sessionStorage.getItem(draftName))
	} catch { /* storage is turned off */ }
	if (!draft) return

	const operation = document.querySelector(`[name=do][value=${draft.what}]`) // missing if the user has lost the right to write
	if (operation) operation.checked = true
	choose()
	byId('lines').value = draft.text
	if (draft.isWritten) written = draft.text
	if (draft.interrupted) trouble(new Error('You left this page while the batch was running. Any of its keys may or may not have been changed.'))
	if (!draft.rows?.length) return

	ran = draft.ran
	show(draft.sum, draft.rows, draft.rows.map(row => unpacked(row.outcome)), i => draft.rows[i].bad)
	byId('earlier').textContent = `at ${new Date(ran).toLocaleTimeString()}`
}

// Closing the tab loses the draft, and so does signing out. Only a click on another link is known to do neither.
let followsLink = false
addEventListener('click', event => {
	followsLink = !!event.target.closest('a:not([target], [href="/sign-out"])') && !event.ctrlKey && !event.metaKey && !event.shiftKey
})
addEventListener('beforeunload', event => {
	const text = byId('lines').value, safe = storeDraft() && followsLink
	followsLink = false
	if (!safe && chosen() === 'set' && text.trim() && text !== written) event.preventDefault()
})
addEventListener('visibilitychange', () => document.hidden && storeDraft()) // phones send no beforeunload
restoreDraft()
