// @ts-check
import {
  badge, card, detail, due, empty, link, loaded, notice, pageHeader, problemList, prose,
} from '../components.js';
import { deploymentTitle, deploymentsCard, recordsDeployments } from '../deployments.js';
import { h } from '../dom.js';
import { projectProblems } from '../health.js';
import { historySection } from '../history.js';
import { volumesCard } from '../project_volumes.js';
import { entryServices, loadDeployments, projectPath, projectServices, totalTraffic, worstState } from '../projects.js';
import { load } from '../resources.js';
import { href } from '../router.js';
import { variablesCard } from '../variables.js';
import { serviceTable } from './services.js';

/**
 * A port or a wildcard host stays text.
 * @param {string} address
 */
const addressLink = (address) => (/^https?:\/\/[^*]/.test(address)
  ? h('a', { href: address, target: '_blank', rel: 'noreferrer' }, address)
  : h('span', {}, address));

/** @param {Project} project */
function kindOfCopy({ opened_backup: openedBackup, rehearsal }) {
  if (openedBackup) return 'opened backup';
  return rehearsal ? 'rehearsal' : 'preview';
}

/** @param {Project} project */
function subtitle(project) {
  /** @type {import('../resources.js').Resource<string[]>} */
  const { value: addresses, error } = load(projectPath(project.name, 'addresses'));
  return h('span.addresses', {},
    project.preview_of && h('span', {}, `${kindOfCopy(project)} of `, link('projects', project.preview_of)),
    addresses === null ? 'No public address' : addresses?.map(addressLink) ?? error);
}

/** @param {Cluster} cluster @param {string} project @returns {import('../chart.js').Marker[]} */
function markers(cluster, project) {
  if (!recordsDeployments(cluster)) return [];
  return (loadDeployments(project).value ?? []).map((d) =>
    ({ at: Date.parse(d.at), kind: 'deploy', text: `Deployment ${d.number}: ${deploymentTitle(d)}` }));
}

/** @param {Cluster} cluster @param {ProjectPreview} preview @param {Project} [record] */
function previewRow(cluster, { name, project, state, cause, urls = {}, expires }, record) {
  const [, tone] = worstState(cluster, projectServices(cluster, project));
  return h('li', { key: name },
    h('div.spread', {},
      h('div.tools', {}, h('a.name', { href: href('projects', project) }, name), badge(state, tone),
        record?.rehearsal && h('span.tag', {}, kindOfCopy(record))),
      detail(['expires ', due(expires)])),
    h('span.addresses', {}, Object.values(urls).map(addressLink)),
    detail(cause && prose(cause)));
}

/** @param {Cluster} cluster @param {string} parent @param {Project[]} projects */
const previewsCard = (cluster, parent, projects) =>
  card('Previews', '', loaded(load('previews?rehearsals=1'), (/** @type {ProjectPreview[] | null} */ all) => {
    const own = (all ?? []).filter((p) => p.parent === parent);
    const advice = `None exist. 'orchctl preview up NAME -p ${parent}' creates one.`;
    if (own.length === 0) return h('div.body.muted', {}, h('p', {}, prose(advice)));
    return h('ul.list', {}, own.map((p) => previewRow(cluster, p, projects.find(({ name }) => name === p.project))));
  }));

/** @param {Cluster} cluster @param {Project} project @param {Project[]} all */
function projectView(cluster, project, all) {
  const { name } = project;
  const previews = !project.preview_of && previewsCard(cluster, name, all);
  const seesOnlyPreviews = previews && cluster.projects && !cluster.projects.includes(name);
  if (seesOnlyPreviews) return [pageHeader(name, 'You have access to its previews.'), previews];

  const services = projectServices(cluster, name);
  const problems = projectProblems(cluster, name, services);
  const counted = entryServices(services).map((s) => s.name);
  const now = { traffic: totalTraffic(cluster, services) };
  return [
    pageHeader([name, badge(...worstState(cluster, services))], subtitle(project),
      h('a.button', { href: href('logs', '', { project: name }) }, 'Logs')),
    problems.length > 0 && card('', '', problemList(problems)),
    services.length > 0 && historySection({ project: name }, ['requests', 'errors'], now, markers(cluster, name)),
    counted.length < services.length && detail(`The charts count the requests to ${counted.join(', ')}.`),
    card('Services', '', services.length
      ? serviceTable(cluster, services)
      : empty('No services', "Deploy them from the project's directory:", `orchctl apply -p ${name}`)),
    deploymentsCard(cluster, name, 'Deployments') ??
      notice('info', "Deployments and variables need state level 19: see 'orchctl upgrade'."),
    h('div.columns.even', {},
      h('div.stack', {}, recordsDeployments(cluster) && variablesCard(name, services), previews),
      volumesCard(project)),
  ];
}

/** @param {string} name */
const noSuchProject = (name) => [
  pageHeader(name, ''),
  card('', '', empty('No such project', 'List the projects that you have access to:', 'orchctl project ls')),
];

/** @param {Cluster} cluster @param {string} name */
export const projectPage = (cluster, name) =>
  loaded(load('projects'), (/** @type {Project[] | null} */ all) => {
    const project = all?.find((p) => p.name === name);
    return h('div.stack.project-page', {}, all && project ? projectView(cluster, project, all) : noSuchProject(name));
  });
