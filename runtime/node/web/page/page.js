// The page of a node: alerts, stores, regions and decisions, and the timers that keep all parts current.
import { answered, ask } from './api.js'
import { showDistances } from './distances.js'
import { $, element, fillTable, largest, number, offer, pairs, setText } from './dom.js'
import { showHeat } from './heat.js'
import { showLatency, showThroughput } from './history.js'
import { showNamespaces, showZones } from './placement.js'
import { showPolicy, showRules } from './policy.js'
import { showProcedures } from './procedures.js'
import { showQuotas } from './quotas.js'
import { showTenants, showTop } from './top.js'
import { age, bytes, clock, count, duration, rate } from './units.js'
import { showWhy, whyLink } from './why.js'

const REFRESH_MS = 2000
let oldCluster = '' // while the PD leader does not answer: how old its data is

// ---- Alerts and totals ----

function showAlerts(alerts) {
  const text = JSON.stringify(alerts)
  if ($('alerts').dataset.shown === text) return
  $('alerts').dataset.shown = text
  $('alerts').replaceChildren(...alerts.map((alert) => {
    const item = element('li', undefined, alert.severity)
    const word = { error: 'Error', warning: 'Warning', note: 'Note' }[alert.severity]
    const help = element('p', alert.help + ' ')
    if (alert.command) help.append(element('code', alert.command))
    item.append(element('b', word + ': '), alert.text, help)
    return item
  }))
  if (alerts.length === 0) $('alerts').append(element('li', 'Nothing is wrong.'))
}

function describeChanges(backup) {
  if (!backup?.changes_time) return backup?.is_standby ? 'standby' : 'not followed'
  const gap = backup.repositories?.some((r) => r.gap_from) ? ', with a gap' : ''
  return `${backup.is_standby ? 'standby, ' : ''}${age(backup.changes_delay_ms)} behind${gap}`
}

function showTotals(cluster) {
  const t = cluster.totals
  const up = cluster.stores.filter((s) => ['up', 'draining', 'connected'].includes(s.state)).length
  const all = cluster.stores.filter((s) => !['removed', 'gateway'].includes(s.state)).length
  const rows = [
    ['stores up', `${up} of ${all}`], ['regions', count(t.regions)], ['data', bytes(t.bytes)], ['keys, about', count(t.keys)],
    ['reads', rate(t.reads_per_s) + '/s'], ['writes', rate(t.writes_per_s) + '/s'], ['moving', count(cluster.moves?.length ?? 0)],
    ['last backup', cluster.backup?.time ? `${age(cluster.backup.age_ms)} ago` : 'unknown'],
    ['changes', describeChanges(cluster.backup)],
  ]
  const list = $('totals')
  if (list.children.length === 0)
    for (const [name] of rows) {
      const pair = element('div')
      pair.append(element('dt', name), element('dd'))
      list.append(pair)
    }
  rows.forEach(([, value], i) => setText(list.children[i].lastChild, value))
}

// ---- Stores ----

// CSS classes of states; a store in any other state is bad.
const classOfState = { up: '', connected: '', draining: 'weak', gateway: '', removed: '' }

function storeState(store, cluster) {
  const words = [store.state]
  if (store.state === 'down') words.push(`for ${age(store.last_heartbeat_ms)}`)
  if (store.maintenance_ms > 0) words.push(`(maintenance, ${age(store.maintenance_ms)} left)`)
  if (store.id === cluster.pd_leader) words.push('(PD leader)')
  return words.join(' ')
}

function showStores(cluster) {
  const stores = cluster.stores.filter((s) => s.state !== 'removed')
  const most = Object.fromEntries(['replicas', 'leaders', 'reads_per_s', 'writes_per_s'].map((key) => [key, largest(stores, key)]))
  const part = (store, key) => store[key] / most[key]
  fillTable($('stores'), stores, (s) => {
    const known = s.replicas !== undefined && s.state !== 'down'
    const free = s.capacity_bytes > 0 ? s.available_bytes / s.capacity_bytes : 1
    return [
      { text: String(s.id), className: 'number' },
      { text: storeState(s, cluster), className: s.state === 'down' && s.maintenance_ms > 0 ? 'weak' : classOfState[s.state] ?? 'bad' },
      { text: s.address + (s.id === cluster.node.node_id ? ' (this node)' : ''), className: 'wide' },
      number(known ? count(s.replicas) : '', known ? part(s, 'replicas') : 0),
      number(known ? count(s.leaders) : '', known ? part(s, 'leaders') : 0),
      number(known ? rate(s.reads_per_s) : '', known ? part(s, 'reads_per_s') : 0),
      number(known ? rate(s.writes_per_s) : '', known ? part(s, 'writes_per_s') : 0),
      { text: known && s.cpu > 0 ? `${Math.round(s.cpu * 100)} %` : '', className: 'number wide' },
      { text: known && s.memory_bytes > 0 ? bytes(s.memory_bytes) : '', className: 'number wide' },
      { text: s.capacity_bytes > 0 ? `${bytes(s.available_bytes)}, ${Math.floor(free * 100)} %` : '',
        className: 'number ' + (free < 0.05 ? 'bad' : free < 0.1 ? 'weak' : '') },
      { text: s.version ?? '', className: 'wide' },
      { text: pairs(s.labels), className: 'wide' },
      { text: pairs(s.flags), className: 'wide' },
    ]
  })
  offer($('filter').elements.store, 1, stores.filter((s) => s.state !== 'gateway').map((s) => String(s.id)))
}

function showSlow(slow) {
  $('slow').hidden = slow.length === 0
  $('slow-none').hidden = slow.length > 0
  fillTable($('slow'), slow, (r) => [
    { text: clock(r.at_ms) },
    number(duration(r.ms), r.ms / largest(slow, 'ms')),
    { text: r.procedure ? `${r.method} ${r.procedure}` : r.method },
    { text: r.key, className: 'key', title: r.key },
    { text: r.result },
    { text: r.client, className: 'wide', title: r.trace ? `trace ${r.trace}` : '' },
    { text: r.user, className: 'wide' },
  ])
}

async function showCluster() {
  const cluster = await ask('api/cluster')
  const node = cluster.node
  oldCluster = cluster.current ? '' : cluster.age_ms === undefined ? 'this node alone' : `as of ${age(cluster.age_ms)} ago`
  showAlerts(cluster.alerts)
  showTotals(cluster)
  showStores(cluster)
  showZones(cluster)
  showDistances(cluster)
  showNamespaces(cluster)
  showSlow(cluster.slow)
  setText($('node'), `cluster ${node.cluster_id.slice(0, 8)}, seen from node ${node.node_id}, version ${node.version}`)
  const errors = cluster.alerts.filter((a) => a.severity !== 'note').length
  document.title = (errors > 0 ? `(${errors}) ` : '') + 'Flotilla'
}

// ---- Regions ----

const LIMIT = 20
const order = { sort: 'writes', descending: true, offset: 0 }

function replicasOf(region) {
  return region.replicas.map((r) => r.store + (r.role === 'learner' ? ' (learner)' : r.alive ? '' : ' (down)')).join(', ')
}

async function showRegions() {
  const form = new FormData($('filter'))
  const query = new URLSearchParams({ sort: order.sort, order: order.descending ? 'descending' : 'ascending', offset: order.offset, limit: LIMIT })
  for (const [name, value] of form) if (value !== '') query.set(name, value)
  const list = await ask('api/regions?' + query)
  if (list.regions.length === 0 && list.offset > 0) { // the list has become shorter
    order.offset = 0
    return showRegions()
  }
  const most = Object.fromEntries(['bytes', 'keys', 'reads_per_s', 'writes_per_s'].map((key) => [key, largest(list.regions, key)]))
  fillTable($('regions'), list.regions, (r) => [
    { text: String(r.id), className: 'number', link: whyLink(r.id), title: 'Why is it here?' },
    { text: r.start || 'the first key', className: 'key', title: r.start },
    { text: r.end ?? 'the end', className: 'key wide', title: r.end },
    { text: r.leader === 0 ? 'none' : String(r.leader), className: r.leader === 0 ? 'number bad' : 'number' },
    { text: replicasOf(r), className: 'wide' },
    number(bytes(r.bytes), r.bytes / most.bytes),
    { ...number(count(r.keys), r.keys / most.keys), className: 'number wide' },
    number(rate(r.reads_per_s), r.reads_per_s / most.reads_per_s),
    number(rate(r.writes_per_s), r.writes_per_s / most.writes_per_s),
    { text: r.problem ?? (r.changing ? 'changing' : 'ok'), className: r.problem ? (r.leader === 0 ? 'bad' : 'weak') : '' },
  ])
  const last = list.offset + list.regions.length
  const where = list.whole_cluster ? 'regions' : 'regions with a replica on this node'
  setText($('found'), list.found === 0 ? `none of ${count(list.all)} ${where}`
    : `${count(list.offset + 1)} to ${count(last)} of ${count(list.found)}` + (list.found < list.all ? `, found in ${count(list.all)} ${where}` : ` ${where}`))
  $('previous').disabled = list.offset === 0
  $('next').disabled = last >= list.found
}

function sortBy(button) {
  const sort = button.dataset.sort
  const largeFirst = !['id', 'range', 'leader'].includes(sort)
  order.descending = order.sort === sort ? !order.descending : largeFirst
  order.sort = sort
  order.offset = 0
  markOrder()
  run(showRegions)
}

function markOrder() {
  for (const button of $('regions').tHead.querySelectorAll('button')) {
    const th = button.parentElement
    if (button.dataset.sort === order.sort) th.setAttribute('aria-sort', order.descending ? 'descending' : 'ascending')
    else th.removeAttribute('aria-sort')
  }
}

// ---- Decisions ----

async function showDecisions() {
  const { decisions } = await ask('api/decisions')
  const resultOf = (d) => d.state === 'running' ? 'under way' : d.state === 'refused' ? `refused: ${d.result}` : d.result ?? ''
  fillTable($('decisions'), decisions, (d) => [
    { text: clock(d.at_ms) },
    { text: d.what, className: 'prose', link: whyLink(d.region) },
    { text: d.reason, className: 'prose' },
    { text: resultOf(d) + (d.repeats ? ` (${count(d.repeats + 1)} times)` : ''), className: d.state === 'failed' ? 'prose bad' : 'prose' },
    { text: d.by, className: 'wide' },
  ])
}

// ---- The heat map ----

const loadHeat = async () => showHeat(await ask('api/heat?' + new URLSearchParams(new FormData($('heat-of')))))

// ---- Keeping it current ----

function showAge() {
  const late = answered > 0 && Date.now() - answered > 3 * REFRESH_MS
  if (answered === 0) return
  $('updated').className = late || oldCluster ? 'late' : ''
  setText($('updated'), late ? `no answer from this node for ${age(Date.now() - answered)}` : oldCluster || 'live')
}

// Before the first answer, an error is shown. Later showAge() says for how long there was no answer.
async function run(show) {
  try {
    await show()
  } catch (error) {
    if (answered === 0) setText($('updated'), error.message)
  }
}

// Asks again `ms` after the last answer, and not while nobody looks.
async function repeat(show, ms) {
  if (!document.hidden) await run(show)
  setTimeout(() => repeat(show, ms), ms)
}

let typingTimer // searches when the user has stopped typing
$('filter').addEventListener('input', () => {
  clearTimeout(typingTimer)
  order.offset = 0
  typingTimer = setTimeout(() => run(showRegions), 150)
})
$('latency-of').addEventListener('change', () => run(showLatency))
$('zones-by').addEventListener('change', () => run(showCluster))
$('heat-of').addEventListener('change', () => run(loadHeat))
$('filter').addEventListener('submit', (event) => event.preventDefault())
$('regions').tHead.addEventListener('click', (event) => {
  if (event.target.dataset.sort) sortBy(event.target)
})
$('regions').tBodies[0].addEventListener('click', (event) => {
  if (!event.target.href && getSelection().isCollapsed) event.target.closest('tr')?.querySelector('a').click()
})
$('previous').addEventListener('click', () => { order.offset = Math.max(0, order.offset - LIMIT); run(showRegions) })
$('next').addEventListener('click', () => { order.offset += LIMIT; run(showRegions) })
document.addEventListener('visibilitychange', () => { if (!document.hidden) run(showCluster) })

markOrder()
setInterval(showAge, 1000)
repeat(showCluster, REFRESH_MS)
repeat(showRegions, 2 * REFRESH_MS)
repeat(showDecisions, 2 * REFRESH_MS)
repeat(showPolicy, 2 * REFRESH_MS)
repeat(showRules, 2 * REFRESH_MS)
repeat(showQuotas, 2 * REFRESH_MS)
repeat(showProcedures, 2 * REFRESH_MS)
repeat(showTop, 2 * REFRESH_MS)
repeat(showTenants, 5 * REFRESH_MS) // it occupies a thread for verbs while it counts
repeat(showWhy, 5 * REFRESH_MS)
repeat(showThroughput, 5 * REFRESH_MS)
repeat(showLatency, 5 * REFRESH_MS)
repeat(loadHeat, 5 * REFRESH_MS)
