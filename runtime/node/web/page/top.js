// The hottest keys and procedures. The node sends only those that the reader may see.
import { verb } from './api.js'
import { $, fillTable, largest, number, setText } from './dom.js'
import { rate } from './units.js'

export async function showTop() {
  const { keys, procedures, missing, refusal } = await verb('top', {})
    .catch((error) => ({ keys: [], procedures: [], missing: [], refusal: error.message }))
  const most = Math.max(largest(keys, 'reads_per_s'), largest(keys, 'writes_per_s'))
  setText($('top-notes'), refusal ?? missing.map((one) => `The load of store ${one.store} is missing.`).join(' '))
  fillTable($('top-keys'), keys, (k) => [
    { text: k.namespace },
    { text: k.text },
    number(rate(k.reads_per_s), k.reads_per_s / most),
    number(rate(k.writes_per_s), k.writes_per_s / most),
    { text: k.procedure, className: 'wide' },
    { text: k.stores.join(', '), className: 'wide' },
  ])
  $('top-procedures').hidden = procedures.length === 0
  fillTable($('top-procedures'), procedures, (p) => [
    { text: p.namespace },
    { text: p.procedure },
    number(rate(p.calls_per_s), p.calls_per_s / largest(procedures, 'calls_per_s')),
    number(rate(p.run_ms_per_s), p.run_ms_per_s / largest(procedures, 'run_ms_per_s')),
    { text: p.stores.join(', '), className: 'wide' },
  ])
}
