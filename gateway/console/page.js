
// Replaces only what has changed, to preserve focus, scroll positions and selections.
const parts = ['summary', 'at', 'alerts', 'nodes', 'shard-summary', 'shards', 'more-shards', 'buckets']
async function refresh() {
  if (!document.hidden) {
    const lost = document.getElementById('lost'), selected = getSelection()
    try {
      const answer = await fetch('/', { cache: 'no-store', signal: AbortSignal.timeout(5000) })
      const next = new DOMParser().parseFromString(await answer.text(), 'text/html')
      if (!next.getElementById('alerts')) throw new Error('the node is starting')
      if (parts.some(id => !document.getElementById(id) !== !next.getElementById(id))) return location.reload()
      for (const id of parts) {
        const old = document.getElementById(id), now = next.getElementById(id)
        const busy = old && !selected.isCollapsed && selected.containsNode(old, true)
        if (old && !busy && old.innerHTML !== now.innerHTML) old.replaceChildren(...now.childNodes)
      }
      document.title = next.title
      lost.hidden = true
    } catch {
      lost.hidden = false
      document.title = '⚠ no response'
    }
  }
  setTimeout(refresh, 1000)
}
setTimeout(refresh, 1000)

const load = document.getElementById('load')
if (load) {
  load.hidden = false
  const plots = Object.assign(document.createElement('script'), { src: load.dataset.script })
  requestAnimationFrame(() => setTimeout(() => document.head.append(plots))) // after the first paint
}
