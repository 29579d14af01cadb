
// Replaces only what has changed, to preserve focus, scroll positions and selections.
const parts = ['summary', 'user', 'at', 'alerts', 'pages', 'buckets', 'nodes', 'pacing', 'shard-summary', 'shards', 'more-shards', 'actions', 'events',
  'sample', 'missing', 'top-buckets', 'top-users', 'top-keys', 'top-values']
const byId = id => document.getElementById(id)
let timer, newest = 0
async function refresh() {
  const mine = ++newest
  if (!document.hidden) {
    const text = await fetch(location.href, { cache: 'no-store', signal: AbortSignal.timeout(5000) }).then(answer => answer.text()).catch(() => '')
    if (mine !== newest) return // the search has changed
    const next = new DOMParser().parseFromString(text, 'text/html'), lost = !next.getElementById('alerts')
    byId('lost').hidden = !lost
    document.title = lost ? '⚠ no response' : next.title
    if (!lost) update(next)
    else if (byId('summary')) byId('summary').innerHTML = '<span class="critical">no response</span>'
  }
  timer = setTimeout(refresh, 1000)
}
timer = setTimeout(refresh, 1000)

function update(next) {
  if (parts.some(id => !byId(id) !== !next.getElementById(id))) return location.reload()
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
  const plots = Object.assign(document.createElement('script'), { src: load.dataset.script })
  requestAnimationFrame(() => setTimeout(() => document.head.append(plots))) // after the first paint
}
