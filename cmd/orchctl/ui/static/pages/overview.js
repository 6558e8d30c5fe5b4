// @ts-check
import { plot } from '../chart.js';
import { clusterMap } from '../cluster_map.js';
import { card, detail, link, noServices, notice, problemList, prose } from '../components.js';
import { containerTable } from '../container_table.js';
import { h } from '../dom.js';
import { capitalize, duration, percent, percentile, rate } from '../format.js';
import { describeQuorum, errorShare, passing, plannedRollbacks, problems, summary } from '../health.js';
import { CHARTS, chartPoints, hasHistory, loadHistory, missingNote } from '../history.js';
import { icon } from '../icons.js';
import { href } from '../router.js';
import { scalingCard } from '../scaling.js';
import { lastChange, recentEvents } from './events.js';
import { byProject, serviceTable } from './services.js';

const MAX_SERVICES = 12;

/** @param {Cluster} cluster */
function headlineFigures({ stats, status }) {
  const history = loadHistory({});
  const points = history.value ? chartPoints(history.value) : [];
  const sparkline = history.error ? { class: 'stale', title: history.error } : { title: 'The last 5 minutes' };
  // orchctl polls only for an open page, so one that has just been opened gets the history first.
  const latest = history.error ? undefined : points.at(-1);
  const traffic = (stats?.cluster ?? latest)?.traffic;
  const total = (/** @type {(s: Service) => number} */ count) => status.services.reduce((sum, s) => sum + count(s), 0);
  /** @param {string} label @param {Child} value @param {import('../chart.js').Chart} chart */
  const figure = (label, value, chart) =>
    h('div.card.figure', {}, h('span.muted', {}, label), h('strong', {}, value),
      hasHistory({}) && h('div.sparkline', sparkline, plot({ ...chart, series: chart.series.slice(0, 1) }, points).svg));
  return h('div.figures', {},
    figure('Requests', rate(traffic?.request_rate), CHARTS.requests),
    figure('Errors', percent(errorShare(traffic)), CHARTS.errors),
    figure('Latency, p95', percentile(traffic?.p95_ms), CHARTS.latency),
    figure('Healthy containers', [total(passing), h('small', {}, ` of ${total((s) => s.desired)}`)], CHARTS.containers));
}

/**
 * Shows the containers and the scaling of the only service, or else of the first with an exact turn.
 * @param {Cluster} cluster
 */
function featuredService(cluster) {
  const { services } = cluster.status;
  const name = services.length === 1 ? services[0].name : cluster.containers.find((c) => c.exact_turn)?.service;
  const service = services.find((s) => s.name === name);
  const containers = cluster.containers.filter((c) => c.service === name);
  if (!service || containers.length === 0) return null;

  return h('div.columns', {},
    card(h('span', {}, 'Containers of ', link('services', service.name)),
      h('span.muted', {}, `${passing(service)} of ${service.desired} healthy`),
      containerTable(cluster, containers, ['Image', 'Requests', 'CPU', 'Memory', 'Reason'])),
    scalingCard(service, cluster.services[service.name]));
}

/** @param {Status} status */
function nextActions({ pending }) {
  if (pending.length === 0) return h('p.body.muted', {}, 'The cluster has no changes planned.');
  return h('ul.list.scroll', {}, pending.map(({ what, reason, due_in_ms: dueIn }) =>
    h('li', { key: what },
      h('div.spread', {}, h('strong', {}, capitalize(what)), dueIn > 0 && h('span.tag', {}, `in ${duration(dueIn)}`)),
      detail(prose(reason)))));
}

/** @param {Cluster} cluster */
export function overviewPage(cluster) {
  const { status } = cluster;
  const [sentence, tone] = summary(cluster);
  const all = problems(cluster);
  const notes = all.filter((p) => p.tone === 'info');
  const found = [...all.filter((p) => p.tone !== 'info'), ...plannedRollbacks(cluster)];
  const failing = (/** @type {Service} */ s) => Number(found.some((p) => p.service === s.name));
  const shown = status.services.toSorted((a, b) => failing(b) - failing(a)).slice(0, MAX_SERVICES);
  const more = status.services.length > MAX_SERVICES ? `All ${status.services.length} services` : 'All services';
  return [
    h('header.health', { class: tone }, icon(tone), h('div', {},
      h('h1', { 'data-health': tone, 'aria-live': 'polite' }, sentence),
      h('p.muted', {}, status.leader && `Leader ${status.leader} · `, status.votes.all > 0 && describeQuorum(status)),
      lastChange())),
    found.length > 0 && card('', '', problemList(found)),
    clusterMap(cluster),
    featuredService(cluster),
    headlineFigures(cluster),
    cluster.stats_error && notice('info', `There are no figures: ${cluster.stats_error}`),
    missingNote(cluster.stats?.missing),
    h('div.columns', {},
      h('div.stack', {},
        card('Services', h('a', { href: href('services') }, more),
          status.services.length ? serviceTable(cluster, byProject(cluster, shown).flatMap(([, members]) => members), true) : noServices()),
        card('What happens next', '', nextActions(status)),
        notes.length > 0 && card('Notes', '', problemList(notes))),
      recentEvents({})),
  ];
}
