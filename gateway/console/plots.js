// Plots of the load during the last hour, of all nodes together or of single nodes. page.js loads this file after uPlot.
{
  const sheet = new CSSStyleSheet()
  sheet.replaceSync(plotsStyle)
  document.adoptedStyleSheets = [sheet]

  const digits = n => new Intl.NumberFormat('en', { notation: 'compact', maximumSignificantDigits: n })
  const [two, three] = [digits(2), digits(3)]
  const count = n => three.format(n)
  const time = ms => ms < 1 ? `${two.format(ms * 1000)} µs` : ms < 1000 ? `${two.format(ms)} ms` : `${two.format(ms / 1000)} s`
  const bytes = n => {
    let unit = 0
    for (; n >= 999.5; unit++) n /= 1024 // not "1K KiB"
    return `${three.format(n)} ${['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'][unit]}`
  }
  const powersOfTwo = Array.from({ length: 56 }, (_, i) => 2 ** i)
  const clock = (at, length) => new Date(at * 1000).toISOString().slice(11, 11 + length)
  const kinds = [['reads', '--reads'], ['writes', '--writes']]
  const each = of => kinds.map(([name, color]) => ({ name, color, of: h => of(h[name]) }))
  const plots = [
    { title: 'Requests per second', text: count, lines: [...each(served => served.requests), { name: 'failed', color: '--bad', gaps: true, none: '0', of: h => h.failed }] },
    { title: 'Keys per second', text: count, lines: each(served => served.keys) },
    { title: 'Latency: p50 (dotted), p99', text: time, lines: kinds.flatMap(([name, color]) => [
      { name, color, dash: [2, 3], gaps: true, of: h => h[name].p50 }, { color, gaps: true, of: h => h[name].p99 },
    ]) },
    { title: 'Disk', together: 'Disk of the fullest node', text: bytes, ticks: powersOfTwo, lines: [{ name: 'log and data', color: '--reads', of: h => h.disk }] },
  ]

  const grid = document.getElementById('plots'), choice = document.getElementById('plotted')
  const together = '', eachNode = '*' // choices besides the names of nodes
  const maxRows = 16 // more rows would make the page slow
  let rows = [] // one for each plotted node: { node, history, remark, cells }
  const height = 120, shortest = 120 // pixels, seconds
  const alone = (u, line) => {
    const y = u.data[line]
    return y.flatMap((v, i) => v != null && y[i - 1] == null && y[i + 1] == null ? [i] : [])
  }

  function draw(row, cell, data) {
    const { plot } = cell
    const style = getComputedStyle(document.documentElement), color = name => style.getPropertyValue(name)
    const axis = { stroke: color('--dim'), font: '11px system-ui, sans-serif', grid: { stroke: color('--line'), width: 1 }, ticks: { show: false } }
    cell.chart = new uPlot({
      width: cell.box.clientWidth, height, legend: { show: false }, padding: [8, 16, 0, 0],
      tzDate: at => uPlot.tzDate(new Date(at * 1000), 'UTC'),
      cursor: { sync: { key: 'load' }, drag: { x: false }, y: false, points: { size: 6 } },
      scales: {
        x: { range: (u, from, to) => [Math.min(from, to - shortest), to] },
        y: { range: () => [0, plot.top * 1.1 || 1] },
      },
      axes: [
        { ...axis, size: 26, gap: 8, space: 60, values: (u, at) => at.map(t => clock(t, 5)), incrs: [60, 120, 300, 600, 900, 1800] },
        { ...axis, size: 56, gap: 6, space: 28, values: (u, at) => at.map(plot.text), ...plot.ticks && { incrs: plot.ticks } },
      ],
      series: [{}, ...plot.lines.map(line => ({ stroke: color(line.color), width: line.dash ? 1 : 1.5, dash: line.dash, points: { show: false, filter: alone, size: 4 } }))],
      hooks: { setCursor: [() => say(row, cell)], setData: [() => say(row, cell)] },
    }, data, cell.box)
    say(row, cell)
  }

  // say shows the values under the cursor, or the latest ones, above a plot.
  function say(row, { plot, chart, legend }) {
    if (!chart) return
    const { data, cursor } = chart, { nodes } = row.history
    const at = cursor.idx ?? data[0].length - 1
    let when = cursor.idx == null ? 'the last hour' : `at ${clock(data[0][at], 8)} UTC`
    if (row.node === together) when += nodes[at] === 1 ? ': one node' : `: ${nodes[at]} nodes together`
    document.getElementById('of').textContent = when
    for (const { lines, value, none } of legend) {
      const known = lines.map(i => data[i][at]).filter(v => v != null)
      value.textContent = known.map(plot.text).join(', ') || nodes[at] && none || '–'
    }
  }

  function element(parent, tag, text = '') {
    const e = parent.appendChild(document.createElement(tag))
    e.textContent = text
    return e
  }

  function newRow(node) {
    const section = element(grid, 'section'), row = { node }
    if (node !== together) row.remark = element(element(section, 'h3', `${node} `), 'small')
    row.cells = plots.map(plot => {
      const figure = element(section, 'figure'), caption = element(figure, 'figcaption'), legend = []
      element(caption, 'b', node === together && plot.together || plot.title)
      plot.lines.forEach((line, i) => {
        if (line.name) {
          const entry = element(caption, 'span')
          element(entry, 'i').style.background = `var(${line.color})`
          entry.append(`${line.name} `)
          legend.push({ lines: [], value: element(entry, 'span'), none: line.none })
        }
        legend.at(-1).lines.push(i + 1)
      })
      return { plot, legend, box: element(figure, 'div') }
    })
    return row
  }

  // chosen updates the menu from the table of nodes, and returns the nodes that the URL selects.
  function chosen() {
    const names = [...document.querySelectorAll('#nodes tbody th')].map(cell => cell.textContent).sort()
    const options = [new Option('All nodes together', together), ...names.map(name => new Option(name, name))]
    if (names.length > 1 && names.length <= maxRows) options.splice(1, 0, new Option('Each node', eachNode))
    const values = list => [...list].map(option => option.value).join()
    if (values(options) !== values(choice.options)) choice.replaceChildren(...options)
    choice.value = new URLSearchParams(location.hash.slice(1)).get('node') ?? together
    if (choice.selectedIndex < 0) choice.value = together
    return choice.value === eachNode ? names : [choice.value]
  }

  function arrange(nodes) {
    for (const row of rows) row.cells.forEach(cell => cell.chart?.destroy())
    grid.replaceChildren()
    rows = nodes.map(newRow)
  }

  // fetchHistory returns nothing if the node does not respond, which page.js reports.
  const fetchHistory = node => fetch('/history' + (node && '?' + new URLSearchParams({ node })), { signal: AbortSignal.timeout(5000) })
    .then(got => got.ok && got.json()).catch(() => {})

  let timer, newest = 0
  async function refresh() {
    const mine = ++newest
    clearTimeout(timer)
    if (!document.hidden || !rows.length) {
      const nodes = chosen(), histories = await Promise.all(nodes.map(fetchHistory))
      if (mine !== newest) return // the choice has changed
      if (!rows.length || nodes.join() !== rows.map(row => row.node).join()) arrange(nodes)
      histories.forEach((h, i) => { if (h?.nodes) rows[i].history = h }) // empty when the nodes have just started
      show()
    }
    timer = setTimeout(refresh, 5000)
  }

  const timeOf = (h, step) => h.ended - (h.nodes.length - 1 - step) * h.step

  function show() {
    const known = rows.filter(row => row.history)
    for (const [i, plot] of plots.entries()) {
      // The rows share a scale, so that nodes can be compared.
      plot.top = Math.max(0, ...known.flatMap(row => plot.lines.map(line => Math.max(...line.of(row.history)))))
      for (const row of known) {
        const h = row.history, cell = row.cells[i]
        const data = [h.nodes.map((_, step) => timeOf(h, step)), ...plot.lines.map(line => line.of(h).map((v, step) => h.nodes[step] === 0 || line.gaps && v === 0 ? null : v))]
        if (cell.chart) cell.chart.setData(data)
        else draw(row, cell, data)
      }
    }
    for (const { remark, history: h } of known.filter(row => row.remark)) {
      const last = h.nodes.findLastIndex(Boolean)
      remark.className = 'off'
      remark.textContent = h.nodes.at(-1) ? '' : last < 0 ? 'has not reported its load' : `has not reported since ${clock(timeOf(h, last), 8)} UTC`
    }
  }

  choice.onchange = () => {
    history.replaceState(null, '', location.pathname + location.search + (choice.value && '#' + new URLSearchParams({ node: choice.value })))
    refresh()
  }
  addEventListener('hashchange', refresh)
  matchMedia('(prefers-color-scheme: dark)').addEventListener('change', () => {
    for (const cell of rows.flatMap(row => row.cells)) {
      cell.chart?.destroy()
      cell.chart = null
    }
    show()
  })
  new ResizeObserver(() => rows.flatMap(row => row.cells).forEach(cell => cell.chart?.setSize({ width: cell.box.clientWidth, height }))).observe(grid)
  refresh()
}
