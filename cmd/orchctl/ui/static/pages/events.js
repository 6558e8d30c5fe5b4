// @ts-check
import { ago, badge, card, detail, empty, filterBox, link, loaded, noMatch, pageHeader, prose, segments, select, table } from '../components.js';
import { displayName } from '../display_names.js';
import { h } from '../dom.js';
import { dateTime } from '../format.js';
import { load } from '../resources.js';
import { href, param, textFilter } from '../router.js';

const RECENT = 5;

/** @returns {import('../resources.js').Resource<ClusterEvent[]>} */
export const loadEvents = () => load('events');

/** @param {ClusterEvent} event @returns {Tone} */
function tone({ kind, code }) {
  if (kind === 'died' && code === 'exit-zero') return 'idle'; // if it repeats at once, a back-off follows
  if (code === 'killed') return 'warn';
  if (/failed|failing$|died|killed|dead|missing|timed-out|unhealthy|lost/.test(kind)) return 'bad';
  if (/suspect|back-off|unready|silent|rolled-back|port-taken|abandoned/.test(kind)) return 'warn';
  if (/healthy|ready|alive|passed|recovered|restored|completed|rolled-out/.test(kind)) return 'good';
  return /^(service|scale|node|leader)/.test(displayName(kind)) ? 'info' : 'idle';
}

/**
 * One log entry can have several events.
 * @param {ClusterEvent} e
 */
const eventKey = (e) => [e.index, e.kind, e.service, e.number, e.node].join(' ');

/** @param {ClusterEvent} e */
const subject = (e) => e.service && [link('services', e.service), e.number > 0 && `/${e.number}`];

/**
 * Returns the events of a service or a node, newest first.
 * @param {ClusterEvent[] | null} events
 * @param {Record<string, string>} about
 */
const eventsAbout = (events, { service, node }) =>
  (events ?? []).filter((e) => (!service || e.service === service) && (!node || e.node === node)).reverse();

/**
 * Keeps the newest of the events that repeat, so that a crash loop does not hide the rest. Unless the
 * list is of one service, all events of a service's containers count as repeats.
 * @param {ClusterEvent[]} events newest first @param {boolean} ofService
 */
export function foldEvents(events, ofService) {
  const groups = Map.groupBy(events, (e) => {
    if (e.by) return e;
    return e.number > 0 && !ofService ? e.service : [e.kind, e.service || e.node].join(' ');
  });
  return [...groups.values()].map((group) => ({ ...group[0], earlier: group.length - 1 }));
}

/** @param {Record<string, string>} about */
export const recentEvents = (about) =>
  card('Recent events', h('a', { href: href('events', '', about) }, 'All events'), loaded(loadEvents(), (all) => {
    const events = foldEvents(eventsAbout(all, about), Boolean(about.service)).slice(0, RECENT);
    if (events.length === 0) return h('p.body.muted', {}, 'No recent events.');
    return h('ul.list', {}, events.map((e) => h('li', { key: eventKey(e) },
      h('div.spread', {},
        h('span', {}, h('span.key', { class: tone(e) }, displayName(e.kind)), ' ', subject(e) || e.node, e.by && ` by ${e.by}`),
        detail([ago(e.at), e.earlier > 0 && ` · ${e.earlier} earlier`])),
      detail(e.reason))));
  }));

/** Shows the newest event that a user caused. Of the events of one log entry, the first names the change. */
export function lastChange() {
  const events = loadEvents().value ?? [];
  const index = events.findLast((e) => e.by)?.index;
  const e = events.find((event) => event.index === index);
  if (!e) return null;
  const action = displayName(e.kind).replace(/^scale-.*/, 'scaled').replace(/^service-/, '').replaceAll('-', ' ');
  return h('p.muted', { id: 'last-change' }, h('a', { href: href('events', '', { show: 'users' }) }, 'Last change'), ' ', ago(e.at),
    ' by ', h('strong', {}, e.by), ': ', action, ' ', subject(e) || e.node, e.reason && ` · ${e.reason}`);
}

/** @param {ClusterEvent[] | null} all */
function eventTable(all) {
  if (!all?.length) return empty('No events yet', 'Every change to the cluster appears here, and in:', 'orchctl events -f');
  const matches = textFilter();
  const show = param('show');
  const events = eventsAbout(all, { service: param('service'), node: param('node') })
    .filter((e) => (show !== 'problems' || ['bad', 'warn'].includes(tone(e))) && (show !== 'users' || e.by))
    .filter((e) => matches([displayName(e.kind), `${e.service}/${e.number}`, e.node, e.reason, e.by].join(' ')));
  if (events.length === 0) return noMatch();
  return table(events, eventKey, [
    ['Time', (e) => dateTime(e.at), 'muted'],
    ['Event', (e) => badge(displayName(e.kind), tone(e))],
    ['Service', subject],
    ['Node', (e) => e.node && link('nodes', e.node)],
    ['By', (e) => e.by],
    ['Reason', (e) => prose(e.reason), 'text wide'],
  ]);
}

/** @param {Cluster} cluster */
export const eventsPage = ({ status }) => [
  pageHeader('Events', 'The last 1,000 changes, newest first.',
    segments('show', { '': 'All', problems: 'Problems', users: 'By users' }),
    select('service', 'All services', status.services.map((s) => s.name)),
    select('node', 'All nodes', status.nodes.map((n) => n.id)),
    filterBox('Filter events')),
  card('', '', loaded(loadEvents(), eventTable)),
];
