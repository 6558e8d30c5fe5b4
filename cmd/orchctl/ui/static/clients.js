// @ts-check
// Who has sent the requests of a service in the last five minutes.
import { card, detail, loaded, notice, table } from './components.js';
import { h } from './dom.js';
import { capitalize, number, percent, plural } from './format.js';
import { load } from './resources.js';

const MAX_CLIENTS = 10;
const REFRESH_MS = 5000;
const ESTIMATED = 'Estimated: there were too many to count them all, so a client has sent at least what is shown.';

/**
 * Returns the first clients, and a row for the rest.
 * @param {ClientEntry[]} top @param {ClientReport} report @returns {ClientEntry[]}
 */
function withOthers(top, report) {
  const shown = top.slice(0, MAX_CLIENTS);
  /** @param {'requests' | 'refused' | 'request_share' | 'time_share'} key @param {number} total */
  const rest = (key, total) => Math.max(0, shown.reduce((left, c) => left - c[key], total));

  const others = {
    name: '(others)', requests: rest('requests', report.requests), refused: rest('refused', report.refused),
    request_share: rest('request_share', 1), time_share: rest('time_share', report.time_ms > 0 ? 1 : 0),
  };
  return others.requests > 0 ? [...shown, others] : shown;
}

/** @param {ClientReport} report @param {ClientRanking} ranking @param {string} title @param {string} unnamed */
const rankingTable = (report, { top, estimated }, title, unnamed) =>
  table(withOthers(top, report), (c) => `client ${c.name} ${top.includes(c)}`, [
    [estimated ? `${title} (estimated)` : title, (c) => h('span.mono', {}, c.name || unnamed), 'path'],
    ['Requests', (c) => number(c.requests), 'num'],
    ['Share', (c) => percent(c.request_share), 'num'],
    ['Time', (c) => percent(c.time_share), 'num'],
    ['Refused', (c) => number(c.refused), 'num'],
  ]);

/** @param {ClientReport | null} report */
function clientTables(report) {
  if (!report) return h('div.body', {}, h('p.muted', {}, 'No figures: the node may need an upgrade.'));

  const { requests, agents, networks, behind_proxy: behindProxy, advice, missing } = report;
  const gaps = missing.map((m) => detail(`${m.node} is not included: ${m.reason}`));
  if (requests === 0) return h('div.body', {}, h('p.muted', {}, 'No requests came from outside.'), gaps);

  return [
    behindProxy && h('div.body', {}, notice('info', `${capitalize(advice ?? '')}.`)),
    h('div.client-ranking', {}, rankingTable(report, agents, 'User agent', '(none)')),
    h('div.client-ranking', {}, rankingTable(report, networks, 'Network', '(unknown)')),
    h('footer', {}, h('div', {},
      `${plural(requests, 'request')} from outside. Time is the share of the containers' time.`,
      detail((agents.estimated || networks.estimated) && ESTIMATED), gaps)),
  ];
}

/** @param {string} service */
export function clientsCard(service) {
  /** @type {import('./resources.js').Resource<ClientReport>} */
  const report = load(`clients?${new URLSearchParams({ service })}`, { every: REFRESH_MS, version: 0 });
  const command = h('code', {}, `orchctl clients ${service}`);
  return card('Clients of the last 5 minutes', command, loaded(report, clientTables));
}
