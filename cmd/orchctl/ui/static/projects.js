// @ts-check
// What several pages need to know about a project.
import { serviceState } from './health.js';
import { load } from './resources.js';

/** @type {Tone[]} */
const WORST_FIRST = ['bad', 'warn', 'info', 'good', 'idle'];

/** @param {string} project @param {string} part */
export const projectPath = (project, part) => `projects/${encodeURIComponent(project)}/${part}`;

/** @param {string} project @returns {import('./resources.js').Resource<Deployment[]>} */
export const loadDeployments = (project) => load(projectPath(project, 'deployments'));

/** @param {Cluster} cluster @param {string} project */
export const projectServices = (cluster, project) =>
  cluster.status.services.filter((s) => cluster.services[s.name]?.project === project);

/**
 * Returns the worst state of some services.
 * @param {Cluster} cluster @param {Service[]} services
 * @returns {import('./health.js').State}
 */
export function worstState(cluster, services) {
  const states = services.map((service) => serviceState(cluster, service));
  states.sort(([, a], [, b]) => WORST_FIRST.indexOf(a) - WORST_FIRST.indexOf(b));
  return states[0] ?? ['no services', 'idle'];
}

/**
 * Returns the services at which requests enter a project, like entryServices in project_reads.go.
 * @param {Service[]} services
 */
export function entryServices(services) {
  const routed = services.filter((s) => !s.inside);
  const published = services.filter((s) => s.ports?.length);
  return [routed, published].find((list) => list.length > 0) ?? services;
}

/** @param {Cluster} cluster @param {Service[]} services @returns {Traffic | undefined} */
export function totalTraffic(cluster, services) {
  const names = new Set(entryServices(services).map((s) => s.name));
  const measured = (cluster.stats?.services ?? []).filter((s) => names.has(s.name)).flatMap((s) => s.traffic ?? []);
  if (measured.length === 0) return undefined;
  return {
    request_rate: measured.reduce((sum, t) => sum + t.request_rate, 0),
    error_rate: measured.reduce((sum, t) => sum + t.error_rate, 0),
  };
}
