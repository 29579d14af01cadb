
// The keys of a bucket, one page at a time.
const pageKeys = 500
const prefix = asked.get('prefix') ?? ''

async function list() {
	const keys = []
	let next = asked.get('cursor') ?? ''
	const first = !next
	do {
		const page = await call('/keys?' + new URLSearchParams({ prefix, cursor: next, limit: pageKeys - keys.length }))
		keys.push(...page.keys)
		next = page.next
		show(page.sorted ? keys : keys.sort(), first, next)
		if (page.sorted) showOrder()
		else byId('unordered').hidden = !next
	} while (next && keys.length < pageKeys)
}

async function showOrder() {
	byId('ordered').hidden = false
	const { indexing } = await call('').catch(() => ({})) // the keys are shown anyway
	byId('indexing').hidden = !indexing
}

function show(keys, first, next) {
	byId('keys').replaceChildren(...keys.map(key => {
		const item = document.createElement('li')
		item.append(linkTo(key))
		return item
	}))
	const some = `${number(keys.length)} ${keys.length === 1 ? 'key' : 'keys'}`
	let says = first ? some : `${some} more`
	if (next) says += ', and there are more'
	if (!keys.length) says = next ? 'Searching…' : first ? 'No keys' : 'No more keys'
	if (!keys.length && !next && first && !prefix) says = 'This bucket is empty'
	byId('found').textContent = says
	byId('count').hidden = !next
	byId('next').hidden = !next
	byId('exact').hidden = !next || !prefix || keys.includes(prefix)
	byId('exact').href = linkTo(prefix).href
	byId('exact').replaceChildren('Open the key ', ...shown(prefix))
	if (next) byId('next').href = '/keys?' + new URLSearchParams({ bucket, prefix, cursor: next })
}

byId('count').onclick = async () => {
	byId('count').disabled = true
	byId('count').textContent = 'Counting…'
	try {
		const { count } = await call(':count?' + new URLSearchParams({ prefix }))
		byId('count').textContent = `${number(count)} in total`
	} catch (err) {
		trouble(err)
	}
}

addEventListener('keydown', event => {
	if (event.key !== '/' || event.ctrlKey || event.metaKey || event.altKey || event.target.matches('input, textarea')) return
	event.preventDefault()
	byId('prefix').select()
})

list().catch(err => {
	byId('found').textContent = ''
	trouble(err)
})
