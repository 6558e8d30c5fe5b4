// @ts-check
// Follows a project's rollback in the dialog that has started it.
import { badge, detail, loaded, notice, prose } from './components.js';
import { h } from './dom.js';
import { capitalize } from './format.js';
import { serviceState } from './health.js';
import { loadDeployments, projectServices, worstState } from './projects.js';

/**
 * Says that a rollback has succeeded only while the project's services work: its outcome is only that of its rollouts.
 * @param {number} number of the rollback's deployment
 * @param {Deployment | undefined} latest
 * @param {Tone} services the tone of the project's worst service
 * @returns {[Tone, string]}
 */
export function rollbackStatus(number, latest, services) {
  if (!latest || latest.number < number) return ['info', 'The rollback is starting.'];
  if (latest.number > number) return ['warn', `Deployment ${latest.number} has replaced the rollback.`];
  if (latest.progress) return ['info', `${capitalize(latest.progress)}.`];
  if (latest.outcome === 'rolling') return ['info', 'The containers are being replaced.'];
  if (latest.outcome !== 'good') return ['bad', `The rollback did not succeed: ${latest.reason ?? latest.outcome}`];
  if (latest.reason) return ['warn', `The rollback has ended: ${latest.reason}`];
  if (services === 'good' || services === 'idle') return ['good', `The project is back at deployment ${latest.to}.`];
  return [services, `The project has the revisions of deployment ${latest.to}, but not all services are healthy.`];
}

/** @param {Cluster} cluster @param {string} project @param {number} number of the rollback's deployment */
export function rollbackProgress(cluster, project, number) {
  const services = projectServices(cluster, project);
  const [, tone] = worstState(cluster, services);
  return loaded(loadDeployments(project), (list) => {
    const latest = list?.[0];
    const ended = latest?.number === number && !latest.progress ? latest : undefined;
    return h('div.stack', {},
      h('div', { role: 'status' }, notice(...rollbackStatus(number, latest, tone))),
      h('ul.progress', {}, services.map((s) => h('li', { key: s.name },
        h('div.spread', {}, h('strong', {}, s.name),
          h('span.tools', {}, `${s.healthy} of ${s.desired} healthy`, badge(...serviceState(cluster, s)))),
        detail(s.cause && prose(s.cause))))),
      ended?.open && h('p', {}, h('code', {}, ended.open), ' gives you a copy of the data that were set aside.'),
      ended?.undo && h('p', {}, h('code', {}, ended.undo), ' undoes this rollback.'),
      detail('Closing this does not stop a rollback.'));
  });
}
