// @ts-check
// The failed, slow and refused requests of a service in the chosen period.
import { ago, card, detail, loaded, notice, table } from './components.js';
import { recordsDeployments } from './deployments.js';
import { h } from './dom.js';
import { latency, number, plural } from './format.js';
import { period } from './period.js';
import { load } from './resources.js';
import { clusterNow } from './session.js';

const MAX_GROUPS = 20;

/** The service under which nodes record the requests that matched no route. */
const NO_SERVICE = 'no_service';

/** @param {RequestGroup} g */
function requestCell(g) {
  const last = [g.last_client && `from ${g.last_client}`, g.last_id && `with ID ${g.last_id}`].filter(Boolean);
  return [
    h('span.mono', {}, `${g.method} ${g.host ?? ''}${g.path}`),
    detail(g.reason),
    detail(last.length > 0 && `last ${last.join(' ')}`),
  ];
}

/** @param {RequestReport} report */
export function requestTable({ count, groups, notices }) {
  // Refusals come last, so they get rows of their own.
  const rows = groups.filter((g, i) => i < MAX_GROUPS || g.refusal).slice(0, 2 * MAX_GROUPS);

  return [
    rows.length === 0 ? h('p.body.muted', {}, 'None were recorded in this period.')
      : table(rows, (g) => `${g.method} ${g.host} ${g.path} ${g.status} ${g.reason} ${g.last}`, [
        ['Request', requestCell, 'path'],
        ['Status', (g) => h('span', { class: g.status >= 500 && 'toned bad' }, g.status), 'num'],
        ['Count', (g) => number(g.count), 'num'],
        ['Median', (g) => latency(g.median_ms), 'num'],
        ['Worst', (g) => latency(g.worst_ms), 'num'],
        ['Last', (g) => ago(g.last), 'num'],
      ]),
    groups.length > rows.length &&
      h('footer', {}, `${rows.length} of ${groups.length} groups (${plural(count, 'request')} in all)`),
    notices.map((n) => h('div.body', {}, n.notice === 'expired' ? detail(n.line) : notice('warn', n.line))),
  ];
}

/** @param {Cluster} cluster @param {string} service */
function loadRequests(cluster, service) {
  const chosen = period();
  // Requests are recorded from the same state level as deployments.
  if (chosen.error !== undefined || !recordsDeployments(cluster)) return null;

  const { ms, until, every } = chosen;
  const query = new URLSearchParams({ service, since: new Date((until ?? clusterNow()) - ms).toJSON() });
  if (until) query.set('until', new Date(until).toJSON());
  return load(`requests?${query}`, { every, version: 0, key: `requests ${service} ${ms} ${until}` });
}

/** @param {Cluster} cluster @param {string} service */
export function requestsCard(cluster, service) {
  const report = loadRequests(cluster, service);
  const command = h('code', {}, `orchctl requests ${service}`);
  return report && card('Failed, slow and refused requests', command, loaded(report, requestTable));
}

/**
 * Shows the requests that matched no route, if there are any. They belong to no project, so scoped users have none.
 * @param {Cluster} cluster
 */
export function unroutedCard(cluster) {
  const report = cluster.projects ? null : loadRequests(cluster, NO_SERVICE);
  if (!report?.value?.count) return null;

  const command = h('code', {}, `orchctl requests -p '' ${NO_SERVICE}`);
  return card('Recent requests that matched no service', command, loaded(report, requestTable));
}
