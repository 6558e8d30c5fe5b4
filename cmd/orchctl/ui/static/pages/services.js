// @ts-check
import { badge, card, detail, filterBox, link, noMatch, noServices, pageHeader, table } from '../components.js';
import { deploymentsCard, recordsDeployments } from '../deployments.js';
import { h } from '../dom.js';
import { NONE, bytes, percent, percentile, plural, rate } from '../format.js';
import { errorShare, passing, serviceState } from '../health.js';
import { missingNote } from '../history.js';
import { unroutedCard } from '../requests.js';
import { param, setParams, textFilter } from '../router.js';

/**
 * Says where clients reach a service.
 * @param {Service} service
 */
export function addresses({ inside, hosts = ['any host'], ports = [] }) {
  return [...(inside ? [] : hosts), ...ports.map((p) => `port ${p.public}`)].join(', ') || 'internal';
}

/** @param {Cluster} cluster @param {Service[]} services @param {boolean} [brief] has the project instead of the image and the usage */
export function serviceTable(cluster, services, brief) {
  const figures = new Map(cluster.stats?.services.map((s) => [s.name, s]));
  const traffic = (/** @type {Service} */ s) => figures.get(s.name)?.traffic;
  /** @type {[string, (service: Service) => Child, string?][]} */
  const columns = [
    ['Service', (s) => [link('services', s.name), detail(h('span.clip', {}, addresses(s)))]],
    ['State', (s) => badge(...serviceState(cluster, s))],
    ['Image', (s) => h('span.clip', {}, cluster.services[s.name]?.image ?? NONE), 'mono optional'],
    ['Healthy', (s) => `${passing(s)} of ${s.desired}`, 'num'],
    ['Requests', (s) => rate(traffic(s)?.request_rate), 'num'],
    ['Errors', (s) => h('span', { class: traffic(s)?.error_rate ? 'toned bad' : '' }, percent(errorShare(traffic(s)))), 'num'],
    ['p95', (s) => percentile(traffic(s)?.p95_ms), 'num'],
    ['CPU', (s) => percent(figures.get(s.name)?.usage?.cpu), 'num optional'],
    ['Memory', (s) => bytes(figures.get(s.name)?.usage?.memory_bytes), 'num optional'],
  ];
  const shown = columns.filter(([, , classes]) => !brief || !classes?.includes('optional'));
  const project = (/** @type {Service} */ s) => cluster.services[s.name]?.project;
  if (brief && services.some(project)) {
    shown.splice(2, 0, ['Project', (s) => link('projects', project(s) ?? ''), 'optional']);
  }
  return table(services, (s) => s.name, shown);
}

/**
 * Groups services by project, in the order of the projects' names. Those without one come last.
 * @param {Cluster} cluster @param {Service[]} services
 * @returns {[string, Service[]][]}
 */
export function byProject(cluster, services) {
  const groups = new Map();
  for (const service of services) {
    const project = cluster.services[service.name]?.project ?? '';
    groups.set(project, [...(groups.get(project) ?? []), service]);
  }
  return [...groups].sort(([a], [b]) => Number(!a) - Number(!b) || a.localeCompare(b));
}

/** @param {Cluster} cluster @param {Service[]} services */
function projectCards(cluster, services) {
  const hasProjects = Object.values(cluster.services).some((settings) => settings?.project);
  return byProject(cluster, services).map(([project, members]) => {
    const open = param('deployments') === project;
    const onclick = () => setParams({ deployments: open ? '' : project });
    const tools = [h('span.muted', {}, plural(members.length, 'service')),
      project && recordsDeployments(cluster) && h('button', { 'aria-expanded': String(open), onclick }, 'Deployments')];
    return h('div.project.stack', { key: `project ${project}`, 'data-project': project },
      card(project ? link('projects', project) : hasProjects && 'No project', tools, serviceTable(cluster, members)),
      open && deploymentsCard(cluster, project));
  });
}

/** @param {Cluster} cluster */
export function servicesPage(cluster) {
  const all = cluster.status.services;
  const matches = textFilter();
  const shown = all.filter((s) => {
    const settings = cluster.services[s.name];
    return matches([s.name, addresses(s), serviceState(cluster, s)[0], settings?.image, settings?.project].join(' '));
  });
  return [
    pageHeader('Services', `${plural(all.length, 'service')} with ${plural(cluster.containers.length, 'container')}.`, filterBox('Filter services')),
    shown.length ? projectCards(cluster, shown) : card('', '', all.length ? noMatch() : noServices()),
    missingNote(cluster.stats?.missing),
    unroutedCard(cluster),
  ];
}
