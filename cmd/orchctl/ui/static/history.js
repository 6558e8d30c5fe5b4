// @ts-check
// The charts of a service or a node over a chosen period.
import { chartView } from './chart.js';
import { detail, loaded, segments } from './components.js';
import { h } from './dom.js';
import { bytes, latency, number, percent, rate } from './format.js';
import { load } from './resources.js';
import { param } from './router.js';

const RANGES = { '': '5 min', '1h': '1 h', '6h': '6 h', '24h': '24 h' };

/** @type {Record<string, import('./chart.js').Chart>} */
export const CHARTS = {
  requests: { title: 'Requests', format: rate, floor: 1, series: [{ label: 'all', style: 'info', value: (p) => p.traffic?.request_rate }] },
  errors: { title: 'Errors', format: rate, floor: 1, series: [{ label: '5xx', style: 'bad', value: (p) => p.traffic?.error_rate }] },
  latency: {
    title: 'Latency', format: latency, floor: 1,
    series: [
      { label: 'p95', style: 'violet', value: (p) => p.traffic?.p95_ms },
      { label: 'p50', style: 'teal', value: (p) => p.traffic?.p50_ms },
    ],
  },
  containers: {
    title: 'Containers', format: number, floor: 1, unit: 'count',
    series: [
      { label: 'healthy', style: 'good', value: (p) => p.replicas?.healthy },
      { label: 'desired', style: 'idle dashed', value: (p) => p.replicas?.desired },
    ],
  },
  cpu: { title: 'CPU', format: percent, floor: 0.1, series: [{ label: 'of one core', style: 'info', value: (p) => p.usage?.cpu }] },
  memory: { title: 'Memory', format: bytes, floor: 2 ** 21, unit: 'bytes', series: [{ label: 'used', style: 'teal', value: (p) => p.usage?.memory_bytes }] },
  disk: { title: 'Disk', format: bytes, floor: 2 ** 21, unit: 'bytes', series: [{ label: 'used', style: 'violet', value: (p) => p.usage?.disk_bytes }] },
};

/**
 * @param {Record<string, string>} subject a service, a node, or nothing for the cluster
 * @returns {import('./resources.js').Resource<StatsHistory>}
 */
export function loadHistory(subject) {
  const range = param('range') || '5m';
  return load(`stats/history?${new URLSearchParams({ ...subject, range })}`, { every: range === '5m' ? 700 : 10_000, version: 0 });
}

/** @param {MissingNode[] | null} [missing] */
export const missingNote = (missing) =>
  detail(missing?.length ? `The figures do not include ${missing.map((m) => `${m.node} (${m.reason})`).join(', ')}.` : '');

/**
 * @param {Record<string, string>} subject @param {string[]} names of CHARTS
 * @param {Figures} [now] @param {import('./chart.js').Marker[]} [markers]
 */
export function historySection(subject, names, now, markers) {
  const history = loadHistory(subject);
  return h('section.history', { 'aria-label': 'History' },
    h('div.spread', {}, segments('range', RANGES),
      markers && h('div.legend', {}, h('span.marker-key.deploy', {}, 'deploy'), h('span.marker-key.scale', {}, 'scaling'))),
    loaded(history, (value) => value && value.points.length > 1 &&
      h('div.charts', {}, names.map((name) => chartView(CHARTS[name], value.points, markers ?? [], now)))),
    missingNote(history.value?.missing));
}
