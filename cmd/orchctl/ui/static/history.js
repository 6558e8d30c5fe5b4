// @ts-check
// The charts of a service or a node over a chosen period.
import { chartView } from './chart.js';
import { detail, loaded, segments } from './components.js';
import { h } from './dom.js';
import { bytes, clock, number, percent, percentile, rate } from './format.js';
import { load } from './resources.js';
import { param } from './router.js';
import { session } from './session.js';

const RANGES = { '': '5 min', '1h': '1 h', '6h': '6 h', '24h': '24 h' };
const RATE_WINDOW_MS = 5000;

/** @type {Record<string, import('./chart.js').Chart>} */
export const CHARTS = {
  requests: { title: 'Requests', format: rate, floor: 1, series: [{ label: 'all', style: 'info', value: (p) => p.traffic?.request_rate }] },
  errors: { title: 'Errors', format: rate, floor: 1, series: [{ label: '5xx', style: 'bad', value: (p) => p.traffic?.error_rate }] },
  latency: {
    title: 'Latency', format: percentile, floor: 1,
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
  cpu: { title: 'CPU', format: percent, floor: 0.1, series: [{ label: 'used', style: 'info', value: (p) => p.usage?.cpu }] },
  cores: { title: 'CPU', format: number, floor: 1, series: [{ label: 'cores used', style: 'info', value: (p) => p.usage?.cpu }] },
  memory: { title: 'Memory', format: bytes, floor: 2 ** 21, unit: 'bytes', series: [{ label: 'used', style: 'teal', value: (p) => p.usage?.memory_bytes }] },
  disk: { title: 'Disk', format: bytes, floor: 2 ** 21, unit: 'bytes', series: [{ label: 'used', style: 'violet', value: (p) => p.usage?.disk_bytes }] },
};

/**
 * The history of a node or the cluster includes every project, so a scoped user has only that of a service.
 * @param {Record<string, string>} subject
 */
export const hasHistory = (subject) => Boolean(subject.service) || !session.cluster?.projects;

/**
 * @param {Record<string, string>} subject a service, a node, or nothing for the cluster
 * @returns {import('./resources.js').Resource<StatsHistory>}
 */
export function loadHistory(subject) {
  if (!hasHistory(subject)) return { readAt: 0 };
  const range = param('range') || '5m';
  return load(`stats/history?${new URLSearchParams({ ...subject, range })}`, { every: range === '5m' ? 700 : 10_000, version: 0 });
}

/**
 * Averages the rates over the same window as the current figures: single seconds are mostly noise.
 * Percentiles cannot be averaged, and stay as they are.
 * @param {StatsHistory} history
 * @returns {Point[]}
 */
export function chartPoints({ points, step_ms: step }) {
  const width = Math.ceil(RATE_WINDOW_MS / step);
  return points.map((point, i) => {
    if (!point.traffic) return point;
    const recent = points.slice(Math.max(0, i + 1 - width), i + 1).flatMap((p) => p.traffic ?? []);
    const mean = (/** @type {'request_rate' | 'error_rate'} */ key) => recent.reduce((sum, t) => sum + t[key], 0) / recent.length;
    return { ...point, traffic: { ...point.traffic, request_rate: mean('request_rate'), error_rate: mean('error_rate') } };
  });
}

/** @param {Point[]} points */
function partialNote(points) {
  const most = Math.max(...points.map((p) => p.nodes ?? 0));
  const first = points.findIndex((p) => p.nodes === most);
  const partial = points.slice(0, first).some((p) => p.nodes);
  return detail(partial && `Before ${clock(points[first].at)}, the figures are from fewer nodes: a node has none from before its last start.`);
}

/** @param {MissingNode[] | null} [missing] */
export const missingNote = (missing) =>
  detail(missing?.length ? `The figures do not include ${missing.map((m) => `${m.node} (${m.reason})`).join(', ')}.` : '');

/**
 * @param {Record<string, string>} subject
 * @param {string[]} names of CHARTS
 * @param {Figures} [now]
 * @param {import('./chart.js').Marker[]} [markers]
 */
export function historySection(subject, names, now, markers) {
  if (!hasHistory(subject)) return null;
  const history = loadHistory(subject);
  const points = history.value ? chartPoints(history.value) : [];
  return h('section.history', { 'aria-label': 'History' },
    h('div.spread', {}, segments('range', RANGES),
      markers && h('div.legend', {}, h('span.marker-key.deploy', {}, 'deploy'), h('span.marker-key.scale', {}, 'scaling'))),
    loaded(history, () => points.length > 1 &&
      h('div.charts', {}, names.map((name) => chartView(CHARTS[name], points, markers ?? [], now)))),
    partialNote(points),
    missingNote(history.value?.missing));
}
