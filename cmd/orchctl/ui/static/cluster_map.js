// @ts-check
// The picture of the cluster: requests go from clients to each node's proxy, and from there to the
// containers on every node. All rows have the same height, so the lines need no measuring.
import { badge, card, detail, link } from './components.js';
import { h } from './dom.js';
import { plural, rate } from './format.js';
import { containerState, isNext, nodeState } from './health.js';
import { icon } from './icons.js';
import { href } from './router.js';

/** With more containers than this on a node, all are drawn as squares without names. */
const MAX_NAMED = 16;
/** Only the busiest lines between nodes are drawn. */
const MAX_FLOWS = 81;
/** With more lines than this, each has the fewest dots. */
const CROWDED_FLOWS = 25;

/** @typedef {{from: number, to: number, rate: number}} Flow from and to are heights in percent */

/**
 * Each fourfold rate doubles the dots. The gaps divide the length of the CSS animation.
 * @param {number} perSecond
 */
const dotGap = (perSecond) => 192 / 2 ** Math.min(4, Math.max(0, Math.ceil(Math.log2(perSecond) / 2)));

/** @param {string} side @param {Flow[]} flows */
const flowLines = (side, flows) =>
  h('svg.flows', { class: side, viewBox: '0 0 100 100', preserveAspectRatio: 'none', 'aria-hidden': 'true' }, flows.map((flow) => {
    const d = `M0 ${flow.from}C50 ${flow.from} 50 ${flow.to} 100 ${flow.to}`;
    const style = { 'animation-delay': `${-(flow.from * 7 + flow.to * 13)}ms` };
    const gap = dotGap(flows.length > CROWDED_FLOWS ? 1 : flow.rate);
    return h('g', { key: d }, h('path.wire', { d }), flow.rate > 0 && h('path.dots', { d, style, 'stroke-dasharray': `0 ${gap}` }));
  }));

/** @param {Container} container @param {boolean} named @param {number} [perSecond] */
function chip(container, named, perSecond) {
  const name = `${container.service}/${container.number}`;
  const [state, tone] = containerState(container);
  const props = {
    key: name, href: href('services', container.service), title: [name, state, container.reason].filter(Boolean).join(' · '),
    class: named && isNext(container) ? `${tone} next` : tone,
    tabindex: -1, // the node's page has the same links, without a thousand tab stops here
  };
  if (!named) return h('a.square', props);
  return h('a.chip', props, h('span', {}, name), h('small', {}, tone === 'good' ? rate(perSecond || undefined) : state));
}

/** @param {Cluster} cluster */
export function clusterMap({ status, containers, stats }) {
  const rates = new Map(stats?.containers.map((c) => [`${c.service}/${c.number}`, c.request_rate]));
  const rows = status.nodes.map((node, i) => ({
    node,
    y: (100 * (i + 0.5)) / status.nodes.length,
    figures: stats?.nodes.find((n) => n.id === node.id),
    own: containers.filter((c) => c.node === node.id && c.phase !== 'completed'),
  }));
  const named = rows.every(({ own }) => own.length <= MAX_NAMED);
  const up = rows.filter(({ node }) => node.status !== 'dead');
  const inbound = up.map(({ y, figures }) => ({ from: 50, to: y, rate: figures?.traffic?.request_rate ?? 0 }));
  const between = up.flatMap(({ y, figures }) => rows.flatMap((target) => {
    const flow = { from: y, to: target.y, rate: figures?.targets?.[target.node.id] ?? 0 };
    return flow.rate > 0 || (up.includes(target) && target.own.length > 0) ? [flow] : [];
  }));
  const busiest = new Set([...between].sort((a, b) => b.rate - a.rate).slice(0, MAX_FLOWS));
  const legend = h('div.legend', {},
    h('span.key.good', {}, 'healthy'), h('span.key.info', {}, 'starting'), h('span.key.warn', {}, 'not ready'), h('span.key.bad', {}, 'unhealthy'),
    named && containers.some(isNext) && h('span.key.next', {}, 'next in turn'));
  return card('Cluster', legend, h('div.map', {},
    h('div.clients', {}, icon('clients'), h('strong', {}, 'Clients'), detail(rate(stats?.cluster.traffic?.request_rate))),
    rows.map(({ node, figures, own }) =>
      h('div.map-node', { key: node.id, class: node.status === 'dead' && 'dead', 'data-leader': node.id === status.leader && node.id },
        h('div.proxy', {},
          h('div.spread', {}, link('nodes', node.id), node.id === status.leader && h('span.tag.leader', {}, 'leader'),
            nodeState(node)[1] !== 'good' && badge(...nodeState(node))),
          h('div.spread.detail', {}, h('span', {}, plural(own.length, 'container')), rate(figures?.traffic?.request_rate))),
        h('div.chips', { class: !named && 'dense' },
          own.map((c) => chip(c, named, rates.get(`${c.service}/${c.number}`))), own.length === 0 && detail('No containers')))),
    flowLines('inbound', inbound),
    flowLines('between', between.filter((flow) => busiest.has(flow)))));
}
