// @ts-check
// The charts of a project, a service or a node over a chosen period.
import { chartView } from './chart.js';
import { detail, loaded, notice } from './components.js';
import { h } from './dom.js';
import { bytes, dateTime, number, percent, percentile, rate } from './format.js';
import { period, periodControls } from './period.js';
import { projectPath } from './projects.js';
import { load } from './resources.js';
import { session } from './session.js';

const LIVE_RANGE_MS = 300_000;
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
      { label: 'restarts', style: 'bad', value: (p) => p.restarts },
    ],
  },
  cpu: { title: 'CPU', format: percent, floor: 0.1, series: [{ label: 'used', style: 'info', value: (p) => p.usage?.cpu }] },
  cores: { title: 'CPU', format: number, floor: 1, series: [{ label: 'cores used', style: 'info', value: (p) => p.usage?.cpu }] },
  memory: { title: 'Memory', format: bytes, floor: 2 ** 21, unit: 'bytes', series: [{ label: 'used', style: 'teal', value: (p) => p.usage?.memory_bytes }] },
  peakMemory: {
    title: 'Memory', format: bytes, floor: 2 ** 21, unit: 'bytes',
    series: [
      { label: 'largest container', style: 'teal', value: (p) => p.usage?.peak_memory_bytes },
      { label: 'limit', style: 'idle dashed', value: (p) => p.usage?.memory_limit_bytes },
    ],
  },
  disk: { title: 'Disk', format: bytes, floor: 2 ** 21, unit: 'bytes', series: [{ label: 'used', style: 'violet', value: (p) => p.usage?.disk_bytes }] },
};

/**
 * The history of a node or the cluster includes every project, so a scoped user has only those of services and
 * projects.
 * @param {Record<string, string>} subject
 */
export const hasHistory = (subject) => Boolean(subject.service || subject.project) || !session.cluster?.projects;

/**
 * @param {Record<string, string>} subject a project, a service, a node, or nothing for the cluster
 * @returns {import('./resources.js').Resource<StatsHistory>}
 */
export function loadHistory(subject) {
  const chosen = period();
  if (!hasHistory(subject) || chosen.error !== undefined) return { readAt: 0 };
  const { ms, until, every } = chosen;
  const { project, ...filter } = subject;
  const path = project ? projectPath(project, 'traffic') : 'stats/history';
  const liveEvery = project ? 2000 : 700; // a project takes a request for each service
  const query = new URLSearchParams({ ...filter, range: `${Math.ceil(ms / 1000)}s` });
  if (until) query.set('until', new Date(until).toJSON());
  return load(`${path}?${query}`, { every: !until && ms <= LIVE_RANGE_MS ? liveEvery : every, version: 0 });
}

/**
 * Averages the rates and the load over the window of the current figures: single seconds are mostly noise.
 * Percentiles cannot be averaged, and stay as they are.
 * @param {StatsHistory} history
 * @returns {Point[]}
 */
export function chartPoints({ points, step_ms: step }) {
  const width = Math.ceil(RATE_WINDOW_MS / step);
  return points.map((point, i) => {
    if (!point.traffic) return point;
    const nearby = points.slice(Math.max(0, i + 1 - width), i + 1);
    const loads = nearby.flatMap((p) => p.in_flight ?? []);
    const inFlight = point.in_flight == null ? undefined : loads.reduce((sum, n) => sum + n) / loads.length;

    const recent = nearby.flatMap((p) => p.traffic ?? []);
    const mean = (/** @type {'request_rate' | 'error_rate'} */ key) => recent.reduce((sum, t) => sum + t[key], 0) / recent.length;
    const traffic = { ...point.traffic, request_rate: mean('request_rate'), error_rate: mean('error_rate') };
    return { ...point, traffic, in_flight: inFlight };
  });
}

/** @param {Point[]} points */
function partialNote(points) {
  const most = Math.max(...points.map((p) => p.nodes ?? 0));
  const partial = points.slice(0, -1).filter((p) => p.nodes && p.nodes < most).map((p) => dateTime(p.at));
  return detail(partial.length > 0 && `From ${partial[0]} to ${partial.at(-1)}, some figures are from fewer nodes: ` +
    'a node has none from when its orchd did not run.');
}

/** @param {MissingNode[] | null} [missing] */
export const missingNote = (missing) =>
  detail(missing?.length ? `The figures do not include ${missing.map((m) => `${m.node} (${m.reason})`).join(', ')}.` : '');

/**
 * @param {Record<string, string>} subject
 * @param {(string | import('./chart.js').Chart)[]} wanted charts, or names of CHARTS
 * @param {Figures} [now]
 * @param {import('./chart.js').Marker[]} [markers]
 */
export function historySection(subject, wanted, now, markers) {
  if (!hasHistory(subject)) return null;
  const history = loadHistory(subject);
  const points = history.value ? chartPoints(history.value) : [];
  const { error } = period();
  // Only the history of a service has the largest container.
  const hasPeak = Boolean(subject.service) && points.some((p) => p.usage?.peak_memory_bytes);
  const byName = (/** @type {string} */ name) => CHARTS[name === 'memory' && hasPeak ? 'peakMemory' : name];
  const charts = wanted.map((chart) => (typeof chart === 'string' ? byName(chart) : chart));
  return h('section.history', { 'aria-label': 'History' },
    h('div.spread', {}, periodControls(),
      markers && h('div.legend', {}, h('span.marker-key.deploy', {}, 'deploy'),
        subject.service && h('span.marker-key.scale', {}, 'scaling'))),
    error ? notice('info', error) : loaded(history, () => points.length > 1
      ? h('div.charts', {}, charts.map((chart) => chartView(chart, points, markers ?? [], now)))
      : notice('info', 'This period is too short for a chart. Figures older than two days are kept by the hour.')),
    partialNote(points),
    missingNote(history.value?.missing));
}
