// @ts-check
import { actionButton } from '../actions.js';
import {
  ago, badge, card, changeList, detail, empty, link, loaded, notice, pageHeader, problemList, prose,
} from '../components.js';
import { clientsCard } from '../clients.js';
import { configurationCard } from '../configuration.js';
import { containerTable } from '../container_table.js';
import { OUTCOMES, deploymentsCard } from '../deployments.js';
import { h } from '../dom.js';
import { plainText } from '../format.js';
import { passing, serviceProblem, serviceState } from '../health.js';
import { historySection } from '../history.js';
import { requestsCard } from '../requests.js';
import { load } from '../resources.js';
import { href } from '../router.js';
import { loadChart, scalesOnRequests, scalingCard } from '../scaling.js';
import { loadEvents, recentEvents } from './events.js';
import { addresses } from './services.js';

const CRASH_LINES = 40;
const MAX_CRASHES = 5;
const SCALE_EVENTS = ['scaled', 'scale-by-hand'];

/** @param {string} service @param {Revision[]} revisions @returns {import('../chart.js').Marker[]} */
function markers(service, revisions) {
  const scalings = (loadEvents().value ?? []).filter((e) => e.service === service && SCALE_EVENTS.includes(e.kind));
  return [
    ...revisions.map((r) => /** @type {const} */ ({ at: Date.parse(r.at), kind: 'deploy', text: `Revision ${r.revision}: ${r.why || r.image}` })),
    ...scalings.map((e) => /** @type {const} */ ({ at: Date.parse(e.at), kind: 'scale', text: `Scaled: ${e.reason}` })),
  ];
}

/** @param {string} service @param {Revision[]} revisions newest first */
const revisionList = (service, revisions) =>
  h('ul.list', {}, revisions.map((r, i) =>
    h('li.revision', { key: r.revision },
      h('div.spread', {},
        h('div.tools', {}, h('strong', {}, `Revision ${r.revision}`), badge(r.outcome, OUTCOMES[r.outcome] ?? 'idle'), i === 0 && h('span.tag', {}, 'current')),
        i > 0 && !r.lost && actionButton('Roll back to this', { action: 'rollback', service, revision: r.revision })),
      detail([ago(r.at), r.by && ` by ${r.by}`, ` · ${r.image}`, r.lost && ' (no node has this image)',
        r.from > 0 && ` · rollback to revision ${r.from}`, r.why && ` · ${r.why}`]),
      r.reason && h('p', {}, prose(r.reason)),
      changeList(r.changes ?? []))));

/** @param {string} service */
function crashCard(service) {
  /** @type {import('../resources.js').Resource<CrashLog[]>} */
  const crashes = load(`last-words?service=${service}&tail=${CRASH_LINES}&redact=1`);
  // A node that does not respond has an entry without a container.
  const unreachable = (crashes.value ?? []).filter((crash) => crash.number === 0).map((crash) => crash.node);
  const note = detail(unreachable.length > 0 && `Crash logs could not be read from ${unreachable.join(', ')}.`);
  const found = (crashes.value ?? []).filter((crash) => crash.number > 0);
  if (found.length === 0 && !crashes.error) return note;
  const newest = found.sort((a, b) => Date.parse(b.ended) - Date.parse(a.ended)).slice(0, MAX_CRASHES);
  return card('Last output of crashed containers', h('code', {}, `orchctl logs ${service} --previous`), loaded(crashes, () =>
    h('ul.list', {}, newest.map((crash, i) => h('li', { key: crash.number }, h('details', { open: i === 0 },
      h('summary', {}, h('strong', {}, `${service}/${crash.number}`), ` on ${crash.node} · ${crash.how} · `, ago(crash.ended)),
      h('pre.output', { tabindex: 0 }, plainText(crash.text) || '(no output)')))))),
    note && h('footer', {}, note));
}

/** @param {Service} service @param {boolean} stopped @param {boolean} hasHistory */
const serviceActions = ({ name: service, desired }, stopped, hasHistory) => [
  !stopped && actionButton('Scale', { action: 'scale', service, count: Math.max(1, desired) }),
  !stopped && actionButton('Restart', { action: 'restart', service }),
  hasHistory && actionButton('Roll back', { action: 'rollback', service }),
  stopped ? actionButton('Start', { action: 'start', service }) : actionButton('Stop', { action: 'stop', service }),
];

/** @param {Service} service @param {ServiceSettings} [settings] */
function noContainers({ name, state, planned, scale_reason: reason }, settings) {
  const start = `orchctl start ${name}`;
  if (planned === 'rollback') return empty('The project is being rolled back', 'The service starts again by itself.');
  if (settings?.stopped) return empty('The service is stopped', 'Its spec and data are kept. To start it:', start);
  if (state === 'sleeping') return empty('The preview is sleeping', 'The next request wakes it, and so does:', start);
  return empty('No containers', reason);
}

/** @param {Cluster} cluster @param {string} name */
export function servicePage(cluster, name) {
  const service = cluster.status.services.find((s) => s.name === name);
  if (!service) return [pageHeader(name, ''), card('', '', empty('No such service', 'It may have been removed. List the services:', 'orchctl service ls'))];
  const settings = cluster.services[name];
  /** @type {import('../resources.js').Resource<Revision[]>} */
  const history = load(`services/${name}/revisions`);
  const revisions = history.value ?? [];
  const containers = cluster.containers.filter((c) => c.service === name);
  const problem = serviceProblem(cluster, service);
  const facts = [addresses(service), settings?.image, settings && `revision ${settings.revision}`];
  const project = settings?.project && [' · project ', link('projects', settings.project)];
  const none = noContainers(service, settings);
  const charts = ['requests', 'errors', 'latency', loadChart(service, settings?.scale), 'cpu', 'memory'];
  const hasOneImage = containers.every((c) => c.image === settings?.image); // the header names it
  const hasWindow = scalesOnRequests(service, settings);
  const hasOutsideClients = !service.inside || Boolean(service.ports?.length);
  const acceptsChanges = !settings?.removing && !(settings?.stopped && service.planned);
  return [
    pageHeader([name, badge(...serviceState(cluster, service))], [facts.filter(Boolean).join(' · '), project],
      h('a.button', { href: href('logs', '', { service: name }) }, 'Logs'),
      acceptsChanges &&
        serviceActions(service, Boolean(settings?.stopped) || service.state === 'sleeping', revisions.length > 1)),
    problem && [card('', '', problemList([problem])), crashCard(name)],
    service.rollout?.outcome === 'rolling' && notice('info', `Revision ${service.rollout.revision} is being rolled out.`),
    card('Containers', h('span.muted', {}, `${passing(service)} of ${service.desired} healthy`),
      containers.length ? containerTable(cluster, containers, hasOneImage ? ['Image'] : []) : none),
    hasWindow && scalingCard(service, settings),
    historySection({ service: name }, charts,
      cluster.stats?.services.find((s) => s.name === name), markers(name, revisions)),
    requestsCard(cluster, name),
    hasOutsideClients && clientsCard(name),
    !problem && crashCard(name),
    deploymentsCard(cluster, settings?.project),
    h('div.columns', {},
      h('div.stack', {}, configurationCard(service, settings), card('Revisions', '', loaded(history, () => revisionList(name, revisions)))),
      h('div.stack', {}, recentEvents({ service: name }), !hasWindow && scalingCard(service, settings))),
  ];
}
