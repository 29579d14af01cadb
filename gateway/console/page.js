
// Replaces only what has changed, to preserve focus, scroll positions and selections.
const parts = ['summary', 'at', 'alerts', 'pages', 'buckets', 'nodes', 'shard-summary', 'shards', 'more-shards']
let timer, newest = 0
async function refresh() {
  const mine = ++newest
  if (!document.hidden) {
    const text = await fetch(location.href, { cache: 'no-store', signal: AbortSignal.timeout(5000) }).then(answer => answer.text()).catch(() => '')
    if (mine !== newest) return // the search has changed
    const next = new DOMParser().parseFromString(text, 'text/html'), lost = !next.getElementById('alerts')
    document.getElementById('lost').hidden = !lost
    document.title = lost ? '⚠ no response' : next.title
    if (!lost) update(next)
  }
  timer = setTimeout(refresh, 1000)
}
timer = setTimeout(refresh, 1000)

function update(next) {
  if (parts.some(id => !document.getElementById(id) !== !next.getElementById(id))) return location.reload()
  const selected = getSelection()
  for (const id of parts) {
    const old = document.getElementById(id), now = next.getElementById(id)
    const busy = old && !selected.isCollapsed && selected.containsNode(old, true)
    if (old && !busy && old.innerHTML !== now.innerHTML) old.replaceChildren(...now.childNodes)
  }
}

document.getElementById('search').oninput = ({ target }) => {
  history.replaceState(null, '', (target.value ? '/?' + new URLSearchParams({ search: target.value }) : '/') + location.hash)
  newest++
  clearTimeout(timer)
  timer = setTimeout(refresh, 100)
}

const load = document.getElementById('load')
if (load) {
  load.hidden = false
  const plots = Object.assign(document.createElement('script'), { src: load.dataset.script })
  requestAnimationFrame(() => setTimeout(() => document.head.append(plots))) // after the first paint
}
