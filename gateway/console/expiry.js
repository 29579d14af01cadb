
// The expiry of the pair in the editor. Saving stores what the form shows, and the form keeps the pair's expiry unless
// the user chooses another.
const ends = byId('ends'), after = byId('after') // missing if the user may only read

const maxDays = 36500 // kv.MaxTTL

let end = 0 // when the pair expires, in ms since 1970; 0: never
let lifetime = 0 // the ms that were left when the page learned of end
let endChosen = false // the user has changed the form's expiry

const dateOf = time => new Date(time).toLocaleString()
const expiry = end => end ? `expires ${dateOf(end)}` : 'never expires'
const hasEnded = () => end !== 0 && end <= Date.now()
const keepsEnd = () => !endChosen

// formEnd returns the form's expiry as it was entered.
const formEnd = () => `${ends.value} ${after.value}`

// setEnd records when the stored pair expires. The form follows, unless the user has chosen an expiry.
function setEnd(time) {
	end = time
	lifetime = end - Date.now()
	if (!ends) return
	ends.options[0].hidden = !end
	ends.options[0].textContent = `${dateOf(end)} (unchanged)`
	if (keepsEnd()) select(end ? 'keep' : 'never')
}

// resetEnd is like setEnd, but discards the user's choice.
function resetEnd(time) {
	endChosen = false
	setEnd(time)
}

function select(choice) {
	ends.value = choice
	after.hidden = choice !== 'after'
}

// renewEnd replaces an expiry that has passed with the pair's former TTL, so that the pair does not become permanent by
// accident. It returns whether the form's choice has changed.
function renewEnd() {
	if (!hasEnded()) return false
	ends.options[0].hidden = true
	if (ends.value !== 'keep') return false
	select('after')
	after.value = `${Math.max(Math.ceil(lifetime / 1000), 1)}s`
	return true
}

// chosenEnd returns when the pair expires according to the form.
function chosenEnd() {
	if (ends.value !== 'after') return ends.value === 'keep' ? end : 0
	const [, count, unit] = /^\s*(\d+(?:\.\d+)?)\s*([smhd]?)\s*$/i.exec(after.value) ?? []
	const ms = count * { '': 1e3, s: 1e3, m: 60e3, h: 3600e3, d: 86400e3 }[unit?.toLowerCase()]
	if (ms > 0 && ms <= maxDays * 86400e3) return Date.now() + ms
	after.focus()
	if (ms > 0) throw new Error(`A value can expire after at most ${maxDays}d (100 years). To keep it for good, choose “never”.`)
	throw new Error('Enter the time until the value expires, such as 90s, 15m, 2h or 7d.')
}

if (ends) {
	ends.onchange = () => {
		endChosen = ends.value !== 'keep'
		select(ends.value)
		if (!after.hidden) after.focus()
	}
	after.oninput = () => endChosen = true
	for (const input of [ends, after]) input.addEventListener('input', () => byId('saved').textContent = '')
}
