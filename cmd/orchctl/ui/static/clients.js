// @ts-check
// Who has sent the requests of a service in the last five minutes.
import { card, detail, loaded, notice, table } from './components.js';
import { h } from './dom.js';
import { capitalize, number, percent, plural } from './format.js';
import { load } from './resources.js';

const MAX_CLIENTS = 10;
const REFRESH_MS = 5000;
const ESTIMATED = 'Estimated: there were too many to count them all, so a client has sent at least what is shown.';

/** @param {ClientRanking} ranking @param {string} title @param {string} unnamed */
const rankingTable = ({ top, estimated }, title, unnamed) =>
  table(top.slice(0, MAX_CLIENTS), (c) => `client ${c.name}`, [
    [estimated ? `${title} (estimated)` : title, (c) => h('span.mono', {}, c.name || unnamed), 'path'],
    ['Requests', (c) => number(c.requests), 'num'],
    ['Share', (c) => percent(c.request_share), 'num'],
    ['Time', (c) => percent(c.time_share), 'num'],
    ['Refused', (c) => number(c.refused), 'num'],
  ]);

/** @param {ClientReport} report */
function clientTables({ requests, agents, networks, behind_proxy: behindProxy, advice, missing }) {
  const gaps = missing.map((m) => detail(`${m.node} is not included: ${m.reason}`));
  if (requests === 0) return h('div.body', {}, h('p.muted', {}, 'No requests came from outside.'), gaps);

  return [
    behindProxy && h('div.body', {}, notice('info', `${capitalize(advice ?? '')}.`)),
    h('div.clients', {}, rankingTable(agents, 'User agent', '(none)')),
    h('div.clients', {}, rankingTable(networks, 'Network', '(unknown)')),
    h('footer', {}, h('div', {},
      `${plural(requests, 'request')} from outside. Time is the share of the containers' time.`,
      detail((agents.estimated || networks.estimated) && ESTIMATED), gaps)),
  ];
}

/** @param {string} service */
export function clientsCard(service) {
  const report = load(`clients?${new URLSearchParams({ service })}`, { every: REFRESH_MS, version: 0 });
  const command = h('code', {}, `orchctl clients ${service}`);
  return card('Clients of the last 5 minutes', command, loaded(report, clientTables));
}
