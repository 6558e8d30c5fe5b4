// @ts-check
import { badge, card, detail, empty, filterBox, link, loaded, noMatch, pageHeader, table } from '../components.js';
import { h } from '../dom.js';
import { NONE, percent, rate } from '../format.js';
import { errorShare } from '../health.js';
import { projectServices, totalTraffic, worstState } from '../projects.js';
import { load } from '../resources.js';
import { textFilter } from '../router.js';

/** @param {Cluster} cluster @param {string} name @param {Project[]} all */
function projectRow(cluster, name, all) {
  const services = projectServices(cluster, name);
  return {
    name, services,
    hosts: [...new Set(services.flatMap((s) => s.hosts ?? []))].join(', '),
    state: worstState(cluster, services),
    traffic: totalTraffic(cluster, services),
    previews: all.filter((p) => p.preview_of === name).length,
  };
}

/** @param {Cluster} cluster @param {Project[]} all */
function projectTable(cluster, all) {
  const names = new Set(all.map((p) => p.name));
  const matches = textFilter();
  // A preview is on its parent's page, if the user can see that.
  const rows = all.filter((p) => !names.has(p.preview_of ?? '')).map((p) => projectRow(cluster, p.name, all));
  const shown = rows.filter((p) => matches(`${p.name} ${p.hosts} ${p.state[0]}`));
  if (shown.length === 0) return noMatch();
  return table(shown, (p) => p.name, [
    ['Project', (p) => [link('projects', p.name), detail(h('span.clip', {}, p.hosts))]],
    ['State', (p) => badge(...p.state)],
    ['Services', (p) => p.services.length, 'num'],
    ['Previews', (p) => p.previews || NONE, 'num'],
    ['Requests', (p) => rate(p.traffic?.request_rate), 'num'],
    ['Errors', (p) => percent(errorShare(p.traffic)), 'num'],
  ]);
}

/** @param {Cluster} cluster */
export const projectsPage = (cluster) => [
  pageHeader('Projects', 'Open a project for its deployments, variables and backups.', filterBox('Filter projects')),
  card('', '', loaded(load('projects'), (/** @type {Project[] | null} */ all) => (all?.length
    ? projectTable(cluster, all)
    : empty('No projects yet', 'Each Compose file becomes one:', 'orchctl apply -f compose.yaml')))),
];
