// @ts-check
// Time series as SVG. Positions are percentages, so a chart needs no measuring to fit its box.
import { h, redraw } from './dom.js';
import { clock, dateTime } from './format.js';

/** @typedef {{label: string, style: string, value: (point: Point) => number | undefined}} Series */
/** @typedef {{at: number, kind: 'deploy' | 'scale', text: string}} Marker */
/**
 * @typedef {object} Chart
 * @property {string} title
 * @property {Series[]} series the first is filled
 * @property {(value?: number) => string} format
 * @property {number} floor the lowest top of the axis, so that noise near zero stays flat
 * @property {'count' | 'bytes'} [unit]
 * @property {Chart} [right] is drawn in the same box, with its axis on the right
 * @property {Child} [note]
 */

const TICK_MINUTES = [1, 5, 15, 30, 60, 120, 360, 720, 1440, 2880];
const DAY_MS = 86_400_000;
const MAX_TICKS = 5;
const MAX_MARKER_NOTES = 3;

/**
 * The position, from 0 to 1, that all charts show the values of.
 * @type {{title: string, x: number} | undefined}
 */
let cursor;

export function clearCursor() {
  cursor = undefined;
  redraw();
}

/**
 * Returns a top for the axis whose half is a round number too.
 * @param {number} max
 * @param {Chart['unit']} unit
 */
function axisTop(max, unit) {
  if (unit === 'bytes') return 2 ** Math.ceil(Math.log2(max));
  if (unit === 'count') return 2 * Math.ceil((max + 1) / 2);
  const power = 10 ** Math.floor(Math.log10(max));
  return power * ([1, 2, 3, 4, 6, 8].find((step) => step * power >= max) ?? 10);
}

/**
 * Draws a line that breaks where a value is missing. A value without neighbours becomes a dot.
 * @param {(number | undefined)[]} values
 * @param {number} top
 * @param {boolean} steps
 */
function outline(values, top, steps) {
  let line = '';
  let area = '';
  let dots = '';
  values.forEach((value, i) => {
    if (value == null) return;
    const x = ((100 * i) / Math.max(1, values.length - 1)).toFixed(2);
    const y = (100 - (100 * value) / top).toFixed(1);
    const segment = steps ? `H${x}V${y}` : `L${x} ${y}`;
    line += values[i - 1] == null ? `M${x} ${y}` : segment;
    area += values[i - 1] == null ? `M${x} 100V${y}` : segment;
    if (values[i + 1] == null) area += 'V100Z';
    if (values[i - 1] == null && values[i + 1] == null) dots += `M${x} ${y}h.01`;
  });
  return { line, area, dots };
}

/**
 * Returns the SVG of a chart's series, and the value at its top.
 * @param {Chart} chart
 * @param {Point[]} points
 */
export function plot({ series, floor, unit }, points) {
  const values = series.map((s) => points.map(s.value));
  const top = axisTop(Math.max(floor, ...values.flat().map((v) => v ?? 0)), unit);
  const groups = series.map(({ style }, i) => {
    const { line, area, dots } = outline(values[i], top, unit === 'count');
    return h('g', { class: style }, i === 0 && h('path.area', { d: area }), h('path.line', { d: line }), h('path.line.isolated', { d: dots }));
  });
  return { top, svg: h('svg.series', { viewBox: '0 0 100 100', preserveAspectRatio: 'none', 'aria-hidden': 'true' }, groups.reverse()) };
}

/**
 * Returns round local times between two times.
 * @param {number} start
 * @param {number} end
 */
function ticks(start, end) {
  const step = 60_000 * (TICK_MINUTES.find((minutes) => (end - start) / 60_000 / minutes <= MAX_TICKS) ?? 7 * 1440);
  const offset = new Date(end).getTimezoneOffset() * 60_000;
  const times = [];
  for (let at = Math.ceil((start - offset) / step) * step + offset; at <= end; at += step) times.push(at);
  // Daylight saving time moves midnight by an hour.
  return step < DAY_MS ? times : times.map((at) => new Date(at + DAY_MS / 2).setHours(0, 0, 0, 0));
}

/** Returns the time of day, or at midnight the date. @param {number} time */
function tickLabel(time) {
  const label = clock(time).slice(0, 5);
  return label === '00:00' ? new Date(time).toLocaleDateString('en', { month: 'short', day: 'numeric' }) : label;
}

/**
 * Moves the cursor with the pointer or the arrow keys.
 * @param {string} title
 * @param {number} count of points
 */
function cursorHandlers(title, count) {
  const move = (/** @type {number} */ x) => {
    cursor = { title, x: Math.min(1, Math.max(0, x)) };
    redraw();
  };
  return {
    onpointermove(/** @type {PointerEvent & {currentTarget: Element}} */ event) {
      const box = event.currentTarget.getBoundingClientRect();
      move((event.clientX - box.left) / box.width);
    },
    onkeydown(/** @type {KeyboardEvent} */ event) {
      const steps = { ArrowLeft: -1, ArrowRight: 1, Home: -count, End: count }[event.key];
      if (!steps || event.altKey) return;
      event.preventDefault();
      move((cursor?.x ?? 1) + (steps * (event.shiftKey ? 10 : 1)) / count);
    },
    onpointerleave: clearCursor,
    onblur: clearCursor,
  };
}

/** @param {Chart} chart @param {Point[]} points at least two @param {Marker[]} markers @param {Figures} [now] the current figures */
export function chartView(chart, points, markers, now) {
  const { title, series, format, right, note } = chart;
  const { top, svg } = plot(chart, points);
  const overlay = right && plot(right, points);
  const start = Date.parse(points[0].at);
  const end = Date.parse(points[points.length - 1].at);
  const position = (/** @type {number} */ at) => ({ left: `${Math.min(100, (100 * (at - start)) / (end - start))}%` });
  const point = cursor ? points[Math.round(cursor.x * (points.length - 1))] : { at: '', ...now };
  const at = Date.parse(point.at);
  const visible = markers.filter((m) => m.at >= start && m.at < end + (end - start) / (points.length - 1));
  const near = visible.filter((m) => Math.abs(m.at - at) <= (end - start) / 50).slice(0, MAX_MARKER_NOTES);
  const values = (right ? [chart, right] : [chart]).flatMap((axis) =>
    axis.series.map((s) => h('span.key', { class: s.style }, s.label, h('b', {}, axis.format(s.value(point))))));
  const isEmpty = points.every((p) => series[0].value(p) == null && right?.series[0].value(p) == null);
  return h('section.card.chart', { class: right && 'two-axes' },
    h('header', {}, h('h3', {}, title), h('div.legend', {}, values)),
    h('div.plot', { tabindex: 0, role: 'group', 'aria-label': `${title} over time; use the arrow keys`, ...cursorHandlers(title, points.length) },
      [0, 0.5, 1].map((share) => h('div.gridline', { style: { bottom: `${share * 100}%` } },
        h('span', { class: right && `toned ${series[0].style}` }, format(top * share)),
        overlay && h('span.right.toned', { class: right.series[0].style }, right.format(overlay.top * share)))),
      ticks(start, end).map((time) => h('span.tick', { style: position(time) }, tickLabel(time))),
      visible.map((m) => h('div.marker', { class: m.kind, style: position(m.at) })),
      svg,
      overlay?.svg,
      isEmpty && h('p.no-data', {}, 'No data in this period'),
      cursor && h('div.cursor', { style: position(at) }, cursor.title === title &&
        h('div.tooltip', { class: cursor.x > 0.5 && 'left', role: 'status' },
          h('b', {}, dateTime(at)), values, near.map((m) => h('p', {}, m.text))))),
    note && h('footer', {}, h('p', {}, note)));
}
