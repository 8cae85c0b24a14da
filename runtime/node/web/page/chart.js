// A line chart over time. Its legend has the newest values, or those at the time that the pointer or the arrow keys choose.
import { element, fill, parent } from './dom.js'
import { clock, minute } from './units.js'

export const STEP_MS = 30000
const STEPS_MIN = 8, STEPS_MAX = 120, PARTS = 4 // each axis has so many parts

function svg(tag, attributes) {
  const e = document.createElementNS('http://www.w3.org/2000/svg', tag)
  for (const [name, value] of Object.entries(attributes)) e.setAttribute(name, value)
  return e
}

// An axis for values up to `most`, with round labels, converts between a value and its part of the height.
export function linear(most) {
  const least = Math.max(most / PARTS, 1), power = 10 ** Math.floor(Math.log10(least))
  const top = PARTS * power * [1, 2, 3, 5, 10].find((factor) => factor * power >= least)
  return { partOf: (value) => value / top, valueAt: (part) => part * top }
}

// With this axis one peak does not flatten all other values.
export function logarithmic(most) {
  const bottom = Math.max(0, Math.ceil(Math.log10(most)) - PARTS)
  return { partOf: (value) => Math.max(0, Math.log10(value) - bottom) / PARTS, valueAt: (part) => 10 ** (bottom + part * PARTS) }
}

const marks = (textAt) => Array.from({ length: PARTS + 1 }, (_, i) => element('span', textAt(i / PARTS)))

export class Chart {
  #format
  #axisFor
  #legend = element('p', '', 'legend')
  #values = element('div', '', 'values')
  #times = element('div', '', 'times')
  #plot = svg('svg', { viewBox: '0 0 100 100', preserveAspectRatio: 'none', tabindex: 0, role: 'img' })
  #series = []
  #first // steps at the left and the right edge
  #last
  #chosen

  constructor(figure, axisFor, format) {
    this.#axisFor = axisFor
    this.#format = format
    figure.append(this.#legend, this.#values, this.#plot, this.#times)
    this.#plot.setAttribute('aria-label', figure.firstElementChild.textContent)
    this.#plot.addEventListener('pointermove', (event) => {
      const box = this.#plot.getBoundingClientRect()
      this.#choose(this.#first + Math.round((event.clientX - box.left) / box.width * (this.#last - this.#first)))
    })
    this.#plot.addEventListener('keydown', (event) => {
      const move = { ArrowLeft: -1, ArrowRight: 1 }[event.key]
      if (move) this.#choose((this.#chosen ?? this.#last) + move)
    })
    for (const name of ['pointerleave', 'blur']) this.#plot.addEventListener(name, () => this.#choose())
  }

  // A series is { name, className, points }. `points` maps a step (its time / STEP_MS) to a value; undefined is a gap.
  show(series) {
    const steps = series.flatMap((one) => [...one.points.keys()])
    if (steps.length === 0) steps.push(Math.floor(Date.now() / STEP_MS))
    this.#series = series
    this.#last = Math.max(...steps)
    const length = Math.ceil((this.#last - Math.min(...steps)) / STEPS_MIN) * STEPS_MIN
    this.#first = this.#last - Math.min(STEPS_MAX, Math.max(STEPS_MIN, length))
    this.#draw()
  }

  #choose(step) {
    this.#chosen = step && Math.min(this.#last, Math.max(this.#first, step))
    if (this.#series.length > 0) this.#draw()
  }

  #x(step) { return (step - this.#first) / (this.#last - this.#first) * 100 }

  // "h0" makes a dot of a point that has no neighbour.
  #path(points, axis) {
    let d = ''
    for (let step = this.#first; step <= this.#last; step++) {
      const continues = d !== '' && points.get(step - 1) !== undefined
      if (points.get(step) !== undefined) d += `${continues ? 'L' : 'M'}${this.#x(step)} ${100 - axis.partOf(points.get(step)) * 100}h0`
    }
    return d
  }

  #draw() {
    const axis = this.#axisFor(Math.max(0, ...this.#series.flatMap((one) => [...one.points.values()].filter(Boolean))))
    const step = this.#chosen ?? this.#last
    fill(this.#values, marks((part) => this.#format(axis.valueAt(1 - part))))
    fill(this.#times, marks((part) => minute((this.#first + part * (this.#last - this.#first)) * STEP_MS)))
    fill(this.#plot, [
      svg('path', { class: 'grid', d: 'M0 0H100M0 25H100M0 50H100M0 75H100M0 100H100' }),
      svg('path', { class: 'cursor', d: this.#chosen ? `M${this.#x(step)} 0V100` : '' }),
      ...this.#series.map((one) => svg('path', { class: one.className, d: this.#path(one.points, axis) })),
    ])
    fill(this.#legend, [
      ...this.#series.map(({ name, className, points }) =>
        parent('span', [name + ' ', element('b', points.get(step) === undefined ? '\u2013' : this.#format(points.get(step)))], className)),
      element('time', this.#chosen ? clock(step * STEP_MS) : ''),
    ])
  }
}
