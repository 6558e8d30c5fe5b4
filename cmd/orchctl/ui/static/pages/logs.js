// @ts-check
import { card, empty, filterBox, noMatch, noServices, notice, pageHeader, select } from '../components.js';
import { h, redraw } from '../dom.js';
import { clock, dateTime, plural } from '../format.js';
import { LogStream, MAX_LINES } from '../log_stream.js';
import { param, textFilter } from '../router.js';

/** The server's limit for one stream. */
const MAX_SERVICES = 20;
const MAX_SHOWN = 500;
const MAX_TAIL = 200;
const COLORS = ['info', 'teal', 'violet', 'good', 'warn'];

/** @typedef {import('../log_stream.js').Line} Line */
/** @type {LogStream | undefined} */
let stream;
/**
 * The lines that were last drawn. While paused, they stay.
 * @type {Line[]}
 */
let lines = [];
let paused = false;
let selection = '';

/** Releases the connection: a browser has only six for all tabs. */
export const suspendLogs = () => stream?.close();

export function closeLogs() {
  suspendLogs();
  stream = undefined;
  lines = [];
  paused = false;
}

/** @param {boolean} value */
function setPaused(value) {
  paused = value;
  if (!paused) getSelection()?.removeAllRanges();
  redraw();
}

/** @param {Cluster} cluster @param {string[]} services */
function openStream(cluster, services) {
  const chosen = `${param('service')}/${param('number')}`;
  if (chosen !== selection) closeLogs();
  selection = chosen;
  const query = new URLSearchParams(services.map((name) => ['service', name]));
  if (param('number')) query.set('number', param('number'));
  if (!stream || stream.closed || !stream.query.startsWith(`${query}&tail=`)) {
    const count = cluster.containers.filter((c) => services.includes(c.service)).length;
    stream?.close();
    stream = new LogStream(`${query}&tail=${Math.min(MAX_TAIL, Math.ceil(MAX_LINES / count))}`);
    stream.follow();
  }
  return stream;
}

/**
 * A line never changes, so its view is built once.
 * @param {Line} line
 * @param {string[]} services
 */
const lineView = (line, services) =>
  (line.view ??= h('div.log-line', { key: line.id, class: line.notice && 'muted' },
    h('time', { title: dateTime(line.at) }, `${clock(line.at)}  `),
    h('span.source', { class: COLORS[services.indexOf(line.service) % COLORS.length] }, `${line.source.padEnd(15)} `),
    h('span', {}, line.notice && 'orch: ', line.text)));

/** @param {Line[]} matching */
function download(matching) {
  const anchor = document.createElement('a');
  anchor.href = URL.createObjectURL(new Blob(matching.map((l) => `${new Date(l.at).toISOString()} ${l.source} | ${l.text}\n`)));
  anchor.download = `${param('service') || 'orch'}.log`;
  anchor.click();
  URL.revokeObjectURL(anchor.href);
}

/** The log follows its end, until the user scrolls up. */
const scrolling = {
  updated(/** @type {HTMLElement} */ element) {
    if (paused) return;
    element.scrollTop = element.scrollHeight;
    element.dataset.end = String(element.scrollTop);
  },
  onscroll(/** @type {{target: HTMLElement}} */ { target }) {
    const end = Math.min(Number(target.dataset.end), target.scrollHeight - target.clientHeight);
    if (target.scrollTop < end - 4) setPaused(true);
  },
};

/** @param {Cluster} cluster */
export function logsPage(cluster) {
  const names = cluster.status.services.map((s) => s.name);
  if (names.length === 0) return [pageHeader('Logs', ''), card('', '', noServices())];
  const service = param('service');
  const source = openStream(cluster, service ? [service] : names.slice(0, MAX_SERVICES));
  const selected = getSelection();
  if (selected && !selected.isCollapsed && document.querySelector('.log')?.contains(selected.anchorNode)) paused = true;
  if (!paused) lines = source.lines;
  const matches = textFilter();
  const matching = lines.filter((line) => matches(`${line.source} ${line.text}`));
  const numbers = cluster.containers.filter((c) => c.service === service).map((c) => String(c.number));
  return [
    pageHeader('Logs', 'The output of the containers on all nodes, merged by time.',
      select('service', names.length > MAX_SERVICES ? `First ${MAX_SERVICES} services` : 'All services', names, { number: '' }),
      service && select('number', 'All containers', numbers),
      filterBox('Filter: word -without')),
    source.error && notice('warn', source.error),
    h('section.card.log-card', {},
      h('div.log', { tabindex: 0, role: 'region', 'aria-label': 'Log lines', ...scrolling },
        matching.slice(-MAX_SHOWN).map((line) => lineView(line, names)),
        lines.length > 0 && matching.length === 0 && noMatch(),
        lines.length === 0 && empty('No output yet', 'Lines appear as they are written. For the output before a crash:',
          `orchctl logs ${service || 'SERVICE'} --previous`)),
      h('footer', {},
        h('span.key', { class: paused || source.error ? 'warn' : 'good' }, paused ? 'Paused' : source.error ? 'Disconnected' : 'Following', ' · ',
          matching.length > MAX_SHOWN && `last ${MAX_SHOWN} of `, plural(matching.length, 'line')),
        h('div.tools', {},
          h('button', { onclick: () => download(matching) }, 'Download'),
          h('button', { 'data-shortcut': 'p', class: paused && 'primary', onclick: () => setPaused(!paused) }, paused ? 'Resume' : 'Pause')))),
  ];
}
