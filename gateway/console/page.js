
// Replaces only what has changed, to preserve focus, scroll positions and selections.
const parts = ['summary', 'user', 'at', 'links', 'alerts', 'held', 'pages', 'buckets', 'nodes', 'pacing', 'shard-summary', 'shards', 'more-shards', 'actions', 'events',
  'sample', 'missing', 'top-buckets', 'top-held', 'top-users', 'top-keys', 'top-values']
const byId = id => document.getElementById(id)
let timer, newest = 0
async function refresh() {
  const mine = ++newest
  if (!document.hidden) {
    const [status, text] = await fetch(location.href, { cache: 'no-store', signal: AbortSignal.timeout(5000) })
      .then(async answer => [answer.status, await answer.text()]).catch(() => [0, ''])
    if (mine !== newest) return // the search has changed
    show(status, text)
  }
  timer = setTimeout(refresh, 1000)
}
timer = setTimeout(refresh, 1000)

// A failure never replaces the page: what it knew, above all the links to other nodes, is needed most then.
function show(status, text) {
  const failed = !status || status >= 500,
    lost = byId('lost'), // missing if this page has only an error, which any other response replaces
    next = new DOMParser().parseFromString(lost || failed ? text : '', 'text/html'),
    alike = parts.every(id => !byId(id) === !next.getElementById(id))

  if (lost) lost.hidden = alike || !failed
  if (alike) update(next)
  else if (!failed) location.reload()
  else if (lost) showLoss(status && (next.querySelector('#alerts p')?.textContent ?? `status ${status}`))
}

function showLoss(reason) {
  const summary = reason ? 'no current state' : 'no response'
  byId('why').textContent = reason ? `cannot show the cluster: ${reason}` : 'does not respond.'
  byId('start').hidden = !!reason
  document.title = '⚠ ' + summary
  if (byId('summary')) byId('summary').innerHTML = `<span class="critical">${summary}</span>`
  for (const row of byId('nodes')?.tBodies[0].rows ?? []) {
    const dead = !reason && row.id === 'own'
    row.className = dead ? 'bad' : ''
    row.cells[1].textContent = dead ? summary : 'unknown'
  }
}

function update(next) {
  document.title = next.title
  const selected = getSelection()
  for (const id of parts) {
    const old = byId(id), now = next.getElementById(id)
    const busy = old && (old.matches(':active') || !selected.isCollapsed && selected.containsNode(old, true)) // a click, or a selection
    if (!old || busy || old.innerHTML === now.innerHTML) continue
    const focused = old.contains(document.activeElement) && document.activeElement.href
    old.replaceChildren(...now.childNodes)
    if (focused) [...old.querySelectorAll('a')].find(a => a.href === focused)?.focus({ preventScroll: true })
  }
}

byId('search')?.addEventListener('input', ({ target }) => {
  history.replaceState(null, '', '/?' + new URLSearchParams(new FormData(target.form)) + location.hash)
  newest++
  clearTimeout(timer)
  timer = setTimeout(refresh, 100)
})

const load = byId('load')
if (load) {
  load.hidden = false
  const plot = () => document.head.append(Object.assign(document.createElement('script'), { src: load.dataset.script, onerror: () => setTimeout(plot, 3000) }))
  requestAnimationFrame(() => setTimeout(plot)) // after the first paint
}
