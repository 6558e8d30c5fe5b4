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

/** @param {RequestReport} report */
export const requestTable = ({ count, groups, notices }) => [
  groups.length === 0 ? h('p.body.muted', {}, 'None were recorded in this period.')
    : table(groups.slice(0, MAX_GROUPS), (g) => `${g.method} ${g.path} ${g.status} ${g.reason} ${g.last}`, [
      ['Request', (g) => [h('span.mono', {}, `${g.method} ${g.path}`), detail(g.reason)], 'path'],
      ['Status', (g) => h('span', { class: g.status >= 500 && 'toned bad' }, g.status), 'num'],
      ['Count', (g) => number(g.count), 'num'],
      ['Median', (g) => latency(g.median_ms), 'num'],
      ['Worst', (g) => latency(g.worst_ms), 'num'],
      ['Last', (g) => ago(g.last), 'num'],
    ]),
  groups.length > MAX_GROUPS &&
    h('footer', {}, `The first ${MAX_GROUPS} of ${groups.length} groups (${plural(count, 'request')} in all)`),
  notices.map((n) => h('div.body', {}, n.notice === 'expired' ? detail(n.line) : notice('warn', n.line))),
];

/** @param {Cluster} cluster @param {string} service */
export function requestsCard(cluster, service) {
  const chosen = period();
  // Requests are recorded from the same state level as deployments, which no older node can be at.
  if (chosen.error !== undefined || !recordsDeployments(cluster)) return null;
  const { ms, until, every } = chosen;
  const query = new URLSearchParams({ service, since: new Date((until ?? clusterNow()) - ms).toJSON() });
  if (until) query.set('until', new Date(until).toJSON());
  const report = load(`requests?${query}`, { every, version: 0, key: `requests ${service} ${ms} ${until}` });
  return card('Failed, slow and refused requests', h('code', {}, `orchctl requests ${service}`), loaded(report, requestTable));
}
