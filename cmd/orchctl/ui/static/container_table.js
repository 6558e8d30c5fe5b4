// @ts-check
import { badge, link, prose, table } from './components.js';
import { h } from './dom.js';
import { NONE, bytes, percent, rate } from './format.js';
import { containerState, isNext } from './health.js';
import { href } from './router.js';

/** @param {{service: string, number: number}} container */
const name = ({ service, number }) => `${service}/${number}`;

/** @param {number | undefined} requests of a container @param {number | undefined} total of its service */
const share = (requests, total) => (total ? percent((requests ?? 0) / total) : NONE);

/** @param {Container} container */
const turn = (container) => (isNext(container) ? h('span.tag.next', {}, 'next') : NONE);

/**
 * @param {Cluster} cluster @param {Container[]} containers
 * @param {string[]} [omitted] the titles of the columns to leave out
 */
export function containerTable(cluster, containers, omitted = []) {
  const figures = new Map(cluster.stats?.containers.map((c) => [name(c), c]));
  /** @type {Map<string, number>} */
  const totals = new Map();
  for (const c of figures.values()) totals.set(c.service, (totals.get(c.service) ?? 0) + (c.recent_requests ?? 0));

  /** @type {[string, (container: Container) => Child, string?][]} */
  const columns = [
    ['Container', (c) => [link('services', c.service), `/${c.number}`]],
    ['State', (c) => badge(...containerState(c))],
    ['Turn', turn, 'turn'],
    ['Node', (c) => link('nodes', c.node)],
    ['Address', (c) => c.addr || NONE, 'mono optional'],
    ['Image', (c) => h('span.clip', { title: c.image }, c.image), 'mono optional'],
    ['Restarts', (c) => c.restarts ?? NONE, 'num optional'],
    ['Requests', (c) => rate(figures.get(name(c))?.request_rate), 'num'],
    ['Share, 2 min', (c) => share(figures.get(name(c))?.recent_requests, totals.get(c.service)), 'num'],
    ['CPU', (c) => percent(figures.get(name(c))?.usage?.cpu), 'num'],
    ['Memory', (c) => bytes(figures.get(name(c))?.usage?.memory_bytes), 'num'],
    ['Reason', (c) => prose(c.reason), 'text muted'],
    ['', (c) => h('a', { href: href('logs', '', { service: c.service, number: String(c.number) }) }, 'Logs'), 'end'],
  ];

  const hidden = containers.some((c) => c.exact_turn) ? omitted : [...omitted, 'Turn'];
  return table(containers, name, columns.filter(([title]) => !hidden.includes(title)));
}
