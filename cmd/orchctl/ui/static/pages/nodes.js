// @ts-check
import { actionButton } from '../actions.js';
import { badge, card, detail, empty, link, notice, pageHeader, prose } from '../components.js';
import { containerTable } from '../container_table.js';
import { h } from '../dom.js';
import { NONE, bytes, percent, plural, rate } from '../format.js';
import { describeQuorum, nodeState } from '../health.js';
import { hasHistory, historySection } from '../history.js';
import { recentEvents } from './events.js';

/** @param {string} label @param {number | undefined} used @param {number | undefined} total @param {(n: number) => string} format */
function meter(label, used, total, format) {
  const share = used != null && total ? Math.min(1, used / total) : undefined;
  const filled = share ?? 0;
  return h('div', {},
    h('div.spread', {}, label, h('span', {}, h('strong', {}, percent(share)), total ? h('span.muted', {}, ` of ${format(total)}`) : '')),
    h('div.bar', { class: filled > 0.95 ? 'bad' : filled > 0.8 ? 'warn' : 'info' }, h('div', { style: { width: `${filled * 100}%` } })));
}

/** @param {NodeInfo} node */
function drainButton({ id: node, status }) {
  if (status === 'draining') return actionButton('Undrain', { action: 'undrain', node });
  return status === 'alive' && actionButton('Drain', { action: 'drain', node });
}

/** @param {NodeInfo} node */
const badges = (node) => [badge(...nodeState(node)), h('span.tag', { class: node.role === 'leader' && 'leader' }, node.role)];

/** @param {Cluster} cluster @param {NodeInfo} node */
function nodeSummary({ stats, stats_error: error, containers }, node) {
  const { usage, capacity, traffic } = stats?.nodes.find((n) => n.id === node.id) ?? {};
  const missing = stats?.missing?.find((m) => m.node === node.id)?.reason ?? error;
  const facts = {
    Address: node.addr,
    Containers: String(containers.filter((c) => c.node === node.id && c.phase !== 'completed').length),
    Requests: rate(traffic?.request_rate),
    Version: node.version,
    Labels: Object.entries(node.labels ?? {}).map((pair) => pair.join('=')).join(', '),
  };
  return h('div.body', {},
    meter('CPU', usage?.cpu, capacity?.cpu, (cores) => plural(cores, 'core')),
    meter('Memory', usage?.memory_bytes, capacity?.memory_bytes, bytes),
    meter('Disk', usage?.disk_bytes, capacity?.disk_bytes, bytes),
    h('dl.facts', {}, Object.entries(facts).map(([key, value]) => [h('dt', {}, key), h('dd', {}, value || NONE)])),
    missing && detail(`No figures: ${missing}`),
    node.blocked && notice('warn', node.blocked),
    node.data && notice('info', node.data));
}

/** @param {Cluster} cluster */
export const nodesPage = (cluster) => [
  pageHeader('Nodes', describeQuorum(cluster.status)),
  h('div.node-cards', {}, cluster.status.nodes.map((node) =>
    h('div', { key: node.id }, card([link('nodes', node.id), badges(node)], drainButton(node), nodeSummary(cluster, node))))),
  !cluster.projects && detail(prose("To add a node, run 'orchctl token show' and use the join command that it prints.")),
  hasHistory({}) && h('h2', {}, 'All nodes together'),
  historySection({}, ['cores', 'memory', 'disk', 'requests', 'errors', 'latency'], cluster.stats?.cluster),
];

/** @param {Cluster} cluster @param {string} id */
export function nodePage(cluster, id) {
  const node = cluster.status.nodes.find((n) => n.id === id);
  if (!node) return [pageHeader(id, ''), card('', '', empty('No such node', 'It may have been removed. List the nodes:', 'orchctl node ls'))];
  const containers = cluster.containers.filter((c) => c.node === id);
  return [
    pageHeader([id, badges(node)], node.addr, drainButton(node)),
    card('Containers', '', containers.length ? containerTable(cluster, containers) : h('p.body.muted', {}, 'This node runs no containers.')),
    historySection({ node: id }, ['cores', 'memory', 'disk', 'requests', 'errors', 'latency'], cluster.stats?.nodes.find((n) => n.id === id)),
    h('div.columns', {}, recentEvents({ node: id }), card('Machine', '', nodeSummary(cluster, node))),
  ];
}
